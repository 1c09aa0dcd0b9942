"""All rules, and the order of their findings."""

from collections.abc import Callable, Iterator
from dataclasses import replace

from etcdpilot.diagnosing import (
    access,
    client_paths,
    clients,
    consumers,
    contents,
    data,
    desired,
    hosts,
    identity,
    membership,
    options,
    peer_urls,
    peers,
    returned,
    speed,
    versions,
)
from etcdpilot.diagnosing.causes import (
    merged,
    with_causes_first,
    with_certificates,
    with_other_ca_first,
    without_accusing_others,
)
from etcdpilot.diagnosing.cluster_state import CLUSTER, has_steps_to_judge, with_workable_advice
from etcdpilot.diagnosing.histories import with_histories, without_choosing_starts
from etcdpilot.diagnosing.past_data import with_lost_writes
from etcdpilot.diagnosing.pod_rules import with_pod_findings
from etcdpilot.model.codes.names import (
    FORCE_NEW_CLUSTER,
    MEMBER_DOWN,
    MEMBER_LOST_DATA,
    SERVES_OTHER_CERTIFICATE,
    WRONG_PEER_SCHEME,
)
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.model.state.generations import Outdatedness

Rule = Callable[[ClusterEvidence], Iterator[Finding]]


# Of two findings of the same severity, the one whose rule comes first is shown first: causes before
# their consequences.
RULES: tuple[Rule, ...] = (
    desired.unfinished_restore,
    *returned.RULES,
    clients.too_many_connections,
    *identity.RULES,
    *desired.RULES,
    *options.RULES,
    *hosts.RULES,
    *data.RULES,
    *peer_urls.RULES,
    *membership.RULES,
    *peers.RULES,
    *client_paths.RULES,
    *contents.RULES,
    *clients.RULES,
    *consumers.RULES,
    *speed.RULES,
    *versions.RULES,
    *access.RULES,
    identity.without_proof,
)


def found_by(rules: tuple[Rule, ...], evidence: ClusterEvidence) -> list[Finding]:
    return [finding for rule in rules for finding in rule(evidence)]


def on_outdated_machine(evidence: ClusterEvidence, outdated: Outdatedness) -> tuple[Finding, ...]:
    """That comes first, because every remedy is refused until then. The cluster is not compared
    with the outdated file and records."""
    first = Finding.error("TOOL-005", CLUSTER, outdated.what, outdated.why, outdated.remedy)
    if not outdated.misleads:
        return (first, *diagnose(replace(evidence, desired=None)))
    from etcdpilot.diagnosing.outdated_machine import certain_findings

    found = certain_findings(replace(evidence, desired=None), first, outdated)
    return (first, *sorted(found, key=lambda finding: finding.severity.rank))


def with_causes_on_hosts(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Each kind goes before the earlier ones."""
    if any(each.files for each in evidence.installed):
        from etcdpilot.diagnosing.views.findings import with_mistakes

        found = with_mistakes(found, evidence)
    if evidence.memory_kills:
        from etcdpilot.diagnosing.memory_kills import with_memory_kills

        found = with_memory_kills(found, evidence)
    hosts = (each.observed.value for each in evidence.hosts if isinstance(each.observed, Known))
    if any(each.node for each in hosts) or isinstance(evidence.manager, Kubeadm):
        from etcdpilot.diagnosing.kubeadm_nodes import with_node_faults

        found = with_node_faults(found, evidence)
    return found


def with_faults_of_working_members(
    found: list[Finding], evidence: ClusterEvidence
) -> list[Finding]:
    """Add what keeps clients away, or would go wrong at a restart. It explains no outage."""
    if any(each.reach.is_closed for each in evidence.client_ports):
        from etcdpilot.diagnosing.client_access import with_closed_ports

        found = with_closed_ports(found, evidence)
    if any(each.seen.blocked_containers for each in evidence.installed):
        from etcdpilot.diagnosing.containers import blocked_by_members

        found = [*blocked_by_members(evidence), *found]
    if any(each.fails_its_check for each in evidence.installed):
        from etcdpilot.diagnosing.health_checks import failing_checks

        found = [*found, *failing_checks(evidence)]
    if any(each.seen.next_start or each.obstacle for each in evidence.installed):
        from etcdpilot.diagnosing.views.findings import with_restart_risks

        found = with_restart_risks(found, evidence)
    if evidence.edited_starts and evidence.desired and not evidence.desired.is_changing:
        from etcdpilot.diagnosing.own_starts import failing_next_starts

        found = [*found, *failing_next_starts(evidence)]
    return found


def diagnose(evidence: ClusterEvidence) -> tuple[Finding, ...]:
    """Everything that is wrong, the worst first."""
    if evidence.desired and evidence.desired.outdated:
        return on_outdated_machine(evidence, evidence.desired.outdated)
    if evidence.desired and evidence.desired.being_destroyed:
        found = found_by((desired.refused,), evidence)
    elif evidence.desired and evidence.desired.restoring and evidence.desired.lost:
        # The members have old data or none, because the restored data is not in its place yet.
        found = found_by((desired.unfinished_restore,), evidence)
    elif evidence.desired and not evidence.desired.exists:
        found = found_by(desired.BEFORE_THE_FIRST_START, evidence)
    else:
        found = with_certificates(evidence.findings, found_by(RULES, evidence))
        found = with_causes_first(found, evidence)
    if evidence.starts or evidence.servers:
        from etcdpilot.diagnosing.embedded import with_embedded_outages
        from etcdpilot.diagnosing.starts import with_failed_starts

        found = with_embedded_outages(with_failed_starts(found, evidence), evidence)
    found = with_pod_findings(found, evidence)
    if evidence.desired is None or not evidence.desired.restoring:
        found = with_histories(found, evidence)
    found = with_other_ca_first(list(without_accusing_others(found, evidence)))
    found.sort(key=lambda each: each.rule != WRONG_PEER_SCHEME)  # it keeps started members apart
    found.sort(
        key=lambda each: each.rule != FORCE_NEW_CLUSTER
    )  # `force-new-cluster` separates histories
    found = with_causes_on_hosts(found, evidence)
    found = list(without_choosing_starts(found, evidence))
    found = peer_urls.with_moved_members(found, evidence)
    if not (evidence.desired and (evidence.desired.restoring or evidence.desired.being_destroyed)):
        found = membership.with_stops(found, evidence)
        found = with_faults_of_working_members(found, evidence)
    if evidence.tunnels:
        from etcdpilot.diagnosing.routes import with_missing_routes

        found = with_missing_routes(found, evidence)
    down = {finding.where for finding in found if finding.rule in (MEMBER_DOWN, MEMBER_LOST_DATA)}
    shown = (
        finding
        for finding in found
        if finding.rule != SERVES_OTHER_CERTIFICATE or finding.where not in down
    )
    found = merged(with_workable_advice(shown, evidence), evidence)
    if any(each.engine or each.seen.container for each in evidence.installed):
        from etcdpilot.diagnosing.containers import for_containers

        found = for_containers(found, evidence)
    found.sort(key=lambda finding: finding.severity.rank)
    if evidence.events:
        from etcdpilot.diagnosing.log_events import with_log_events

        found = with_log_events(found, evidence)
    if has_steps_to_judge(found, evidence):
        from etcdpilot.diagnosing.printed_steps import with_judged_steps

        found = with_judged_steps(found, evidence)
    found = with_lost_writes(found, evidence)
    return tuple(sorted(found, key=lambda finding: finding.severity.rank))
