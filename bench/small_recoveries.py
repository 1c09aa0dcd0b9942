"""Compares the recoveries of a small cluster with those of the last release, from the git history.

    python -m bench.small_recoveries [--rounds 7] [--mebibytes 10] [--timelines]

In each round, each of the two gets three new members on this machine. The time is that of the whole
command, which begins 6 s after the fault or the change before it. With 100 keys, a lost member
counts until all are healthy, and a lost majority until the first write. `--mebibytes 0` measures
only that.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Mapping
from functools import partial

from bench.budgets import NO_SLOWER, Budget
from bench.emergencies import outage
from bench.harness import (
    LAST_RELEASE,
    Report,
    command_line,
    in_turns,
    run,
    scratch,
    sources,
)
from bench.large_repair import filled_cluster
from bench.outage_clusters import FAULTS
from bench.outage_timeline import SECONDS_TO_NOTICE, follow_successful

WORK = {  # the members that lose their data, and the command
    "repair of a lost member": ((2,), "repair"),
    "member replace": ((2,), "member replace etcd-2"),
    "restore": ((), "restore saved.db"),
    "repair of a lost majority": ((1, 2), "repair --rebuild"),
}
FEW_KEYS = {"lost-member": "healthy", "lost-majority": "first_write"}  # and what ends their time
HALF = Budget(0.5, "one diagnosis and one reading of the copies, and no fixed waits")


def with_few_keys(source: Mapping[str, str], *, draws: bool) -> dict[str, float]:
    """Return the seconds of each fault, with the etcdpilot that `source` selects."""
    times = {}
    with filled_cluster(0) as cluster:
        cluster.how["env"] |= source
        for fault, end in FEW_KEYS.items():
            timeline = outage(cluster, FAULTS[fault])
            times[fault] = getattr(timeline, end)
            if draws:
                print(timeline.drawn())
    return times


def measure_round(source: Mapping[str, str], mebibytes: int, *, draws: bool) -> dict[str, float]:
    """Return the seconds of each work, with the etcdpilot that the variables in `source` select."""
    times = {}
    with filled_cluster(mebibytes) as cluster:
        how = cluster.how | {"env": cluster.how["env"] | source}
        run(cluster.command("backup", "save", "saved.db"), **how)
        for work, (lost, command) in WORK.items():
            cluster.read_processes()
            cluster.kill(*lost, with_data=True)
            os.sync()
            time.sleep(SECONDS_TO_NOTICE)
            words = cluster.command(*command.split(), "--yes")
            times[work] = follow_successful(words, draws=draws, **how).ended
            cluster.require_keys()
    return times


def main() -> int:
    parser = command_line(__doc__, rounds=7)
    parser.add_argument("--mebibytes", type=int, default=10, help="of the values")
    parser.add_argument("--timelines", action="store_true", help="draw each run")
    options, report = parser.parse_args(), Report()

    def compare(measure: Callable[..., dict[str, float]], size: str, budget: Budget) -> None:
        ways = {
            name: partial(measure, each, draws=options.timelines) for name, each in trees.items()
        }
        rounds = in_turns(options.rounds, ways)
        for work in rounds["ours"][0]:
            ours, released = ([each[work] for each in rounds[name]] for name in ways)
            title, alternative = f"{work}, {size}", f"commit {LAST_RELEASE}"
            report.ratio(title, ours, released, alternative, budget, paired=True)

    with scratch() as tree:
        trees = sources(LAST_RELEASE, tree)
        compare(with_few_keys, "100 keys", HALF)
        if mebibytes := options.mebibytes:
            compare(partial(measure_round, mebibytes=mebibytes), f"{mebibytes} MiB", NO_SLOWER)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
