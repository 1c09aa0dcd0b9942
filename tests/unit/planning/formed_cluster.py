"""Builds a simulated cluster."""

from __future__ import annotations

import asyncio

from etcdpilot.applying.engine import carry_out
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.plans.plans import Plan
from tests.support.doubles.scenario import Scenario


def formed(names: str = "abc") -> Scenario:
    made = Scenario()
    made.say(f"file {' '.join(names)}")
    made.say("apply")
    assert made.say("plan") == ["nothing to do"]
    return made


def run(made: Scenario, plan: Plan) -> bool:
    """Carry out the plan. Returns whether it was completed."""

    async def go() -> None:
        async for _ in carry_out(plan, made.cluster):
            pass

    try:
        asyncio.run(go())
    except ClusterFailed:
        return False
    finally:
        made.cluster.mend()
    return True
