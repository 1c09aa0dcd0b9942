"""Members that only the controller cannot reach are not given up."""

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.advice import advised
from lab.generators.simulate.variants import HOSTS

LOST = "--lost etcd-1 --lost etcd-2"


@pytest.fixture
def user(begin):
    user = begin()
    fault(user, "stop", 0)
    for host in HOSTS[1:3]:
        user.world.machines[host].is_hidden = True
    return user


@pytest.mark.parametrize(
    "command", ["recover quorum", "recover data", "restore latest", "repair --yes"]
)
def test_lost_is_not_believed_while_a_host_reaches_the_members(user, command):
    cluster_id = user.world.promises.cluster_id
    result = user.type(f"{command} {LOST}")
    assert result.code == 3 and f"{HOSTS[0]} reaches etcd-1 at" in result.text
    assert "systemctl start --no-block etcd" in result.text
    assert user.world.promises.cluster_id == cluster_id


def test_doctor_advises_no_recovery(user):
    assert not any("--lost" in words for words in advised(user.type("doctor")))


def test_members_that_were_stopped_on_their_hosts_can_be_given_up(begin):
    user = begin()
    for member in (1, 2):
        fault(user, "stop", member)
        user.world.machines[HOSTS[member]].is_hidden = True
    assert user.type(f"recover quorum {LOST}").events("done"), user.transcript[-1]
    assert user.world.leader


def test_a_probe_that_cannot_be_made_is_named(begin):
    user = begin(in_pods=True)
    fault(user, "lose", 0)
    fault(user, "wipe", 1)
    assert "No host could probe etcd-0" in user.type("recover quorum --lost etcd-0").text
