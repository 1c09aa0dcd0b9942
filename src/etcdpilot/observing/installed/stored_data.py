"""Reads what the data of members that are down says about their release and their peer URLs."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import replace

from etcdpilot.drivers.registry import driver_of
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.observation import Observation
from etcdpilot.observing.installed.adoptable_members import program_release
from etcdpilot.observing.starts.failed_starts import examine


async def with_stored_data(
    observed: Observation, wanted: ClusterSpec, hosts: ClusterHosts
) -> Observation:
    down = (x for x in wanted.names if observed.membership.state_of(x) is MemberState.DOWN)
    names = sorted(observed.reachable.keys() & down)
    reports = await asyncio.gather(*(stored_data(wanted, name, hosts) for name in names))
    releases = []
    for name in names:
        host = observed.reachable[name]
        run = driver_of(wanted, name, hosts).run_script
        for etcd in (x for x in host.etcds if x.program and x.member_id == host.data.member_id):
            with suppress(HostFailed):
                releases.append((name, await program_release(run, etcd.program)))
    stored = tuple(zip(names, reports, strict=True))
    return replace(observed, stored=stored, own_releases=tuple(releases))


async def stored_data(wanted: ClusterSpec, name: str, hosts: ClusterHosts) -> DataReport:
    driver = driver_of(wanted, name, hosts)
    start = await examine(driver.run_script, driver.start_question())
    return start.data.value if isinstance(start.data, Known) else DataReport()
