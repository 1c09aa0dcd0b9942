"""The figures that the manual shows: those of one whole `make bench`."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path

from bench.harness import Row
from bench.headlines import JOBS, Headline, Job, other_budgets
from bench.results import Result, write_atomically

FILE = "bench/published.json"


@dataclass(frozen=True)
class Published:
    machine: str
    commit: str
    rows: dict[str, list[Row]]  # by job: its headlines, and other rows that miss their budgets

    @classmethod
    def of(cls, results: Mapping[str, Result]) -> Published:
        """`results` has one for each job, all of the same code and machine."""
        rows = {}
        for job in JOBS:
            measured = results[job.name].rows
            missed = [row for row in other_budgets(job.benchmark, measured) if row.is_missed]
            rows[job.name] = [headline.find(measured) for headline in job.headlines] + missed
        first = results[JOBS[0].name]
        return cls(first.machine, first.commit, rows)

    @classmethod
    def read(cls, root: Path) -> Published:
        stored = json.loads((root / FILE).read_text())
        rows = {name: list(map(Row.from_json, each)) for name, each in stored.pop("rows").items()}
        return cls(**stored, rows=rows)

    def write(self, root: Path) -> None:
        text = json.dumps(asdict(self), indent=1, sort_keys=True, ensure_ascii=False)
        write_atomically(root / FILE, text + "\n")

    def row(self, job: Job, headline: Headline) -> Row | None:
        """None for a headline that was added after the run."""
        return headline.find(self.rows.get(job.name, ()))
