"""Measures how soon `repair` lets clients write again, and how soon all three members are healthy.
The alternative is a script with etcdctl that knows the fault, and checks nothing.

    python -m bench.emergencies [--rounds 3] [--only PLATFORM ...] [--timelines]

Each run has a new cluster with 100 keys, without TLS. The clock starts 6 s after the fault. All
platforms but `local` need root on Linux. Containers and the chart only lose their majority.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Mapping
from functools import partial
from statistics import median

from bench.budgets import WITH_CHECKS, Budget
from bench.harness import Report, command_line, in_turns
from bench.outage_clusters import (
    HUNG,
    LOST_DATA,
    LOST_MAJORITY,
    NOSPACE,
    PLATFORMS,
    STOPPED,
    platform,
)
from bench.outage_timeline import Timeline, until_healthy
from lab.hosts import why_not

FOUR = (HUNG, STOPPED, LOST_DATA, LOST_MAJORITY)
CONSENT = {LOST_MAJORITY: ["--rebuild"], NOSPACE: ["--delete-history"]}
DELAY = Budget(5, "one timeout of a client", "`repair`, first write after the script's")
REBUILD_DELAY = Budget(10, "two timeouts of a client")
SILENCE = Budget(5, "then people press Ctrl-C", "`repair`, longest silence")
SECONDS_TO_NOTICE = 6


def outage(build: Callable, fault: str, mebibytes: int = 0, *, by_hand: bool = False) -> Timeline:
    quota = 2**33 if mebibytes else 0
    with build(2**24 if fault == NOSPACE else quota) as cluster:
        cluster.fill(mebibytes)
        script = ["sh", "-ec", cluster.cause(fault)]
        repair = cluster.command("repair", "--yes", *CONSENT.get(fault, ()))
        time.sleep(SECONDS_TO_NOTICE)
        timeline = until_healthy(script if by_hand else repair, cluster.writes, **cluster.how)
        cluster.require_keys()
    return timeline


def report_fault(
    report: Report, work: str, runs: Mapping[str, list[Timeline]], delay: Budget | None
) -> tuple[float, float]:
    """Return the seconds until health, of `repair` and of the script."""
    ours, theirs = (median(x.healthy for x in each) for each in runs.values())
    write, their_write = (median(x.first_write for x in each) for each in runs.values())
    report.figure(
        f"{work}: write, healthy",
        f"{write:.1f} s, {ours:.1f} s (script: {their_write:.1f} s, {theirs:.1f} s)",
    )
    if delay:
        report.limit(f"{work}, first write after the script's", write - their_write, delay, "s")
    report.limit(f"{work}, silence", max(x.longest_silence for x in runs["ours"]), SILENCE, "s")
    return ours, theirs


def measure(report: Report, name: str, rounds: int, *, draws: bool) -> None:
    has_budgets, healthy = name in ("local", "hosts"), {}
    delays = dict.fromkeys(FOUR, DELAY) | {LOST_MAJORITY: REBUILD_DELAY} if has_budgets else {}
    with platform(name) as build:
        for fault in (*FOUR, NOSPACE) if has_budgets else (LOST_MAJORITY,):
            ours = partial(outage, build, fault)
            runs = in_turns(rounds, {"ours": ours, "script": partial(ours, by_hand=True)})
            for timeline in runs["ours"] if draws else ():
                print(timeline.drawn())
            healthy[fault] = report_fault(report, f"{name}, {fault}", runs, delays.get(fault))
    if has_budgets:
        sums = ([sum(each)] for each in zip(*map(healthy.get, FOUR), strict=True))
        report.ratio(f"repair, four emergencies, {name}", *sums, "an expert's script", WITH_CHECKS)


def main() -> int:
    parser = command_line(__doc__, rounds=3)
    parser.add_argument("--only", nargs="+", choices=PLATFORMS, default=PLATFORMS)
    parser.add_argument("--timelines", action="store_true", help="draw each run of repair")
    options, report = parser.parse_args(), Report()
    for name in options.only:
        if name != "local" and (reason := why_not()):
            report.figure(f"repair, {name}", f"not measured: {reason}")
        else:
            measure(report, name, options.rounds, draws=options.timelines)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
