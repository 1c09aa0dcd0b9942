"""`doctor`: finds out what is wrong with a cluster, and what to do."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.console.endpoints import (
    ExternalCluster,
    choose_cluster,
    with_endpoints,
)
from etcdpilot.console.selecting import with_file, with_output
from etcdpilot.console.suggestions import say
from etcdpilot.model.errors import SpecError

if TYPE_CHECKING:
    from etcdpilot.model.diagnosis import Diagnosis

    Look = Callable[
        [Diagnosis | None], Awaitable[Diagnosis]
    ]  # the argument is the previous diagnosis


@click.command()
@with_file
@with_output
@click.option(
    "--watch",
    is_flag=True,
    help="Look again every few seconds, and show which findings appear and which go.",
)
@click.option(
    "--report",
    metavar="FILE",
    type=click.Path(dir_okay=False, writable=True, path_type=Path),
    help="Also write a report to attach to a ticket: FILE.html or FILE.md. The report contains no keys, values or secrets.",
)
@click.option(
    "--compare-data",
    is_flag=True,
    help="Compare the keys of all members also if the database is large. Can take minutes; writes go on meanwhile.",
)
@with_endpoints
def doctor(
    file: str | None,
    state: str | None,
    output: str,
    watch: bool,
    report: Path | None,
    compare_data: bool,
    external: ExternalCluster,
) -> None:
    """Find out what is wrong with a cluster, why, and what to do. Changes nothing.

    Works with every etcd cluster. Without a cluster file, pass --endpoints, except on a machine
    that runs a member. Exits with 1 if a finding has the severity `error` or `critical`."""
    from etcdpilot.console import diagnosis as texts
    from etcdpilot.console import documents

    if report is not None and report.suffix not in (".html", ".md"):
        raise SpecError(f"{report} must end with .html or .md.")
    if watch and compare_data:
        raise SpecError(
            "--watch and --compare-data cannot be combined.",
            why="All keys would be read from every member again and again.",
        )
    look = find_diagnosis(file, state, external, compare_data=compare_data)
    if watch:
        asyncio.run(texts.watch(look, as_json=output == "json"))
    found = asyncio.run(once(look))
    if report is not None:
        from etcdpilot.console.diagnosis_report import write_report

        write_report(found, report)
    if output == "json":
        click.echo(documents.dump(texts.diagnosis_document(found)))
    else:
        say(texts.diagnosis_text(found))
    sys.exit(1 if found.is_bad else 0)


async def once(look: Look) -> Diagnosis:
    return await look(None)


def find_diagnosis(
    file: str | None, state: str | None, external: ExternalCluster, *, compare_data: bool = False
) -> Look:
    """The function that examines the cluster. The password is asked for once, even with --watch."""
    from etcdpilot.model.comparison import Effort

    effort = Effort.COMPLETE if compare_data else None
    chosen = choose_cluster(file, state, external)
    if isinstance(chosen, ExternalCluster):
        config, name = chosen.config(), chosen.name

        async def from_outside(earlier: Diagnosis | None) -> Diagnosis:
            from etcdpilot.workflows.diagnose import diagnose_external_cluster

            return await diagnose_external_cluster(config, name, earlier, effort=effort)

        return from_outside

    async def with_hosts(earlier: Diagnosis | None) -> Diagnosis:
        from etcdpilot.workflows import diagnose, opening

        async with opening.open_cluster(chosen.wanted, chosen.state) as context:
            external.log_in(context.connection)
            return await diagnose.diagnose_cluster(context, earlier, effort=effort)

    return with_hosts
