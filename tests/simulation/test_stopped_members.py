"""`member stop` keeps one member down until `member start`."""

import json

import pytest

from lab.generators.simulate.actions import edit, fault
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.sharing import edit_keys
from lab.generators.simulate.terminal import KILLED
from lab.support.extent import long_case, only_long
from tests.simulation.story_steps import must

START = "etcdpilot member start etcd-0"
PLATFORMS = pytest.mark.parametrize("in_pods", [False, True], ids=["hosts", "pods"])


def stopped(user):
    assert START in must(user, "member stop etcd-0")
    assert not runs(user)
    return user


def machine_of(user):
    return user.world.machines[user.members[0]["host"]]


def runs(user):
    return any(each.machine is machine_of(user) for each in user.world.processes)


def first_advice(user, command="doctor"):
    step = json.loads(user.site.run((command, "-o", "json")).out)["next_step"]
    return step["commands"][0]["line"]


@PLATFORMS
def test_nothing_but_member_start_starts_it(begin, in_pods):
    user = stopped(begin(in_pods=in_pods))
    fault(user, "reboot", 0)
    for command, code in (("apply", 0), ("up", 1), ("repair --yes", 1), ("member stop etcd-0", 0)):
        assert START in must(user, command, code)
    for command in ("status", "doctor"):
        assert "was stopped with" in must(user, command, 1)
        assert first_advice(user, command) == START
    assert not runs(user)
    must(user, "member start etcd-0")
    fault(user, "reboot", 0)
    user.world.settle()
    assert not why_unhealthy(user)
    must(user, "plan --exit-code")


def test_upkeep_does_not_replace_it_while_its_host_is_off(begin):
    user = stopped(begin())
    before = user.members
    fault(user, "lose", 0)
    fault(user, "grow", 1)
    for _ in range(4):
        must(user, "upkeep run --only repair --only defragment")
        fault(user, "wait", 0)
    assert user.members == before
    assert first_advice(user, "status") == START
    assert "member replace etcd-0 HOST" in must(user, "doctor", 1)
    must(user, f"member replace etcd-0 {user.spare_hosts()[0]}")
    fault(user, "stop", 0)
    assert first_advice(user) == "etcdpilot apply"


def test_what_needs_the_member_is_refused(begin):
    user = stopped(begin())
    for command in ("member stop etcd-1", "restart", f"member add new {user.spare_hosts()[0]}"):
        assert START in must(user, command, 3)
    edit(user, "option", 0)
    assert START in must(user, "apply", 3)


@pytest.mark.parametrize("members", [1, 2])
@only_long
def test_a_small_cluster_needs_every_member(begin, members):
    assert "the quorum needs it" in must(begin(members=members), "member stop etcd-0", 3)


@pytest.mark.parametrize("failure", ["lose", long_case("wipe")])
def test_without_a_quorum_starting_it_is_the_first_advice(begin, failure):
    user = stopped(begin())
    fault(user, failure, 1)
    assert first_advice(user) == first_advice(user, "status") == START
    user.type("member start etcd-0")
    assert runs(user) and user.world.leader


def test_repair_gets_the_quorum_back_with_a_member_that_has_only_crashed(begin):
    user = stopped(begin())
    fault(user, "stop", 1)
    assert first_advice(user) == "etcdpilot apply"
    must(user, "repair --yes", 1)
    assert user.world.leader and not runs(user)


@only_long
def test_other_members_are_still_repaired_stopped_and_started(begin):
    user = stopped(begin(members=5))
    fault(user, "stop", 1)
    must(user, "repair --yes", 1)
    assert len(user.world.processes) == 4
    must(user, "member stop etcd-1")
    must(user, "member start etcd-1")
    assert not runs(user)


@only_long
def test_repair_does_not_replace_it_while_its_data_is_away(begin):
    user = stopped(begin())
    fault(user, "wipe", 0)
    assert not user.type("repair --yes").events("done")
    assert "member replace etcd-0" in must(user, "member start etcd-0", 3)


@pytest.mark.parametrize("command", ["apply", long_case("upkeep run --only certificates")])
def test_a_start_by_hand_ends_the_maintenance(begin, command):
    user = stopped(begin())
    machine = machine_of(user)
    machine.services["etcd"].is_enabled = True
    fault(user, "reboot", 0)
    user.world.settle()
    must(user, "status")
    must(user, command)
    fault(user, "lose", 0)
    assert "member start" not in must(user, "doctor", 1)


@only_long
@PLATFORMS
def test_both_commands_are_finished_after_a_kill_at_any_moment(begin, in_pods):
    for moment in range(1, 100):
        user = begin(in_pods=in_pods)
        codes = [user.type("member stop etcd-0", moment).code]
        stopped(user)
        must(user, "apply")
        assert not runs(user)
        codes.append(user.type("member start etcd-0", moment).code)
        must(user, "member start etcd-0")
        must(user, "plan --exit-code")
        assert not why_unhealthy(user)
        if KILLED not in codes:
            return
    pytest.fail("The commands have more moments than expected.")


@only_long
def test_a_colleague_with_the_shared_state_leaves_it_alone(begin):
    user = begin()
    edit_keys(user, 0)
    must(user, "state share")
    stopped(user).site.lose_local_state()
    assert START in must(user, "apply") and not runs(user)
    must(user, "member start etcd-0")
    assert not why_unhealthy(user)


def test_on_hosts_of_others_both_commands_name_what_to_do_there(begin):
    user = begin(origin="external", tls="off", selection="--endpoints")
    for verb in ("stop", "start"):
        assert f"systemctl {verb} etcd" in must(user, f"member {verb} etcd-0", 3)
