"""Pieces of Markdown for the generated pages."""

from __future__ import annotations

import re
from collections.abc import Sequence


def table(heads: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    lines = [heads, ["---"] * len(heads), *rows]
    cells = ([cell.replace("|", "\\|") for cell in line] for line in lines)
    return "\n".join("| " + " | ".join(line) + " |" for line in cells)


def anchor(heading: str) -> str:
    """The name that GitHub and the site give to a heading."""
    return re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-")


def heading_link(heading: str) -> str:
    return f"[{heading}](#{anchor(heading)})"


def code(text: str) -> str:
    return f"`{text}`"


def escape(text: str) -> str:
    """A text of etcdpilot as Markdown. Only its backticks are markup."""
    parts = re.split(r"(`[^`]*`)", " ".join(text.split()))
    kept = [
        part if part.startswith("`") else re.sub(r"([\\*_<>\[\]$])", r"\\\1", part)
        for part in parts
    ]
    return "".join(kept)
