"""What the rules of `doctor` find in the answers of `status`, without another question."""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime
from typing import Any

from etcdpilot.diagnosing import data, membership, returned
from etcdpilot.diagnosing.cluster_state import with_workable_advice
from etcdpilot.diagnosing.histories import with_histories
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.reports.status import MemberRow, Status
from etcdpilot.model.state.member_state import Port, Signs
from etcdpilot.model.state.observation import EtcdObservation

# In the order of `rules.RULES`.
RULES = (
    returned.returned_members,
    data.corrupt,
    data.no_space,
    data.nearly_full,
    data.fragmented,
    membership.down,
    membership.never_started,
    membership.not_reached_from_here,
    membership.few_voters,
)


def at_a_glance(status: Status, now: datetime, **known: Any) -> Status:
    """With its findings, the worst first. `known`: further fields of the evidence. Without a
    quorum, these rules would give the wrong advice."""
    if status.observed is None:
        return status
    evidence = replace(evidence_of(status, status.observed, now), **known)
    rules = RULES if status.quorum.holds else returned.RULES
    found = [each for rule in rules for each in rule(evidence)]
    found = with_workable_advice(with_histories(found, evidence), evidence)
    return status.judged_by(sorted(found, key=lambda finding: finding.severity.rank))


def evidence_of(status: Status, observed: EtcdObservation, now: datetime) -> ClusterEvidence:
    signs = status.inquiry.signs if status.inquiry else {}
    return ClusterEvidence(
        name=status.name,
        now=now,
        members=tuple(member_of(row, observed, signs.get(row.name)) for row in status.members),
        entries=observed.members,
        alarms=Known(observed.alarms),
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
