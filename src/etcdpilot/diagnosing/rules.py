"""Runs all rules over the evidence, and puts their findings in order."""

from __future__ import annotations

# `status` has to be quick, and most rules have nothing to read in its evidence.
__lazy_modules__ = [
    "etcdpilot.diagnosing",
    "etcdpilot.diagnosing.client_side",
    "etcdpilot.diagnosing.database",
    "etcdpilot.diagnosing.database.past_data_rules",
    "etcdpilot.diagnosing.member_views",
    "etcdpilot.diagnosing.members",
    "etcdpilot.diagnosing.members.log_findings",
    "etcdpilot.diagnosing.members.revocation_findings",
    "etcdpilot.diagnosing.summary.evidence_gaps",
]

from collections.abc import Callable, Iterable, Iterator
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing import desired
from etcdpilot.diagnosing.cause_order import (
    merged,
    with_causes_first,
    with_certificates,
    with_other_ca_first,
    without_accusing_others,
)
from etcdpilot.diagnosing.client_side import (
    access_rules,
    client_load_rules,
    client_path_rules,
    consumer_rules,
)
from etcdpilot.diagnosing.cluster_state import (
    CLUSTER,
    for_manager,
    has_steps_to_judge,
    quorum_of,
)
from etcdpilot.diagnosing.database import (
    backup_rules,
    content_rules,
    data_rules,
    member_snapshot_rules,
    returned_member_rules,
)
from etcdpilot.diagnosing.database.history_rules import with_histories, without_choosing_starts
from etcdpilot.diagnosing.database.past_data_rules import with_lost_writes
from etcdpilot.diagnosing.member_views import member_views
from etcdpilot.diagnosing.members import (
    host_rules,
    identity,
    membership_rules,
    option_risks,
    peer_calls,
    peer_rules,
    peer_url_rules,
    speed,
    version_rules,
)
from etcdpilot.diagnosing.members.log_findings import with_log_events
from etcdpilot.diagnosing.members.revocation_findings import with_faulty_lists
from etcdpilot.diagnosing.pods import edited_object_rules
from etcdpilot.diagnosing.pods.pod_rules import with_pod_findings
from etcdpilot.diagnosing.summary.evidence_gaps import gaps
from etcdpilot.model.code_names import (
    FORCE_NEW_CLUSTER,
    MEMBER_DOWN,
    MEMBER_LOST_DATA,
    SERVES_OTHER_CERTIFICATE,
    WRONG_PEER_SCHEME,
)
from etcdpilot.model.findings import Finding, by_severity
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.model.state.generations import Outdatedness

if TYPE_CHECKING:
    from etcdpilot.model.plans.plans import PlanningInput

Rule = Callable[[ClusterEvidence], Iterator[Finding]]
BEYOND_A_GLANCE = "the hosts, logs, metrics, options and data of the members: `doctor` reads them"


def rules_for(evidence: ClusterEvidence) -> list[Rule]:
    """Return all rules, except those that read only what this evidence does not have.

    Of two findings of the same severity, the one whose rule comes first is shown first: causes
    before their consequences.
    """
    if has_only_answers(evidence):
        has_failed_call = any(not call.holds for call in evidence.leader_calls)
        return [
            *returned_member_rules.RULES,
            *identity.RULES,
            *(backup_rules.RULES if evidence.depth >= Depth.GLANCE else ()),
            *data_rules.RULES,
            *membership_rules.RULES,
            *(peer_calls.RULES if has_failed_call else ()),
            *version_rules.RULES,
            identity.without_proof,
        ]
    return all_rules()


def all_rules() -> list[Rule]:
    return [
        desired.unfinished_restore,
        *returned_member_rules.RULES,
        client_load_rules.too_many_connections,
        *identity.RULES,
        edited_object_rules.edited_objects,
        *desired.RULES,
        *backup_rules.RULES,
        *desired.OF_MACHINES,
        *member_snapshot_rules.RULES,
        *option_risks.RULES,
        *host_rules.RULES,
        *data_rules.RULES,
        *peer_url_rules.RULES,
        *membership_rules.RULES,
        *peer_rules.RULES,
        *peer_calls.RULES,
        *client_path_rules.RULES,
        *content_rules.RULES,
        *client_load_rules.RULES,
        *consumer_rules.RULES,
        *speed.RULES,
        *version_rules.RULES,
        *access_rules.RULES,
        identity.without_proof,
    ]


def has_only_answers(evidence: ClusterEvidence) -> bool:
    """Tell whether no page, option or host was read. The rules about those need not be loaded."""
    return evidence.depth.is_brief and not evidence.installed


def diagnosis_of(evidence: ClusterEvidence, inputs: PlanningInput | None = None) -> Diagnosis:
    """Judge the evidence: join the members, run the rules, and list what was not checked."""
    unchecked = (*evidence.doubts, BEYOND_A_GLANCE) if evidence.depth.is_brief else gaps(evidence)
    members = () if has_only_answers(evidence) else member_views(evidence, inputs)
    quorum, findings = quorum_of(evidence), diagnose(evidence)
    return Diagnosis(evidence, quorum, findings, tuple(unchecked), inputs, members=members)


def run_rules(rules: Iterable[Rule], evidence: ClusterEvidence) -> list[Finding]:
    """Return the findings of these rules, in the order of the rules."""
    findings: list[Finding] = []
    for rule in rules:
        findings += rule(evidence)
    return findings


def on_outdated_machine(evidence: ClusterEvidence, outdated: Outdatedness) -> tuple[Finding, ...]:
    """Diagnose from a machine whose cluster file or state is outdated, and report that first.

    Every remedy is refused until then. The cluster is not compared with the outdated file and
    records. If these mislead, only the findings that are certain in spite of them follow.
    """
    first = Finding.error("TOOL-005", CLUSTER, outdated.what, outdated.why, outdated.remedy)
    evidence = replace(evidence, desired=None, backups=None, outdated=None)
    if not outdated.misleads:
        return (first, *diagnose(evidence))
    from etcdpilot.diagnosing.outdated_machine import certain_findings

    findings = certain_findings(evidence, first, outdated)
    return (first, *by_severity(findings))


def with_causes_on_hosts(findings: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Add mistakes in the members' files, kills for lack of memory, and faults of kubeadm's nodes.

    Each of these kinds goes before the earlier ones.
    """
    if any(member.files for member in evidence.installed):
        from etcdpilot.diagnosing.views.mistake_findings import with_mistakes

        findings = with_mistakes(findings, evidence)
    if evidence.memory_kills:
        from etcdpilot.diagnosing.managers.container_faults import with_memory_kills

        findings = with_memory_kills(findings, evidence)
    hosts = evidence.reached_hosts.values()
    if any(host.node for host in hosts) or isinstance(evidence.manager, Kubeadm):
        from etcdpilot.diagnosing.managers.kubeadm_nodes import with_node_faults

        findings = with_node_faults(findings, evidence)
    return findings


def with_faults_of_working_members(
    findings: list[Finding], evidence: ClusterEvidence
) -> list[Finding]:
    """Add findings about what keeps clients away, or would go wrong at a restart.

    None of them explains an outage.
    """
    if any(port.reach.is_closed for port in evidence.client_ports):
        from etcdpilot.diagnosing.client_side.client_access import with_closed_ports

        findings = with_closed_ports(findings, evidence)
    if any(member.seen.blocked_containers for member in evidence.installed):
        from etcdpilot.diagnosing.managers.container_findings import blocked_by_members

        findings = [*blocked_by_members(evidence), *findings]
    if any(member.fails_its_check for member in evidence.installed):
        from etcdpilot.diagnosing.managers.container_faults import failing_checks

        findings = [*findings, *failing_checks(evidence)]
    if any(member.seen.next_start or member.obstacle for member in evidence.installed):
        from etcdpilot.diagnosing.views.mistake_findings import with_restart_risks

        findings = with_restart_risks(findings, evidence)
    if evidence.edited_starts and evidence.desired and not evidence.desired.is_changing:
        from etcdpilot.diagnosing.members.own_starts import failing_next_starts

        findings = [*findings, *failing_next_starts(evidence)]
    return findings


def diagnose(evidence: ClusterEvidence) -> tuple[Finding, ...]:
    """Return a finding for everything that the evidence shows to be wrong, the worst first."""
    if evidence.outdated:
        return on_outdated_machine(evidence, evidence.outdated)
    findings = first_findings(evidence)
    findings = with_explanations(findings, evidence)
    findings = with_stops_and_access(findings, evidence)
    if evidence.desired and evidence.desired.list_faults:
        findings = with_faulty_lists(findings, evidence)
    findings = without_certificates_of_down_members(findings)
    findings = with_fitted_advice(findings, evidence)
    if evidence.past:
        findings = with_lost_writes(findings, evidence)
    return tuple(by_severity(findings))


def first_findings(evidence: ClusterEvidence) -> list[Finding]:
    """Run all rules, or just a few if the cluster is being destroyed, restored or is not built."""
    state = evidence.desired
    if state and state.being_destroyed:
        return run_rules((desired.refused,), evidence)
    if state and state.restoring and state.lost:
        # The members have old data or none, because the restored data is not in its place yet.
        return run_rules((desired.unfinished_restore,), evidence)
    if state and not state.exists:
        return run_rules(desired.BEFORE_THE_FIRST_START, evidence)
    findings = with_certificates(evidence.findings, run_rules(rules_for(evidence), evidence))
    return with_causes_first(findings, evidence)


def with_explanations(findings: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Add the causes that logs, pods, data and files show, and put them before their symptoms."""
    if evidence.starts or evidence.servers:
        from etcdpilot.diagnosing.failed_starts.start_findings import with_failed_starts
        from etcdpilot.diagnosing.managers.embedded_outages import with_embedded_outages

        findings = with_embedded_outages(with_failed_starts(findings, evidence), evidence)
    findings = with_pod_findings(findings, evidence)
    if evidence.desired is None or not evidence.desired.restoring:
        findings = with_histories(findings, evidence)
    findings = with_other_ca_first(list(without_accusing_others(findings, evidence)))
    # A wrong scheme keeps started members apart, and `force-new-cluster` separates histories.
    findings.sort(key=lambda finding: finding.rule != WRONG_PEER_SCHEME)
    findings.sort(key=lambda finding: finding.rule != FORCE_NEW_CLUSTER)
    findings = with_causes_on_hosts(findings, evidence)
    findings = list(without_choosing_starts(findings, evidence))
    if has_only_answers(evidence):
        return findings
    return peer_url_rules.with_moved_members(findings, evidence)


def with_stops_and_access(findings: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Add members stopped on purpose, faults of working members, and hosts without a route.

    The first two are left out during a restore or `destroy`.
    """
    state = evidence.desired
    if not (state and (state.restoring or state.being_destroyed)):
        findings = membership_rules.with_stops(findings, evidence)
        findings = with_faults_of_working_members(findings, evidence)
    if evidence.tunnels:
        from etcdpilot.diagnosing.client_side.client_access import with_missing_routes

        findings = with_missing_routes(findings, evidence)
    return findings


def without_certificates_of_down_members(findings: list[Finding]) -> list[Finding]:
    """Drop the findings that a member which is down serves another certificate than its own.

    Such a member serves nothing, so another program has answered at its port.
    """
    down = {each.where for each in findings if each.rule in (MEMBER_DOWN, MEMBER_LOST_DATA)}
    return [x for x in findings if x.rule != SERVES_OTHER_CERTIFICATE or x.where not in down]


def with_fitted_advice(findings: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Merge equal findings, add log events, and fit the advice to this cluster and its quorum."""
    findings = merged(list(for_manager(findings, evidence.manager)), evidence)
    if any(member.engine or member.seen.container for member in evidence.installed):
        from etcdpilot.diagnosing.managers.container_findings import for_containers

        findings = for_containers(findings, evidence)
    findings = by_severity(findings)
    if evidence.events:
        findings = with_log_events(findings, evidence)
    if has_steps_to_judge(findings, evidence):
        from etcdpilot.diagnosing.advice_checks import with_judged_steps

        findings = with_judged_steps(findings, evidence)
    return findings
