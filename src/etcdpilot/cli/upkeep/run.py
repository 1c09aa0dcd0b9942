"""`upkeep run`: does the maintenance that is due."""

from __future__ import annotations

import asyncio
import sys
from typing import TYPE_CHECKING, Any, NoReturn

import click

from etcdpilot.console import documents, endpoints
from etcdpilot.console import maintenance as texts
from etcdpilot.console.advice import say
from etcdpilot.console.cluster_queries import find_diagnosis
from etcdpilot.console.groups import flag
from etcdpilot.console.invocation import DRY_RUN, FILE, OUTPUT, Invocation, shared
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.reports.maintenance import Task, TaskResult
from etcdpilot.model.reports.progress import report
from etcdpilot.workflows.context.selected_cluster import SelectedCluster, require_records

if TYPE_CHECKING:
    from etcdpilot.workflows.upkeep.unattended import MaintainedCluster

NO_AGENT = (
    "A timer has no SSH agent, no terminal, and not the settings of your shell. To log in, it needs an SSH key file "
    "without a passphrase. Name this file in the cluster file:\n    hosts: {ssh: {identity: PATH}}"
)


@click.command()
@shared(FILE, OUTPUT, DRY_RUN)
@click.option(
    "--only",
    "names",
    multiple=True,
    type=click.Choice([task.value for task in Task]),
    metavar="TASK",
    help="Only this task, even if it is not due. Can be repeated.",
)
@flag(
    "--check",
    "checking",
    help="Only check that a run here can log in to the hosts and write to the backup store.",
)
@flag(
    "--scheduled",
    help="For timers and cron. `upkeep status` then knows that runs start by themselves.",
)
def run(call: Invocation, names: tuple[str, ...], checking: bool, scheduled: bool) -> None:
    """Do the maintenance that is due. Exits with 1 if something needs a person.

    \b
    certificates  renew those that are about to expire, without a restart
    repair        free a full database, replace dead members, remove dead
                  learners, or propose this
    backup        take a backup, verify it, and delete old ones
    defragment    return free space to the disks, one member at a time
    compare       test reading and writing, and compare the data of all members
    test-restore  restore the newest backup into a temporary cluster, and
                  compare all keys
    doctor        look for everything else that is wrong
    notify        send messages, if the cluster file says how
    """
    from etcdpilot.workflows.upkeep.maintenance import run_alone
    from etcdpilot.workflows.upkeep.overview import overview_of

    chosen = call.select_cluster(needs_hosts=False)
    if checking:
        check(call, chosen, scheduled=scheduled)
    # Without records, a run would create the state directory again after `destroy`.
    require_records(chosen, "This cluster cannot be maintained from here.")

    def show(result: TaskResult) -> None:
        report(None)
        if call.prints_text:
            say(texts.result_text(result))

    only = frozenset(map(Task, names))
    has_run = asyncio.run(run_alone(maintained(chosen), only, show, scheduled=scheduled))
    overview = overview_of(chosen.state)
    if call.wants_json:
        click.echo(documents.dump(texts.record_document(overview.record, overview.proposals)))
    elif has_run:
        say(texts.needs_text(overview.record, overview.proposals))
    else:
        say(
            Remedy("Another run is in progress. To see what it has done:", Command("upkeep status"))
        )
    sys.exit(1 if has_run and overview.needs_person else 0)


def check(call: Invocation, chosen: SelectedCluster, *, scheduled: bool) -> NoReturn:
    from etcdpilot.model.reports.health import Health, ProofOf
    from etcdpilot.workflows.upkeep.access import check_access

    access = Health(asyncio.run(check_access(maintained(chosen))))
    call.print_report(documents.health_document(access), texts.access_text(access))
    lacks_login = any(each.what is ProofOf.LOG_IN and not each.holds for each in access.proofs)
    if scheduled and lacks_login and call.prints_text:
        click.echo(NO_AGENT)
    sys.exit(0 if access.healthy else 1)


def maintained(chosen: SelectedCluster) -> MaintainedCluster:
    from etcdpilot.console.errors import unforeseen
    from etcdpilot.workflows.upkeep.unattended import MaintainedCluster

    file, state, external = str(chosen.file), str(chosen.state), endpoints.ExternalCluster()
    found = endpoints.from_file(file, state, external)

    async def diagnose() -> Any:
        return await find_diagnosis(Invocation(file, state))(None)

    return MaintainedCluster(
        chosen.wanted,
        chosen.state,
        lambda change, dialog: endpoints.execute_on(found, change, dialog),
        lambda: endpoints.opened(found, external),
        diagnose,
        unforeseen,
        selection=endpoints.from_anywhere(chosen),
    )
