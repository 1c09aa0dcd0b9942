"""The cluster as a whole: whether it is one, and has a majority."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from itertools import combinations

from etcdpilot.diagnosing.cluster_state import (
    CLUSTER,
    NOT_FOR_US,
    Standing,
    is_one_cluster,
    members_of,
    quorum_of,
    standing,
    statuses_of,
)
from etcdpilot.diagnosing.membership import reason, why_down
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.sentences import listed


def nobody_answers(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Without a single answer nothing is known of the cluster, perhaps because of this client."""
    if isinstance(evidence.entries, Known) or any(x.answers or x.denied for x in evidence.members):
        return
    if evidence.managed:
        yield all_down(evidence)
        return
    reasons = "; ".join(f"{member.url} {reason(member, evidence)}" for member in evidence.members)
    remedies = [
        NOT_FOR_US[member.handshake.outcome]
        for member in evidence.members
        if member.handshake is not None and member.handshake.outcome in NOT_FOR_US
    ]
    yield Finding(
        "CLU-022",
        Severity.CRITICAL,
        CLUSTER,
        f"No member can be reached: {reasons}.",
        "Nothing is known about the cluster itself: it may work for other clients."
        if remedies
        else "",
        next(iter(remedies), "Check the endpoints, and whether etcd runs on its hosts."),
    )


def all_down(evidence: ClusterEvidence) -> Finding:
    """The hosts tell more than the connections that failed."""
    by_reason: dict[str, list[str]] = defaultdict(list)
    todo = {}
    for member in evidence.members:
        why, todo[member.name] = why_down(member, evidence)
        by_reason[why.lstrip(":,. ")].append(member.name)
    reasons = "; ".join(f"{listed(tuple(names))}: {why}" for why, names in by_reason.items())
    return Finding(
        "CLU-022",
        Severity.CRITICAL,
        CLUSTER,
        f"No member answers. {reasons}.",
        "",
        next(iter(todo.values()), ""),
    )


def several_clusters(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Health checks of single members stay green; only the cluster IDs tell."""
    by_cluster: dict[int, list[str]] = defaultdict(list)
    for name, status in statuses_of(evidence).items():
        by_cluster[status.cluster_id].append(name)
    if len(by_cluster) < 2:
        return
    parts = [f"{listed(tuple(names))} ({as_hex(each)})" for each, names in by_cluster.items()]
    yield Finding(
        "CLU-001",
        Severity.CRITICAL,
        CLUSTER,
        f"These endpoints belong to {len(by_cluster)} different clusters: {'; '.join(parts)}.",
        "Each cluster has its own keys. Clients that use all endpoints write to one and read from another.",
        "Decide which cluster is the right one. Remove the endpoints of the other from all clients, save a "
        "backup of it, and stop it.",
    )


def two_with_one_identity(evidence: ClusterEvidence) -> Iterator[Finding]:
    """After --force-new-cluster on two survivors they have one cluster ID, and neither lists the
    other as a member."""
    lists = {
        member.name: (member.status.value.member_id, {entry.id for entry in member.listed.value})
        for member in evidence.members
        if isinstance(member.status, Known) and isinstance(member.listed, Known)
    }
    apart = [
        (one, other)
        for one, other in combinations(lists, 2)
        if lists[one][0] not in lists[other][1] and lists[other][0] not in lists[one][1]
    ]
    if not apart or not is_one_cluster(evidence):
        return
    yield Finding(
        "CLU-002",
        Severity.CRITICAL,
        CLUSTER,
        f"{listed(apart[0])} belong to separate clusters that have the same cluster ID.",
        "This happens when `--force-new-cluster` is used on more than one member. Each takes writes that the "
        "other never gets.",
        "Keep the one with the newest data. Stop the other, rename its data directory, and add it again as a new member.",
    )


def no_quorum(evidence: ClusterEvidence) -> Iterator[Finding]:
    quorum = quorum_of(evidence)
    if not quorum.voters or quorum.holds or not is_one_cluster(evidence):
        return
    missing = [
        member.name
        for member in members_of(evidence)
        if member.is_voter and standing(member, evidence) in (Standing.DOWN, Standing.NEVER_STARTED)
    ]
    down = (
        f"{listed(tuple(missing))} {'is' if len(missing) == 1 else 'are'} down. " if missing else ""
    )
    running = [each for each in members_of(evidence) if each.answers]
    keep = (
        f" Do not restart {listed(tuple(each.name for each in running))}: without a majority, a restarted "
        "member does not even give a backup."
        if running
        else ""
    )
    yield Finding(
        "CLU-003",
        Severity.CRITICAL,
        CLUSTER,
        f"The cluster has no quorum: {quorum.answering} of {quorum.voters} voters work together, {quorum.needed} "
        "are needed.",
        f"{down}etcd accepts no writes and no ordinary reads.",
        f"Start the members that are down.{keep} If most machines are gone for good: "
        + recovering(evidence),
    )


def recovering(evidence: ClusterEvidence) -> Remedy | Command:
    if evidence.managed:
        return Command("recover quorum")
    return "save a backup of what is left, and restore a new cluster from it: " + Command(
        "backup save FILE"
    )


RULES = (nobody_answers, several_clusters, two_with_one_identity, no_quorum)
