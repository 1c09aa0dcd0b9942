"""Waits until a program that uses the cluster works."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from etcdpilot.hosts.consumer_host import ConsumerHost
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.consumers import ConsumerSpec

if TYPE_CHECKING:
    from etcdpilot.applying.context import StepContext

WORKS_SECONDS = 180.0
AGAIN_SECONDS = 0.5
RESUME = (
    " When it works, also run "
    + Command.shell("patronictl resume")
    + ", because its automatic failover may be paused."
)


async def until_it_works(
    consumer: ConsumerSpec, host: ConsumerHost, check: str, context: StepContext
) -> None:
    """HostFailed if it takes too long. The next program is not touched then."""
    deadline = context.clock.monotonic() + WORKS_SECONDS
    while why := await host.why_not(check):
        if context.clock.monotonic() > deadline:
            raise HostFailed(
                consumer.title,
                f"{consumer.title} does not work after it was reloaded.",
                why=f"{why}\nOther consumers and the cluster were not changed after that.",
                remedy="Read the log of the consumer, and correct the cause. Then run the same command again. It checks this "
                "program first. If it does work, set a `check` of your own for it.\n"
                "To change the cluster before the consumer works, remove it from `consumers` in the "
                "cluster file." + (RESUME if consumer.pauses else ""),
            )
        context.show_wait(f"{consumer.title}: {why.splitlines()[-1].removeprefix('> ')}")
        await asyncio.sleep(AGAIN_SECONDS)


async def read_settings_file(consumer: ConsumerSpec, host: ConsumerHost) -> str:
    """Empty if there is none."""
    if not consumer.file:
        return ""
    found = await host.look((consumer.file,), (consumer.file,))
    return found[0].text if found else ""
