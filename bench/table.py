"""Turns all results of this machine into the table of build/bench/results.md."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from copy import replace

from bench.harness import Row
from bench.results import Result, this_machine

Results = Mapping[str, Result | None]


def results_table(results: Results) -> str:
    measured = [each for each in results.values() if each and not each.flaw]
    commits = ", ".join(sorted({each.commit for each in measured}))
    judged = [row for each in measured for row in each.rows if row.budget]
    missed = sum(row.is_missed for row in judged)
    lines = [
        f"Machine: {this_machine()}. Measured at {commits}. Missed: {missed} of {len(judged)} budgets.\n\n",
        header("benchmark", "work", "figure", "budget", "reason", "missed"),
    ]
    for name, result in results.items():
        lines += benchmark_lines(name, result)
    return "".join(lines)


def benchmark_lines(name: str, result: Result | None) -> Iterator[str]:
    if result is None or result.flaw:
        why = f": {result.flaw}" if result else ""
        yield line(f"`{name}`", "", f"not measured{why}", "", "", "")
        return
    title = f"`{name}` with `{result.options}`" if result.options else f"`{name}`"
    for rows in lines_of(grouped(result.rows)):
        judged = next((row for row in rows if row.budget), None)
        yield line(title, rows[0].work, figures(rows), *verdict(judged))
        title = ""


def grouped(rows: Sequence[Row]) -> Iterator[Row]:
    """Let the worst result stand for its group. One that misses its budget always stands alone."""
    groups = defaultdict(list)
    for place, row in enumerate(rows):
        joins = row.budget and row.budget.group and not row.is_missed
        groups[(row.budget, row.unit) if joins else place].append(row)
    for group in groups.values():
        if len(group) == 1:
            yield group[0]
        else:
            worst = max(group, key=lambda row: row.value)
            yield replace(worst, work=f"{worst.budget.group}, worst of {len(group)}")


def lines_of(rows: Iterator[Row]) -> Iterator[list[Row]]:
    """Give each budget a line. Results without one join the first line about the same work."""
    works = defaultdict(list)
    for row in rows:
        works[row.work].append(row)
    for same in works.values():
        judged = [row for row in same if row.budget]
        yield judged[:1] + [row for row in same if not row.budget]
        yield from ([row] for row in judged[1:])


def figures(rows: Sequence[Row]) -> str:
    parts = []
    for row in rows:
        if row.text and row.text not in parts:
            parts.append(row.text)
        if row.value is not None:
            parts.append(f"{number(row.value)} {row.unit}".strip())
        if row.their_text and not row.is_ratio:
            parts.append(row.their_text)
    return "; ".join(parts)


def verdict(row: Row | None) -> tuple[str, str, str]:
    if row is None:
        return "", "", ""
    return number(row.budget.most), row.budget.reason, "**missed**" if row.is_missed else ""


def number(value: float) -> str:
    return f"{value:.0f}" if value >= 100 else f"{value:.3g}"


def line(*cells: str) -> str:
    return "| " + " | ".join(cell.replace("|", r"\|") for cell in cells) + " |\n"


def header(*titles: str) -> str:
    return line(*titles) + "|---" * len(titles) + "|\n"
