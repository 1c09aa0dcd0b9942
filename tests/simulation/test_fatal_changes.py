"""Changes with which etcd ends after it has answered. The world checks the quorum at each end."""

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.fatal_changes import (
    AFTER_THE_WATCH,
    WITHIN_THE_WATCH,
    set_lifetime,
    wait,
)
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.variants import NEW, OLD
from lab.generators.simulate.world.machine import FATAL_OPTION
from lab.support.extent import kill_points

pytestmark = pytest.mark.parametrize("in_pods", [False, True], ids=["hosts", "pods"])


def processes(user):
    return {each.options["name"]: each for each in user.world.processes}


def expect(user, command, code):
    result = user.type(command)
    assert result.code == code, "\n".join(user.transcript)
    return result.text


def require_sound(user):
    assert why_unhealthy(user) == "", "\n".join(user.transcript)
    assert not any(FATAL_OPTION in each.options for each in user.world.processes)


def crash_first_changed_member(user, *, after_restarts):
    """Its supervisor starts it again at once, so it answers at the next look."""
    before = set(user.world.processes)

    def crash():
        changed = [each for each in user.world.processes if each not in before]
        if len(changed) == after_restarts:
            user.meanwhile = []
            user.world.end_process(changed[0].service)
            user.world.settle()

    user.meanwhile = [crash] * 30


@pytest.mark.quick
def test_only_one_member_gets_the_change_and_a_repetition_is_refused(begin, in_pods):
    user = begin(in_pods=in_pods)
    before = processes(user)
    set_lifetime(user, WITHIN_THE_WATCH)
    assert "was rolled back, and answers again" in expect(user, "apply", 6)
    assert "I29" in expect(user, "apply", 3)
    with user.site.editing() as document:
        document["etcd"]["watch-after-change"] = "0s"
    assert "I29" in expect(user, "apply", 3)
    assert len(before.items() & processes(user).items()) == 2
    require_sound(user)


def test_a_restore_does_not_give_the_failed_change_to_all_members(begin, in_pods):
    user = begin(in_pods=in_pods)
    expect(user, "backup save", 0)
    set_lifetime(user, WITHIN_THE_WATCH)
    expect(user, "apply", 6)
    assert "I29" in expect(user, "restore latest", 3)
    set_lifetime(user, None)
    expect(user, "restore latest", 0)
    require_sound(user)


def test_after_a_kill_at_any_moment_no_second_member_gets_the_change(begin, in_pods):
    moments = kill_points(range(1, 500), every=9)
    for moment in moments:
        user = begin(in_pods=in_pods)
        before = processes(user)
        set_lifetime(user, WITHIN_THE_WATCH)
        if user.type("apply", killed_at=moment).code != KILLED:
            break
        wait(user, moment % 25)
        assert user.type("apply").code in (3, 6), "\n".join(user.transcript)
        assert len(before.items() & processes(user).items()) == 2, "\n".join(user.transcript)
        require_sound(user)
    assert moment > moments[0]


def test_a_stopped_member_that_starts_with_the_change_is_watched(begin, in_pods):
    user = begin(in_pods=in_pods)
    fault(user, "stop", 2)
    before = processes(user)
    set_lifetime(user, WITHIN_THE_WATCH)
    expect(user, "apply", 6)
    assert before.items() < processes(user).items()
    require_sound(user)


def test_if_etcd_ends_after_the_watch_the_corrected_file_and_one_apply_are_enough(begin, in_pods):
    for seconds in kill_points(range(20, 90), every=22):
        user = begin(in_pods=in_pods)
        user.world.promises.has_fatal_members = True
        set_lifetime(user, AFTER_THE_WATCH)
        expect(user, "apply", 0)
        wait(user, seconds)
        set_lifetime(user, None)
        expect(user, "apply", 0)
        require_sound(user)


def upgrade(user, in_pods):
    return f"upgrade {NEW}" + ("" if in_pods else f" --etcd-dir {user.site.binaries(NEW)}")


def test_a_member_that_answers_again_after_its_end_stops_an_upgrade(begin, in_pods):
    user = begin(in_pods=in_pods)
    crash_first_changed_member(user, after_restarts=2)
    assert expect(user, upgrade(user, in_pods), 6).count("was rolled back") == 2
    assert [each.version for each in user.world.processes] == [OLD] * 3
    with user.site.editing() as document:
        document["etcd"]["watch-after-change"] = "1m"
    assert expect(user, "apply", 0).count("watching for 60 s") == 1


def test_no_release_is_rolled_back_after_the_cluster_version_has_risen(begin, in_pods, monkeypatch):
    user = begin(in_pods=in_pods)
    world, settle = user.world, user.world.settle

    def crash_once_it_has_risen():
        settle()
        if world.leader and world.leader.store.line == (3, 6):
            monkeypatch.undo()
            world.end_process(world.processes[0].service)
            settle()

    monkeypatch.setattr(world, "settle", crash_once_it_has_risen)
    assert expect(user, upgrade(user, in_pods), 6).count("was not rolled back") == 3
    assert [each.version for each in world.processes] == [NEW] * 3


def test_a_power_cut_during_the_watch_is_not_blamed_on_the_change(begin, in_pods):
    if in_pods:
        pytest.skip("a node that boots counts as a restart of its containers")
    moments = kill_points(range(1, 500), every=12)
    for moment in moments:
        user = begin()
        with user.site.editing() as document:
            document["etcd"].setdefault("options", {})["snapshot-count"] = 5000
        if user.type("apply", killed_at=moment).code != KILLED:
            break
        for machine in [each.machine for each in user.world.processes]:
            user.world.power_off(machine)
            user.world.boot(machine)
        wait(user, 40)
        expect(user, "apply", 0)
        require_sound(user)
    assert moment > moments[0]
