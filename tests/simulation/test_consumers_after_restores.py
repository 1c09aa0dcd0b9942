"""After a restore or a rebuild, a listed Patroni works again without a step by hand."""

import re

import pytest

from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.variants import HOSTS, PATRONI_HOST
from lab.generators.simulate.world import patroni
from tests.simulation.story_steps import must

RESTORE = "restore latest"
LEFT = "is not known to work since the restore"


def assert_in_service(user):
    assert not patroni.why_not_served(user.site.stage.network, user.world.machines[PATRONI_HOST])
    assert not patroni.read_pause(user.world)


def with_keys_in_backup(begin):
    """Patroni has written its keys, has logged in, and is in the newest backup."""
    user = begin(consumers=True, auth=True)
    must(user, RESTORE)
    assert_in_service(user)
    must(user, "backup save")
    return user


def lose_majority(user):
    for host in HOSTS[1:3]:
        user.world.power_off(user.world.machines[host])
    user.world.settle()


def test_a_restore_and_its_undo_restart_patroni_and_print_no_steps_for_it(begin):
    """The data that `undo` brings back was kept while the failover was paused."""
    user = with_keys_in_backup(begin)
    said = must(user, RESTORE)
    assert_in_service(user)
    assert "patronictl" not in said and "/leader" not in said
    must(user, re.search(r"etcdpilot (undo \w+)", said)[1])
    assert_in_service(user)


def test_a_rebuild_by_repair_restarts_patroni(begin):
    user = with_keys_in_backup(begin)
    lose_majority(user)
    must(
        user, f"repair --yes --rebuild --lost etcd-1 --lost etcd-2 --new-host {HOSTS[3]} {HOSTS[4]}"
    )
    assert_in_service(user)


def test_a_pause_of_the_user_outlasts_a_restore(begin):
    user = with_keys_in_backup(begin)
    leader = user.world.leader
    patroni.raft.replicate(leader, leader.store.put(patroni.CONFIG, b'{"ttl": 30, "pause": true}'))
    must(user, RESTORE)
    assert patroni.read_pause(user.world)


@pytest.mark.parametrize("step", ["keep patroni", "configure", "check the restored keys"])
def test_the_same_command_finishes_the_steps_of_patroni(begin, step):
    user = with_keys_in_backup(begin)
    assert user.type(RESTORE, killed_at=step).code == KILLED
    assert patroni.STOPPED in user.world.machines[PATRONI_HOST].files
    must(user, RESTORE)
    assert_in_service(user)
    assert "Nothing to do" in must(user, "apply")


def test_a_cancelled_restore_starts_patroni_again(begin):
    user = with_keys_in_backup(begin)
    assert user.type(RESTORE, killed_at="configure").code == KILLED
    must(user, "restore --cancel")
    assert_in_service(user)


def test_a_consumer_that_cannot_be_reached_holds_up_nothing_and_is_left_to_apply(begin):
    user = with_keys_in_backup(begin)
    machine = user.world.machines[PATRONI_HOST]
    user.world.power_off(machine)
    assert LEFT in must(user, RESTORE)
    assert patroni.LEADER in user.world.leader.store.keys
    assert LEFT in user.type("doctor").text
    user.world.boot(machine)
    must(user, "apply")
    assert_in_service(user)
    assert LEFT not in user.type("doctor").text
