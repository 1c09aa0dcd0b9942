"""Members with damaged data: what is advised loses least, and nothing that works is replaced."""

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.sequence import followable, settle
from lab.generators.simulate.terminal import KILLED


def damage(user, *numbers):
    for number in numbers:
        fault(user, "damage", number)


@pytest.mark.parametrize("command", ["apply", "doctor"])
@pytest.mark.parametrize(
    ("members", "damaged", "advised"),
    [
        (3, (1,), ("member", "replace", "etcd-1")),
        (3, (0, 1), ("recover", "data")),
        (3, (0, 1, 2), ("recover", "data")),
        (1, (0,), ("recover", "data")),
    ],
)
def test_the_first_advice_is_the_one_that_loses_least(begin, command, members, damaged, advised):
    user = begin(members=members)
    damage(user, *damaged)
    first = followable(user, user.type(command))[0]
    assert first[: len(advised)] == advised, user.transcript[-1]
    assert user.type_literally(first).code == 0, user.transcript[-1]
    assert why_unhealthy(user) == ""


@pytest.mark.parametrize("stopped", [(), (0, 2)])
def test_a_sound_majority_keeps_its_cluster(begin, stopped):
    user = begin()
    before = user.world.promises.cluster_id
    damage(user, 1)
    for number in stopped:
        fault(user, "stop", number)
    assert user.type("recover data").code == 3
    settle(user)
    assert user.world.promises.clusters == [before]


@pytest.mark.parametrize("moment", range(1, 60, 7))
def test_a_killed_recovery_is_finished_by_the_same_command(begin, moment):
    user = begin()
    damage(user, 0, 1)
    fault(user, "lose", 2)
    if user.type("recover data --lost etcd-2", killed_at=moment).code == KILLED:
        assert user.type("recover data --lost etcd-2").code == 0, user.transcript[-1]
    settle(user, hosts_return=False)


def test_a_host_that_may_have_newer_data_is_not_left_out_in_silence(begin):
    user = begin()
    damage(user, 0, 1)
    fault(user, "lose", 2)
    refused = user.type("recover data")
    assert refused.code == 3
    assert followable(user, refused)[0][:2] == ("recover", "data")
    assert "--lost etcd-2" in refused.text
