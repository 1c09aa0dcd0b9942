"""Inputs for plans that update the clients of a cluster."""

from __future__ import annotations

import asyncio
from copy import replace

from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.cluster_spec import ClusterSpec, TlsMode
from etcdpilot.model.spec.consumers import ConsumerObservation, ConsumerSpec, Program
from etcdpilot.model.spec.host_files import FileObservation
from etcdpilot.model.spec.logins import HostKeys, Ssh
from etcdpilot.planning.commands.apply import plan
from tests.support.doubles.simulated_cluster import SimulatedCluster
from tests.unit.clusters import cluster, without_tls

PATRONI = ConsumerSpec(
    "patroni",
    Program.PATRONI,
    "10.0.2.1",
    Ssh("", 22, "", HostKeys.STRICT, ""),
    "patroni",
    "/etc/patroni/config.yml",
    "",
    "/etc/patroni/etcd",
)
SECOND = replace(PATRONI, host="10.0.2.2")


def plain(*numbers: int) -> ClusterSpec:
    """A cluster without TLS, which two programs use. Other tests are about TLS."""
    members = tuple(map(without_tls, numbers))
    return cluster(*members, tls={"mode": TlsMode.OFF}, consumers=(PATRONI, SECOND))


def settings(wanted: ClusterSpec) -> ConsumerObservation:
    hosts = ",".join(url.partition("://")[2] for url in wanted.client_urls)
    scheme = wanted.client_urls[0].partition(":")[0]
    text = f"etcd3:\n  hosts: {hosts}\n  protocol: {scheme}\n"
    return ConsumerObservation(
        (FileObservation(PATRONI.file, 0o600, "postgres", len(text), "", text),)
    )


def planned(
    before: ClusterSpec, after: ClusterSpec, **observed: Known[ConsumerObservation] | Unknown
) -> Plan:
    """The plan that changes a running cluster from `before` to `after`. Both programs have settings
    for `before`, unless `second` gives another observation of the second program."""
    simulated = SimulatedCluster(before)

    async def run() -> None:
        for each in simulated.plan().steps:
            await simulated.execute(each.step)

    asyncio.run(run())
    simulated.recorded = replace(simulated.recorded, formed=True)
    simulated.wanted = after
    inputs = simulated.inputs()
    found = Known(settings(before))
    consumers = ((PATRONI.title, found), (SECOND.title, observed.get("second", found)))
    return plan(replace(inputs, observed=replace(inputs.observed, consumers=consumers)))
