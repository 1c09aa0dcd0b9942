"""Reads commands and examples from the manual, so that a story fails if its guide is wrong."""

from __future__ import annotations

import re
import shlex
import textwrap
from collections.abc import Mapping

from lab.support.paths import ROOT
from tests.support import transcripts

BLOCK = re.compile(r"^ *```(\w*)\n(.*?)^ *```", re.DOTALL | re.MULTILINE)
INLINE = re.compile(r"`([^`]+)`")
COMMENT = re.compile(r"\s+# .*")


class Guide:
    """A page of the manual, such as "operate/backups".

    `in_the_lab` has the lab's value for each address, store, image or placeholder of the page.
    Commands and examples are looked up as they are printed, and returned with these values."""

    def __init__(self, name: str, in_the_lab: Mapping[str, str] | None = None) -> None:
        self.page = ROOT / "docs" / f"{name}.md"
        self.text = transcripts.BLOCK.sub(r"\g<head>", self.page.read_text())  # those are output
        self.in_the_lab = dict(in_the_lab or {})

    def command(self, beginning: str) -> str:
        """Return this command, or else the only one that begins so."""
        matches = {line for line in self.printed_lines() if line.startswith(beginning)}
        if beginning in matches:
            matches = {beginning}
        assert len(matches) == 1, f"{self.page.name} needs one `{beginning}`: {sorted(matches)}"
        return self.adapted(matches.pop())

    def arguments(self, beginning: str) -> list[str]:
        """Return the words of a command, without its program."""
        return shlex.split(self.command(beginning))[1:]

    def example(self, containing: str, language: str = "yaml") -> str:
        """Return the only block in this language that contains a text."""
        matches = [
            block
            for marked_as, block in BLOCK.findall(self.text)
            if marked_as == language and containing in block
        ]
        assert len(matches) == 1, f"{self.page.name} needs one block with {containing}: {matches}"
        return self.adapted(textwrap.dedent(matches[0]))

    def printed_lines(self) -> list[str]:
        """List the lines of all blocks, and what stands in backticks, without comments."""
        lines = [" ".join(code.split()) for code in INLINE.findall(BLOCK.sub("", self.text))]
        for _, block in BLOCK.findall(self.text):
            lines += re.sub(r" *\\\n *", " ", block).splitlines()
        return [COMMENT.sub("", line).strip().removeprefix("$ ") for line in lines]

    def adapted(self, text: str) -> str:
        if not self.in_the_lab:
            return text
        longest_first = sorted(self.in_the_lab, key=len, reverse=True)
        pattern = "|".join(map(re.escape, longest_first))
        return re.sub(pattern, lambda match: self.in_the_lab[match[0]], text)
