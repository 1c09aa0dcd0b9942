"""Replacing the CA on a simulated cluster. After every step, all members accept each other, also
after an interruption."""

from __future__ import annotations

from collections.abc import Callable
from copy import replace
from datetime import timedelta

import pytest

from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.consumers import ConsumerObservation, ConsumerSpec, Program
from etcdpilot.model.spec.logins import HostKeys, Ssh
from etcdpilot.model.state.recorded_state import IssuedClient
from etcdpilot.model.state.rotation import RotationPhase
from etcdpilot.model.steps.certificate_steps import AdvanceCaRotation, IssueOperatorCertificate
from etcdpilot.model.steps.consumer_steps import RenewClients
from etcdpilot.model.steps.member_steps import MoveLeader
from etcdpilot.model.steps.steps import (
    RestartMember,
    SaveSnapshot,
    StartMembers,
    StopMembers,
    WriteFiles,
)
from etcdpilot.planning.commands.rescue_plan import rescue_plan
from etcdpilot.planning.commands.restart_plans import restart_plan
from etcdpilot.planning.commands.rotation_plan import due_renewals_plan, renewal_plan, rotation_plan
from tests.support.doubles.simulated_members import Harmed
from tests.support.doubles.simulated_trust import SimulatedTlsCluster
from tests.unit.planning.tls_clusters import dark, do, running

Planner = Callable[[SimulatedTlsCluster], Plan]
STEPS = 21  # of a complete rotation with three members


def rotation(simulated: SimulatedTlsCluster, until: RotationPhase = RotationPhase.DONE) -> Plan:
    return rotation_plan(simulated.inputs(), until)


def rescue(simulated: SimulatedTlsCluster) -> Plan:
    return rescue_plan(simulated.inputs(), new_authority=False)


def rescue_with_new(simulated: SimulatedTlsCluster) -> Plan:
    """Plan like `pki rescue --new-ca`. It continues a rescue that has begun, and has nothing to do
    once the cluster answers."""
    return rescue_plan(simulated.inputs(), new_authority=simulated.dark)


def generations(simulated: SimulatedTlsCluster) -> set[str]:
    """The generations of the CA certificates that running members have read."""
    texts = [
        file.text
        for host in simulated.hosts.values()
        for path, file in host.read.items()
        if path.endswith("-ca.crt")
    ]
    return {line.rpartition("-")[2] for text in texts for line in text.splitlines()}


def words(plan: Plan) -> list[str]:
    """The steps without their reasons. After an interruption, a reason may have another text."""
    return [str(each.step).partition(", because")[0] for each in plan.steps]


def test_a_ca_rotation_trusts_both_cas_then_issues_then_removes_the_old_ca():
    plan = rotation(running())
    turns = [each.step.to for each in plan.steps if isinstance(each.step, AdvanceCaRotation)]
    assert turns == [
        RotationPhase.TRUSTING,
        RotationPhase.ISSUING,
        RotationPhase.RETIRING,
        RotationPhase.DONE,
    ]
    assert len(plan.steps) == STEPS
    assert sum(isinstance(each.step, RestartMember) for each in plan.steps) == 6
    assert all(each.leaves.quorum.tolerance == 1 for each in plan.steps)


def test_during_a_ca_rotation_the_leader_is_restarted_last_and_hands_over():
    plan = rotation(running())
    handed = [
        (place, each.step)
        for place, each in enumerate(plan.steps)
        if isinstance(each.step, MoveLeader)
    ]
    assert len(handed) == 2
    for place, step in handed:
        after = plan.steps[place + 1].step
        assert isinstance(after, RestartMember) and after.member == step.leader
    assert handed[1][1].leader == handed[0][1].to


def test_after_a_ca_rotation_the_old_ca_is_not_in_use():
    simulated = running()
    do(simulated, rotation(simulated))
    assert simulated.recorded.rotation is None and not rotation(simulated).steps
    assert simulated.plan().changes_nothing
    assert generations(simulated) == {"2"}
    assert (
        simulated.recorded.operator is not None
        and simulated.recorded.operator.authority_key_id == "client-ca-2"
    )


@pytest.mark.parametrize("response_lost", [False, True])
@pytest.mark.parametrize("cut", range(STEPS))
def test_an_interrupted_ca_rotation_continues_with_the_remaining_steps(
    cut: int, response_lost: bool
):
    simulated = running()
    whole = rotation(simulated)
    simulated.cut_after, simulated.response_lost = len(simulated.taken) + cut, response_lost
    do(simulated, whole)
    rest = rotation(simulated)
    done = cut + response_lost
    if done < STEPS:
        assert words(rest)[-(STEPS - done) :] == words(whole)[done:]
        assert len(rest.steps) == STEPS - done
    do(simulated, rest)
    assert simulated.recorded.rotation is None and simulated.plan().changes_nothing
    assert generations(simulated) == {"2"}


@pytest.mark.parametrize("first", range(0, STEPS, 3))
@pytest.mark.parametrize("second", (1, 4))
def test_a_member_that_fails_during_a_ca_rotation_is_started_first(first: int, second: int):
    simulated = running()
    simulated.cut_after = len(simulated.taken) + first
    do(simulated, rotation(simulated))
    simulated.dies("etcd-1")
    simulated.cut_after = len(simulated.taken) + second
    if simulated.recorded.rotation is None:  # a rotation begins only in a healthy cluster
        assert "does not match its cluster file" in rotation(simulated).refusals[0].what
        do(simulated, simulated.plan())
    else:
        do(simulated, rotation(simulated))
    simulated.mend()
    do(simulated, rotation(simulated))
    assert simulated.recorded.rotation is None and simulated.plan().changes_nothing


@pytest.mark.parametrize("dropped", range(STEPS))
def test_leaving_out_any_step_of_a_ca_rotation_is_detected(dropped: int):
    """The simulated cluster notices a missing step: a later step does harm, or the old CA
    stays in use."""
    simulated = running()
    whole = rotation(simulated)
    left_out = whole.steps[dropped].step
    mutant = [each.step for each in whole.steps if each.step is not left_out]
    if isinstance(left_out, MoveLeader | SaveSnapshot) or left_out == whole.steps[-2].step:
        pytest.skip("this step does not change which CAs are trusted")
    with pytest.raises((Harmed, AssertionError)):
        for step in mutant:
            simulated.do(step)
        assert generations(simulated) == {"2"}


def test_a_ca_rotation_can_stop_after_a_phase_and_continue_later():
    simulated = running()
    for until, signs in ((RotationPhase.TRUSTING, "1"), (RotationPhase.ISSUING, "2")):
        do(simulated, rotation(simulated, until))
        assert (
            simulated.recorded.rotation is not None and simulated.recorded.rotation.phase is until
        )
        assert simulated.recorded.authorities[0].certificate.strip().endswith(f"-{signs}")
        assert not rotation(simulated, until).steps and simulated.plan().changes_nothing
    do(simulated, rotation(simulated))
    assert simulated.recorded.rotation is None


def test_a_ca_rotation_is_refused_while_other_changes_are_due():
    simulated = running()
    simulated.dies("etcd-2")
    refusal = rotation(simulated).refusals[0]
    assert "does not match its cluster file" in refusal.what and "etcdpilot apply" in str(
        refusal.remedy
    )


def test_a_ca_rotation_is_refused_while_a_host_or_the_cluster_is_unreachable():
    simulated = running()
    simulated.hosts["etcd-2"].reachable = False
    assert rotation(simulated).refusals
    assert rotation(dark()).refusals


def test_new_cas_are_not_created_for_running_members():
    simulated = running()
    simulated.recorded = replace(simulated.recorded, authorities=())
    refusal = simulated.plan().refusals[0]
    assert refusal.invariant == "I13" and "--new-ca" in str(refusal.remedy)


def test_a_renewal_replaces_every_certificate_without_a_restart():
    simulated = running()
    before = {name: host.certificates.copy() for name, host in simulated.hosts.items()}
    plan = renewal_plan(simulated.inputs())
    do(simulated, plan)
    assert not any(isinstance(each.step, RestartMember) for each in plan.steps)
    for name, host in simulated.hosts.items():
        assert before[name] and host.certificates.keys() == before[name].keys()
        assert all(host.certificates[path] != facts for path, facts in before[name].items())
    assert simulated.plan().changes_nothing


def test_a_certificate_with_another_mode_or_owner_is_issued_again_with_its_key():
    simulated = running()
    server, peer = "/etc/etcd/tls/server", "/etc/etcd/tls/peer"
    files = simulated.hosts["etcd-0"].files
    files[f"{server}.crt"] = replace(files[f"{server}.crt"], mode=0o600)
    files[f"{peer}.crt"] = replace(files[f"{peer}.crt"], owner="etcd")
    for plan in (simulated.plan(), due_renewals_plan(simulated.inputs())):
        (step,) = (each.step for each in plan.steps)
        assert isinstance(step, WriteFiles)
        written = {file.path for file in dict(step.files)["etcd-0"]}
        assert written == {f"{server}.crt", f"{server}.key", f"{peer}.crt", f"{peer}.key"}


@pytest.mark.parametrize("until", [None, RotationPhase.TRUSTING, RotationPhase.ISSUING])
def test_a_missing_client_certificate_of_etcdpilot_is_issued_without_new_cas(
    until: RotationPhase | None,
):
    simulated = running()
    if until:
        do(simulated, rotation(simulated, until))
    simulated.recorded = replace(simulated.recorded, operator=None, has_operator=False)
    assert [type(each.step) for each in simulated.plan().steps] == [IssueOperatorCertificate]
    assert [type(each.step) for each in rescue(simulated).steps] == [IssueOperatorCertificate]


def test_expiring_certificates_are_renewed_before_a_member_is_restarted():
    simulated = running()
    simulated.clock.passed += timedelta(days=364, hours=1).total_seconds()
    refused = restart_plan(simulated.inputs()).refusals
    assert [each.invariant for each in refused] == ["I12"]
    simulated.hosts["etcd-0"].environment = ()  # it runs with other options than its file has
    kinds = [type(each.step) for each in simulated.plan().steps]
    assert RestartMember in kinds and not simulated.plan().refusals
    leaves = next(each.step for each in simulated.plan().steps if isinstance(each.step, WriteFiles))
    assert set(leaves.members) == {"etcd-0", "etcd-1", "etcd-2"}
    assert kinds.index(WriteFiles) < kinds.index(RestartMember)
    do(simulated, simulated.plan())
    assert simulated.plan().changes_nothing


@pytest.mark.parametrize("plan_of", [rescue, rescue_with_new])
@pytest.mark.parametrize("response_lost", [False, True])
@pytest.mark.parametrize("cut", range(5))
def test_an_interrupted_certificate_rescue_is_finished_by_the_same_command(
    plan_of: Planner, cut: int, response_lost: bool
):
    simulated = dark()
    assert simulated.observation().membership.quorum.answering == 0
    simulated.cut_after, simulated.response_lost = len(simulated.taken) + cut, response_lost
    for _ in range(5):
        do(simulated, plan_of(simulated))
        simulated.cut_after = None
    assert not plan_of(simulated).steps
    assert simulated.recorded.rotation is None and simulated.plan().changes_nothing
    assert simulated.observation().membership.quorum.answering == 3


def test_a_certificate_rescue_stops_all_members_and_starts_them_together():
    simulated = dark()
    # The first rescue renews only the operator's certificate. With it, the cluster may turn out to
    # be healthy.
    do(simulated, rescue(simulated))
    steps = [each.step for each in rescue(simulated).steps]
    assert [type(step).__name__ for step in steps] == ["StopMembers", "WriteFiles", "StartMembers"]
    assert isinstance(steps[0], StopMembers) and set(steps[0].members) == {
        "etcd-0",
        "etcd-1",
        "etcd-2",
    }


def test_a_certificate_rescue_does_not_start_a_member_that_has_lost_its_data():
    simulated = dark()
    do(simulated, rescue(simulated))
    simulated.hosts["etcd-2"].running, simulated.hosts["etcd-2"].data = False, None
    plan = rescue(simulated)
    assert [each.step for each in plan.steps][-1] == StartMembers(("etcd-0", "etcd-1"))
    assert any("repair" in str(each) for each in plan.warnings)


@pytest.mark.parametrize("cut", range(5))
def test_an_interrupted_certificate_rescue_is_finished_without_a_lost_member(cut: int):
    simulated = dark()
    simulated.hosts["etcd-2"].running, simulated.hosts["etcd-2"].data = False, None
    simulated.cut_after = len(simulated.taken) + cut
    for _ in range(5):
        plan = rescue_with_new(simulated)
        assert not plan.refusals
        do(simulated, plan)
        simulated.cut_after = None
    assert not rescue_with_new(simulated).steps and simulated.recorded.rotation is None
    assert simulated.observation().membership.quorum.answering == 2


def test_a_certificate_rescue_updates_programs_once_the_members_answer():
    simulated = dark()
    program = ConsumerSpec(
        "billing", Program.OTHER, "", Ssh("", 22, "", HostKeys.STRICT, ""), "", "", "", "/billing"
    )
    there = Known(ConsumerObservation(()))

    def kinds() -> list[str]:
        inputs = simulated.inputs()
        wanted = replace(inputs.wanted, consumers=(program,))
        observed = replace(inputs.observed, consumers=((program.title, there),))
        found = rescue_plan(replace(inputs, wanted=wanted, observed=observed), new_authority=False)
        assert not found.refusals
        return [type(each.step).__name__ for each in found.steps]

    do(simulated, rescue(simulated))
    assert kinds() == ["StopMembers", "WriteFiles", "StartMembers"]
    do(simulated, rescue(simulated))
    assert kinds() == ["UpdateConsumer"]


def test_a_certificate_rescue_is_refused_for_a_running_cluster_or_an_unusable_ca():
    simulated = running()
    assert not rescue(simulated).steps and not rescue(simulated).refusals
    refusal = rescue_plan(simulated.inputs(), new_authority=True).refusals[0]
    assert "is running" in refusal.what and "rotate-ca" in str(refusal.remedy)
    lost = dark()
    lost.recorded = replace(lost.recorded, authorities=(), operator=None, has_operator=False)
    assert "--new-ca" in str(rescue(lost).refusals[0].remedy)
    ended = dark()
    over = tuple(
        replace(each, facts=replace(each.facts, not_after=ended.clock.now()))
        for each in ended.recorded.authorities
    )
    ended.recorded = replace(ended.recorded, authorities=over)
    assert "--new-ca" in str(rescue(ended).refusals[0].remedy)


def with_client(simulated: SimulatedTlsCluster, authority: str) -> SimulatedTlsCluster:
    ends = (simulated.clock.now() + timedelta(days=300)).isoformat()
    client = IssuedClient("billing", "writer", "f1", authority, "", ends, "/etc/billing")
    simulated.recorded = replace(simulated.recorded, clients=(client,))
    return simulated


def test_the_old_ca_is_kept_while_a_client_uses_its_certificate():
    simulated = with_client(running(), "client-ca-1")
    assert rotation(simulated).refusals
    issued = rotation(simulated, RotationPhase.ISSUING)
    assert not issued.refusals
    do(simulated, issued)
    refusal = rotation(simulated).refusals[0]
    assert "billing" in refusal.what
    assert "etcdpilot pki client billing --cn writer --out /etc/billing" in str(refusal.remedy)
    assert "etcdpilot pki rotate-ca --allow-client-lockout" in str(refusal.remedy)


def test_certificates_of_clients_are_renewed_before_the_old_ca_is_removed():
    simulated = with_client(running(), "client-ca-1")
    clients = simulated.recorded.clients
    issued = rotation_plan(simulated.inputs(), RotationPhase.ISSUING, clients)
    assert str(issued.steps[-1].step) == "renew the certificate of billing in /etc/billing"
    do(simulated, issued)
    assert not rotation_plan(simulated.inputs(), clients=simulated.recorded.clients).refusals


def test_a_certificate_that_was_not_renewed_in_its_phase_is_renewed_by_the_next_command():
    simulated = running()
    do(simulated, rotation(simulated, RotationPhase.ISSUING))
    clients = with_client(simulated, "client-ca-1").recorded.clients
    rest = rotation_plan(simulated.inputs(), RotationPhase.ISSUING, clients)
    assert [type(each.step) for each in rest.steps] == [RenewClients]
    assert rotation_plan(simulated.inputs(), clients=clients).refusals


def test_a_certificate_that_was_recorded_but_not_written_is_renewed_again():
    simulated = running()
    do(simulated, rotation(simulated, RotationPhase.ISSUING))
    (recorded,) = with_client(simulated, "client-ca-2").recorded.clients
    present = (replace(recorded, authority_key_id="client-ca-1"),)
    rest = rotation_plan(simulated.inputs(), RotationPhase.ISSUING, present)
    assert [type(each.step) for each in rest.steps] == [RenewClients]
    assert rotation_plan(simulated.inputs(), clients=present).refusals


def test_the_old_ca_is_removed_once_its_clients_have_new_certificates():
    simulated = running()
    do(simulated, rotation(simulated, RotationPhase.ISSUING))
    do(with_client(simulated, "client-ca-2"), rotation(simulated))
    assert simulated.recorded.rotation is None


def test_the_old_ca_is_removed_if_losing_clients_is_allowed():
    simulated = with_client(running(), "client-ca-1")
    plan = rotation_plan(simulated.inputs(), allow_client_lockout=True)
    do(simulated, plan)
    assert simulated.recorded.rotation is None


def test_an_expired_client_certificate_does_not_delay_a_ca_rotation():
    simulated = with_client(running(), "client-ca-1")
    (client,) = simulated.recorded.clients
    simulated.recorded = replace(
        simulated.recorded, clients=(replace(client, not_after=simulated.clock.now().isoformat()),)
    )
    assert not rotation(simulated).refusals
