"""Turns the published figures into docs/reference/speeds.md, its chart, and the README's table."""

from __future__ import annotations

from pathlib import Path

from bench.chart import chart
from bench.harness import Row
from bench.headlines import JOBS, SECTIONS, other_budgets
from bench.published import Published
from bench.table import figures, header, line, number

BEGIN, END = "<!-- make bench: begin -->\n", "<!-- make bench: end -->\n"
SPEEDS, CHART, README = "docs/reference/speeds.md", "docs/images/speeds.svg", "README.md"
COLUMNS = ("work", "etcdpilot", "alternative", "ratio", "budget")


def pages(root: Path, published: Published) -> dict[str, str]:
    """Return the whole text of each file that shows figures."""
    parts = (summary(published), headline_table(published), further_misses(published))
    return {
        SPEEDS: with_figures(root / SPEEDS, "\n".join(filter(None, parts))),
        README: with_figures(root / README, readme_table(published)),
        CHART: chart(published),
    }


def with_figures(page: Path, text: str) -> str:
    before, rest = page.read_text().split(BEGIN)
    _, after = rest.split(END)
    return f"{before}{BEGIN}\n{text}\n{END}{after}"


def summary(published: Published) -> str:
    rows = [published.row(job, each) for job in JOBS for each in job.headlines]
    judged = [row for row in rows if row and row.budget]
    missed = sum(row.is_missed for row in judged)
    return (
        f"Measured at commit {published.commit} on {published.machine}.\n"
        f"Missed: {missed} of the {len(judged)} budgets in this table.\n"
    )


def cells(row: Row | None) -> tuple[str, str, str, str]:
    """Return the cells for COLUMNS, without the work."""
    if row is None:
        return "not measured", "", "", ""
    unit = "" if row.is_ratio else f" {row.unit}"
    budget = f"{number(row.budget.most)}{unit}" if row.budget else ""
    if row.is_missed:
        budget += ", **missed**"
    if not row.is_ratio:
        return f"{number(row.value)}{unit}", row.their_text, "", budget
    alternative = row.alternative + (f": {row.their_text}" if row.their_text else "")
    return row.text, alternative, number(row.value), budget


def headline_table(published: Published) -> str:
    lines = [header(*COLUMNS, "reason for the budget", "rounds")]
    for section, jobs in SECTIONS.items():
        lines.append(line(f"**{section}**", *[""] * 6))
        for job in jobs:
            for headline in job.headlines:
                row = published.row(job, headline)
                reason = row.budget.reason if row and row.budget else ""
                lines.append(line(headline.title, *cells(row), reason, str(job.rounds)))
    return "".join(lines)


def further_misses(published: Published) -> str:
    lines = []
    for job in JOBS:
        for row in other_budgets(job.benchmark, published.rows.get(job.name, ())):
            lines.append(f"- {row.work}: {figures([row])}; budget {number(row.budget.most)}\n")
    return "The same run also **missed** these:\n\n" + "".join(lines) if lines else ""


def readme_table(published: Published) -> str:
    lines = [header("work", "etcdpilot", "alternative", "result")]
    for job in JOBS:
        for headline in job.headlines:
            if headline.readme_title:
                row = published.row(job, headline)
                ours, alternative, _, _ = cells(row)
                lines.append(line(headline.readme_title, ours, alternative, comparison(row)))
    return "".join(lines)


def comparison(row: Row | None) -> str:
    """Say in words who is faster, so that a visitor need not know which way a ratio points."""
    if row is None or row.value is None:
        return ""
    if not row.is_ratio:
        side = "over" if row.is_missed else "within"
        return f"{side} the budget of {number(row.budget.most)} {row.unit}"
    factor = round(max(row.value, 1 / row.value), 1)
    if factor == 1:
        return "they are equally fast"
    faster = "etcdpilot" if row.value < 1 else row.alternative
    return f"{faster} is {factor:g} times as fast"
