"""Compares the recoveries of a small cluster with those of the last release, from the git history.

    python -m bench.small_recoveries [--rounds 7] [--mebibytes 10] [--timelines]

In each round, each of the two gets three new members on this machine. The time is that of the whole
command, which begins 6 s after the fault or the change before it.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Mapping
from functools import partial

from bench.budgets import NO_SLOWER
from bench.harness import (
    LAST_RELEASE,
    Report,
    command_line,
    in_turns,
    positive,
    run,
    scratch,
    sources,
)
from bench.large_repair import filled_cluster
from bench.outage_timeline import SECONDS_TO_NOTICE, follow_successful

WORK = {  # the members that lose their data, and the command
    "repair of a lost member": ((2,), "repair"),
    "member replace": ((2,), "member replace etcd-2"),
    "restore": ((), "restore saved.db"),
    "repair of a lost majority": ((1, 2), "repair --rebuild"),
}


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
    parser.add_argument("--mebibytes", type=positive, default=10, help="of the values")
    parser.add_argument("--timelines", action="store_true", help="draw each run")
    options, report = parser.parse_args(), Report()
    with scratch() as tree:
        ways = {
            name: partial(measure_round, source, options.mebibytes, draws=options.timelines)
            for name, source in sources(LAST_RELEASE, tree).items()
        }
        rounds = in_turns(options.rounds, ways)
    for work in WORK:
        ours, released = ([each[work] for each in rounds[name]] for name in ways)
        title = f"{work}, {options.mebibytes} MiB"
        report.ratio(title, ours, released, f"commit {LAST_RELEASE}", NO_SLOWER, paired=True)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
