"""Every planner passes the general checks, and commands for emergencies work in their emergency."""

from __future__ import annotations

import typing
from copy import replace
from datetime import timedelta

import pytest

from etcdpilot.model.etcd.answers import Alarm, AlarmType
from etcdpilot.model.knowledge import Known
from etcdpilot.model.spec.upkeep_policy import Action, AutomaticChange
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.adoption_steps import MoveIntoService
from etcdpilot.model.steps.certificate_steps import IssueOperatorCertificate
from etcdpilot.model.steps.consumer_steps import PauseFailover, RenewClients, ResumeFailover
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.model.steps.step_facts import HasReason
from etcdpilot.model.steps.steps import FreeHosts, RestartMember, Step
from etcdpilot.planning.checks.general_checks import CHECKS, PREMISES, CheckName, plan_of
from etcdpilot.planning.commands.apply import plan
from etcdpilot.planning.commands.rescue_plan import rescue_plan
from etcdpilot.planning.commands.restart_plans import move_leader_plan, restart_plan, stop_plan
from etcdpilot.planning.commands.restore import restore_plan
from etcdpilot.planning.commands.rotation_plan import due_renewals_plan, renewal_plan, rotation_plan
from etcdpilot.planning.commands.space_plans import Worth, defrag_plan, nospace_plan
from etcdpilot.planning.commands.up_plan import start_plan
from etcdpilot.planning.converge.destroy_plan import destroy_plan
from etcdpilot.planning.converge.snapshot_timers import schedule_plan, unschedule_plan
from etcdpilot.planning.repair.policy import remove_learner_plan
from tests.unit.applying.sample_patroni import PATRONI
from tests.unit.planning.tls_clusters import dark, running
from tests.unit.workflows.sample_restore import restore_of

NOSPACE = Alarm(1, AlarmType.NOSPACE)
PLANNERS = {
    "apply": plan,
    "restart": restart_plan,
    "up": start_plan,
    "down": lambda inputs: stop_plan(inputs, "it was requested"),
    "move-leader": lambda inputs: move_leader_plan(inputs, None),
    "defrag": lambda inputs: defrag_plan(inputs, Worth(0, 0)),
    "nospace": lambda inputs: nospace_plan(inputs, 1000),
    "renew": renewal_plan,
    "renew due": due_renewals_plan,
    "rotate": rotation_plan,
    "rescue": lambda inputs: rescue_plan(inputs, new_authority=True),
    "restore": lambda inputs: restore_plan(inputs, restore_of(inputs)),
    "schedule": lambda inputs: schedule_plan(inputs, access_control=False),
    "unschedule": unschedule_plan,
    "remove learner": lambda inputs: remove_learner_plan(
        inputs, AutomaticChange(Action.LEARNERS, "etcd-9", "9")
    ),
    "destroy": lambda inputs: destroy_plan(inputs, frozenset(), contained=False),
}


def with_observed(inputs, **changes):
    return replace(inputs, observed=replace(inputs.observed, **changes))


def with_machines(inputs, **changes):
    hosts = tuple(
        (name, Known(replace(host, machine=replace(host.machine, **changes))))
        for name, host in inputs.observed.reachable.items()
    )
    return with_observed(inputs, hosts=hosts)


def with_alarm(inputs):
    return with_observed(inputs, etcd=replace(inputs.observed.etcd, alarms=(NOSPACE,)))


def with_patroni(inputs):
    return replace(
        inputs, wanted=replace(inputs.wanted, consumers=(replace(PATRONI, pauses=True),))
    )


def steps_of(plan):
    assert plan.steps and not plan.refusals
    return [each.step for each in plan.steps]


def test_every_name_of_a_check_is_in_the_table_once():
    names = [check.name for check in (*PREMISES, *CHECKS)]
    assert sorted(names) == sorted(typing.get_args(CheckName))


def test_a_check_is_left_out_only_with_a_reason():
    inputs, steps = with_alarm(running().inputs()), [RestartMember("etcd-0", "it was requested")]
    assert plan_of(inputs, steps).refusals
    assert plan_of(inputs, steps, without={"alarms": ""}).refusals
    assert not plan_of(inputs, steps, without={"alarms": "It is the test."}).refusals


@pytest.mark.parametrize(
    "command", sorted(PLANNERS.keys() - {"down", "destroy", "move-leader", "defrag", "nospace"})
)
def test_hosts_of_another_state_directory_are_not_changed(command):
    inputs = (dark() if command in ("up", "rescue") else running()).inputs()
    plan = PLANNERS[command](replace(inputs, recorded=replace(inputs.recorded, token="another")))
    (refusal,) = plan.refusals
    assert not plan.steps and "another state directory" in refusal.what


@pytest.mark.parametrize("command", ["move-leader", "defrag", "nospace"])
def test_requests_go_only_to_members_of_this_cluster_but_need_no_state_directory(command):
    inputs = running().inputs()
    inputs = with_alarm(inputs) if command == "nospace" else inputs
    another = replace(inputs.recorded, token="another", cluster_id="1234")
    refusals = PLANNERS[command](replace(inputs, recorded=another)).refusals
    assert {each.invariant for each in refusals} == {"I1"}
    assert steps_of(PLANNERS[command](replace(inputs, recorded=replace(another, formed=False))))


@pytest.mark.parametrize("command", ["restart", "rotate", "schedule", "unschedule"])
def test_a_host_that_a_step_needs_must_be_reachable(command):
    simulated = running()
    simulated.hosts["etcd-1"].reachable = False
    (refusal,) = PLANNERS[command](simulated.inputs()).refusals
    assert refusal.invariant == "I18" and "etcd-1" in refusal.what


@pytest.mark.parametrize("command", ["down", "destroy", "defrag", "nospace", "move-leader"])
def test_other_commands_work_without_a_host(command):
    simulated = running()
    simulated.hosts["etcd-1"].reachable = False
    assert steps_of(PLANNERS[command](simulated.inputs()))


@pytest.mark.parametrize("command", ["up", "restore", "rescue", "renew", "rotate"])
def test_no_certificate_is_written_to_a_host_whose_clock_is_behind(command):
    simulated = running() if command in ("renew", "rotate") else dark()
    if command in ("up", "restore"):
        host = simulated.hosts["etcd-1"]
        for path in tuple(host.certificates):
            del host.certificates[path], host.files[path]
    inputs = simulated.inputs()
    assert steps_of(PLANNERS[command](inputs))
    late = with_machines(inputs, clock=inputs.now.timestamp() - 3600)
    assert any("clock of etcd-1" in each.what for each in PLANNERS[command](late).refusals)


@pytest.mark.parametrize(
    "step", [RestartMember("etcd-0", "it was requested"), MoveIntoService("etcd-0", 7, "it must")]
)
def test_no_kind_of_restart_is_planned_with_a_full_disk(step):
    (refusal,) = plan_of(with_machines(running().inputs(), free_bytes=0), [step]).refusals
    assert "disk of etcd-0 is full" in refusal.what


@pytest.mark.parametrize("command", ["up", "restore", "rescue", "down", "destroy"])
def test_commands_for_emergencies_work_with_an_alarm_full_disks_and_two_learners(command):
    inputs = (dark() if command in ("up", "rescue") else running()).inputs()
    states = dict(inputs.observed.membership.states) | dict.fromkeys("xy", MemberState.ADDED)
    inputs = with_observed(inputs, membership=Membership.from_states(states))
    assert steps_of(PLANNERS[command](with_machines(with_alarm(inputs), free_bytes=0)))


def test_the_failover_is_paused_for_a_defragmentation_unless_the_pause_cannot_be_written():
    inputs = with_patroni(running().inputs())
    first, *_, last = steps_of(PLANNERS["defrag"](inputs))
    assert (first, last) == (PauseFailover(("db",)), ResumeFailover(("db",)))
    assert first not in steps_of(PLANNERS["nospace"](with_alarm(inputs)))


def test_the_failover_is_paused_when_a_member_leaves_and_its_host_is_freed():
    inputs = with_patroni(running().inputs())
    leaving = [RemoveMember("etcd-2", "2", "it left"), FreeHosts((("etcd-2", ()),))]
    pause = PauseFailover(("db",))
    assert steps_of(plan_of(inputs, leaving))[0] == pause
    assert pause not in steps_of(PLANNERS["destroy"](inputs))


def test_title_and_reason_do_not_depend_on_the_words_in_a_step():
    step = RestartMember("a, because b", "c")
    assert (step.title, step.reason) == ("restart a, because b", "c")
    for kind in typing.get_args(Step):
        assert issubclass(kind, HasReason) == hasattr(kind, "because"), kind


@pytest.mark.parametrize(
    "step", [RenewClients((("web", "/web"),)), IssueOperatorCertificate("due")]
)
@pytest.mark.parametrize(("behind", "codes"), [(1, []), (2, ["REF-018"])])
def test_no_client_gets_a_certificate_that_most_members_would_reject(step, behind, codes):
    inputs = running().inputs()
    late = with_machines(inputs, clock=inputs.now.timestamp() - 3600).observed.hosts
    right = with_machines(inputs, clock=inputs.now.timestamp()).observed.hosts
    mixed = with_observed(inputs, hosts=(*late[:behind], *right[behind:]))
    assert [each.code for each in plan_of(mixed, [step]).refusals] == codes


@pytest.mark.parametrize("is_confirmed", [True, False])
def test_a_postdated_certificate_is_replaced_only_if_the_hosts_confirm_the_time(is_confirmed):
    inputs, day = running().inputs(), timedelta(days=1)
    own = replace(inputs.recorded.operator, not_before=inputs.now + day)
    inputs = replace(inputs, recorded=replace(inputs.recorded, operator=own))
    shown = inputs.now if is_confirmed else inputs.now + 2 * day
    inputs = with_machines(inputs, clock=shown.timestamp())
    for planned in (due_renewals_plan(inputs), rescue_plan(inputs, new_authority=False)):
        kinds = [type(each.step) for each in planned.steps]
        assert (kinds == [IssueOperatorCertificate]) == is_confirmed
