"""Looks at the chosen cluster, whether it has a cluster file or only endpoints."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable, Coroutine
from functools import partial
from typing import TYPE_CHECKING, Any

from etcdpilot.console.selecting.endpoint_selection import opened
from etcdpilot.console.selecting.invocation import Invocation
from etcdpilot.model.errors import ClusterFailed, EtcdpilotError, HostFailed
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.reports.depth import Depth
from etcdpilot.workflows.context.cluster import Cluster

if TYPE_CHECKING:
    from etcdpilot.model.reports.diagnosis import Diagnosis
    from etcdpilot.model.reports.status import Status


# The argument is the previous diagnosis.
Look = Callable[["Diagnosis | None"], Coroutine[Any, Any, "Diagnosis"]]


def run_check[Seen](looking: Coroutine[Any, Any, Seen]) -> Seen:
    """Run a check. If no member answers, show the error and exit with 1."""
    try:
        return asyncio.run(looking)
    except (ClusterFailed, HostFailed) as error:
        from etcdpilot.console.error_output import show

        show(error)
        sys.exit(1)


async def look_at_status(cluster: Cluster) -> Status:
    from etcdpilot.diagnosing.summary.status_view import status_of
    from etcdpilot.workflows.doctor.diagnose import diagnose

    async with opened(cluster, as_it_serves=True, needs_members=False) as context:
        return status_of(await diagnose(context, Depth.ANSWERS))


async def judge_status(cluster: Cluster, meanwhile: Callable[[Status], None]) -> Status:
    from etcdpilot.workflows.repair.advised_step import advised_status

    async with opened(cluster, as_it_serves=True, needs_members=False, warns=False) as context:
        return await advised_status(cluster, context, meanwhile)


def find_diagnosis(
    call: Invocation,
    *,
    compare_data: bool = False,
    deep: bool = False,
    by_timer: bool = False,
    with_problems: bool = False,
) -> Look:
    """Return the function that examines the cluster and its timer. The password is asked for once,
    even with --watch. `with_problems` adds what earlier runs of the maintenance have left open."""
    cluster = call.choose_cluster()
    effort = Effort.COMPLETE if compare_data or deep else None
    depth = Depth.DEEP if deep else Depth.HOSTS
    if not cluster.has_file:
        return partial(look_at_cluster, cluster.as_found_now(), depth, effort)
    from etcdpilot.workflows.context.missing_files import naming_missing_files, with_missing_files
    from etcdpilot.workflows.doctor.timer_probes import with_timer_findings
    from etcdpilot.workflows.upkeep.current_problems import with_open_problems

    wanted, root = cluster.wanted, cluster.state
    with naming_missing_files(wanted):
        look = partial(look_at_cluster, cluster.as_found_now(), depth, effort)

    async def with_timer(earlier: Diagnosis | None) -> Diagnosis:
        with naming_missing_files(wanted):
            diagnosis = with_missing_files(await look(earlier), wanted)
        diagnosis = with_timer_findings(diagnosis, wanted, root, by_timer=by_timer)
        return with_open_problems(diagnosis, root) if with_problems else diagnosis

    return with_timer


async def look_at_cluster(
    cluster: Cluster, depth: Depth, effort: Effort | None, earlier: Diagnosis | None
) -> Diagnosis:
    """Diagnose the cluster, with its next step. Records that cannot be opened are a finding."""
    from etcdpilot.workflows.doctor.diagnose import diagnose

    try:
        async with opened(cluster, as_it_serves=True, needs_members=False, warns=False) as context:
            found = await diagnose(context, depth, earlier, effort=effort)
            if not found.is_bad:
                return found
            from etcdpilot.workflows.repair.advised_step import with_next_step

            return await with_next_step(cluster, context, found)
    except (EtcdpilotError, OSError) as error:
        if not cluster.owns_configuration:
            raise
        from etcdpilot.console.error_output import unforeseen
        from etcdpilot.workflows.doctor.unopened import diagnose_unopened

        cause = unforeseen(error) if isinstance(error, OSError) else error
        return await diagnose_unopened(cluster.wanted, cluster.state, cause)
