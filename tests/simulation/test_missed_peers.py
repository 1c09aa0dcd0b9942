"""A member of etcd can go on taking a peer for inactive, and then refuses every new member."""

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.world.api import EtcdApi


def miss_peers(monkeypatch, *names):
    usual = EtcdApi.connected.fget

    def connected(api):
        is_wrong = api.store.members[api.process.id].name in names
        return {api.process.id} if is_wrong else usual(api)

    monkeypatch.setattr(EtcdApi, "connected", property(connected))


@pytest.mark.parametrize("refusing", ["etcd-0", "etcd-1"])
def test_another_member_is_asked(begin, monkeypatch, refusing):
    user = begin()
    fault(user, "wipe", 2)
    miss_peers(monkeypatch, refusing)
    result = user.type("member replace etcd-2 --yes")
    assert result.code == 0, result.text
    assert len(user.world.leader.store.voters) == 3


def test_the_refusal_of_all_members_is_reported(begin, monkeypatch):
    user = begin()
    fault(user, "wipe", 2)
    miss_peers(monkeypatch, "etcd-0", "etcd-1")
    result = user.type("member replace etcd-2 --yes")
    assert result.code != 0 and "unhealthy cluster" in result.text, result.text
