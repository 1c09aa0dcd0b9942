"""Turns the published figures into docs/reference/speeds.md, its chart, and the README's table."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

from bench.chart import chart
from bench.harness import Row
from bench.headlines import JOBS, SECTIONS, other_budgets
from bench.published import Published
from bench.table import figures, header, line, number

BEGIN, END = "<!-- make bench: begin -->\n", "<!-- make bench: end -->\n"
SPEEDS, CHART, README = "docs/reference/speeds.md", "docs/images/speeds.svg", "README.md"
COLUMNS = ("work", "etcdpilot", "alternative", "ratio", "budget")


def pages(root: Path, published: Published, benchmarks: Sequence[str]) -> dict[str, str]:
    """Return the whole text of each file that shows figures."""
    parts = (
        summary(published),
        headline_table(published),
        origins(published),
        "## Other budgets\n",
        further_misses(published),
        tallies(published, benchmarks),
    )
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
    text = f"Missed: {missed} of the {len(judged)} budgets in this table."
    if None in rows:
        text += f" Not measured: {rows.count(None)} of its {len(rows)} rows."
    return text + "\n"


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
                rounds = str(published.figures[job.name].rounds) if row else ""
                lines.append(line(headline.title, *cells(row), reason, rounds))
    return "".join(lines)


def origins(published: Published) -> str:
    """Say at which commit and on which machine each job ran."""
    names = defaultdict(list)
    for job in JOBS:
        if each := published.figures.get(job.name):
            names[f"at {each.commit} on: {each.machine}. {each.remark}".strip()].append(job.name)
    if len(names) == 1:
        return f"Measured {next(iter(names))}\n"
    return "".join(f"- {listed(jobs)} ran {origin}\n" for origin, jobs in names.items())


def further_misses(published: Published) -> str:
    lines = []
    for job in JOBS:
        if each := published.figures.get(job.name):
            for row in other_budgets(job.benchmark, each.rows):
                lines.append(f"- {row.work}: {figures([row])}; budget {number(row.budget.most)}\n")
    return "The runs above also **missed** these:\n\n" + "".join(lines) if lines else ""


def tallies(published: Published, benchmarks: Sequence[str]) -> str:
    known = {name: each for name, each in sorted(published.tallies.items()) if name in benchmarks}
    missed, budgets = sum(x.missed for x in known.values()), sum(x.budgets for x in known.values())
    commits = "; ".join(sorted({each.commit for each in known.values()}))
    lines = [
        f"At their last runs, the benchmarks of `make bench-all` **missed {missed} of {budgets}**"
        " other budgets.\n",
        f"- They ran at {commits}. Budgets that were added later are not counted.",
    ]
    if misses := [f"`{name}` {each.missed}" for name, each in known.items() if each.missed]:
        lines.append(f"- Missed: {', '.join(misses)}.")
    if changed := sum(bool(each.options) for each in known.values()):
        lines.append(
            f"- {changed} of {len(known)} ran with options, such as one round or less data."
        )
    if unmeasured := [name for name in benchmarks if name not in known]:
        lines.append(f"- Not measured: {listed(unmeasured)}.")
    return "\n".join(lines) + "\n"


def readme_table(published: Published) -> str:
    lines = [header("work", "etcdpilot", "alternative", "which is better")]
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
        return "the one with the shorter pause"
    factor = round(max(row.value, 1 / row.value), 1)
    if factor == 1:
        return "they are equally fast"
    faster = "etcdpilot" if row.value < 1 else row.alternative
    return f"{faster} is {factor:g} times as fast"


def listed(names: Sequence[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)
