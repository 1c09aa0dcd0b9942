"""`upkeep status`: shows what the maintenance has done, and what is due."""

from __future__ import annotations

import sys
from datetime import UTC, datetime
from typing import TYPE_CHECKING

import click

from etcdpilot.console import documents
from etcdpilot.console import maintenance as texts
from etcdpilot.console.selecting import (
    select_cluster,
    with_file,
    with_output,
)
from etcdpilot.console.suggestions import say
from etcdpilot.state.upkeep import TASKS

if TYPE_CHECKING:
    pass


@click.command()
@with_file
@with_output
def status(file: str | None, state: str | None, output: str) -> None:
    """Show what was done, what failed, what is proposed, and what is due next. Exits with 1 if
    something needs a person."""
    from etcdpilot.planning.maintenance import intervals
    from etcdpilot.state.directory import StateFolder
    from etcdpilot.state.upkeep import read_proposals

    chosen = select_cluster(file, state, needs_hosts=False)
    state_folder = StateFolder(chosen.state)
    record, proposals = state_folder.read(TASKS), read_proposals(state_folder)
    now = datetime.now(UTC)
    every = intervals(chosen.wanted)
    if output == "json":
        click.echo(documents.dump(texts.record_document(record, proposals, every, now)))
    else:
        say(texts.status_text(record, proposals, every, now))
    sys.exit(1 if record.troubles or proposals else 0)
