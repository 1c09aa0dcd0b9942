"""Waits until a program that uses the cluster works."""

import asyncio

from etcdpilot.applying.context import StepContext
from etcdpilot.hosts.consumer_host import ConsumerHost
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.consumers import ConsumerSpec
from etcdpilot.rendering.consumer_commands import check_command

WORKS_SECONDS = 180.0
RESTARTED_SECONDS = 45.0  # after a restore, when lost members may wait for their repair
AGAIN_SECONDS = 0.5
RESUME = (
    " When it works, also run "
    + Command.shell("patronictl resume")
    + ", because its automatic failover may be paused."
)


async def until_it_works(
    consumer: ConsumerSpec,
    host: ConsumerHost,
    check: str,
    context: StepContext,
    seconds: float | None = None,
) -> None:
    """HostFailed if it takes too long. The next program is not touched then."""
    if why := await lasting_failure(consumer, host, check, seconds or WORKS_SECONDS, context):
        raise HostFailed(
            consumer.title,
            f"{consumer.title} does not work after it was reloaded.",
            why=why,
            remedy="Other consumers and the cluster were not changed after that.\n"
            "Read the log of the consumer, and correct the cause. Then run the same command again. It checks this "
            "program first. If it does work, set a `check` of your own for it.\n"
            "To change the cluster before the consumer works, remove it from `consumers` in the "
            "cluster file." + (RESUME if consumer.pauses else ""),
        )


async def lasting_failure(
    consumer: ConsumerSpec, host: ConsumerHost, check: str, seconds: float, context: StepContext
) -> str:
    """Repeat a check until it succeeds. Return why it still fails after so many seconds."""
    deadline = context.clock.monotonic() + seconds
    while (why := await host.why_not(check)) and context.clock.monotonic() <= deadline:
        context.show_wait(f"{consumer.title}: {why.splitlines()[-1].removeprefix('> ')}")
        await asyncio.sleep(AGAIN_SECONDS)
    return why


async def check_since(since: int, consumer: ConsumerSpec, host: ConsumerHost) -> str:
    """Return the script that checks, by its present settings, that it has worked since then."""
    settings = await text_on(host, consumer.file) if consumer.file else ""
    return f"export SINCE={since}\n{check_command(consumer, settings)}"


async def text_on(host: ConsumerHost, path: str) -> str:
    """Read a file of a consumer. It is empty if the file is missing."""
    files = await host.look((path,), (path,))
    return files[0].text if files else ""
