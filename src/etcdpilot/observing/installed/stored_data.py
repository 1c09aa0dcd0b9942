"""Reads what the data of members that are down says about their release and their peer URLs."""

import asyncio
from contextlib import suppress
from copy import replace

from etcdpilot.drivers.registry import driver_of
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.member_refs import retired
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.observation import HostObservation, Observation, StoredData
from etcdpilot.observing.installed.adoptable_members import program_release
from etcdpilot.observing.starts.failed_starts import examine


async def with_stored_data(
    observed: Observation, wanted: ClusterSpec, hosts: ClusterHosts
) -> Observation:
    needed = wanted.names if observed.membership.quorum.holds else observed.reachable
    members = observed.membership  # one that is to be replaced on its host has two names
    down = (x for x in needed if MemberState.DOWN in map(members.state_of, (x, retired(x))))
    names = sorted(observed.reachable.keys() & down)
    stored = await asyncio.gather(
        *(data_of_member(wanted, x, observed.reachable[x], hosts) for x in names)
    )
    return replace(observed, stored=tuple(zip(names, stored, strict=True)))


async def data_of_member(
    wanted: ClusterSpec, name: str, host: HostObservation, hosts: ClusterHosts
) -> StoredData:
    data = await stored_data(wanted, name, hosts)
    own = (each.peer_urls for each in data.stored if as_hex(each.id) == data.member_id)
    release = ""
    unit = f"{wanted.machine(name).service.unit}.service"  # a configuration file can hide its data
    etcds = (x for x in host.etcds if x.member_id == data.member_id or x.unit == unit)
    for etcd in (x for x in etcds if x.program):
        with suppress(HostFailed):
            release = await program_release(driver_of(wanted, name, hosts).run_script, etcd.program)
    return StoredData(next(own, ()) if len(data.stored) > 1 else (), data.version, release)


async def stored_data(wanted: ClusterSpec, name: str, hosts: ClusterHosts) -> DataReport:
    driver = driver_of(wanted, name, hosts)
    start = await examine(driver.run_script, driver.member_location())
    return start.data_report
