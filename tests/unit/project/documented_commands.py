"""Finds the commands in a page of the documentation."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path


def commands_in(page: Path) -> Iterator[str]:
    """Commands in blocks and in backticks, without comments and redirections."""
    text = page.read_text()
    blocks = re.findall(r"```(?:sh|text)\n(.*?)```", text, re.DOTALL)
    lines = [line for block in blocks for line in block.replace("\\\n", " ").splitlines()]
    lines += re.findall(r"`([^`\n]+)`", re.sub(r"```.*?```", "", text, flags=re.DOTALL))
    for line in lines:
        if found := re.match(r"(?:eval \"\$\()?etcdpilot ([^#<>|)]+)", line):
            yield found[1].strip()
