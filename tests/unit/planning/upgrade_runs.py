"""Carries out an upgrade on a simulated cluster."""

from __future__ import annotations

import asyncio

from etcdpilot.applying.engine import carry_out
from etcdpilot.model.errors import ClusterFailed
from tests.support.doubles.simulated_cluster import SimulatedCluster

RUNS = 6


def run(simulated: SimulatedCluster) -> None:
    """Run `apply` once."""
    agreed = simulated.plan()
    assert not agreed.refusals, agreed.refusals

    async def follow() -> None:
        async for _ in carry_out(agreed, simulated):
            pass

    try:
        asyncio.run(follow())
    except ClusterFailed:
        assert simulated.cut_after is not None


def settle(simulated: SimulatedCluster) -> None:
    """Repeat `apply` until it has nothing to do."""
    for _ in range(RUNS):
        if simulated.plan().changes_nothing:
            return
        run(simulated)
    raise AssertionError([str(each.step) for each in simulated.plan().steps])
