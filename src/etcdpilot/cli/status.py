"""`status`: shows the state of every member."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

import click

from etcdpilot.console import status as looks
from etcdpilot.console.advice import say
from etcdpilot.console.endpoints import ExternalCluster
from etcdpilot.console.invocation import (
    ENDPOINTS,
    FILE,
    OUTPUT,
    HostListCommand,
    Invocation,
    shared,
)
from etcdpilot.console.looking import look_at_status, run_check
from etcdpilot.model.advice import Command
from etcdpilot.workflows.selected import SelectedCluster

if TYPE_CHECKING:
    from etcdpilot.model.reports.status import Status


@click.command(cls=HostListCommand)
@shared(FILE, OUTPUT, ENDPOINTS)
def status(call: Invocation) -> None:
    """Show the state of every member. Exits with 1 if the cluster is not healthy. Changes
    nothing."""
    chosen = call.choose_cluster()
    found = run_check(look_at_status(chosen, call.external))
    if call.wants_json:
        from etcdpilot.console import documents

        click.echo(documents.dump(documents.status_document(found)))
    else:
        say(looks.status_text(found))
        say_what_to_do(found, chosen)
    sys.exit(0 if found.healthy else 1)


def say_what_to_do(found: Status, chosen: SelectedCluster | ExternalCluster) -> None:
    from etcdpilot.workflows.status import unfinished_work

    if isinstance(chosen, SelectedCluster):
        work = unfinished_work(chosen.state)
        if work.destruction and not found.healthy:
            say("! Somebody has begun to destroy this cluster. To finish:  " + Command("destroy"))
            return
        if work.restore is not None:
            unfinished = f"! The {work.restore.kind.value} is not finished. To continue:  "
            say(unfinished + work.restore.command)
            return
        if not found.healthy:
            for line in looks.suggested_commands(found, chosen.wanted):
                say(line)
        if work.rotation is not None:
            say("! " + work.rotation.reminder)
    if worst := looks.worst_text(found):
        say(worst)
