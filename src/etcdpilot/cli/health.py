"""`health`: tests reading and writing, and compares the data of all members."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

import click

from etcdpilot.cli.status import run_check
from etcdpilot.console import documents
from etcdpilot.console import status as looks
from etcdpilot.console.endpoints import ExternalCluster, choose_cluster, with_endpoints
from etcdpilot.console.selecting import SelectedCluster, with_file, with_output
from etcdpilot.console.suggestions import say

if TYPE_CHECKING:
    from etcdpilot.model.health import Health


@click.command()
@with_file
@with_output
@with_endpoints
def health(file: str | None, state: str | None, output: str, external: ExternalCluster) -> None:
    """Test reading and writing, and compare the data of all members. Exits with 1 if a test fails.

    It reads through each voter (linearizable), writes and deletes a key, and compares the keys of
    all members. Writes go on meanwhile. From a database above 32 MiB, it reads every key from every
    member, which can take minutes."""
    found = run_check(look_at_health(choose_cluster(file, state, external), external))
    if output == "json":
        click.echo(documents.dump(documents.health_document(found)))
    else:
        say(looks.health_text(found))
    sys.exit(0 if found.healthy else 1)


async def look_at_health(
    chosen: SelectedCluster | ExternalCluster, external: ExternalCluster
) -> Health:
    from etcdpilot.workflows import opening
    from etcdpilot.workflows.status import health_of_cluster, health_of_external_cluster

    if isinstance(chosen, ExternalCluster):
        return await health_of_external_cluster(chosen.config())
    async with opening.open_cluster(chosen.wanted, chosen.state) as context:
        external.log_in(context.connection)
        return await health_of_cluster(context)
