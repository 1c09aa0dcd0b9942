"""What all benchmarks share: starting programs, timing them in turns, and reporting.

A ratio is always the time of etcdpilot divided by the time of the alternative, so less is better.
Both are measured in the same run. Only pauses of writes and memory have absolute limits.
"""

from __future__ import annotations

import argparse
import compileall
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import median
from typing import Any

from bench.budgets import Budget
from lab.support.commits import unpack
from lab.support.etcd_versions import Etcd, all_versions

ETCDPILOT = str(Path(sys.executable).with_name("etcdpilot"))
SOURCE = Path(__file__).parent.parent / "src"
RELEASE = "3.6.18"
LAST_RELEASE = "85df6a4c7"  # a commit of etcdpilot
PATIENCE = 1800.0  # seconds for one command
MISSED = 3  # the exit code for a missed budget; Python exits with 1 after a crash
ROWS_VARIABLE = "BENCH_ROWS"  # names a file that gets each result as a line of JSON

Words = Sequence[str | Path]


def command_line(description: str | None, *, rounds: int) -> argparse.ArgumentParser:
    """The options of a benchmark, to which it may add its own. Also compiles etcdpilot's modules,
    as an installation does, and selects a maintained etcd unless $ETCDPILOT_ETCD names one."""
    if "ETCDPILOT_ETCD" not in os.environ:
        os.environ["ETCDPILOT_ETCD"] = str(release().directory)
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    compileall.compile_dir(SOURCE, quiet=1)
    parser = argparse.ArgumentParser(
        description=description, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=positive, default=rounds, help=f"default: {rounds}")
    return parser


def release(version: str = RELEASE) -> Etcd:
    for each in all_versions():
        if each.version == version:
            return each
    raise SystemExit(f"etcd {version} is not on this machine. Run: make lab")


def sources(commit: str, folder: Path) -> dict[str, dict[str, str]]:
    """Unpack and compile a commit. Returns the variables that select our source, and its source."""
    if unpack(commit, folder) is None:
        raise SystemExit(f"The git history lacks the commit {commit}.")
    compileall.compile_dir(folder / "src", quiet=1)
    return {"ours": {"PYTHONPATH": str(SOURCE)}, "released": {"PYTHONPATH": str(folder / "src")}}


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


@contextmanager
def scratch() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="etcdpilot-bench-") as folder:
        yield Path(folder)


# Starting


def plain_environment() -> dict[str, str]:
    """That of this process, without the variables that would select a cluster."""
    return {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}


def run(
    words: Words,
    *,
    cwd: Path | None = None,
    env: Mapping[str, str] | None = None,
    stdin: bytes = b"",
    code: int | None = 0,
    **more: Any,
) -> subprocess.CompletedProcess[bytes]:
    """Run a command in a new process, as a shell does. Its exit code must be `code`, because the
    time of a failure says nothing. None allows any exit code."""
    done = subprocess.run(
        [str(word) for word in words],
        cwd=cwd,
        env=plain_environment() if env is None else env,
        input=stdin,
        capture_output=True,
        timeout=PATIENCE,
        check=False,
        **more,
    )
    if code is not None and done.returncode != code:
        said = (done.stdout[-2000:] + done.stderr[-2000:]).decode(errors="replace")
        raise ChildProcessError(f"{done.args} ended with {done.returncode}, not {code}:\n{said}")
    return done


def seconds(words: Words, **how: Any) -> float:
    """How long `run` takes, from the start of the process to its end."""
    return timed(lambda: run(words, **how))


@dataclass(frozen=True)
class Cost:
    seconds: float
    mebibytes: float  # the peak of the largest process: the command, or a child that it waited for


# Linux counts the memory of the parent into the peak of a new process. So the parent must be small.
SMALL_PARENT = """
import os, sys, time
began = time.perf_counter()
_, status, usage = os.wait4(os.posix_spawnp(sys.argv[2], sys.argv[2:], os.environ), 0)
os.write(int(sys.argv[1]), f"{time.perf_counter() - began} {usage.ru_maxrss}".encode())
sys.exit(os.waitstatus_to_exitcode(status))
"""


def cost(words: Words, *, start: Callable[..., object] = run, **how: Any) -> Cost:
    """Like `seconds`, and also the memory. `start` runs the command."""
    with tempfile.TemporaryFile() as figures:
        parent = [sys.executable, "-I", "-S", "-c", SMALL_PARENT, str(figures.fileno())]
        start([*parent, *words], pass_fds=[figures.fileno()], **how)
        figures.seek(0)
        took, peak = figures.read().split()
    return Cost(float(took), int(peak) / (2**20 if sys.platform == "darwin" else 2**10))


def wait_for(condition: Callable[[], object], what: str, pause: float = 0.05) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited two minutes for {what}")
        time.sleep(pause)


def until_it_succeeds(words: Words, pause: float = 0.05, **how: Any) -> None:
    """What `until COMMAND; do sleep PAUSE; done` does in a script."""
    wait_for(lambda: run(words, code=None, **how).returncode == 0, str(words), pause)


# Timing


def timed(work: Callable[[], object]) -> float:
    began = time.perf_counter()
    work()
    return time.perf_counter() - began


def in_turns[Result](
    rounds: int, ways: Mapping[str, Callable[[], Result]], *, warm_up: bool = False
) -> dict[str, list[Result]]:
    """Call each way once in each round, and collect what it returns: usually its seconds, without
    those of its preparation.

    Each round begins with another way, so that neither the order nor other work on the machine
    favours one. `warm_up` adds a first round that fills caches and does not count."""
    names = list(ways)
    if warm_up:
        for name in names:
            ways[name]()
    results: dict[str, list[Result]] = {name: [] for name in names}
    for number in range(rounds):
        first = number % len(names)
        for name in names[first:] + names[:first]:
            results[name].append(ways[name]())
    return results


# Reporting


@dataclass(frozen=True)
class Row:
    """One result. For a ratio, `text` is etcdpilot's time and `unit` names the alternative."""

    work: str
    text: str = ""
    value: float | None = None
    unit: str = ""
    budget: Budget | None = None
    their_text: str = ""  # the alternative's result

    @property
    def is_missed(self) -> bool:
        return self.budget is not None and not self.value <= self.budget.most

    @property
    def is_ratio(self) -> bool:
        return self.unit.startswith("× ")

    @property
    def alternative(self) -> str:
        return self.unit.removeprefix("× ")

    @classmethod
    def from_json(cls, fields: dict[str, Any]) -> Row:
        budget = Budget(**fields["budget"]) if fields["budget"] else None
        return cls(**fields | {"budget": budget})


class Report:
    """Prints one line for each result. A benchmark ends with `exit_code`."""

    def __init__(self) -> None:
        self.missed: list[str] = []

    @property
    def exit_code(self) -> int:
        return MISSED if self.missed else 0

    def ratio(
        self,
        work: str,
        ours: Sequence[float],
        theirs: Sequence[float],
        alternative: str,
        budget: Budget | None = None,
        *,
        paired: bool = False,
    ) -> None:
        """The median of etcdpilot's seconds, divided by that of the alternative.

        `paired`: the median of the ratios of the rounds. With many short rounds it varies less."""
        if paired:
            ratio = median(mine / other for mine, other in zip(ours, theirs, strict=True))
        else:
            ratio = median(ours) / median(theirs)
        text = f"{spread(ours)} = {ratio:.3g} × {alternative}, {spread(theirs)}"
        mine, other = duration(median(ours)), duration(median(theirs))
        self._add(Row(work, mine, ratio, f"× {alternative}", budget, other), text)

    def limit(
        self, what: str, value: float, budget: Budget, unit: str = "", *, beside: str = ""
    ) -> None:
        """An absolute limit: for a pause of writes, for memory, or for a count. `beside` names the
        alternative and its result."""
        text = f"{value:.4g} {unit}".strip() + (f" ({beside})" if beside else "")
        self._add(Row(what, "", value, unit, budget, their_text=beside), text)

    def figure(self, what: str, text: str) -> None:
        """A result without a budget."""
        self._add(Row(what, text), text)

    def detail(self, what: str, text: str) -> None:
        """Print something that the table of speeds leaves out."""
        print(f"     {what}: {text}", flush=True)

    def _add(self, row: Row, text: str) -> None:
        if row.budget is None:
            self.detail(row.work, text)
        else:
            verdict = "OVER" if row.is_missed else "ok  "
            print(f"{verdict} {row.work}: {text}; budget {row.budget.most:.3g}", flush=True)
        if row.is_missed:
            self.missed.append(row.work)
        if path := os.environ.get(ROWS_VARIABLE):
            with Path(path).open("a") as file:
                print(json.dumps(asdict(row)), file=file)


def duration(seconds: float) -> str:
    return f"{seconds * 1000:.3g} ms" if seconds < 0.1 else f"{seconds:.3g} s"


def spread(times: Sequence[float]) -> str:
    """The median, and the range of all rounds."""
    middle = f"{median(times):.3g} s"
    return middle if len(times) == 1 else f"{middle} ({min(times):.3g} to {max(times):.3g})"
