"""Reads the log of one member, on every platform. Changes nothing."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import suppress
from datetime import datetime
from typing import TYPE_CHECKING

from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.drivers.log_readers import LogReader
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.reports.logs import LogLine, MemberLog
from etcdpilot.model.sentences import clean, listed
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.starts.log_endings import plain_lines
from etcdpilot.workflows.doctor.reached_members import log_of_installed

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext

OWN_FIELDS = frozenset({"level", "ts", "msg", "caller"})


async def read_log(context: ClusterContext, member: str, *, lines: int = 100) -> MemberLog:
    """Read the last `lines` lines of the log of a member of this cluster."""
    return await tail_of(reader_of(context, member), member, lines, previous=False)


async def tail_of(reader: LogReader, member: str, lines: int, *, previous: bool) -> MemberLog:
    """Read and parse the last `lines` lines of a member's log.

    With `previous`, a pod gives the log of its previous container. Other logs ignore that.
    """
    return MemberLog(member, reader.source, lines_in(await reader.tail(lines, previous=previous)))


async def follow(reader: LogReader, lines: int) -> AsyncIterator[LogLine]:
    """Yield the last `lines` lines of a log, and then each new line as it is written."""
    async for piece in reader.follow(lines):
        for line in lines_in(piece):
            yield line


def entries_since(start: datetime | None) -> Callable[[LogLine], bool]:
    """Return a filter that passes the lines from `start` on, or all lines if that is None.

    Give it the lines of one log, in order: a line without a time, such as one of a panic, goes with
    the line before it. So a log whose times name no zone is shown whole.
    """
    is_recent = True

    def judge(line: LogLine) -> bool:
        """Tell whether this line, or the last one that had a time, is not older than `start`."""
        nonlocal is_recent
        with suppress(ValueError, TypeError):
            is_recent = start is None or datetime.fromisoformat(line.time) >= start
        return is_recent

    return judge


def reader_of(context: ClusterContext, member: str) -> LogReader:
    """Return the reader for the log of a present or former member. Raises SpecError for others.

    For an external cluster, the member must be among the installed ones that were found.
    """
    wanted = context.wanted
    if not wanted.has_hosts:
        return installed_reader(context.installed, member)
    names = tuple(each.name for each in (*wanted.members, *wanted.former))
    if member not in names:
        why = f"Its members are {listed(names)}."
        raise SpecError(f"{wanted.name} has no member {member}.", why=why)
    return driver_of(wanted, member, context.hosts).log()


def installed_reader(installed: Sequence[InstalledMember], member: str) -> LogReader:
    """Return the log reader of the installed member with this name, without asking etcd.

    If no member has that name, it may be that of a host, pod or container. Raises SpecError if
    nothing matches.
    """
    named = [each for each in installed if each.name == member]
    found = named or [
        each for each in installed if member in (each.machine.name, *each.log.container[1:])
    ]
    if not found:
        names = tuple(each.name for each in installed)
        raise SpecError(
            f"The log of {member} cannot be read.",
            why=f"Found only {listed(names)}." if names else "etcd's API does not serve logs.",
            remedy=Remedy(
                "Name the host of the member, or its StatefulSet:",
                Command("logs {} --host HOST", member, selects=False),
                Command("logs {} --pods NAMESPACE/NAME", member, selects=False),
            ),
        )
    return log_of_installed(found[0])


def lines_in(text: str) -> tuple[LogLine, ...]:
    return tuple(line_of(each) for each in plain_lines(text) if each.strip())


def line_of(text: str) -> LogLine:
    try:
        fields = json.loads(text) if text.startswith("{") else {}
    except ValueError, RecursionError:
        fields = {}
    if "msg" not in fields or "level" not in fields:
        return LogLine(clean(text), "", "", clean(text))
    others = (f"{name}={word(x)}" for name, x in fields.items() if name not in OWN_FIELDS)
    message = " ".join([str(fields["msg"]), *others])
    return LogLine(clean(text), *map(in_one_line, (fields.get("ts", ""), fields["level"], message)))


def word(value: object) -> str:
    is_plain = isinstance(value, str) and value.split() == [value]
    return str(value) if is_plain else json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def in_one_line(value: object) -> str:
    """A client can choose a key that etcd logs. It must not look like a line of its own."""
    return clean(str(value)).replace("\n", " ")
