"""`upkeep run`: does the maintenance that is due."""

from __future__ import annotations

import asyncio
import sys
from typing import TYPE_CHECKING, Any, NoReturn

import click

from etcdpilot.cli.doctor import find_diagnosis, once
from etcdpilot.console import documents
from etcdpilot.console import maintenance as texts
from etcdpilot.console.advice import say
from etcdpilot.console.endpoints import (
    ExternalCluster,
    carry_out_on,
    from_anywhere,
    from_file,
    opened,
)
from etcdpilot.console.selecting import (
    SelectedCluster,
    require_records,
    select_cluster,
    with_file,
    with_output,
)
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.maintenance import Task, TaskResult
from etcdpilot.state.upkeep import TASKS

if TYPE_CHECKING:
    from etcdpilot.workflows.execute import Change, Dialog, Outcome
    from etcdpilot.workflows.upkeep.unattended import MaintainedCluster


@click.command()
@with_file
@with_output
@click.option(
    "--only",
    "names",
    multiple=True,
    type=click.Choice([task.value for task in Task]),
    help="Only this task, even if it is not due. Can be repeated.",
)
@click.option(
    "--check",
    "checking",
    is_flag=True,
    help="Only check that a run here can log in to the hosts and write to the backup store.",
)
@click.option(
    "--scheduled",
    is_flag=True,
    help="For timers and cron. `upkeep status` then knows that runs start by themselves.",
)
def run(
    file: str | None,
    state: str | None,
    output: str,
    names: tuple[str, ...],
    checking: bool,
    scheduled: bool,
) -> None:
    """Do the maintenance that is due. Exits with 1 if something needs a person.

    \b
    certificates  renew those that are about to expire, without a restart
    repair        free a full database, replace dead members, remove dead learners, or propose this
    backup        take a backup, verify it, and delete old ones
    defragment    return free space in the databases to the disks, one member at a time
    compare       test reading and writing, and compare the data of all members
    test-restore  restore the newest backup into a temporary cluster, and compare all keys
    doctor        look for everything else that is wrong
    notify        send messages, if the cluster file says how
    """
    from etcdpilot.state.directory import StateFolder
    from etcdpilot.state.schedules import note_scheduled_run
    from etcdpilot.state.upkeep import only_run, read_proposals
    from etcdpilot.workflows.upkeep import maintenance

    chosen = select_cluster(file, state, needs_hosts=False)
    if checking:
        check(chosen, output)
    # Without records, a run would create the state directory again after `destroy`.
    require_records(chosen, "This cluster cannot be maintained from here.")

    def show(result: TaskResult) -> None:
        if output != "json":
            click.echo(texts.result_text(result))

    folder = StateFolder(chosen.state)
    with only_run(folder) as alone:
        if alone:
            only = frozenset(Task(name) for name in names)
            record = asyncio.run(maintenance.run(maintained(chosen), only, show))
            if scheduled:
                note_scheduled_run(folder)
        else:
            record = folder.read(TASKS)
    proposals = read_proposals(folder)
    if output == "json":
        click.echo(documents.dump(texts.record_document(record, proposals)))
    elif alone:
        say(texts.needs_text(record, proposals))
    else:
        say(Remedy("Another run is at work. To see what it has done:", Command("upkeep status")))
    sys.exit(1 if alone and (record.troubles or proposals) else 0)


def check(chosen: SelectedCluster, output: str) -> NoReturn:
    from etcdpilot.model.health import Health
    from etcdpilot.workflows.upkeep.access import check_access

    found = Health(asyncio.run(check_access(maintained(chosen))))
    text = (
        documents.dump(documents.health_document(found))
        if output == "json"
        else texts.access_text(found)
    )
    click.echo(text)
    sys.exit(0 if found.healthy else 1)


def maintained(chosen: SelectedCluster) -> MaintainedCluster:
    from etcdpilot.console.errors import unforeseen
    from etcdpilot.workflows.upkeep.unattended import MaintainedCluster

    file, state, external = str(chosen.file), str(chosen.state), ExternalCluster()
    found = from_file(file, state, external)

    async def change(what: Change, dialog: Dialog) -> Outcome:
        return await carry_out_on(found, what, dialog)

    async def diagnose() -> Any:
        return await once(find_diagnosis(file, state, external))

    return MaintainedCluster(
        chosen.wanted,
        chosen.state,
        change,
        lambda: opened(found, external),
        diagnose,
        unforeseen,
        selection=from_anywhere(chosen),
    )
