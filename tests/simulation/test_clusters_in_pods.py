"""Clusters in a simulated Kubernetes, with faults that take too long on a real one."""

import pytest

from tests.simulation.actions import fault
from tests.simulation.health import why_unhealthy
from tests.simulation.sequence import followable, settle
from tests.simulation.terminal import KILLED

EVICTED_SECONDS = 400


def test_advice_names_no_host(begin):
    user = begin(in_pods=True)
    fault(user, "lose", 0)
    user.world.pass_time(EVICTED_SECONDS)
    assert ("member", "replace", "etcd-0") in followable(user, user.type("apply"))


def test_a_member_whose_node_is_gone_must_be_named_as_lost_even_while_it_is_replaced(begin):
    user = begin(in_pods=True)
    fault(user, "lose", 1)
    user.world.pass_time(EVICTED_SECONDS)
    user.type("member replace etcd-1", killed_at="remove the old etcd-1")
    refused = user.type("restore latest")
    assert followable(user, refused) == [("restore", "latest", "--lost", "etcd-1")]
    assert user.type("restore latest --lost etcd-1").code in (0, 1)
    settle(user, hosts_return=False)
    assert why_unhealthy(user) == ""


@pytest.mark.parametrize("loss", ["wipe", "delete claim"])
def test_a_member_that_has_lost_its_volume_stays_down_until_it_is_replaced(begin, loss):
    user = begin(in_pods=True)
    before = set(user.world.leader.store.members)
    fault(user, loss, 2)
    user.world.pass_time(EVICTED_SECONDS)
    assert len(user.world.processes) == 2
    settle(user)
    assert len(before & set(user.world.leader.store.members)) == 2


def test_another_laptop_finishes_a_killed_command(begin):
    user = begin(in_pods=True)
    assert user.type("pki rotate-ca", killed_at=60).code == KILLED
    fault(user, "other laptop", 0)
    assert user.type("pki rotate-ca").code == 0
    assert why_unhealthy(user) == ""


def test_empty_volumes_are_no_reason_to_accept_a_loss(begin):
    user = begin(in_pods=True)
    fault(user, "wipe", 0)
    fault(user, "wipe", 1)
    recovered = user.type("recover quorum")
    assert recovered.code == 0, recovered.text
    assert why_unhealthy(user) == ""
