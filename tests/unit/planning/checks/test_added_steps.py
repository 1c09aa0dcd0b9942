"""The steps that every plan gets for the programs that use the cluster."""

from copy import replace

import pytest

from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.spec.consumers import ConsumerSpec, Program
from etcdpilot.model.steps.adoption_steps import RenewOnNodes, StartControlPlane, StopControlPlane
from etcdpilot.model.steps.consumer_steps import PauseFailover, ResumeFailover, UpdateConsumer
from etcdpilot.model.steps.member_steps import MoveLeader, RemoveMember
from etcdpilot.model.steps.restore_steps import ProveRestored, SwitchToRestoredCluster
from etcdpilot.model.steps.steps import (
    DisableService,
    EnableServices,
    InstallBinaries,
    StartMembers,
    StopMembers,
)
from etcdpilot.planning.checks import failover_checks, general_checks, node_checks
from tests.unit.clusters import cluster, member
from tests.unit.planning.checks.inputs import NAMES, RESTART, A, B, inputs
from tests.unit.planning.kubeadm_inputs import NOW, inputs_of, node

PATRONI = ConsumerSpec("db", Program.PATRONI, "db1", member(0).ssh, "", "", "", "", pauses=True)
PAUSE, RESUME = PauseFailover(("db",)), ResumeFailover(("db",))
RELOAD = UpdateConsumer(PATRONI.title, (), (), ("", "", ""), True, "")
UPDATE = replace(RELOAD, restarts=True)
STOP, START, REMOVE = StopMembers(NAMES, ""), StartMembers(NAMES), RemoveMember(A, "", "")
SWITCH = SwitchToRestoredCluster(NAMES, NAMES, "c6", "")


@pytest.mark.parametrize(
    ("states", "paused", "expected"),
    [
        ("vvv", (), (PAUSE, RESTART, RESUME)),
        ("vvv", (), (PAUSE, REMOVE, RESUME)),
        ("vvv", (), (PAUSE, STOP)),
        ("vvv", (), (RELOAD,)),
        ("vvv", (), (RELOAD, PAUSE, UPDATE, UPDATE, RESUME)),
        ("vvv", (), (SWITCH, START)),
        ("vdd", (), (STOP, START)),
        ("ddd", ("db",), (START, RESUME)),
        ("ddd", ("db",), ()),
    ],
)
def test_the_failover_of_patroni_is_paused_while_it_could_lose_its_lock(states, paused, expected):
    state = inputs(states=states, wanted=cluster(consumers=(PATRONI,)), paused=paused)
    steps = [each for each in expected if each not in (PAUSE, RESUME)]
    assert failover_checks.with_failover_paused(state, steps) == expected


N1 = ("n1",)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, (StartMembers(N1),)),
        ({"parked": ("kube-apiserver",)}, (StartMembers(N1), StartControlPlane(N1))),
        ({"api_runs": False}, (StopControlPlane(N1), DisableService("n1", ""))),
        ({}, (StopControlPlane(N1), StopMembers(N1, ""), StartMembers(N1), StartControlPlane(N1))),
        ({}, (StartMembers(N1), ProveRestored(N1, "", False), StartControlPlane(N1, True))),
    ],
)
def test_a_control_plane_runs_only_while_its_member_does(changes, expected):
    steps = tuple(x for x in expected if not isinstance(x, StopControlPlane | StartControlPlane))
    assert (
        node_checks.with_control_plane(inputs_of(node(**changes), node(), node()), steps)
        == expected
    )


@pytest.mark.parametrize(
    ("before", "awaited"),
    [
        (EnableServices((A,)), (A, B)),
        (InstallBinaries((A,), ""), (A, B)),
        (START, (A, B)),
        (RESTART, (B,)),
        (StopMembers((A,), ""), (B,)),
    ],
)
def test_a_start_only_waits_for_members_that_still_run(before, awaited):
    _, start = general_checks.with_running_members(inputs(states="vvd"), (before, START))
    assert start.running == awaited


@pytest.mark.parametrize(
    ("step", "names"),
    [
        (InstallBinaries((A,), ""), {"processors", "static pods"}),
        (RESTART, {"processors", "static pods", "nodes"}),
        (RenewOnNodes((), ""), {"nodes"}),
        (START, {"nodes"}),
        (REMOVE, {"cluster ID"}),
        (MoveLeader(A, B), {"cluster ID"}),
    ],
)
def test_a_check_with_several_traits_runs_for_each_of_them(step, names):
    selected = {each.name for each in general_checks.selected(general_checks.CHECKS, (step,), {})}
    assert selected & {"processors", "static pods", "nodes", "cluster ID"} == names


def test_every_plan_that_is_not_refused_reminds_of_a_maintenance():
    state = inputs(states="dvv", stops=((A, NOW),))
    for refusals, warnings in (([], 1), ([Refusal("No.", "", "", "I2")], 0)):
        plan = general_checks.plan_of(state, (), refusals, without=general_checks.NOTHING_TO_DO)
        assert len(plan.warnings) == warnings
