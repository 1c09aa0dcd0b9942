"""The figures that the manual shows. They are in git, so a run replaces only what it measured."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from pathlib import Path

from bench.harness import Row
from bench.headlines import Headline, Job, other_budgets
from bench.results import Result, write_atomically

FILE = "bench/published.json"


@dataclass(frozen=True)
class Figures:
    """The headline rows of a job, and its other rows that miss their budgets."""

    machine: str
    commit: str
    rounds: int
    rows: list[Row]
    remark: str = ""  # how the benchmark differed from today's


@dataclass(frozen=True)
class Tally:
    """The budgets of a whole benchmark, without those of headlines."""

    commit: str
    budgets: int
    missed: int
    options: str = ""


@dataclass
class Published:
    figures: dict[str, Figures]  # by job
    tallies: dict[str, Tally]  # by benchmark

    @classmethod
    def read(cls, root: Path) -> Published:
        stored = json.loads((root / FILE).read_text())
        for fields in stored["figures"].values():
            fields["rows"] = [Row.from_json(each) for each in fields["rows"]]
        return cls(
            {name: Figures(**fields) for name, fields in stored["figures"].items()},
            {name: Tally(**fields) for name, fields in stored["tallies"].items()},
        )

    def write(self, root: Path) -> None:
        text = json.dumps(asdict(self), indent=1, sort_keys=True, ensure_ascii=False)
        write_atomically(root / FILE, text + "\n")

    def row(self, job: Job, headline: Headline) -> Row | None:
        return headline.find(self.figures[job.name].rows) if job.name in self.figures else None

    def take(self, job: Job, result: Result) -> None:
        """Replace the figures or the tally of a job. A headline needs the job's own options,
        because its title names the size."""
        others = other_budgets(job.benchmark, result.rows)
        missed = [row for row in others if row.is_missed]
        if not job.headlines:
            self.tallies[job.name] = Tally(result.commit, len(others), len(missed), result.options)
        elif result.options == job.arguments:
            rows = [headline.find(result.rows) for headline in job.headlines] + missed
            self.figures[job.name] = Figures(result.machine, result.commit, job.rounds, rows)
