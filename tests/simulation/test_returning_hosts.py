"""Hosts that were declared lost return before the new cluster runs.

After each command, the world checks that no acknowledged write on a host that is on was dropped,
and that no second cluster was started.
"""

import pytest

from lab.generators.simulate.actions import bring_back, fault
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.sequence import followable, settle
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.variants import HOSTS

LOST = "--lost etcd-0 --lost etcd-1"
RECOVER = f"recover quorum {LOST}"


@pytest.fixture
def user(begin):
    user = begin()
    fault(user, "lose", 0)
    fault(user, "lose", 1)
    return user


def come_back(user, count=2):
    """Returns the bit of the last write that was acknowledged."""
    bring_back(user, [user.world.machines[host] for host in HOSTS[:count]])
    user.world.settle()
    return 1 << user.world.promises.writes


def after_step(user, number, happen):
    user.meanwhile = [*[None] * (number - 1), happen]


def has(user, write):
    return bool(user.world.leader.store.writes & write)


@pytest.mark.parametrize("count", [1, 2])
def test_a_recovery_is_called_off_if_the_quorum_is_back_before_the_switch(user, count):
    before = user.world.promises.cluster_id
    after_step(user, 1, lambda: come_back(user, count))
    result = user.type(RECOVER)
    assert result.code == 3 and "nothing to recover" in result.text
    assert user.world.leader.data.cluster_id == before
    assert not list((user.site.state / "recovery").glob("*"))


@pytest.mark.parametrize("step", [2, 3, 4, 5])
def test_a_recovery_begins_again_if_the_old_cluster_writes_after_the_switch(user, step):
    before, writes = user.world.promises.cluster_id, []
    after_step(user, step, lambda: writes.append(come_back(user)))
    assert user.type(RECOVER).code == 0, user.transcript[-1]
    assert [each.data.cluster_id != before for each in user.world.leaders] == [True]
    assert has(user, *writes)


@pytest.mark.parametrize("killed_at", ["stop etcd-2", "configure", "rename"])
def test_a_repeated_recovery_keeps_what_was_written_since_it_was_killed(user, killed_at):
    assert user.type(RECOVER, killed_at=killed_at).code == KILLED
    write = come_back(user)
    settle(user)
    assert has(user, write)


def test_the_data_of_a_survivor_is_taken_again_if_it_had_a_quorum_for_a_while(user):
    writes = []

    def return_and_fail_again():
        writes.append(come_back(user, 1))
        fault(user, "lose", 0)

    after_step(user, 1, return_and_fail_again)
    assert user.type(RECOVER).code == 0, user.transcript[-1]
    assert has(user, *writes)


def test_writes_are_kept_if_the_old_members_have_stopped_again_before_the_start(user):
    writes = []

    def return_and_stop():
        writes.append(come_back(user))
        fault(user, "stop", 0)
        fault(user, "stop", 1)
        user.world.pass_time(1)  # the name of renamed data contains the time

    after_step(user, 5, return_and_stop)
    assert user.type(RECOVER).code == 0, user.transcript[-1]
    assert has(user, *writes)


def test_a_survivor_that_reboots_after_the_switch_gives_no_quorum_to_the_old_cluster(user):
    assert user.type(RECOVER, killed_at="stop etcd-2").code == KILLED
    fault(user, "reboot", 2)
    come_back(user, 1)
    assert not user.world.leaders


def test_a_recovery_goes_on_with_its_data_if_the_newer_writes_are_lost_again(user):
    assert user.type(RECOVER, killed_at="rename").code == KILLED
    come_back(user)
    assert "newer writes" in user.type("restore").text
    fault(user, "lose", 0)
    fault(user, "lose", 1)
    assert user.type(RECOVER).code == 0, user.transcript[-1]


def test_newer_writes_are_not_dropped_for_the_member_that_the_user_has_named(user):
    writes = []
    after_step(user, 2, lambda: writes.append(come_back(user)))
    refused = user.type(f"{RECOVER} --member etcd-2")
    assert refused.code == 3 and "would lose writes" in refused.text
    assert user.type_literally(followable(user, refused)[0]).code == 0, user.transcript[-1]
    assert has(user, *writes)


def test_a_restore_stops_the_old_members_before_the_new_ones_start(user):
    after_step(user, 3, lambda: come_back(user))
    assert user.type(f"restore latest {LOST}").code == 0, user.transcript[-1]
    assert len(user.world.leaders) == 1
    settle(user)
    assert why_unhealthy(user) == ""


def test_pods_on_lost_nodes_stay_down_when_those_boot_after_a_recovery(begin):
    user = begin(in_pods=True)
    fault(user, "lose", 0)
    fault(user, "lose", 1)
    assert user.type(RECOVER).code == 0
    bring_back(user, [each for each in user.world.machines.values() if not each.is_reachable])
    user.world.pass_time(60)
    user.world.settle()
    assert len(user.world.leaders) == len(list(user.world.processes)) == 1
    diagnosis = user.type("doctor").text
    assert "CLU-027" in diagnosis and "etcdpilot repair" in diagnosis
    assert user.type("repair --yes").code == 0, user.transcript[-1]
    assert why_unhealthy(user) == ""
