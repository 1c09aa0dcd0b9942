"""Formats sizes, tables and long lines."""

import sys
from collections.abc import Iterable, Sequence
from textwrap import TextWrapper

import click

from etcdpilot.console.shown_advice import selection, shown
from etcdpilot.model.advice import Advice, Command, Instruction, Remedy, cleaned, rendered
from etcdpilot.model.selection import Selection
from etcdpilot.model.sentences import clean as clean
from etcdpilot.model.sentences import listed
from etcdpilot.model.sentences import printable as printable

UNBROKEN = "\x1f"  # a space within a command, which stays in one line so that it can be copied


def terminal_width() -> int:
    import shutil  # most commands end without it

    return shutil.get_terminal_size((100, 24)).columns


def wrapped(start: str, text: Advice, *, err: bool = False) -> str:
    """`text` after `start`. On a terminal, a long line continues below the beginning of the text.

    In a pipe it stays whole, and so does an indented line: it is a command to copy.
    """
    if isinstance(text, Remedy | Instruction):
        text = rendered(cleaned(text), selection(), space=UNBROKEN)
        return wrapped(start, text, err=err).replace(UNBROKEN, " ")
    if "\n" in text:
        first, *others = text.splitlines()
        below = (line if line.startswith(" ") else wrapped("  ", line, err=err) for line in others)
        return "\n".join([wrapped(start, first, err=err), *below])
    stream = sys.stderr if err else sys.stdout
    if text.startswith(" ") or not stream.isatty():
        return start + text
    width = terminal_width()
    if len(start) + len(text) <= width:
        return start + text
    lines = TextWrapper(
        width,
        initial_indent=start,
        subsequent_indent=" " * len(start),
        break_long_words=False,  # paths can be copied
        break_on_hyphens=False,
    )
    return lines.fill(text)


def indented(
    start: str, advice: Advice, *, err: bool = False, cluster: Selection | None = None
) -> list[str]:
    """Each line after `start`, wrapped."""
    text = rendered(cleaned(advice), cluster or selection(), space=UNBROKEN)
    return [wrapped(start, line, err=err).replace(UNBROKEN, " ") for line in text.splitlines()]


def columns(
    head: Sequence[str], rows: Iterable[Sequence[str]], optional: Sequence[str] = ()
) -> str:
    """Return aligned columns, two spaces apart, with the head in capitals.

    On a terminal that is too narrow, the `optional` columns are left out, in this order. If that is
    not enough, the longest cells get lines of their own. Nothing is cut off, so it can be copied.
    """
    table = [[word.upper() for word in head], *([clean(cell) for cell in row] for row in rows)]
    width = terminal_width() if sys.stdout.isatty() else sys.maxsize
    for word in optional:
        if table_width(table) > width:
            place = table[0].index(word.upper())
            table = [row[:place] + row[place + 1 :] for row in table]
    own_lines = take_long_cells(table, width)
    widths, lines = column_widths(table), []
    for row, cells in zip(table, own_lines, strict=True):
        lines += [cells.pop(0)] if 0 in cells else []
        lines.append("  ".join(map(str.ljust, row, widths, strict=False)).rstrip())
        lines += (wrapped("  ", cells[place]) for place in sorted(cells))
    return "\n".join(lines)


def take_long_cells(table: list[list[str]], width: int) -> list[dict[int, str]]:
    """Empty the longest cells until the table fits. Return them for each row, by their column."""
    taken: list[dict[int, str]] = [{} for _ in table]
    while table_width(table) > width:
        widths = column_widths(table)
        place = max(range(len(widths)), key=lambda each: widths[each] - len(table[0][each]))
        room = max(widths[place] - (table_width(table) - width), len(table[0][place]))
        if room == widths[place]:
            break
        for row, cells in zip(table, taken, strict=True):
            if len(row[place]) > room:
                cells[place], row[place] = row[place], ""
    return taken


def column_widths(table: Sequence[Sequence[str]]) -> list[int]:
    """Return the length of the longest cell in each column."""
    return [max(map(len, column)) for column in zip(*table, strict=False)]


def table_width(table: Sequence[Sequence[str]]) -> int:
    """Return how wide the aligned columns are."""
    return sum(column_widths(table)) + 2 * (len(table[0]) - 1)


def mark(good: bool) -> str:
    return click.style("✓", fg="green") if good else click.style("✗", fg="red")


def marked(good: bool, text: Advice) -> str:
    """`text` after its mark, on as many lines as it needs."""
    return mark(good) + wrapped("  ", text)[1:]


def more_about(codes: Sequence[str]) -> str:
    """Where codes in a message are explained."""
    return f"More about {listed(tuple(codes))}: {shown(Command('explain {}', codes[0]))}"
