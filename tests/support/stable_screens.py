"""Replaces what varies in the screens of real runs, so that they can be compared and printed.

IDs, times, durations and sizes get fixed values that look real. What only a busy machine causes is
left out. Then lines are wrapped, and tables aligned, as on a terminal of 100 columns.
"""

from __future__ import annotations

import hashlib
import math
import re
import textwrap
from collections.abc import Callable, Mapping
from itertools import groupby, zip_longest

from etcdpilot.model.units import plural

WIDTH = 100
# Findings about elections, slow disks and networks, clocks and open files.
OF_A_BUSY_MACHINE = {"CLU-012", "CLU-013", "CLU-019", "CLU-020", "DISK-002", "HOST-001", "HOST-002"}
FINDING = re.compile(
    r"^(?P<severity>WARNING|INFO)  (?P<places>.*)  (?P<code>[A-Z]+-\d+)\n(?: .*\n)*\n", re.M
)
FOOTER = "\nFor more, add --details."
ALSO_FOUND = re.compile(r" Also found: (.*)")
LOG_EVENTS = re.compile(r"^Also in the logs of the last hour:\n(?:  .*\n)+", re.M)
# Which warnings a member that runs has logged last is a matter of timing.
WARNINGS_OF_MEMBER = re.compile(
    r"\n\nEvidence of .*:\n  (?:Log|First) .*(?:\n(?: {11}|  (?:Latest|Data|Changed) ).*)*"
)
# The block of a member that works, and only complains of a busy machine.
SLOW_MEMBER = re.compile(
    r"\n\nEvidence of .*:\n(?:  State +\S+ is active .*\n)?"
    r"  Log .*(?:heartbeat on time|overloaded|fdatasync|sync duration|tick missed).*(?:\n .*)*"
)
EVIDENCE_ROW = re.compile(
    r"  (?:State|Manager|Probe|First|Latest|Log|Data|Changed|Differs) +| {11}(?! )"
)
FIXED = {
    r"\(\d+ (?:s|min) ago\)": "(2 min ago)",
    r"(?<=done in )[\d.]+ s": "4.2 s",
    r"(?m)(?<=^✓ \[)(.*?)(?:  [\d.]+ s)?$": r"\1",  # only slow steps show their time
    r"(?m)^… .*\n": "",
    r"\b\d+ (?:s|min|minutes?) old": "20 minutes old",
    r"(?<=\t)\d+ (?:s|min)(?=\t|\n)": "20 min",
    r"[\d.]+ MiB(?= of 5.0 MiB)": "4.6 MiB",
    r"(?<=at least )\d+(?= old revisions)": "1089",
    r"(?<=history before revision )\d+": "95",
    r"(?<=  rev )\d{4}\b": "1098",
    r"(?<=its database \()\d+ entr(y|ies)": "0 entries",
    r"(?<=Present keys take about )\d+ B": "379 B",
    r"(?<=deleted keys about )[\d.]+ MiB": "4.5 MiB",
    r"(?<=last index )\d+": "18",
    r"(?<=raft index )\d+": "18",
    r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC": "2026-03-12 09:30:00 UTC",
}
# A line begins with one of these, and continues below its end.
HANGING = re.compile(
    r" *(?:[!?✓✗-] |\d+\. |To do: |As a result: |Note: |Next step: |[A-Z][^?]*\?  +)?"
)
UNWRAPPED = ("    ", "$ ", "# ", "  Backup: ", "  Old files: ")
TABLE = re.compile(r"^COPY  .*\n(?:.+\n)+", re.M)


def stable(transcript: str, usual: Mapping[str, str]) -> str:
    """`usual` has the value to print for each folder, port and address of this run."""
    text = "".join(map(without_signs_of_load, re.split(r"(?m)^(?=\$ )", transcript)))
    text = WARNINGS_OF_MEMBER.sub("", text)
    text = TABLE.sub(lambda table: with_marked_cells(table[0]), text)
    text = replaced(text, usual)
    text = re.sub(r"\d{8}T\d{6}Z", "20260314T023000Z", text)
    text = re.sub(r"(?<=/)20260314T023000Z", "20260314T021000Z", text)  # the name of a backup
    text = renumbered(text, r"\d{8}T\d{6}\.\d+Z", lambda n: f"20260314T0230{10 + n}.417Z")
    text = renumbered(text, r"\b\d{10}\b", raised_revision)
    text = renumbered(text, r"(?<![\w.])[0-9a-f]{13,16}\b(?<!\d{13})", lambda n: hex_id(n, 16))
    text = renumbered(text, r"(?<=\d-)[0-9a-f]{8}\b", lambda n: hex_id(100 + n, 8))
    for pattern, replacement in FIXED.items():
        text = re.sub(pattern, replacement, text)
    lines = []
    for is_table, group in groupby(text.rstrip("\n").split("\n"), lambda line: "\t" in line):
        rows = list(group)
        lines += aligned(rows) if is_table else map(wrapped, rows)
    return "\n".join(lines) + "\n"


def height_of_doctor(transcript: str, usual: Mapping[str, str]) -> int:
    """Count the lines of its first screen of `doctor` in a terminal of 80 columns."""
    screen = re.search(r"(?ms)^\$ etcdpilot doctor[^\n]*\n(.*?)\n+^[$#] ", transcript)[1]
    lines = replaced(without_signs_of_load(f"{screen}\n"), usual).splitlines()
    rows = (row for line in lines for row in wrapped(line, 80).split("\n"))
    return sum(max(1, math.ceil(len(row) / 80)) for row in rows)


def replaced(text: str, replacements: Mapping[str, str]) -> str:
    """Make all replacements in one pass, the longest first."""
    pattern = "|".join(map(re.escape, sorted(replacements, key=len, reverse=True)))
    return re.sub(pattern, lambda match: replacements[match[0]], text)


def raised_revision(place: int) -> str:
    """Each restore adds a billion. Its test write adds two, or more if it has to be repeated."""
    return str((place // 2 + 1) * 10**9 + 5 + (place + 1) // 2 * 2)


def without_signs_of_load(screen: str) -> str:
    """Leave out the warnings that a busy machine causes, also from the count in the first line."""
    screen = SLOW_MEMBER.sub("", screen)
    screen = screen.replace(FOOTER, f"\n{FOOTER}")  # so that the last finding ends as all do
    for finding in list(FINDING.finditer(screen)):
        if finding["code"] in OF_A_BUSY_MACHINE:
            places = len(re.split(", | and ", finding["places"]))
            screen = counting_less(screen.replace(finding[0], ""), finding["severity"], places)
    screen = ALSO_FOUND.sub(without_codes_of_load, screen.replace(f"\n{FOOTER}", FOOTER))
    return LOG_EVENTS.sub("", screen)


def without_codes_of_load(also_found: re.Match[str]) -> str:
    codes = [code for code in also_found[1].split(", ") if code not in OF_A_BUSY_MACHINE]
    return f" Also found: {', '.join(codes)}" if codes else ""


def counting_less(screen: str, severity: str, findings: int) -> str:
    word = "note" if severity == "INFO" else "warning"

    def count(match: re.Match[str]) -> str:
        left = int(match[1]) - findings
        return f", {plural(left, word)}" if left else ""

    return re.sub(rf", (\d+) {word}s?", count, screen, count=1)


def renumbered(text: str, pattern: str, value_of: Callable[[int], str]) -> str:
    """Replace each match by the value for its place among the distinct ones."""
    places: dict[str, int] = {}
    return re.sub(pattern, lambda match: value_of(places.setdefault(match[0], len(places))), text)


def hex_id(number: int, length: int) -> str:
    return hashlib.sha256(b"%d" % number).hexdigest()[:length]


def with_marked_cells(table: str) -> str:
    """Put a tab before each column, so that the table can be aligned again."""
    rows = table.splitlines()
    width = max(map(len, rows))
    is_gap = [all(row[at : at + 1] in ("", " ") for row in rows) for at in range(width)]
    starts = [at for at in range(2, width) if is_gap[at - 2] and is_gap[at - 1] and not is_gap[at]]
    bounds = list(zip([0, *starts], [*starts, None], strict=True))
    return "".join("\t".join(row[a:b].strip() for a, b in bounds) + "\n" for row in rows)


def aligned(rows: list[str]) -> list[str]:
    cells = [row.split("\t") for row in rows]
    widths = [max(map(len, column)) for column in zip_longest(*cells, fillvalue="")]
    return ["  ".join(map(str.ljust, row, widths, strict=False)).rstrip() for row in cells]


def wrapped(line: str, width: int = WIDTH) -> str:
    """Wrap prose as etcdpilot does. Commands, diffs and prompts stay whole."""
    row = EVIDENCE_ROW.match(line)
    if len(line) <= width or (line.startswith(UNWRAPPED) and not row) or "[y/N]" in line:
        return line
    prose, mark, command = line.partition(": etcdpilot ")
    whole = prose + (mark[:2] + (mark[2:] + command).replace(" ", "\0"))
    indent = " " * len((row or HANGING.match(line))[0])
    options = {"break_long_words": False, "break_on_hyphens": False}
    return textwrap.fill(whole, width, subsequent_indent=indent, **options).replace("\0", " ")
