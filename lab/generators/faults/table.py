"""Makes a table from the results of runs, which have one line of JSON each."""

from __future__ import annotations

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from lab.generators.faults.operations import OPERATIONS

ITSELF = "the run itself failed"
Row = dict[str, Any]


def read(files: Iterable[Path]) -> list[Row]:
    """The runs that count: the fault began, and the test hosts worked. If a run was repeated, only
    its last success counts, but every violation does."""
    rows = [json.loads(line) for file in files for line in file.read_text().splitlines()]
    judged = [row for row in rows if row["reached"] and not failed_by_itself(row)]
    well = {key_of(row): row for row in judged if not row["broken"]}
    return [*well.values(), *(row for row in judged if row["broken"])]


def key_of(row: Row) -> tuple[object, ...]:
    return (row["seed"], row["operation"], row["fault"], row["turn"], row["version"])


def failed_by_itself(row: Row) -> bool:
    """Whether the test hosts failed, for example to boot. Such a run says nothing about
    etcdpilot."""
    return any(what.startswith(ITSELF) for what in row["broken"])


def page(rows: list[Row]) -> str:
    broken = sum(bool(row["broken"]) for row in rows)
    seeds = ", ".join(str(seed) for seed in sorted({row["seed"] for row in rows}))
    lines = [
        f"{len(rows)} runs, in which etcdpilot was started {sum(row['runs'] for row in rows)} times. "
        f"Runs with a violation: {broken}. Seed: {seeds}.",
        "",
        "| operation | kinds of faults | runs | violations | longest pause of writes "
        "| longest pause while there was a quorum | etcd |",
        "|---|---|---|---|---|---|---|",
    ]
    for operation in OPERATIONS:
        if found := [row for row in rows if row["operation"] == operation.name]:
            lines.append(line_of(operation.name, found))
    return "\n".join(lines) + "\n"


def line_of(operation: str, rows: list[Row]) -> str:
    cells = (
        operation,
        str(len({row["fault"] for row in rows})),
        str(len(rows)),
        str(sum(len(row["broken"]) for row in rows)),
        f"{max(row['gap'] for row in rows):.2f} s",
        f"{max(row['stop'] for row in rows):.2f} s",
        ", ".join(sorted({row["version"] for row in rows})),
    )
    return f"| {' | '.join(cells)} |"
