"""Chooses the `RepairPlatform` of a cluster. Clients wait for imports, so these are lazy."""

from __future__ import annotations

__lazy_modules__ = [
    "etcdpilot.workflows.repair.foreign.chart_pod_repair",
    "etcdpilot.workflows.repair.foreign.container_repair",
    "etcdpilot.workflows.repair.foreign.embedded",
    "etcdpilot.workflows.repair.foreign.foreign_members",
    "etcdpilot.workflows.repair.foreign.service_repair",
    "etcdpilot.workflows.repair.last_settings",
]

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.spec.embedded_etcd import K0s, K3s
from etcdpilot.planning.repair.classifier import Wishes
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.repair.foreign.chart_pod_repair import chart_of
from etcdpilot.workflows.repair.foreign.container_repair import ContainerMembers, volumes_of
from etcdpilot.workflows.repair.foreign.embedded import EmbeddedMembers
from etcdpilot.workflows.repair.foreign.foreign_members import ForeignMembers
from etcdpilot.workflows.repair.foreign.service_repair import ServiceMembers
from etcdpilot.workflows.repair.last_settings import managed_platform
from etcdpilot.workflows.repair.repair_interface import Attempts, RepairPlatform, RepairRun
from etcdpilot.workflows.repair.space_measuring import with_space_forecast


@asynccontextmanager
async def open_platform(
    cluster: Cluster,
    context: ClusterContext,
    diagnosis: Diagnosis,
    run: RepairRun | None = None,
    effort: Effort | None = None,
    *,
    is_settled: bool = True,
) -> AsyncIterator[RepairPlatform]:
    """Provide the platform of a diagnosed cluster, until its next step is chosen.

    `is_settled` says that no member is still starting after a repair.
    """
    if cluster.owns_configuration:
        async with managed_platform(cluster, context, diagnosis, run, effort) as platform:
            yield platform
        return
    if run is not None:
        diagnosis = await with_space_forecast(diagnosis, context.connection, run)
    attempts = run.attempts if run else Attempts()
    yield await foreign_platform(cluster, diagnosis, attempts, run, is_settled=is_settled)


async def foreign_platform(
    cluster: Cluster,
    diagnosis: Diagnosis,
    attempts: Attempts,
    run: RepairRun | None,
    *,
    is_settled: bool = True,
) -> ForeignMembers:
    """Return the platform of these members, with what only their hosts or volumes show."""
    on_volumes: ForeignMembers | None
    on_volumes = await chart_of(cluster, diagnosis, attempts, run if is_settled else None)
    if on_volumes is None and (volumes := volumes_of(cluster.config.installed)):
        on_volumes = ContainerMembers(cluster, diagnosis, attempts)
        await on_volumes.prepare(volumes)
    if on_volumes is not None:
        # The member that --member names is never discarded, unless the others have its writes.
        on_volumes.wishes = Wishes(run.named if run else ())
        return on_volumes
    if cluster.config.installed and isinstance(diagnosis.evidence.manager, K3s | K0s):
        return EmbeddedMembers(cluster, diagnosis, attempts, run)
    services = ServiceMembers(cluster, diagnosis, attempts)
    await services.prepare(run)
    return services
