"""Times a change of a cluster beside a writer and a watcher, and reports what they notice.

Writes start on schedule, even if earlier ones have no answer yet. An attempt that has no answer
after one second is repeated at the next member.
"""

from __future__ import annotations

import subprocess
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from bench.budgets import Budget
from bench.harness import Report, scratch, timed
from lab.hosts.site import Site
from lab.support.load import LoadProcess

RATE = 200.0  # writes a second
LONGEST_PAUSE = Budget(100, "one heartbeat interval")  # milliseconds
ROLLING = Budget(1.2, "the script, plus checks and a leader transfer")
REPEATS_OF_ONE = Budget(1, "the next member must answer", "repeats of one write")
REPEATS = Budget(6, "two in flight per restart", "repeated writes")
ELECTIONS = Budget(1, "one leader transfer", "elections")
LOST = Budget(0, "promised", "lost writes and wrong events")
WRONG = ("lost", "not_watched", "watched_twice", "out_of_order")


@dataclass(frozen=True)
class Noticed:
    seconds: float
    pause: float  # milliseconds
    repeats: int
    most_repeats_of_one: int
    elections: int
    wrong: int  # writes that were lost or given up; events that were missed, doubled or late


def beside_a_writer(
    change: Callable[[], object],
    endpoints: Sequence[str],
    keys: Path,
    start: Callable[[Any], subprocess.Popen[Any]],
    term: Callable[[], int],
) -> Noticed:
    """`start` starts the writer's process. `term` asks the cluster for its raft term."""
    before = term()
    with scratch() as folder:
        writer = LoadProcess(endpoints, folder / "load.json", keys=keys, rate=RATE).begin(start)
        try:
            seconds = timed(change)
            time.sleep(0.5)  # for the answers to the last writes
            seen = writer.end()
        finally:
            writer.kill()
    return Noticed(
        seconds,
        seen["longest_gap"] * 1000,
        seen["repeats"],
        seen["most_repeats_of_one"],
        term() - before,
        sum(len(seen[each]) for each in WRONG) + seen["given_up"],
    )


def on_hosts(site: Site, change: Callable[[Site], object]) -> Noticed:
    def term() -> int:
        return max(row["raft_term"] or 0 for row in site.json_output("status")["members"])

    endpoints = [f"https://{host.address}:2379" for host in site.lab.hosts]
    return beside_a_writer(lambda: change(site), endpoints, site.state, site.lab.start, term)


def report_clients(
    report: Report, work: str, runs: Sequence[Noticed], their_pause: str = ""
) -> None:
    """The worst round counts."""
    pause = max(run.pause for run in runs)
    report.limit(f"{work}, longest pause", pause, LONGEST_PAUSE, "ms", beside=their_pause)
    report.limit(
        f"{work}, repeats of one write",
        max(run.most_repeats_of_one for run in runs),
        REPEATS_OF_ONE,
    )
    report.limit(f"{work}, lost writes and wrong events", sum(run.wrong for run in runs), LOST)


def report_rolling(
    report: Report, work: str, ours: Sequence[Noticed], by_hand: Sequence[Noticed]
) -> None:
    """For a change that restarts each of three members once."""
    times = ([run.seconds for run in runs] for runs in (ours, by_hand))
    report.ratio(work, *times, "a script", ROLLING)
    report_clients(report, work, ours, f"a script: {max(run.pause for run in by_hand):.0f} ms")
    report.limit(f"{work}, elections", max(run.elections for run in ours), ELECTIONS)
    # Two writes may be repeated for each member that restarts, and one for an election.
    report.limit(
        f"{work}, repeated writes", max(run.repeats - run.elections for run in ours), REPEATS
    )
