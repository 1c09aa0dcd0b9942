"""Reads what the data of members that are down says about their release and their peer URLs."""

from __future__ import annotations

import asyncio
from dataclasses import replace

from etcdpilot.drivers.registry import driver_of
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.observation import Observation
from etcdpilot.observing.starts.failed_starts import examine


async def with_stored_data(
    observed: Observation, wanted: ClusterSpec, hosts: ClusterHosts
) -> Observation:
    """Add `stored`. It is needed only if the data may differ from what etcdpilot has recorded."""
    down = (x for x in wanted.names if observed.membership.state_of(x) is MemberState.DOWN)
    names = sorted(observed.reachable.keys() & down)
    reports = await asyncio.gather(*(stored_data(wanted, name, hosts) for name in names))
    return replace(observed, stored=tuple(zip(names, reports, strict=True)))


async def stored_data(wanted: ClusterSpec, name: str, hosts: ClusterHosts) -> DataReport:
    driver = driver_of(wanted, name, hosts)
    start = await examine(driver.run_script, driver.start_question())
    return start.data.value if isinstance(start.data, Known) else DataReport()
