"""Shows what `explain` has found in a message or a log."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any

import click

from etcdpilot.catalog.entry import MessageKind, entries
from etcdpilot.catalog.log_summary import LogSummary
from etcdpilot.catalog.tally import MessageTally
from etcdpilot.console.text import wrapped
from etcdpilot.model.advice import UNSELECTED, remedy_fields
from etcdpilot.model.sentences import clean

SHOWN = 400  # characters of a line
PASSWORD = re.compile(r"(://[^/\s:@]*:)[^/\s]+(?=@)|(password[=:] ?)\S+", re.I)


def show_summary(summary: LogSummary, *, as_json: bool) -> bool:
    """Print it, and tell whether everything was recognised."""
    tallies = summary.ordered()
    is_log = bool(tallies) or summary.has_levels
    unknown = sum(x.count for x in tallies if x.kind is MessageKind.UNKNOWN)
    unknown -= sum(x.count for x in tallies if x.is_aside and not summary.is_message)
    unknown = unknown if is_log else summary.lines
    if summary.lines > 1:
        tallies = [x for x in tallies if x.kind is not MessageKind.HARMLESS]
    if as_json:
        messages = [tally_document(each, tallies) for each in tallies]
        document = {"lines": summary.lines, "unknown_lines": unknown, "messages": messages}
        click.echo(json.dumps(document, indent=2))
    elif tallies:
        click.echo("\n\n".join("\n   ".join(tally_lines(x, tallies, summary)) for x in tallies))
    else:
        verdict = "No known fault" if is_log else "Unknown: no message of etcd or its clients"
        click.echo(f"{verdict} was found. Lines read: {summary.lines}")
    return is_log and not unknown


def tally_document(tally: MessageTally, tallies: list[MessageTally]) -> dict[str, Any]:
    return {
        "id": tally.entry.id,
        "kind": tally.kind.name.lower(),
        "meaning": safe_line(tally.match.sentence),
        "example": safe_line(tally.example),
        "line": tally.line,
        "count": tally.count,
        "first": tally.first.text or None,
        "last": tally.last.text or None,
        "sources": sorted(filter(None, tally.sources)),
        "over": tally.is_over,
        "follows": [each.entry.id for each in tallies if tally.can_follow(each)],
        "options": tally.match.options,
        **remedy_fields(tally.entry.todo, UNSELECTED),
    }


def tally_lines(
    tally: MessageTally, tallies: list[MessageTally], summary: LogSummary
) -> Iterator[str]:
    number = f"{tallies.index(tally) + 1}. " if len(tallies) > 1 else ""
    label = "over" if tally.is_over else tally.kind.name.lower()
    yield click.style(wrapped(f"{number}{label}: ", safe_line(tally.match.sentence)), bold=True)
    if summary.lines > 1:
        yield f"Line {tally.line}: {safe_line(tally.example)}"
        times = " to ".join(dict.fromkeys((tally.first.text, tally.last.text)))
        facts = (
            "Once" if tally.count == 1 else f"{tally.count} times",
            times,
            *sorted(tally.sources),
        )
        yield safe_line(", ".join(filter(None, facts)))
    if tally.is_over:
        yield f"A later line shows that {entries()[tally.until].meaning}."
        return
    if causes := [str(n) for n, each in enumerate(tallies, 1) if tally.can_follow(each)]:
        yield f"This can be a consequence of {', '.join(causes)}. Begin there."
        if tally.entry.cure == "read-the-error":
            return
    if tally.match.options:
        yield wrapped("   Options: ", ", ".join(tally.match.options)).lstrip()
    yield wrapped("   ", "What to do: " + tally.entry.todo).lstrip()


def safe_line(text: str) -> str:
    """Return one short line without control characters and passwords."""
    line = PASSWORD.sub(r"\1\2***", " ".join(text.split()))
    return clean(line if len(line) <= SHOWN else f"{line[:SHOWN]}…")
