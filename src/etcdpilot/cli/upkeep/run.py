"""`upkeep run`: does the maintenance that is due."""

from __future__ import annotations

import asyncio
import sys
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn

import click

from etcdpilot.console import documents
from etcdpilot.console.error_output import unforeseen
from etcdpilot.console.groups import flag
from etcdpilot.console.results import maintenance_output
from etcdpilot.console.selecting import endpoint_selection
from etcdpilot.console.selecting.cluster_queries import find_diagnosis
from etcdpilot.console.selecting.cluster_selection import find_default
from etcdpilot.console.selecting.invocation import DRY_RUN, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.shown_advice import say, warn
from etcdpilot.files.environment import IS_TIMER
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.reports.health_answers import Health, ProofOf
from etcdpilot.model.reports.progress import report
from etcdpilot.model.reports.upkeep_tasks import Task, TaskResult
from etcdpilot.workflows.context.cluster import Cluster, require_records
from etcdpilot.workflows.context.dry_run import end_if_dry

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
@flag("--test-message", "testing", help="Only send a test message through `upkeep.notify`.")
@flag(
    "--scheduled",
    help="For timers and cron: send the heartbeat, and a message if the run fails. `upkeep status` then expects "
    "further runs.",
)
def run(
    call: Invocation, names: tuple[str, ...], checking: bool, testing: bool, scheduled: bool
) -> None:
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
    IS_TIMER.set(scheduled)
    if checking:
        check(call, call.select_cluster(needs_hosts=False), scheduled=scheduled)
    if testing:
        return try_message(call)
    chosen = None
    try:
        chosen = call.select_cluster(needs_hosts=False)
        maintain(call, chosen, frozenset(map(Task, names)), scheduled=scheduled)
    except Exception as error:
        if scheduled and not call.dry_run:
            report_failure(call, chosen, error)
        raise


def maintain(
    call: Invocation, chosen: Cluster, only: frozenset[Task], *, scheduled: bool
) -> NoReturn:
    from etcdpilot.workflows.upkeep.current_problems import overview_of
    from etcdpilot.workflows.upkeep.maintenance_run import run_alone
    from etcdpilot.workflows.upkeep.watchdog import after_run, before_run, require_no_hung_run

    # Without records, a run would create the state directory again after `destroy`.
    require_records(chosen, "This cluster cannot be maintained from here.")

    def show(result: TaskResult) -> None:
        report(None)
        if call.prints_text:
            say(maintenance_output.result_text(result))

    if not call.dry_run:
        before_run(chosen)
    cluster = maintained(chosen, by_timer=scheduled)
    has_run = asyncio.run(run_alone(cluster, only, show, scheduled=scheduled))
    if not has_run:
        require_no_hung_run(chosen.state)
    overview = overview_of(chosen.state)
    if call.wants_json:
        facts = (overview.record, overview.proposals)
        click.echo(
            documents.dump(maintenance_output.record_document(*facts, accepted=overview.accepted))
        )
    elif has_run:
        say(maintenance_output.needs_text(overview.record, overview.proposals, overview.accepted))
    else:
        say(
            Remedy("Another run is in progress. To see what it has done:", Command("upkeep status"))
        )
    if has_run and not only:
        ending = after_run(cluster, scheduled=scheduled, needs_person=overview.needs_person)
        if warning := asyncio.run(ending):
            warn(warning)
    sys.exit(1 if has_run and overview.needs_person else 0)


def report_failure(call: Invocation, chosen: Cluster | None, error: Exception) -> None:
    from etcdpilot.workflows.upkeep.watchdog import report_failed_run

    file = Path(call.file) if call.file else find_default()
    cluster = None
    with suppress(Exception):  # the run may have failed just there
        cluster = maintained(chosen, by_timer=True) if chosen else None
    try:
        asyncio.run(report_failed_run(unforeseen(error), file, call.state, cluster))
    except (EtcdpilotError, OSError) as failure:
        warn(f"Nobody was told of this error. {unforeseen(failure).summary}")


def try_message(call: Invocation) -> None:
    from etcdpilot.workflows.upkeep.sender import MessageNotSent
    from etcdpilot.workflows.upkeep.watchdog import send_test_message

    cluster = maintained(call.select_cluster(needs_hosts=False))
    end_if_dry("Would send a test message.")
    try:
        if failure := asyncio.run(send_test_message(cluster)):
            raise failure
    except MessageNotSent as error:
        error.advice = Remedy()  # no other message waits
        raise
    call.print_report({"sent": True}, "A test message was sent. Check that it arrives.")


def check(call: Invocation, chosen: Cluster, *, scheduled: bool) -> NoReturn:
    from etcdpilot.workflows.upkeep.run_access import check_access

    access = Health(asyncio.run(check_access(maintained(chosen))))
    call.print_report(documents.health_document(access), maintenance_output.access_text(access))
    lacks_login = any(each.what is ProofOf.LOG_IN and not each.holds for each in access.proofs)
    if scheduled and lacks_login and call.prints_text:
        click.echo(NO_AGENT)
    sys.exit(0 if access.healthy else 1)


def maintained(chosen: Cluster, *, by_timer: bool = False) -> MaintainedCluster:
    from etcdpilot.workflows.change.execute import execute
    from etcdpilot.workflows.upkeep.unattended import MaintainedCluster

    file, state = str(chosen.file), str(chosen.state)

    async def diagnose() -> Any:
        return await find_diagnosis(Invocation(file, state), by_timer=by_timer)(None)

    return MaintainedCluster(
        chosen,
        partial(execute, chosen),
        partial(endpoint_selection.opened, chosen),
        diagnose,
        unforeseen,
        selection=endpoint_selection.from_anywhere(chosen, endpoint_selection.ClusterOptions()),
    )
