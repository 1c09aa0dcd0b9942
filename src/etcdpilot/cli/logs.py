"""`logs`: shows the log of a member."""

from __future__ import annotations

import asyncio
from copy import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING

import click
from msgspec.structs import asdict

from etcdpilot.console import documents
from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.endpoint_selection import opened, print_note
from etcdpilot.console.selecting.invocation import ENDPOINTS, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.selecting.tab_completion import complete_members
from etcdpilot.model.moments import moment_of
from etcdpilot.model.sentences import clean

if TYPE_CHECKING:
    from etcdpilot.drivers.log_readers import LogReader
    from etcdpilot.model.reports.logs import LogLine

MOST_ENTRIES = 100_000
COLOURS = {"warn": "yellow", "error": "red", "panic": "red", "fatal": "red"}


@click.command()
@click.argument("member", shell_complete=complete_members)
@click.option(
    "--last",
    type=click.IntRange(1, MOST_ENTRIES),
    help="Number of entries to show.  [default: 100, or all with --since]",
)
@click.option("--since", metavar="TIME", help="Begin at this time, such as 10m or 14:05.")
@flag("--follow", help="Also show new entries, until Ctrl-C.")
@flag("--previous", help="In a pod: the log before the last restart.")
@flag("--raw", help="Print the entries unchanged, as etcd wrote them.")
@shared(FILE, OUTPUT, ENDPOINTS)
def logs(
    call: Invocation,
    member: str,
    last: int | None,
    since: str | None,
    follow: bool,
    previous: bool,
    raw: bool,
) -> None:
    """Show the end of a member's log, even if the member is down. Changes nothing.

    With --host or --pods, MEMBER may also be its host or its pod.
    """
    from etcdpilot.workflows.doctor import member_logs

    if follow and previous:
        raise click.UsageError("--previous cannot be followed: that container has exited.")
    start = parse_time(since) if since else None
    entries = last or (MOST_ENTRIES if start else 100)
    is_recent = member_logs.entries_since(start)
    chosen = call.choose_cluster()

    async def show_end(reader: LogReader) -> None:
        log = await member_logs.tail_of(reader, member, entries, previous=previous)
        is_read = bool(log.lines)
        log = replace(log, lines=tuple(filter(is_recent, log.lines)))
        if call.wants_json:
            click.echo(documents.dump(asdict(log)))
        elif log.lines:
            click.echo("\n".join(text_of(each, raw=raw) for each in log.lines))
        elif not is_read:
            print_note(f"Nothing could be read from {log.source}.")

    async def show() -> None:
        """Ask no etcd: logs matter most when none answers."""
        async with opened(chosen.without_login(), needs_members=False) as context:
            reader = member_logs.reader_of(context, member)
            if not follow:
                return await show_end(reader)
            async for line in member_logs.follow(reader, entries):
                if is_recent(line):
                    click.echo(documents.line(line) if call.wants_json else text_of(line, raw=raw))

    try:
        asyncio.run(show())
    except KeyboardInterrupt:
        if not follow:
            raise


def parse_time(since: str) -> datetime | None:
    try:
        return moment_of(since, datetime.now(UTC)).time
    except ValueError as error:
        raise click.BadParameter(clean(str(error)), param_hint="--since") from None


def text_of(line: LogLine, *, raw: bool) -> str:
    if raw or not line.level:
        return line.text
    return f"{line.time}  {click.style(line.level.ljust(5), fg=COLOURS.get(line.level))}  {line.message}"
