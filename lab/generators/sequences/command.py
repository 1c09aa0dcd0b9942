"""The program `lab/bin/sequences`: runs random sequences of commands and faults."""

from __future__ import annotations

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from copy import replace
from pathlib import Path
from typing import Any

from lab.generators.sequences.copies import CopiesRunner, has_releases, is_about_copies
from lab.generators.sequences.drawing import draw
from lab.generators.sequences.drawing_copies import draw_copies
from lab.generators.sequences.places import HostsPlace, LocalPlace, Place
from lab.generators.sequences.regrets import (
    RegretRunner,
    draw_regret,
    draw_regret_without_file,
    is_about_regret,
)
from lab.generators.sequences.running import Run, Runner, run
from lab.generators.sequences.sequence import MOST_MEMBERS, Sequence, shorter
from lab.hosts.etcd_binaries import etcd_folder
from lab.hosts.laboratory import Lab
from lab.support import forking
from lab.support.paths import ROOT
from lab.support.regret.judge import tally

TIMES = 2  # a shorter sequence counts as good if it succeeds this often
Attempt = Callable[[Sequence], Run]


def is_possible(sequence: Sequence) -> bool:
    """Whether this machine has every release of etcd that the sequence needs."""
    upgrades = (command.words[1] for command in sequence.commands if command.words[0] == "upgrade")
    return has_releases(sequence) and all(
        (etcd_folder() / release / "etcd").exists() for release in (sequence.release, *upgrades)
    )


def run_at(place: Place, sequence: Sequence) -> Run:
    if is_about_regret(sequence):
        return run(place, sequence, RegretRunner)
    return run(place, sequence, CopiesRunner if is_about_copies(sequence) else Runner)


def drawn(seed: int, arguments: argparse.Namespace) -> Sequence:
    if arguments.without_file:
        return draw_regret_without_file(seed)
    if arguments.regret:
        return draw_regret(seed)
    if arguments.copies:
        return draw_copies(seed, hosts=arguments.hosts)
    return draw(seed, arguments.length, hosts=arguments.hosts)


def run_locally(sequence: Sequence) -> Run:
    with tempfile.TemporaryDirectory(
        prefix="etcdpilot-sequence-", ignore_cleanup_errors=True
    ) as folder:
        return run_at(LocalPlace(Path(folder)), sequence)


@contextmanager
def attempts(*, hosts: bool) -> Iterator[Attempt]:
    """Returns a function that runs one sequence: on this machine, or on test hosts that exist
    during the block."""
    if not hosts:
        yield run_locally
        return
    from lab.generators.faults.stages import SavedClusters

    with Lab.up(MOST_MEMBERS, purpose="sequences") as lab:
        place: Place = HostsPlace(SavedClusters(lab))
        yield lambda sequence: run_at(place, sequence)


def minimize(sequence: Sequence, attempt: Attempt, most: int) -> Sequence:
    """Search for a shorter sequence that still breaks a promise, with at most `most` runs. Returns
    the shortest one."""
    left = most
    while True:
        for candidate in shorter(sequence):
            tries = [attempt(candidate) for _ in range(min(TIMES, left))][:TIMES] if left else []
            left -= len(tries)
            if any(each.problem and not each.itself for each in tries):
                sequence = candidate
                break
        else:
            return sequence
        if not left:
            return sequence


def commit() -> str:
    done = subprocess.run(
        ["git", "-C", str(ROOT), "describe", "--always", "--dirty"],
        capture_output=True,
        text=True,
        check=False,
    )
    return done.stdout.strip()


def report(name: str, sequence: Sequence, found: Run, folder: Path) -> None:
    """Print the sequence, and save it in the format of `tests/sequences/found`."""
    (folder / f"{name}.txt").write_text(f"# {found.problem.splitlines()[0]}\n{sequence}")
    print(f"{sequence}\n{found.problem}\n")
    print(
        f"To keep it as a test, name it after what must hold:\n    cp {folder / name}.txt tests/sequences/found/NAME.txt"
    )


def table(files: list[str]) -> str:
    """A table of the results for each commit. Runs that failed because of this machine or the test
    do not count."""
    rows = [json.loads(line) for file in files for line in Path(file).read_text().splitlines()]
    judged = [row for row in rows if row["outcome"] != "not judged"]
    lines = [
        "| where | commit | sequences | violations | commands | writes | first and last seed | etcd |",
        "|---|" + "---|" * 7,
    ]
    for place, commit in dict.fromkeys((row["place"], row["commit"]) for row in judged):
        found = [row for row in judged if (row["place"], row["commit"]) == (place, commit)]
        violations = sum(row["outcome"] == "violation" for row in found)
        commands, writes = (
            sum(row["commands"] for row in found),
            sum(row["written"] for row in found),
        )
        numbers = sorted(row["seed"] for row in found)
        seeds = f"{numbers[0]} to {numbers[-1]}"
        releases = ", ".join(sorted({row["release"] for row in found}))
        lines.append(
            f"| {place} | {commit} | {len(found)} | {violations} | {commands} | {writes} | {seeds} | {releases} |"
        )
    return "\n".join(lines) + "\n"


def command(arguments: argparse.Namespace) -> int:
    """Returns the exit code: 0 if every promise held, 1 otherwise."""
    if arguments.table:
        print(table(arguments.table), end="")
        return 0
    if arguments.show:
        print(drawn(arguments.seed, arguments), end="")
        return 0
    # An exception instead of a sudden end, so that the cluster of this run is removed.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    # With this variable, every command would compile all modules again.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    forking.allow()
    place, broken = "hosts" if arguments.hosts else "local", 0
    version, into = commit(), Path(arguments.into)
    into.parent.mkdir(parents=True, exist_ok=True)
    logs = into.parent / "sequences"
    seeds = range(arguments.seed, arguments.seed + arguments.runs)
    prefix = f"{place}-copies" if arguments.copies else place
    prefix = f"{place}-regret" if arguments.regret else prefix
    prefix = f"{prefix}-without-file" if arguments.without_file else prefix
    regrets = Counter[tuple[str, str]]()
    chosen = [(f"{prefix}-{seed}", seed, drawn(seed, arguments)) for seed in seeds]
    if arguments.replay:
        chosen = [
            (Path(file).stem, 0, Sequence.parse(Path(file).read_text()))
            for file in arguments.replay
        ]
    variants = (sequence.variant for *_, sequence in chosen)
    if not arguments.hosts and any(each.adopted or each.without_file for each in variants):
        sys.exit("A cluster that somebody else has installed needs --hosts.")
    with attempts(hosts=arguments.hosts) as attempt:
        for name, seed, sequence in chosen:
            if arguments.release not in ("", sequence.release) or not is_possible(sequence):
                continue
            sequence = without(sequence, arguments.without)
            found = attempt(sequence)
            regrets += found.regrets
            outcome = "not judged" if found.itself else "violation" if found.problem else "ok"
            row: dict[str, Any] = {
                "place": place,
                "seed": seed,
                "commit": version,
                "release": sequence.release,
                "variant": list(sequence.variant.lines()),
            }
            row |= {
                "outcome": outcome,
                "commands": found.commands,
                "written": found.written,
                "seconds": found.seconds,
            }
            with into.open("a") as records:
                records.write(json.dumps(row) + "\n")
            print(
                f"{name}: {outcome}, {found.commands} commands, {found.written} writes, {found.seconds} s",
                flush=True,
            )
            logs.mkdir(exist_ok=True)
            (logs / f"{name}.log").write_text(
                "\n\n".join([str(sequence), *found.said, found.problem]) + "\n"
            )
            if found.problem:
                broken += not found.itself
                report(name, sequence, found, logs)
            if outcome == "violation" and arguments.minimize:
                short = minimize(sequence, attempt, arguments.minimize)
                report(f"{name}-short", short, found, logs)
    for (mistake, ending), number in sorted(regrets.items()):
        print(f"{number:>8}  {mistake}: {ending}")
    if regrets:
        print(tally(regrets))
    return 1 if broken else 0


def without(sequence: Sequence, kinds: list[str]) -> Sequence:
    kept = [
        each
        for each in sequence.commands
        if not any(" ".join(each.words).startswith(kind) for kind in kinds)
    ]
    return replace(sequence, commands=tuple(kept))


def asked() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="lab/bin/sequences",
        description="Run random sequences of commands with faults, and check every promise.",
    )
    parser.add_argument(
        "--runs", type=int, default=1, help="number of sequences, each with the next seed"
    )
    parser.add_argument(
        "--seed", type=int, default=1, help="the first seed; a seed always gives the same sequence"
    )
    parser.add_argument(
        "--hosts",
        action="store_true",
        help="run members on test hosts with systemd instead of as local processes; needs root",
    )
    parser.add_argument(
        "--copies",
        action="store_true",
        help="short sequences in which copies of the data disagree, or edits are unapplied",
    )
    parser.add_argument(
        "--regret", action="store_true", help="short sequences with a mistake, and the way back"
    )
    parser.add_argument(
        "--without-file",
        action="store_true",
        help="with --hosts and --regret: members in the units of other tools, selected with --host",
    )
    parser.add_argument(
        "--release", default="", help="run only sequences that begin with this release of etcd"
    )
    parser.add_argument(
        "--length", type=int, default=0, help="number of commands in a sequence; default: 3 to 6"
    )
    parser.add_argument(
        "--without",
        action="append",
        default=[],
        metavar="COMMAND",
        help="leave out this command; can be repeated",
    )
    parser.add_argument(
        "--minimize",
        type=int,
        default=20,
        metavar="RUNS",
        help="number of runs to find a shorter sequence that fails; default: 20",
    )
    parser.add_argument(
        "--into", default="build/sequence-runs.jsonl", help="file to which each run adds its result"
    )
    parser.add_argument(
        "--table",
        nargs="+",
        metavar="FILE",
        help="print a table of the results in these files",
    )
    parser.add_argument(
        "--show", action="store_true", help="print the sequence of the seed, and run nothing"
    )
    parser.add_argument(
        "--replay", nargs="+", metavar="FILE", help="run the sequences of these files"
    )
    arguments = parser.parse_args()
    if arguments.without_file and not (arguments.regret and arguments.hosts):
        parser.error("--without-file needs --hosts and --regret")
    return arguments
