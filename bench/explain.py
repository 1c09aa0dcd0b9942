"""Measures the time and the memory with which `explain` reads a log.

    python -m bench.explain [--rounds 1]

A log of 200 MB may take 50 MB of memory, and 12 times as long as one of 20 MB.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

from bench.budgets import LINEAR, Budget
from bench.harness import ETCDPILOT, Report, command_line, cost, in_turns, scratch

SIZES = {"small": 20 * 10**6, "large": 200 * 10**6}
MEBIBYTES = Budget(47, "a quarter of the log", "memory")
GROWTH = LINEAR.for_all("logs of 200 MB")
LETTERS = str.maketrans("0123456789", "ghijklmnop")


def usual_line(number: int) -> str:
    """Every tenth line is a warning."""
    level, message = "info", "finished scheduled compaction"
    if number % 10 == 0:
        level, message = "warn", "apply request took too long"
    return (
        f'Mar 01 10:00:00 a etcd[7]: {{"level":"{level}","ts":"2026-03-01T10:00:00.123456Z",'
        f'"caller":"mvcc/kvstore.go:72","msg":"{message}","revision":{number},"took":"120.5ms"}}\n'
    )


def unknown_line(number: int) -> str:
    word = str(number).translate(LETTERS)
    return f"E0301 10:00:00.123456       1 controller.go:97] the widget {word} does not fit its frame\n"


def indented_entry(number: int) -> str:
    return f'{{\n  "level": "warn",\n  "msg": "slow fdatasync",\n  "took": "{number:0200}s"\n}}\n'


def neighbours_line(number: int) -> str:
    host = f"10.{number >> 16}.{number >> 8 & 255}.{number & 255}"
    return (
        f'Mar 01 10:00:00 n{number} k3s[7]: time="2026-03-01T10:00:00Z" level=info msg="Failed to '
        f'test data store connection: dial tcp {host}:2379: connect: connection refused"\n'
    )


# How each line is made, and the exit code.
LOGS: dict[str, tuple[Callable[[int], str], int]] = {
    "a usual journal": (usual_line, 0),
    "different unknown lines": (unknown_line, 1),
    "indented JSON": (indented_entry, 0),
    "k3s on many hosts": (neighbours_line, 0),
    "one endless line": (lambda _: "failed to " * 1000, 1),
}


def write_log(path: Path, size: int, line: Callable[[int], str]) -> None:
    with path.open("w") as file:
        file.writelines(map(line, range(size // len(line(10**5 + 1)))))


def main() -> int:
    rounds = command_line(__doc__, rounds=1).parse_args().rounds
    report = Report()
    for title, (line, code) in LOGS.items():
        with scratch() as folder:
            for name, size in SIZES.items():
                write_log(folder / name, size, line)
            ways = {x: partial(cost, [ETCDPILOT, "explain", folder / x], code=code) for x in SIZES}
            costs = in_turns(rounds, ways)
        small, large = ([each.seconds for each in costs[name]] for name in SIZES)
        report.ratio(f"200 MB of {title}", large, small, "20 MB", GROWTH)
        report.limit(f"{title}, memory", max(x.mebibytes for x in costs["large"]), MEBIBYTES, "MiB")
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
