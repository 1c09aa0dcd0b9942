"""Examines the chosen cluster for `doctor --deep`: once, and with all its keys."""

from __future__ import annotations

from etcdpilot.console.endpoints import ExternalCluster
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.workflows import opening
from etcdpilot.workflows.diagnose import diagnose_cluster, diagnose_external_cluster
from etcdpilot.workflows.selected import SelectedCluster


async def deep_diagnosis(
    chosen: SelectedCluster | ExternalCluster, external: ExternalCluster
) -> Diagnosis:
    if isinstance(chosen, ExternalCluster):
        config = chosen.config()
        return await diagnose_external_cluster(
            config, chosen.name, effort=Effort.COMPLETE, deep=True
        )
    async with opening.open_cluster(chosen.wanted, chosen.state) as context:
        external.log_in(context.connection)
        return await diagnose_cluster(context, effort=Effort.COMPLETE, deep=True)
