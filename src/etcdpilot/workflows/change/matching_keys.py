"""Compares large databases once for a change, although its plan is made again after the question.

Comparing them takes minutes. Members that had the same keys go on applying the same raft entries,
so their keys still match for as long as none of them restarts. A restart is when a member can lose
a write, or get other files. Whether each member has the newest revision is asked for every plan.
"""

from copy import replace
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from etcdpilot.model.etcd.comparison import (
    TOO_LARGE,
    Effort,
    HashOfPresentKeys,
    MatchingKeys,
    Processes,
)
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.observing.members.member_evidence import look_at_members

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext

LONGEST = timedelta(minutes=10)  # a failing disk needs no restart


async def look_and_compare(context: ClusterContext, effort: Effort) -> ClusterEvidence:
    """Look at the members, and compare their keys unless an earlier match still holds."""
    connection, roster = context.connection, context.wanted.roster
    if effort is Effort.NONE:
        return await look_at_members(connection, roster, effort=effort)
    earlier = connection.matching_keys
    if earlier and timedelta(0) <= context.clock.now() - earlier.compared_at < LONGEST:
        evidence = await look_at_members(connection, roster, effort=Effort.NONE)
        if still_holds(earlier, evidence):
            return with_digest(evidence, earlier.digest)
    evidence = await look_at_members(connection, roster, effort=effort)
    connection.matching_keys = match_in(evidence, context.clock.now())
    return evidence


def match_in(evidence: ClusterEvidence, now: datetime) -> MatchingKeys | None:
    """Return the match if the keys of all answering members were read, and are the same."""
    processes = processes_in(evidence)
    hashes = [member.hash for member in evidence.members if member.answers]
    if not processes or any(each != hashes[0] for each in hashes):
        return None
    common = hashes[0]
    if isinstance(common, Known) and isinstance(common.value, HashOfPresentKeys):
        return MatchingKeys(common.value, processes, now)
    return None


def still_holds(earlier: MatchingKeys, evidence: ClusterEvidence) -> bool:
    """Tell whether the same processes answer, and the quick look has found no difference."""
    has_no_result = all(member.hash == TOO_LARGE for member in evidence.members if member.answers)
    return has_no_result and processes_in(evidence) == earlier.processes


def processes_in(evidence: ClusterEvidence) -> Processes | None:
    """Identify the processes that answer. Return None if one does not tell its start."""
    processes = set()
    for member in evidence.members:
        if not isinstance(member.status, Known):
            continue
        if not isinstance(member.metrics, Known) or not member.metrics.value.started:
            return None
        processes.add((member.status.value.member_id, member.metrics.value.started))
    return frozenset(processes)


def with_digest(evidence: ClusterEvidence, digest: HashOfPresentKeys) -> ClusterEvidence:
    """Give each answering member this digest."""
    members = []
    for member in evidence.members:
        members.append(replace(member, hash=Known(digest)) if member.answers else member)
    return replace(evidence, members=tuple(members))
