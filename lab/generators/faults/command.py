"""The command `lab/bin/faults`, which carries out the fault runs."""

from __future__ import annotations

import argparse
import json
import os
import time
from pathlib import Path
from random import Random

from lab.generators.faults import faults, table
from lab.generators.faults.cells import cells
from lab.generators.faults.running import PlannedRun, Run, carry_out
from lab.generators.faults.stages import SavedClusters
from lab.hosts.laboratory import Lab
from lab.hosts.readiness import why_not
from lab.support import forking

HOSTS = 6
# If a command ends before its fault begins, it runs again, with the fault at an earlier line.
TRIES = 3


def command(arguments: argparse.Namespace) -> int:
    """Returns 0 if no run violated a rule, and 1 if one did or if runs are not possible here."""
    if arguments.table:
        print(table.page(table.read([Path(name) for name in arguments.table])), end="")
        return 0
    chosen = list(
        cells(arguments.seed, arguments.times, arguments.only, arguments.fault, arguments.version)
    )
    lines = known_lines(arguments.known)
    calm = {faults.NONE.name: lines}
    chosen = [
        cell
        for cell in chosen
        if cell.operation.name not in (*arguments.skip, *calm.get(cell.fault.name, ()))
    ]
    # In random order, so that an interrupted command has tried some of everything. Runs with the
    # same version follow each other, because hosts must boot when the version changes.
    Random(arguments.seed).shuffle(chosen)
    chosen.sort(key=lambda cell: cell.version)
    number, _, shares = arguments.share.partition("/")
    chosen = chosen[int(number) - 1 :: int(shares)]
    if arguments.list:
        print("\n".join(f"{cell.name}  {cell.version}" for cell in chosen))
        return 0
    into = Path(arguments.into)
    if arguments.go_on and into.exists():
        finished = set(map(table.key_of, table.read([into])))
        chosen = [
            cell
            for cell in chosen
            if (cell.seed, cell.operation.name, cell.fault.name, cell.turn, cell.version)
            not in finished
        ]
    if (reason := why_not()) is not None or os.geteuid() != 0:
        print(f"Fault runs are not possible here: {reason or 'they need root'}")
        return 1
    if not chosen:
        print("No runs left.")
        return 0
    into.parent.mkdir(parents=True, exist_ok=True)
    forking.allow()
    return run_all(chosen, into, arguments.until, lines)


def known_lines(files: list[str]) -> dict[str, int]:
    """How many lines each operation writes to the journal without a fault, as found by earlier
    runs."""
    rows = table.read([Path(file) for file in files])
    return {row["operation"]: row["lines"] for row in rows if row["fault"] == faults.NONE.name}


def run_all(chosen: list[PlannedRun], into: Path, until: float, lines: dict[str, int]) -> int:
    began, broken = time.monotonic(), 0
    size = max((cell.operation.hosts for cell in chosen), default=HOSTS)
    with Lab.up(size, purpose="faults") as lab:
        stages = SavedClusters(lab)
        for number, cell in enumerate(chosen, 1):
            if until and time.monotonic() - began > until * 60:
                print(
                    f"{until:.0f} minutes are over. Runs that were not started: {len(chosen) - number + 1}"
                )
                break
            found = one(stages, cell, lines)
            broken += bool(found.broken)
            with into.open("a") as records:
                records.write(json.dumps(found.document()) + "\n")
            print(f"{number:3}/{len(chosen)} {spoken(found)}", flush=True)
    print(table.page(table.read([into])))
    return 1 if broken else 0


def one(stages: SavedClusters, cell: PlannedRun, lines: dict[str, int]) -> Run:
    """Carry out one run. The fault begins at a random line of the journal. If it is not known yet
    how many lines the operation writes, the operation first runs without a fault."""
    name = cell.operation.name
    if (
        name not in lines
        and cell.fault is not faults.NONE
        and cell.fault is not faults.KILLED_AT_EVERY_STEP
    ):
        calm = PlannedRun(cell.operation, faults.NONE, cell.version, 0, cell.seed)
        first = carry_out(stages, calm, 0)
        if first.broken:
            return first
        lines[name] = first.lines
    count = lines.get(name, 0)
    for _ in range(TRIES):
        found = carry_out(stages, cell, count)
        if found.reached or found.broken:
            break
        count = max(2, count // 2)
    if cell.fault is faults.NONE:
        lines[name] = found.lines
    return found


def spoken(found: Run) -> str:
    verdict = (
        "; ".join(found.broken)[:1500]
        if found.broken
        else "ok"
        if found.reached
        else "the command ended before the fault began"
    )
    where = f"{found.operation} × {found.fault} #{found.turn} ({found.version}) {found.moment}"
    how = (
        f"exit codes {found.code} and {found.again}, longest pause of writes {found.gap:.2f} s, "
        f"with a quorum {found.stop:.2f} s, took {found.seconds} s"
    )
    return f"{where}: {how}: {verdict}"


def asked() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="lab/bin/faults",
        description="Change clusters on test hosts, with a fault during each change.",
    )
    parser.add_argument(
        "--seed",
        type=int,
        default=1,
        help="number that decides the random moments, members and versions",
    )
    parser.add_argument(
        "--times", type=int, default=1, help="how often each fault is tried with each operation"
    )
    parser.add_argument("--only", default="", metavar="OPERATION[/FAULT[/N]]")
    parser.add_argument("--fault", default="", help="only runs with this fault")
    parser.add_argument("--skip", action="append", default=[], metavar="OPERATION")
    parser.add_argument("--version", default="", help="only runs with this version of etcd")
    parser.add_argument(
        "--into",
        default="build/fault-runs.jsonl",
        help="file for the results. Each run adds a line",
    )
    parser.add_argument(
        "--known",
        nargs="*",
        default=[],
        metavar="FILE",
        help="results of earlier runs. What ran without a fault there does not run without a fault again",
    )
    parser.add_argument(
        "--share",
        default="1/1",
        metavar="I/N",
        help="run only part I of N. Several parts can run at the same time",
    )
    parser.add_argument(
        "--go-on",
        action="store_true",
        help="leave out runs that already have a result in the file of --into",
    )
    parser.add_argument(
        "--until", type=float, default=0, metavar="MINUTES", help="start no new run after this time"
    )
    parser.add_argument(
        "--list", action="store_true", help="print the runs, but do not carry them out"
    )
    parser.add_argument(
        "--table",
        nargs="+",
        metavar="FILE",
        help="print the results in these files as a Markdown table",
    )
    return parser.parse_args()
