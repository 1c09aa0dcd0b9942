"""Looks at the chosen cluster, whether it has a cluster file or only endpoints."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable, Coroutine
from copy import replace
from typing import TYPE_CHECKING, Any

from etcdpilot.console.selecting.endpoints import (
    AnyCluster,
    ExternalCluster,
    described_by_file,
    logged_in,
)
from etcdpilot.console.selecting.invocation import Invocation
from etcdpilot.model.errors import ClusterFailed, EtcdpilotError, HostFailed
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.reports.diagnosis import Depth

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
        from etcdpilot.console.errors import show

        show(error)
        sys.exit(1)


async def look_at_status(chosen: AnyCluster, external: ExternalCluster) -> Status:
    from etcdpilot.workflows.change.status import status_of_cluster, status_of_external_cluster

    if isinstance(chosen, ExternalCluster):
        return await status_of_external_cluster(chosen.config(), chosen.name)
    async with logged_in(chosen, external) as context:
        return await status_of_cluster(context, with_hosts=True)


async def judge_status(
    chosen: AnyCluster, external: ExternalCluster, meanwhile: Callable[[Status], None]
) -> Status:
    from etcdpilot.workflows.doctor import status_verdict
    from etcdpilot.workflows.repair.advice import advised_status, with_external_step

    if isinstance(chosen, ExternalCluster):
        config = chosen.config()
        status = await status_verdict.judged_external_cluster(config, chosen.name, meanwhile)
        diagnosis = status.diagnosis and await with_external_step(config, status.diagnosis)
        if diagnosis is None:
            return status
        return replace(status.judged_by(diagnosis.findings), next_step=diagnosis.next_step)
    async with logged_in(chosen, external) as context:
        return await advised_status(chosen, context, meanwhile)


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
    chosen = call.choose_cluster()
    described = described_by_file(chosen)
    if described is None:
        return look_at_cluster(call, chosen, compare_data=compare_data, deep=deep)
    from etcdpilot.workflows.context.missing_files import naming_missing_files, with_missing_files
    from etcdpilot.workflows.doctor.timers import with_timer_findings
    from etcdpilot.workflows.upkeep.current_problems import with_open_problems

    wanted, root = described.wanted, described.state
    with naming_missing_files(wanted):
        look = look_at_cluster(call, chosen, compare_data=compare_data, deep=deep)

    async def with_timer(earlier: Diagnosis | None) -> Diagnosis:
        with naming_missing_files(wanted):
            diagnosis = with_missing_files(await look(earlier), wanted)
        diagnosis = with_timer_findings(diagnosis, wanted, root, by_timer=by_timer)
        return with_open_problems(diagnosis, root) if with_problems else diagnosis

    return with_timer


def look_at_cluster(
    call: Invocation, chosen: AnyCluster, *, compare_data: bool, deep: bool
) -> Look:
    effort = Effort.COMPLETE if compare_data or deep else None
    depth = Depth.DEEP if deep else Depth.HOSTS
    if isinstance(chosen, ExternalCluster):
        config, name = chosen.config(), chosen.name

        async def from_outside(earlier: Diagnosis | None) -> Diagnosis:
            from etcdpilot.workflows.context.cluster_context import open_access
            from etcdpilot.workflows.doctor.diagnose import diagnose
            from etcdpilot.workflows.repair.advice import with_external_step

            async with open_access(config, name) as context:
                found = await diagnose(context, depth, earlier, effort=effort)
            return await with_external_step(config, found)

        return from_outside

    async def with_hosts(earlier: Diagnosis | None) -> Diagnosis:
        from etcdpilot.workflows.doctor.diagnose import diagnose

        try:
            async with logged_in(chosen, call.external) as context:
                found = await diagnose(context, depth, earlier, effort=effort)
                if not found.is_bad:
                    return found
                from etcdpilot.workflows.repair.advice import with_next_step

                return await with_next_step(chosen, context, found)
        except (EtcdpilotError, OSError) as error:
            from etcdpilot.console.errors import unforeseen
            from etcdpilot.workflows.doctor.unopened import diagnose_unopened

            cause = unforeseen(error) if isinstance(error, OSError) else error
            return await diagnose_unopened(chosen.wanted, chosen.state, cause)

    return with_hosts
