"""Shows what `explain` says about a code, a message or a log."""

import json
import re
from collections.abc import Iterator
from typing import Any

import click

from etcdpilot.catalog.fitted_advice import LoggingProgram, program_of, right_value
from etcdpilot.catalog.log_summary import COMMON_CURES, LogSummary, safe_line
from etcdpilot.catalog.lookup import MessageKind, all_entries
from etcdpilot.catalog.tally import MessageTally, RefusedCaller
from etcdpilot.console.shown_advice import shown
from etcdpilot.console.text import columns, terminal_width, wrapped
from etcdpilot.model.advice import UNSELECTED, Advice, Command, Remedy
from etcdpilot.model.advice_json import remedy_fields
from etcdpilot.model.codes.codes import EXPLANATIONS, PROMISES
from etcdpilot.model.errors import SpecError

NO_CAUSES = (MessageKind.HARMLESS, MessageKind.UNKNOWN)
SUBJECT = re.compile(r"^((?:one of |an internal check of )?)it(s)?\b")


def find_code(typed: str) -> str:
    """The code that somebody typed, perhaps as `[i2]` or `tls-3`; SpecError if there is none."""
    name = typed.strip("[]").upper()
    kind, dash, number = name.rpartition("-")
    if dash and number.isdigit():
        name = f"{kind}-{int(number):03}"
    if name not in EXPLANATIONS:
        raise SpecError(
            f"There is no code {typed}.",
            remedy=Remedy("To list all codes:", Command("explain")),
        )
    return name


def explanation_document(name: str) -> dict[str, str | list[str]]:
    found = EXPLANATIONS[name]
    texts = {each: shown(getattr(found, each)) for each in ("title", "meaning", "matters", "todo")}
    return {**texts, "details": list(found.details)}


def list_text() -> str:
    rows = [(name, each.title) for name, each in EXPLANATIONS.items()]
    return columns(("code", "meaning"), rows) + f"\n\nFor details: {shown(Command('explain CODE'))}"


def explanation_text(name: str) -> str:
    found = EXPLANATIONS[name]
    kind = "Rule " if name in PROMISES else ""
    parts = [
        click.style(f"{kind}{name}: {found.title}", bold=True),
        shown(found.meaning),
        f"Why it matters: {found.matters}",
    ]
    if found.todo:
        parts.append(f"What to do: {shown(found.todo)}")
    width = min(terminal_width(), 100)
    paragraphs = [click.wrap_text(part, width) for part in parts]
    if found.details:
        items = (click.wrap_text(each, width, "- ", "  ") for each in found.details)
        paragraphs.append("\n".join(items))
    return "\n\n".join(paragraphs)


def show_summary(summary: LogSummary, *, as_json: bool) -> bool:
    """Print it, and tell whether everything was recognised."""
    summary.take_as_excerpt()
    tallies = summary.ordered()
    program = program_of("\n".join([*summary.sample, *(x.example for x in tallies)]))
    is_log = bool(tallies) or summary.has_levels
    unknown = sum(x.count for x in tallies if x.kind is MessageKind.UNKNOWN)
    unknown -= sum(x.count for x in tallies if x.is_aside and not summary.is_message)
    unknown = unknown if is_log else summary.lines
    omitted = [x for x in tallies if not is_worth_showing(x, summary)]
    tallies = [x for x in tallies if is_worth_showing(x, summary)]
    harmless = [x for x in omitted if x.entry.cure != "events" and not x.is_probe]
    if as_json:
        messages = [tally_document(each, tallies, program) for each in tallies]
        document = {"lines": summary.lines, "unknown_lines": unknown, "messages": messages}
        document["harmless"] = [tally_document(each, [], program) for each in harmless]
        click.echo(json.dumps(document, indent=2))
    elif tallies:
        known = [x for x in tallies if not x.is_leftover]
        blocks = [tally_lines(x, known, summary, program) for x in known]
        if leftovers := [x for x in tallies if x.is_leftover]:
            blocks.append(leftover_lines(leftovers, program, is_all=not known))
        click.echo("\n\n".join(map("\n   ".join, blocks)))
    else:
        verdict = "No known fault" if is_log else "Unknown: no message of etcd or its clients"
        click.echo(f"{verdict} was found. Lines read: {summary.lines}")
        click.echo(wrapped("", program.advice_for(all_entries()["nothing"])))
    if harmless and not as_json and all(x.kind in NO_CAUSES or x.is_probe for x in tallies):
        click.echo("\n   ".join(harmless_lines(harmless)))
    return is_log and not unknown


def is_worth_showing(tally: MessageTally, summary: LogSummary) -> bool:
    """A harmless line is the answer if most of the log consists of it, or if it was the end."""
    if tally.kind is not MessageKind.HARMLESS or tally.entry.is_step:
        return True
    if tally.entry.cure == "unusual-starts":
        return True
    if summary.records == 1:
        return tally is summary.ordered()[0]
    if tally.entry.id == "elected":
        starts = max(len(tally.sources), summary.count_of("begins"))
        return tally.count > 2 * (starts + summary.count_of("stops"))  # each logs up to two
    return tally.entry.cure != "events" and 2 * tally.count > summary.records


def advice_for(tally: MessageTally, program: LoggingProgram) -> Advice:
    advice, right = program.advice_for(tally.entry), safe_line(right_value(tally.match))
    return f"{right} " + advice if right else advice


def leftover_lines(
    tallies: list[MessageTally], program: LoggingProgram, *, is_all: bool
) -> Iterator[str]:
    yield click.style("unknown: etcdpilot does not know these messages", bold=True)
    for tally in tallies:
        more = f" and {tally.count - 1} more" if tally.count > 1 else ""
        yield f"Line {tally.line}{more}: {safe_line(tally.example)}"
    if is_all:
        yield wrapped("   ", "What to do: " + advice_for(tallies[0], program)).lstrip()


def harmless_lines(tallies: list[MessageTally]) -> Iterator[str]:
    yield click.style("\nThese lines are harmless under a condition:", bold=True)
    for tally in tallies:
        more = f" and {tally.count - 1} more" if tally.count > 1 else ""
        yield f"Line {tally.line}{more}: {safe_line(tally.example)}"
        yield f"  Harmless if {tally.entry.harmless_if}."


def heading_of(tally: MessageTally) -> str:
    """Name the subject. Any program can miss a file, or hit a limit of its host."""
    subject = "the program" if tally.entry.cure in COMMON_CURES else "the member"
    sentence = safe_line(tally.match.sentence)
    return SUBJECT.sub(lambda it: it[1] + subject + ("'s" if it[2] else ""), sentence)


def tally_document(
    tally: MessageTally, tallies: list[MessageTally], program: LoggingProgram
) -> dict[str, Any]:
    return {
        "id": tally.entry.id,
        "kind": tally.kind.name.lower(),
        "meaning": safe_line(tally.match.sentence),
        "example": safe_line(tally.example),
        "line": tally.line,
        "count": tally.count,
        "first": tally.first.text or None,
        "last": tally.last.text or None,
        "seconds": tally.seconds,
        "harmless_if": tally.entry.harmless_if or None,
        "sources": sorted(filter(None, tally.sources)),
        "over": tally.is_over,
        "probe": tally.is_probe,
        "follows": [each.entry.id for each in tallies if tally.can_follow(each)],
        "options": tally.match.options,
        **remedy_fields(advice_for(tally, program), UNSELECTED),
    }


def tally_lines(
    tally: MessageTally, tallies: list[MessageTally], summary: LogSummary, program: LoggingProgram
) -> Iterator[str]:
    number = f"{tallies.index(tally) + 1}. " if len(tallies) > 1 else ""
    label = "over" if tally.is_over else tally.kind.name.lower()
    if tally.is_probe or label == "harmless":
        label = "notice"
    yield click.style(wrapped(f"{number}{label}: ", heading_of(tally)), bold=True)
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
        yield f"A later line shows that {all_entries()[tally.until].meaning}."
    if tally.caller is RefusedCaller.OWN:
        yield "These lines come from etcdpilot's own checks."
        return
    if tally.is_probe:
        yield "Checks such as etcdpilot's own leave a few of these lines."
    if causes := [str(n) for n, each in enumerate(tallies, 1) if tally.can_follow(each)]:
        yield f"This can be a consequence of {', '.join(causes)}. Start there."
        if tally.entry.cure == "read-the-error" or tally.entry.is_symptom:
            return
    advice = advice_for(tally, program)
    if (
        tally.match.options
        and str(advice) == str(tally.entry.todo)
        and not (tally.is_over or tally.is_probe)
    ):
        yield wrapped("   Options of etcd to check: ", ", ".join(tally.match.options)).lstrip()
    lead = "If it returns" if tally.is_over else "What to do"
    yield wrapped("   ", f"{'If a caller fails' if tally.is_probe else lead}: " + advice).lstrip()
