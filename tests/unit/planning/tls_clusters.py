"""Simulated clusters with TLS, which run or whose certificates have expired."""

from __future__ import annotations

import asyncio
import copy
import functools
from copy import replace

from etcdpilot.applying.engine import carry_out
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from tests.support.doubles.simulated_trust import SimulatedTlsCluster
from tests.unit.clusters import cluster as a_cluster


def running() -> SimulatedTlsCluster:
    return copy.deepcopy(built())


@functools.cache
def built() -> SimulatedTlsCluster:
    wanted: ClusterSpec = replace(a_cluster(), token="simulated")
    simulated = SimulatedTlsCluster(wanted)
    do(simulated, simulated.plan())
    return simulated


def dark() -> SimulatedTlsCluster:
    simulated = running()
    simulated.all_end()
    return simulated


def do(simulated: SimulatedTlsCluster, plan: Plan) -> None:
    """Carry out the plan, completely or until the connection is lost."""
    assert not plan.refusals, plan.refusals

    async def all_of_it() -> None:
        async for _ in carry_out(plan, simulated):
            pass

    try:
        asyncio.run(all_of_it())
    except ClusterFailed:
        simulated.mend()
