"""Pauses the automatic failover of Patroni, and resumes it."""

from contextlib import suppress

from etcdpilot.applying.consumer_checks import check_since, text_on, until_it_works
from etcdpilot.applying.context import StepContext
from etcdpilot.hosts.consumer_host import ConsumerHost, open_consumer
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import HostFailed, SpecError
from etcdpilot.model.spec.consumers import RESTART_NEEDED, ConsumerSpec
from etcdpilot.model.steps.consumer_steps import PauseFailover, ResumeFailover
from etcdpilot.observing.installed.consumer_host_files import look_at_consumer
from etcdpilot.rendering.consumer_commands import stopped_command
from etcdpilot.rendering.patroni_commands import (
    IS_PAUSED,
    LOST_SECONDS,
    NOT_PAUSED,
    PAUSE,
    REJECTS,
    RESUME,
    is_noted_as_paused,
    note_file,
    patronictl,
)
from etcdpilot.state.consumer_records import note_paused, note_resumed, paused_programs


async def pause(step: PauseFailover, context: StepContext) -> None:
    """Pause each program. If that fails, only a repair goes on: etcd comes first then."""
    for program in step.programs:
        try:
            await pause_program(program, context)
        except HostFailed as error:
            if not context.is_repair:
                raise
            context.problems.append(error.summary)


async def pause_program(program: str, context: StepContext) -> None:
    """One host is enough. If none can be reached, or Patroni does not run there or has lost etcd,
    the members restart without a pause."""
    for consumer in hosts_of(program, context):
        async with open_consumer(consumer) as host:
            try:
                why = await why_not_running(consumer, host, await host.clock() - LOST_SECONDS)
            except HostFailed as error:
                why = error.why or error.what
            if REJECTS in why:
                raise not_paused(consumer, why)
            if not why:
                await pause_from(host, consumer, context)
                return
            context.show_wait(
                f"{consumer.title} is not paused: {why.splitlines()[-1].removeprefix('> ')}"
            )


async def pause_from(host: ConsumerHost, consumer: ConsumerSpec, context: StepContext) -> None:
    why = await host.why_not(patronictl(consumer, IS_PAUSED))
    if not why:
        return  # by an interrupted run, which is recorded, or by the user: then it stays so
    if not why.endswith(NOT_PAUSED):
        raise not_paused(consumer, why)
    with suppress(SpecError):  # `down` works with a damaged record, and the host has a note too
        note_paused(context.state, consumer.name)
    await note_on(host, consumer, context, paused=True)
    try:
        await host.do("pausing its automatic failover", patronictl(consumer, PAUSE))
    except HostFailed as error:
        if (await host.why_not(patronictl(consumer, IS_PAUSED))).endswith(NOT_PAUSED):
            await note_on(host, consumer, context, paused=False)
            note_resumed(context.state, consumer.name)
        raise not_paused(consumer, error.why) from error


async def note_on(
    host: ConsumerHost, consumer: ConsumerSpec, context: StepContext, *, paused: bool
) -> None:
    """Only needed if the state directory gets lost, so a full disk does not stop the change."""
    with suppress(HostFailed):
        await host.write([note_file(consumer, context.clock.now(), paused=paused)])


def not_paused(consumer: ConsumerSpec, why: str) -> HostFailed:
    return HostFailed(
        consumer.title,
        f"The automatic failover of {consumer.title} could not be paused.",
        why=why,
        remedy="Correct that, then run the same command again. To go on without a pause, at the risk that Patroni stops its "
        f"primary for a moment, set `pause: false` for {consumer.name} in the cluster file.",
    )


async def resume(step: ResumeFailover, context: StepContext) -> None:
    """Where etcdpilot has paused it. HostFailed if that is not possible from any host."""
    for program in step.programs:
        if not await is_paused_by_us(program, context):
            continue
        await require_finished_restarts(program, context)
        why = "The cluster file does not list its hosts any more."
        for consumer in hosts_of(program, context):
            try:
                async with open_consumer(consumer) as host:
                    if why := await why_not_running(consumer, host):
                        continue
                    check = await check_since(await host.clock(), consumer, host)
                    await until_it_works(consumer, host, check, context)
                    await host.do("resuming its automatic failover", patronictl(consumer, RESUME))
                    await note_on(host, consumer, context, paused=False)
            except HostFailed as error:
                why = error.why or error.what
                continue
            note_resumed(context.state, program)
            break
        else:
            raise HostFailed(
                program,
                f"The automatic failover of {program} is still paused.",
                why=why,
                remedy=Remedy(
                    "Start Patroni, then run the same command again. Or resume it by hand:",
                    Command.shell("patronictl resume"),
                ),
            )


async def require_finished_restarts(program: str, context: StepContext) -> None:
    """HostFailed if a Patroni has not come back. Its PostgreSQL may still be a primary that nobody
    would stop, so the others must not elect a second one."""
    for consumer in hosts_of(program, context):
        why = ""
        with suppress(HostFailed):  # the failover is there for hosts that are lost
            async with open_consumer(consumer) as host:
                if await text_on(host, consumer.waiting) == RESTART_NEEDED:
                    why = await why_not_running(consumer, host, await host.clock() - LOST_SECONDS)
        if why:
            raise HostFailed(
                program,
                f"The automatic failover of {program} stays paused, because {consumer.title} does not work after its restart.",
                why=why,
                remedy="Read the log of Patroni there, and correct the cause. Then run the same command again.",
            )


async def is_paused_by_us(program: str, context: StepContext) -> bool:
    if program in paused_programs(context.state):
        return True
    hosts = hosts_of(program, context)
    observed = [(each.title, await look_at_consumer(each)) for each in hosts]
    return is_noted_as_paused(hosts, observed)


def hosts_of(program: str, context: StepContext) -> list[ConsumerSpec]:
    return [each for each in context.wanted.known_consumers if each.name == program]


async def why_not_running(consumer: ConsumerSpec, host: ConsumerHost, since: int = 0) -> str:
    """Empty if Patroni answers, and has reached etcd after that time."""
    if not await host.why_not(stopped_command(consumer)):
        return "It does not run."
    return await host.why_not(await check_since(since, consumer, host))
