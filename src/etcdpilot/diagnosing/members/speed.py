"""Slow disks and networks, elections, and clocks."""

from collections.abc import Iterator
from datetime import timedelta

from etcdpilot.diagnosing import thresholds
from etcdpilot.diagnosing.cluster_state import CLUSTER, leader_of, metrics_of
from etcdpilot.diagnosing.wording.option_edits import with_places
from etcdpilot.model.advice import Command
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import known_values
from etcdpilot.model.reports.evidence import ClusterEvidence, Elections, Histogram, MemberMetrics
from etcdpilot.model.sentences import listed
from etcdpilot.model.units import briefly, milliseconds, plural

P99 = 0.99
FOR_LATENCY = (
    "Put the members closer together. Otherwise set `heartbeat-interval` to the round trip time and "
    "`election-timeout` to ten times that, the same on all members."
)
WITHOUT_TIMES = "For the times, search the members' logs for “elected leader”."


def slow_disk(evidence: ClusterEvidence) -> Iterator[Finding]:
    for name, metrics in metrics_of(evidence).items():
        what = slowness(metrics)
        if not what:
            yield from single_stalls(name, metrics, evidence)
            continue
        # Restarts, failures and planned transfers change the leader too. The disk can explain only
        # as many elections as it had stalls.
        stalls = stalls_of(metrics.wal_fsync)
        elections = min(stalls, metrics.leader_changes - 1)
        suffers = elections >= thresholds.MANY_ELECTIONS and has_many_elections(metrics, evidence)
        yield Finding(
            "DISK-002",
            Severity.ERROR if suffers else Severity.WARNING,
            name,
            f"The disk is slow: {what}.",
            f"It may have caused {elections} elections: {stalls} WAL fsyncs took over a second since the member started."
            if suffers
            else "Every write waits for the disks. When they stall, the cluster elects a new leader.",
            "Give etcd an SSD of its own. Check what else writes to this disk: backups, containers, databases, logs.",
        )


def single_stalls(
    name: str, metrics: MemberMetrics, evidence: ClusterEvidence
) -> Iterator[Finding]:
    """Report what the percentiles hide, unless the member's log tells when it was."""
    stalls, ran = stalls_of(metrics.wal_fsync), evidence.now.timestamp() - metrics.started
    if stalls and not any(each.member == name and not each.gap for each in evidence.logs):
        yield Finding(
            "DISK-002",
            Severity.WARNING if ran / stalls < thresholds.LAST_HOUR else Severity.INFO,
            name,
            f"The disk stalled: {plural(stalls, 'WAL fsync')} took more than a second in the last "
            f"{briefly(timedelta(seconds=ran))}.",
            "Meanwhile, requests time out and leases can expire.",
            "For the times, search its log for “slow fdatasync”. Check what else used the disk then.",
        )


def stalls_of(times: Histogram) -> int:
    return times.count - next(
        (kept for bound, kept in times.buckets if bound >= thresholds.STALL), times.count
    )


def slowness(metrics: MemberMetrics) -> str:
    """What its disk takes too long for; empty if it is fast enough."""
    for what, times, slow, recommended in (
        ("WAL fsync", metrics.wal_fsync, thresholds.SLOW_SYNC, thresholds.RECOMMENDED_SYNC),
        (
            "backend commit",
            metrics.backend_commit,
            thresholds.SLOW_COMMIT,
            thresholds.RECOMMENDED_COMMIT,
        ),
    ):
        needs = f"etcd needs {milliseconds(recommended)} or less"
        longest = slowest(times)
        if longest >= slow:
            return f"{what} p99 is above {milliseconds(longest)}; {needs}"
        if times.count >= thresholds.ENOUGH_SAMPLES and times.mean > recommended:
            return f"a {what} takes {milliseconds(times.mean)} on average; {needs}"
    return ""


def slow_leader(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Every write waits for the leader's disk, and the leader does not step down because of it."""
    leader = leader_of(evidence)
    measured = {
        name: each.wal_fsync
        for name, each in metrics_of(evidence).items()
        if each.wal_fsync.count >= thresholds.ENOUGH_SAMPLES
    }
    syncs = {name: slowest(each) for name, each in measured.items()}
    voters = {member.name for member in evidence.members if member.is_voter}
    others = {name: each for name, each in syncs.items() if name in voters - {leader}}
    if syncs.get(leader, 0.0) < thresholds.SLOW_SYNC or not others:
        return
    best = min(others, key=lambda name: others[name])
    if syncs[leader] >= thresholds.SLOWER_THAN_BEST * max(others[best], 0.001):
        yield Finding.warning(
            "CLU-013",
            leader,
            f"The leader has a much slower disk than {best}: its WAL fsync p99 is above "
            f"{milliseconds(syncs[leader])}, and on {best} at most {milliseconds(measured[best].at_most(P99))}.",
            "The leader's disk decides how fast the cluster writes.",
            f"Let {best} lead: " + Command("member move-leader {}", best),
        )


def slowest(histogram: Histogram) -> float:
    """What at least one in a hundred took, in seconds; 0 if too little was measured."""
    if histogram.count < thresholds.ENOUGH_SAMPLES:
        return 0.0
    return histogram.at_least(P99)


def slow_network(evidence: ClusterEvidence) -> Iterator[Finding]:
    names = evidence.names_by_id
    latencies: dict[frozenset[str], float] = {}
    for name, metrics in metrics_of(evidence).items():
        for other, trips in metrics.round_trips:
            if (other, False) in metrics.connected:
                continue  # etcd goes on counting the last round trip to a member that is gone
            # Measured once in a few seconds, so there are fewer samples.
            found = trips.at_least(0.9) if trips.count >= 20 else 0.0
            if other in names and found >= thresholds.SLOW_ROUND_TRIP:
                pair = frozenset((name, names[other]))
                latencies[pair] = max(found, latencies.get(pair, 0.0))
    if not latencies:
        return
    pairs = "; ".join(
        f"{' and '.join(sorted(pair))} {milliseconds(found)}" for pair, found in latencies.items()
    )
    yield Finding.warning(
        "CLU-019",
        CLUSTER,
        f"Peer latency is high. Its p90 is above: {pairs}.",
        "Each write needs a round trip to a quorum. Delayed heartbeats cause elections.",
        with_places(
            FOR_LATENCY,
            {"heartbeat-interval": "MILLISECONDS", "election-timeout": "MILLISECONDS"},
            evidence,
        ),
    )


def has_many_elections(metrics: MemberMetrics, evidence: ClusterEvidence) -> bool:
    """So many in the time that the member runs as etcd's own alert allows in a quarter of an hour,
    or more than one an hour."""
    ran = timedelta(seconds=max(1.0, evidence.now.timestamp() - metrics.started))
    changes = leader_changes(metrics, evidence)
    if changes < thresholds.MANY_ELECTIONS:
        return False
    return ran <= thresholds.ELECTIONS_PERIOD or changes / (ran / timedelta(hours=1)) >= 1


def leader_changes(metrics: MemberMetrics, evidence: ClusterEvidence) -> int:
    """Count them without its first leader, and without known handovers."""
    return metrics.leader_changes - 1 - (evidence.elections or Elections()).handovers


def election_witness(evidence: ClusterEvidence) -> MemberMetrics | None:
    """Find a member that saw many elections, or else one that no restart explains. Each voter
    without metrics may be a leader that has died or restarted."""
    metrics = metrics_of(evidence)
    by_age = sorted(metrics.values(), key=lambda each: each.started)
    explained = 1 + sum(each.is_voter and each.name not in metrics for each in evidence.members)
    witnesses = [each for each in by_age if has_many_elections(each, evidence)] + by_age[-1:]
    return next((each for each in witnesses if each.leader_changes > explained), None)


def many_elections(evidence: ClusterEvidence) -> Iterator[Finding]:
    if (witness := election_witness(evidence)) is None:
        return
    logged = evidence.elections or Elections()
    times = [each for each in logged.times if each >= f"{evidence.now - thresholds.RECENT:%F %T}"]
    ran = timedelta(seconds=max(1.0, evidence.now.timestamp() - witness.started))
    changes = leader_changes(witness, evidence)
    if not times and changes < ran / thresholds.RECENT:
        return
    is_certain = logged.is_certain and len(times) >= changes
    is_frequent = logged.is_certain and len(times) >= thresholds.MANY_ELECTIONS
    counted = (
        f"The leader changed {plural(changes, 'time')} in {briefly(ran)}. "
        if changes >= max(1, len(times))
        else ""
    )
    when = f"The logs show elections at {listed(times[-5:])}." if times else WITHOUT_TIMES
    yield Finding(
        "CLU-012",
        Severity.WARNING if is_frequent or has_many_elections(witness, evidence) else Severity.INFO,
        CLUSTER,
        counted + when,
        "During an election, etcd accepts no writes. Clients such as Patroni may fail over."
        + ("" if is_certain else " Planned handovers may be among these changes."),
        with_places(
            "Look for pauses of the leader's machine: snapshots, live migration, swapping, a stalled disk or network. "
            "If they cannot be avoided, set `election-timeout` above their length on all members.",
            {"election-timeout": "MILLISECONDS"},
            evidence,
        ),
    )


def different_clocks(evidence: ClusterEvidence) -> Iterator[Finding]:
    clocks = known_values((member.name, member.clock) for member in evidence.members)
    why = "New certificates are refused on a machine whose clock is behind, and leases expire at the wrong time."
    for name in clocks:
        yield from wrong_clock(name, clocks, why)


def wrong_clock(name: str, clocks: dict[str, float], why: str) -> Iterator[Finding]:
    """Compare it with the middle one, because the clock of this machine may be wrong as well. That
    only decides between two middle ones."""
    ordered = sorted(clocks.values())
    middle = min(ordered[len(ordered) // 2], ordered[(len(ordered) - 1) // 2], key=abs)
    ahead = clocks[name] - middle
    if abs(ahead) > thresholds.CLOCK_ERROR:
        what = (
            f"Its clock is {abs(ahead):.0f} s {'ahead of' if ahead > 0 else 'behind'} the others."
        )
        start = Command.shell("timedatectl set-ntp true")
        remedy = "Start time synchronisation on its host: " + start
        yield Finding.error("HOST-001", name, what, why, remedy)


def few_files(evidence: ClusterEvidence) -> Iterator[Finding]:
    for name, metrics in metrics_of(evidence).items():
        opened, most = metrics.open_files, metrics.most_files
        if opened and most and opened >= thresholds.FILES_SHARE * most:
            yield Finding.error(
                "HOST-002",
                name,
                f"etcd has {opened} files and connections open, and may open {most}.",
                "At the limit it accepts no connections any more.",
                "Raise the limit in its service: `LimitNOFILE=65536`. Also look for a client that opens many connections.",
            )


RULES = (
    slow_disk,
    slow_leader,
    slow_network,
    many_elections,
    different_clocks,
    few_files,
)
