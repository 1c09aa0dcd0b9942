"""Finds the reason why a member does not work in its log, with the help of the catalogue."""

import re
from collections.abc import Iterable

from msgspec import Struct

from etcdpilot.catalog.lookup import LONGEST as LONGEST
from etcdpilot.catalog.lookup import MessageKind, recognise
from etcdpilot.catalog.lookup import Outlook as Outlook
from etcdpilot.libs.log_formats import Envelope, fields_of, message_of, parse_record
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.model.shell_traces import without_arguments


def for_member(todo: Advice, name: str) -> Advice:
    """The `todo` of a cause, for the member whose log has it."""
    own = Command("member replace {}", plain_name(name))
    general = Command("member replace NAME")
    return todo and Remedy(todo).replacing(lambda each: own if each == general else each)


class FailureCause(Struct, frozen=True):
    """Why a member does not work. `sentence` has no full stop, and is empty if nothing is known."""

    sentence: str = ""
    todo: Advice = ""
    outlook: Outlook = Outlook.LASTS
    fault: StartFault = StartFault.OTHER
    values: tuple[str, ...] = ()  # what the line names
    entry: str = ""  # its ID in the catalogue
    general_todo: Advice = ""  # without a cluster file


# etcd exits with these errors of the system. In an info line, it has done without the call.
NEVER_AT_INFO = ("addresses", "missing-files", "limits")
SYSTEMD = re.compile(
    r"(Starting|Started|Stopping|Stopped|Failed to start) |\S+\.service: |See user logs"
)


def etcds_own(lines: Iterable[str]) -> list[str]:
    """The lines that etcd wrote itself. Those of systemd do not contain the reason of a failure."""
    return [line for line in lines if line.strip() and not SYSTEMD.match(line)]


def cause_in(lines: Iterable[str]) -> str:
    """What the last known line means, as a sentence without its full stop; empty without one."""
    return explained(lines).sentence


def explained(lines: Iterable[str]) -> FailureCause:
    """The same, and what to do about it."""
    causes = (cause_of(line) for line in reversed(list(lines)))
    return next((each for each in causes if each.sentence), FailureCause())


def cause_of(line: str, *, is_last: bool = False) -> FailureCause:
    """Look up one line. A fallback counts only if etcd has ended with it."""
    record = parse_record(Envelope(printable_line(line)))
    match = recognise(record.words)
    if match is None or match.entry.kind not in (MessageKind.FAILURE, MessageKind.INTERNAL):
        return FailureCause()
    if match.is_fallback and not (is_last or record.level == "fatal"):
        return FailureCause()
    entry = match.entry
    if record.level == "info" and entry.cure in NEVER_AT_INFO:
        return FailureCause()
    quote = f": {words_of(line)[:LONGEST]}" if entry.quotes_line else ""
    return FailureCause(
        match.sentence + quote,
        entry.with_file,
        entry.outlook,
        StartFault[entry.fault],
        match.values,
        entry.id,
        entry.todo,
    )


def words_of(line: str, *, with_path: bool = False) -> str:
    """The message and the error of a line; etcd logs JSON from 3.5 on."""
    return message_of(fields_of(line), "path" if with_path else "") or printable_line(line)


def printable_line(line: str) -> str:
    """Hide the arguments of a script's commands. etcd's own lines of JSON stay as they are."""
    return line if line.startswith("{") else without_arguments(line)
