"""Keeps the status current while a round works, and ends a wait that has lost its purpose."""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress

from etcdpilot.features.operator import conditions
from etcdpilot.features.operator.backup_status import write_protection
from etcdpilot.features.operator.drift import client_endpoints, revert_drift
from etcdpilot.features.operator.status_writer import ResourceReport
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.kube.api_types import KubeFailed
from etcdpilot.model.errors import Busy, EtcdpilotError
from etcdpilot.observing.clock import SystemClock
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.change.first_answers import status_of_cluster
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import open_cluster

LOOK_SECONDS = 5.0


async def run_with_status_updates(
    work: Awaitable[None], report: ResourceReport, cluster: Cluster
) -> None:
    """Do the work. Raises Busy if a step was interrupted, which every plan must survive."""
    try:
        async with asyncio.timeout(None) as limit:
            polling = asyncio.create_task(poll_status(report, cluster, limit))
            await work
    except TimeoutError:
        raise Busy("A wait was ended, because the resource has changed.") from None
    finally:
        await cancel_all(polling)


async def poll_status(report: ResourceReport, cluster: Cluster, limit: asyncio.Timeout) -> None:
    """Write the status, and cancel a superseded step that lasts from one poll to the next. Drift is
    reverted here too, because clients cannot wait for the end of a backup."""
    while True:
        step = report.status.get("plan")
        await SystemClock().sleep(LOOK_SECONDS)
        with suppress(KubeFailed):
            waiting = report.in_step if step == report.status.get("plan") else None
            if waiting and waiting.is_superseded(report.read_again()):
                limit.reschedule(0)
                return
            await write_status(report, cluster)
        with suppress(EtcdpilotError):  # the next round reports it
            await revert_drift(report, cluster)


async def write_status(report: ResourceReport, cluster: Cluster) -> None:
    """Write what the members answer now, without a diagnosis."""
    try:
        async with open_cluster(cluster.wanted, StateFolder(cluster.state)) as context:
            status = await status_of_cluster(context)
        endpoints = {"clientEndpoints": await client_endpoints(cluster)}
    except Exception:  # the end of the round reports the cause, if it lasts
        unknown = conditions.unknown("CannotLook", "Available", "Degraded", "BackupReady")
        report.write(conditions.UNSEEN, *unknown)
        return
    write_protection(report, StateFolder(cluster.state), status)
    if status.healthy:
        report.end_outage()
    backup = conditions.backup_ready(cluster.wanted, status)
    judged = report.judge(status.quorum, status.alarms)
    report.write(conditions.cluster_fields(status) | endpoints, backup, *judged)
