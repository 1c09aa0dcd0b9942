"""Formats sizes, tables and long lines."""

import sys
from collections.abc import Iterable, Sequence

import click

from etcdpilot.console.advice import selection, shown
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
    from textwrap import TextWrapper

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


def columns(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Aligned columns, two spaces apart, the head in capitals. A row that is too wide for the
    terminal continues in the next line, after a whole word."""
    return "\n".join(table_lines(head, rows))


def table_lines(head: Sequence[str], rows: Iterable[Sequence[str]]) -> list[str]:
    """Return the aligned and wrapped text of the head, and of each row."""
    table = [[word.upper() for word in head], *([clean(cell) for cell in row] for row in rows)]
    widths = [max(len(row[index]) for row in table) for index in range(len(head))]
    lines = ("  ".join(map(str.ljust, row, widths)).rstrip() for row in table)
    return [wrapped(line[: widths[0] + 2], line[widths[0] + 2 :]) for line in lines]


def columns_with_paths(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return `columns`. A first cell that leaves no room for the others gets a line of its own."""
    table, width = [[clean(cell) for cell in row] for row in rows], terminal_width()
    if not sys.stdout.isatty():
        return columns(head, table)
    _, *others = zip(head, *table, strict=True)
    room = max(width - sum(2 + max(map(len, column)) for column in others), 10)
    names = [row[0] if len(row[0]) > room else "" for row in table]
    short = [["" if name else row[0], *row[1:]] for name, row in zip(names, table, strict=True)]
    text, *lines = table_lines(head, short)
    for name, line in zip(names, lines, strict=True):
        text += f"\n{name}\n{line}" if name else f"\n{line}"
    return text


def mark(good: bool) -> str:
    return click.style("✓", fg="green") if good else click.style("✗", fg="red")


def marked(good: bool, text: Advice) -> str:
    """`text` after its mark, on as many lines as it needs."""
    return mark(good) + wrapped("  ", text)[1:]


def more_about(codes: Sequence[str]) -> str:
    """Where codes in a message are explained."""
    return f"More about {listed(tuple(codes))}: {shown(Command('explain {}', codes[0]))}"
