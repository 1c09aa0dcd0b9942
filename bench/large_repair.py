"""Measures how the time and the memory of `repair` grow with ten times the data.

python -m bench.large_repair [--rounds 1] [--mebibytes 2048]
"""

from __future__ import annotations

import sys
from functools import partial

from bench.budgets import LINEAR, MEMORY
from bench.emergencies import SILENCE, outage
from bench.harness import Report, command_line, in_turns, positive
from bench.outage_clusters import LOST_DATA, LOST_MAJORITY, local_members


def main() -> int:
    parser = command_line(__doc__, rounds=1)
    parser.add_argument("--mebibytes", type=positive, default=2048, help="of the larger database")
    options, report = parser.parse_args(), Report()
    sizes = {"small": options.mebibytes // 10, "large": options.mebibytes}
    for fault in (LOST_DATA, LOST_MAJORITY):
        ways = {name: partial(outage, local_members, fault, x) for name, x in sizes.items()}
        small, large = in_turns(options.rounds, ways).values()
        work = f"repair, {fault}, {options.mebibytes} MiB"
        print(large[-1].drawn())
        times = ([x.healthy for x in each] for each in (large, small))
        report.ratio(work, *times, "a tenth of the data", LINEAR)
        report.limit(f"{work}, memory", max(x.megabytes for x in small + large), MEMORY, "MB")
        report.limit(f"{work}, silence", max(x.longest_silence for x in large), SILENCE, "s")
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
