"""Draws the headline ratios and their budgets as an SVG, on a logarithmic scale."""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass
from html import escape

from bench.harness import Row
from bench.headlines import SECTIONS
from bench.published import Published
from bench.table import number

WIDTH, MARGIN, TOP, LINE = 880, 16, 84, 22  # pixels
PLOT_LEFT, PLOT_RIGHT = 280, 600
# It has a background of its own, because a site's theme may differ from that of the browser.
STYLE = """
text { font: 13px -apple-system, "Segoe UI", Helvetica, Arial, sans-serif; fill: #1f2328 }
.heading { font-weight: 600 } .tick { text-anchor: middle }
.paper { fill: #ffffff } .grid { fill: #d1d9e0 } .budget { fill: #1f2328 }
.kept { fill: #0969da } .missed { fill: #bc4c00 } .unjudged { fill: #818b98 }
@media (prefers-color-scheme: dark) {
  text, .budget { fill: #e6edf3 } .paper { fill: #0d1117 } .grid { fill: #3d444d }
  .kept { fill: #4493f8 } .missed { fill: #f0883e }
}
"""
TITLE = "Time of etcdpilot divided by that of the alternative. Further left is better."
LEGEND = {"kept": "within budget", "missed": "missed", "unjudged": "not judged", "budget": "budget"}


@dataclass(frozen=True)
class Scale:
    """Goes from 2**lowest to 2**highest."""

    lowest: int
    highest: int

    @classmethod
    def around(cls, rows: list[Row]) -> Scale:
        values = [0.5, 2, *(x.value for x in rows), *(x.budget.most for x in rows if x.budget)]
        return cls(math.floor(math.log2(min(values))), math.ceil(math.log2(max(values))))

    def x(self, ratio: float) -> float:
        share = (math.log2(ratio) - self.lowest) / (self.highest - self.lowest)
        return PLOT_LEFT + share * (PLOT_RIGHT - PLOT_LEFT)


def chart(published: Published) -> str:
    lines = list(chart_lines(published))
    scale = Scale.around([row for _, row in lines if row])
    height = TOP + LINE * len(lines)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}"'
        f' viewBox="0 0 {WIDTH} {height}" role="img">',
        f"<title>{TITLE}</title><style>{STYLE}</style>",
        box(0, 0, WIDTH, height, "paper"),
        text(MARGIN, 24, TITLE, "heading"),
        *legend(46),
        *grid(scale, height - MARGIN),
    ]
    for place, (title, row) in enumerate(lines):
        y = TOP + LINE * place
        if title in SECTIONS:
            parts.append(text(MARGIN, y, title, "heading"))
        else:
            parts.append(text(MARGIN + 10, y, title.replace("`", "")))
            parts += bar(scale, y, row)
    return "\n".join([*parts, "</svg>\n"])


def chart_lines(published: Published) -> Iterator[tuple[str, Row | None]]:
    """Yield each section, and then its headlines, except those with an absolute limit."""
    for section, jobs in SECTIONS.items():
        yield section, None
        for job in jobs:
            for headline in job.headlines:
                row = published.row(job, headline)
                if row is None or row.is_ratio:
                    yield headline.title, row


def legend(y: int) -> Iterator[str]:
    for place, (style, meaning) in enumerate(LEGEND.items()):
        x = MARGIN + 120 * place
        yield budget_mark(x + 10, y) if style == "budget" else box(x, y - 10, 12, 12, style)
        yield text(x + 18, y, meaning)


def grid(scale: Scale, bottom: int) -> Iterator[str]:
    for power in range(scale.lowest, scale.highest + 1):
        x = scale.x(2**power)
        yield box(x, TOP, 1, bottom - TOP, "grid" if power else "unjudged")
        yield text(x, TOP - 6, f"1/{2**-power}" if power < 0 else f"{2**power}", "tick")


def bar(scale: Scale, y: int, row: Row | None) -> Iterator[str]:
    if row is None:
        yield text(PLOT_RIGHT + MARGIN, y, "not measured", "unjudged")
        return
    left, right = sorted((scale.x(1), scale.x(row.value)))
    style = "kept" if row.budget else "unjudged"
    label = f"{number(row.value)} {row.unit}"
    if row.is_missed:
        style, label = "missed", f"{label}, missed"
    yield box(left, y - 10, max(2, right - left), 12, style)
    if row.budget:
        yield budget_mark(scale.x(row.budget.most), y)
    yield text(PLOT_RIGHT + MARGIN, y, label)


def budget_mark(x: float, y: int) -> str:
    return box(x - 1, y - 13, 2, 18, "budget")


def box(x: float, y: int, width: float, height: int, style: str) -> str:
    return f'<rect class="{style}" x="{x:.0f}" y="{y}" width="{width:.0f}" height="{height}"/>'


def text(x: float, y: int, words: str, style: str = "label") -> str:
    return f'<text class="{style}" x="{x:.0f}" y="{y}">{escape(words, quote=False)}</text>'
