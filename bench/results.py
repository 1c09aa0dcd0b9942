"""The stored result of a benchmark, and the machine that it belongs to."""

from __future__ import annotations

import json
import os
import platform
import re
from dataclasses import asdict, dataclass
from pathlib import Path

from bench.harness import Row


@dataclass(frozen=True)
class Result:
    machine: str
    commit: str
    code: str  # a digest of the source of etcdpilot and of the benchmarks
    options: str
    is_complete: bool
    was_idle: bool
    rows: list[Row]

    @property
    def flaw(self) -> str:
        """Say why its figures must not be published. Empty if they may."""
        if not self.is_complete:
            return "the benchmark failed"
        return "" if self.was_idle else "the machine was busy"

    def save(self, path: Path) -> None:
        write_atomically(path, json.dumps(asdict(self), indent=1))


def write_atomically(path: Path, text: str) -> None:
    unfinished = path.with_suffix(".new")
    unfinished.write_text(text)
    unfinished.replace(path)


def load(path: Path) -> Result | None:
    """Return None unless it was measured on a machine like this one."""
    if not path.exists():
        return None
    fields = json.loads(path.read_text())
    fields["rows"] = [Row.from_json(each) for each in fields["rows"]]
    return Result(**fields) if fields["machine"] == this_machine() else None


def this_machine() -> str:
    about = Path("/proc/cpuinfo")
    model = re.search(r"model name\s*: (.*)", about.read_text()) if about.exists() else None
    processor = model[1] if model else platform.machine()
    gibibytes = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30
    software = f"{platform.system()}, Python {platform.python_version()}"
    return f"{processor}, {os.cpu_count()} cores, {gibibytes:.0f} GiB, {software}"
