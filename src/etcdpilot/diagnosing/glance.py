"""What the rules of `doctor` find in the answers of `status`, without another question."""

from datetime import datetime
from typing import Any

from etcdpilot.diagnosing.cluster_state import has_steps_to_judge, with_workable_advice
from etcdpilot.diagnosing.database import data, returned
from etcdpilot.diagnosing.database.histories import with_histories
from etcdpilot.diagnosing.members import membership
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.status import Status

# In the order of `rules.RULES`.
OF_DATA = (data.corrupt, data.no_space, data.nearly_full, data.fragmented)
OF_MEMBER_LIST = (
    membership.down,
    membership.never_started,
    membership.not_reached_from_here,
    membership.few_voters,
)


def at_a_glance(status: Status, now: datetime, **known: Any) -> Status:
    """With its findings, the worst first. `known`: further fields of the evidence. Without a
    quorum, these rules would give the wrong advice."""
    if status.observed is None or status.inquiry is None:
        return status
    evidence = ClusterEvidence(
        name=status.name,
        now=now,
        members=status.inquiry.members,
        entries=status.observed.members,
        alarms=Known(status.observed.alarms),
        returned=status.returned,
        entrances=status.entrances,
        **known,
    )
    rules = list(returned.RULES)
    if status.quorum.holds:
        rules += OF_DATA
    if status.quorum.holds and isinstance(evidence.entries, Known):
        rules += OF_MEMBER_LIST
    found = [each for rule in rules for each in rule(evidence)]
    found = membership.with_stops(found, evidence)
    found = with_workable_advice(with_histories(found, evidence), evidence)
    if has_steps_to_judge(found, evidence):
        from etcdpilot.diagnosing.printed_steps import with_judged_steps

        found = with_judged_steps(found, evidence)
    return status.judged_by(sorted(found, key=lambda finding: finding.severity.rank))
