"""`up` after `down` on the nodes of kubeadm, if its first run was interrupted."""

from __future__ import annotations

import asyncio
from copy import replace
from types import SimpleNamespace

import pytest

from etcdpilot.model.errors import Refused
from etcdpilot.model.state.kubeadm_node_state import CONTROL_PLANE
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.adoption_steps import StartControlPlane
from etcdpilot.model.steps.steps import StopAndDisable
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.commands.up_plan import start_plan
from etcdpilot.workflows.members.start_and_stop import stop
from tests.unit.planning.kubeadm_inputs import NAMES, inputs_of, node, steps_of

PARKED = node(active=(), parked=CONTROL_PLANE, api_runs=False)


def test_the_control_planes_start_although_all_members_run():
    assert steps_of(start_plan(inputs_of(PARKED, PARKED, PARKED))) == [StartControlPlane(NAMES)]
    assert steps_of(start_plan(inputs_of(node(), node(), node()))) == []


def test_the_control_planes_of_running_members_start_with_that_of_the_last_one():
    inputs = inputs_of(PARKED, PARKED, PARKED)
    states = {"n1": MemberState.VOTING, "n2": MemberState.VOTING, "n3": MemberState.DOWN}
    observed = replace(inputs.observed, membership=Membership.from_states(states))
    started, last = steps_of(start_plan(replace(inputs, observed=observed)))[-2:]
    assert (started.members, last) == (("n3",), StartControlPlane(NAMES))


def test_a_single_member_is_left_to_its_node():
    context = SimpleNamespace(wanted=inputs_of(node(), node(), node()).wanted)
    with pytest.raises(Refused, match="kubeadm manages n1") as caught:
        asyncio.run(stop(context, "n1"))
    assert [each.verb for each in caught.value.advice.commands] == ["status", "member move-leader"]


def test_no_member_is_stopped_if_one_node_has_a_second_manifest():
    inputs = inputs_of(node(), node(copies=("etcd.yaml.bak",)), node())
    plan = plan_of(inputs, [StopAndDisable(NAMES, "it was requested")])
    assert ("CLU-073", ("n2",)) in [(each.invariant, each.members) for each in plan.refusals]
    assert start_plan(inputs).refusals == ()
