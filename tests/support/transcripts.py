"""Keeps the transcripts in docs/transcripts, and the blocks of the manual that print them.

A page asks for one with a line `<!-- transcript: NAME -->` above a `text` block. Words after the
name choose commands by their beginning: `<!-- transcript: lost-majority restore, kv get -->`.
"""

from __future__ import annotations

import re
from pathlib import Path

from lab.support.paths import ROOT

FOLDER = ROOT / "docs/transcripts"
INCIDENTS = ("unit-typo", "lost-member", "lost-majority", "full-database", "expired-certificates")
MARKER = re.compile(r"<!-- *transcript:")
BLOCK = re.compile(
    r"(?P<head>^<!-- transcript: (?P<name>[\w-]+) *(?P<commands>.*?) -->\n+```text\n)"
    r"(?P<text>(?:(?!```).*\n)*)(?=```)",
    re.MULTILINE,
)
# A command with its output, and with the remarks that stand above it.
EXCHANGE = re.compile(r"(?:^# .*\n)*^\$ (?P<line>.*)\n(?:(?![#$] ).*\n)*", re.MULTILINE)


def pages() -> list[Path]:
    return [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]


def excerpt(transcript: str, commands: str) -> str:
    """Return the commands that begin with one of these comma-separated words, or else all."""
    if not commands:
        return transcript
    exchanges = list(EXCHANGE.finditer(transcript))
    chosen = set()
    for beginning in map(str.strip, commands.split(",")):
        matches = {
            each.start()
            for each in exchanges
            if f"{each['line']} ".removeprefix("etcdpilot ").startswith(f"{beginning} ")
        }
        assert matches, f"No command of the transcript begins with `{beginning}`."
        chosen |= matches
    return "".join(each[0] for each in exchanges if each.start() in chosen).rstrip("\n") + "\n"


def filled(page: str, folder: Path = FOLDER) -> str:
    """Return the text of a page with the present transcripts in its blocks."""

    def block(match: re.Match[str]) -> str:
        transcript = (folder / f"{match['name']}.txt").read_text()
        return match["head"] + excerpt(transcript, match["commands"])

    text, blocks = BLOCK.subn(block, page)
    markers = [line for line in page.splitlines() if MARKER.match(line.lstrip())]
    assert blocks == len(markers), f"Each of these needs a `text` block below it: {markers}"
    return text


def fill_pages() -> None:
    for page in pages():
        if (text := filled(page.read_text())) != page.read_text():
            page.write_text(text)


def compare_with_stored(name: str, transcript: str, *, rewrite: bool) -> None:
    file = FOLDER / f"{name}.txt"
    if rewrite:
        file.write_text(transcript)
        fill_pages()
    assert transcript == file.read_text(), "If this change is intended, add --rewrite."
