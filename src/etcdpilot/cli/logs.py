"""`logs`: shows the log of a member."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import asdict, replace
from typing import TYPE_CHECKING

import click

from etcdpilot.console import documents
from etcdpilot.console.completion import complete_members
from etcdpilot.console.endpoints import ExternalCluster, opened, print_note
from etcdpilot.console.invocation import ENDPOINTS, FILE, OUTPUT, Invocation, shared
from etcdpilot.workflows.context.selected_cluster import SelectedCluster

if TYPE_CHECKING:
    from etcdpilot.drivers.log_readers import LogReader
    from etcdpilot.model.reports.logs import LogLine

COLOURS = {"warn": "yellow", "error": "red", "panic": "red", "fatal": "red"}


@click.command()
@click.argument("member", shell_complete=complete_members)
@click.option(
    "--last",
    type=click.IntRange(1, 100_000),
    default=100,
    show_default=True,
    help="Number of entries to show.",
)
@click.option("--follow", is_flag=True, help="Also show new entries, until Ctrl-C.")
@click.option("--previous", is_flag=True, help="In a pod: the log before the last restart.")
@click.option("--raw", is_flag=True, help="Print the entries unchanged, as etcd wrote them.")
@shared(FILE, OUTPUT, ENDPOINTS)
def logs(call: Invocation, member: str, last: int, follow: bool, previous: bool, raw: bool) -> None:
    """Show the end of a member's log, also if the member is down. Changes nothing.

    With --host or --pods, MEMBER may also be its host or its pod.
    """
    from etcdpilot.workflows.doctor import logs as workflow

    if follow and previous:
        raise click.UsageError("--previous cannot be followed: that container has ended.")
    chosen = call.choose_cluster()

    async def show_end(reader: LogReader) -> None:
        log = await workflow.tail_of(reader, member, last, previous=previous)
        if call.wants_json:
            click.echo(documents.dump(asdict(log)))
        elif log.lines:
            click.echo("\n".join(text_of(each, raw=raw) for each in log.lines))
        else:
            print_note(f"Nothing could be read from {log.source}.")

    async def show() -> None:
        async with reader_for(chosen, member) as reader:
            if not follow:
                return await show_end(reader)
            async for line in workflow.follow(reader, last):
                click.echo(documents.line(line) if call.wants_json else text_of(line, raw=raw))

    try:
        asyncio.run(show())
    except KeyboardInterrupt:
        if not follow:
            raise


@asynccontextmanager
async def reader_for(
    chosen: SelectedCluster | ExternalCluster, member: str
) -> AsyncIterator[LogReader]:
    """Asks no etcd: logs matter most when none answers."""
    from etcdpilot.workflows.doctor.logs import installed_reader, reader_of

    if isinstance(chosen, ExternalCluster):
        yield installed_reader(replace(chosen, user=None).config().installed, member)
        return
    async with opened(chosen, ExternalCluster()) as context:
        yield reader_of(context, member)


def text_of(line: LogLine, *, raw: bool) -> str:
    if raw or not line.level:
        return line.text
    return f"{line.time}  {click.style(line.level.ljust(5), fg=COLOURS.get(line.level))}  {line.message}"
