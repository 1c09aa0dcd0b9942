"""`status`: shows the state of every member."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Coroutine
from contextlib import suppress
from typing import TYPE_CHECKING, Any, TypeVar

import click

from etcdpilot.console import documents
from etcdpilot.console import status as looks
from etcdpilot.console.advice import say
from etcdpilot.console.endpoints import ExternalCluster, choose_cluster, with_endpoints
from etcdpilot.console.selecting import SelectedCluster, with_file, with_output
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import ClusterFailed, HostFailed, SpecError
from etcdpilot.state.directory import StateFolder

if TYPE_CHECKING:
    from etcdpilot.model.status import Status


Seen = TypeVar("Seen")


@click.command()
@with_file
@with_output
@with_endpoints
def status(file: str | None, state: str | None, output: str, external: ExternalCluster) -> None:
    """Show the state of every member. Exits with 1 if the cluster is not healthy. Changes
    nothing."""
    chosen = choose_cluster(file, state, external)
    found = run_check(look_at_status(chosen, external))
    if output == "json":
        click.echo(documents.dump(documents.status_document(found)))
    else:
        say(looks.status_text(found))
        if (
            not found.healthy
            and isinstance(chosen, SelectedCluster)
            and StateFolder(chosen.state).is_being_destroyed
        ):
            say("! Somebody has begun to destroy this cluster. To finish:  " + Command("destroy"))
        else:
            say_what_to_do(found, chosen)
    sys.exit(0 if found.healthy else 1)


def say_what_to_do(found: Status, chosen: SelectedCluster | ExternalCluster) -> None:
    if isinstance(chosen, SelectedCluster):
        if not found.healthy:
            for line in looks.suggested_commands(found, chosen.wanted):
                say(line)
        with suppress(SpecError):  # a damaged record: `pki status` reports it
            rotation = StateFolder(chosen.state).rotation()
            if rotation is not None:
                say("! " + rotation.reminder)
    if worst := looks.worst_text(found):
        say(worst)


def run_check(looking: Coroutine[Any, Any, Seen]) -> Seen:
    """Run a check. If no member answers, show the error and exit with 1."""
    try:
        return asyncio.run(looking)
    except (ClusterFailed, HostFailed) as error:
        from etcdpilot.console.errors import show

        show(error)
        sys.exit(1)


async def look_at_status(
    chosen: SelectedCluster | ExternalCluster, external: ExternalCluster
) -> Status:
    from etcdpilot.workflows import opening
    from etcdpilot.workflows.status import status_of_cluster, status_of_external_cluster

    if isinstance(chosen, ExternalCluster):
        return await status_of_external_cluster(chosen.config(), chosen.name)
    async with opening.open_cluster(chosen.wanted, chosen.state) as context:
        external.log_in(context.connection)
        return await status_of_cluster(context)
