"""The worst thing that the answers of `status` tell, without another question."""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime

from etcdpilot.diagnosing import data, identity, membership, returned
from etcdpilot.diagnosing.cluster_state import lost_data_finding, with_workable_advice
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.reports.status import MemberRow, Status
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.observation import EtcdObservation
from etcdpilot.model.state.standing import Port, Signs

RULES = (
    returned.returned_members,
    data.no_space,
    data.corrupt,
    identity.several_clusters,
    membership.down,
    membership.never_started,
    data.nearly_full,
    membership.few_voters,
    data.fragmented,
)


def worst_at_a_glance(
    status: Status, now: datetime, *, managed: bool, installed: tuple[InstalledMember, ...] = ()
) -> Finding | None:
    """None if nothing deserves attention. Without a quorum, `status` says so itself."""
    if status.observed is None:
        return None
    evidence = replace(
        evidence_of(status, status.observed, now, managed=managed), installed=installed
    )
    rules = RULES if status.quorum.holds else returned.RULES
    found = [with_lost_data(each, status) for rule in rules for each in rule(evidence)]
    found = with_workable_advice(found, evidence)
    problems = [finding for finding in found if finding.severity is not Severity.INFO]
    return min(problems, key=lambda finding: finding.severity.rank, default=None)


def with_lost_data(finding: Finding, status: Status) -> Finding:
    """As `doctor` says it, for a member that is down and must not be started."""
    what = dict(status.lost).get(finding.where)
    if what is None or finding.rule != "CLU-004":
        return finding
    return lost_data_finding(finding.where, what, status.quorum)


def evidence_of(
    status: Status, observed: EtcdObservation, now: datetime, *, managed: bool
) -> ClusterEvidence:
    signs = status.inquiry.signs if status.inquiry else {}
    return ClusterEvidence(
        name=status.name,
        now=now,
        members=tuple(member_of(row, observed, signs.get(row.name)) for row in status.members),
        entries=observed.members,
        alarms=Known(observed.alarms),
        managed=managed,
        returned=status.returned,
        entrances=status.entrances,
    )


def member_of(row: MemberRow, observed: EtcdObservation, signs: Signs | None) -> MemberEvidence:
    entries = observed.members.value if isinstance(observed.members, Known) else ()
    status = observed.status(row.name)
    if signs is not None and signs.is_indirect and signs.answer is not None:
        status = Known(signs.answer)
    return MemberEvidence(
        name=row.name,
        url=row.client_urls[0] if row.client_urls else "",
        entry=next((entry for entry in entries if f"{entry.id:x}" == row.id), None),
        status=status,
        read=Known(True) if isinstance(status, Known) else status,
        accepts=signs is not None and signs.client_port.accepts,
        peer_port=signs.peer_port if signs else Port.NOT_ASKED,
        signs=signs,
    )
