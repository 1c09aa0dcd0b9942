"""Explains the panics of members whose releases are too far apart to share a log."""

from collections.abc import Iterator, Sequence

from etcdpilot.diagnosing.cluster_state import CLUSTER, statuses_of
from etcdpilot.model.etcd.versions import PATTERN, Version
from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.member_view import MemberView
from etcdpilot.model.sentences import listed


def skipped_releases(failed: Sequence[MemberView], evidence: ClusterEvidence) -> Iterator[Finding]:
    """Compare the members that run or crash. The log of a stopped one may be outdated."""
    versions = {x.name: x.log.version for x in failed if x.examination.runs or x.faults}
    versions |= {name: each.version for name, each in statuses_of(evidence).items()}
    versions = {name: each for name, each in versions.items() if PATTERN.fullmatch(each)}
    minors = [Version.parse(each).minor for each in versions.values()]
    if not minors or max(minors) - min(minors) < 2:
        return
    releases = listed(tuple(f"{name} has {each}" for name, each in sorted(versions.items())))
    yield Finding.critical(
        "VER-002",
        CLUSTER,
        f"The members have incompatible releases of etcd: {releases}.",
        "They may differ by one minor release at most. Otherwise they can panic at each other's log entries.",
        "Keep all data. Put the former binary back on the member whose release has changed. "
        "If members still panic, such an entry is in their log, and the cluster must be rebuilt.",
    )
