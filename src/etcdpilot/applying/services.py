"""Starts, stops and restarts members, and waits until they are ready."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import aclosing
from copy import replace

from etcdpilot.applying.context import StepContext
from etcdpilot.applying.hung_members import HangDetector, require_lasting_data, restart_if_suspended
from etcdpilot.applying.last_runs import record_configured_releases, record_running
from etcdpilot.applying.members import end_completed_downgrade, hand_over_first
from etcdpilot.applying.rollback import require_others_running, roll_back
from etcdpilot.applying.waits import size_on_host, waits_for_answers
from etcdpilot.etcd.cluster_connection import time_to_connect
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.model.errors import PLAN_AGAIN, ClusterFailed, StalePlanError
from etcdpilot.model.etcd.database_files import COMMIT_SECONDS
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.observation import EtcdObservation, HostObservation
from etcdpilot.model.steps.adoption_steps import MoveIntoService
from etcdpilot.model.steps.member_steps import StartLearner
from etcdpilot.model.steps.steps import (
    DisableService,
    EnableServices,
    RestartMember,
    StartMembers,
    StopAndDisable,
    StopForMaintenance,
)
from etcdpilot.model.steps.timer_steps import StartTimers, StopTimers
from etcdpilot.observing.members.member_status import ask
from etcdpilot.observing.members.suspension import note_suspension
from etcdpilot.platforms.platform_registry import platform_of
from etcdpilot.rendering.schedule import script_path

SeenHosts = Mapping[str, HostObservation] | None


async def enable(step: EnableServices, context: StepContext) -> None:
    await gather_all(*(context.driver(name).enable() for name in step.members))


async def start(step: StartMembers, context: StepContext, seen: SeenHosts = None) -> None:
    """Start the members. Hosts that this step has `seen` already are not inspected again."""
    changed = [x for x in step.members if x in context.reconfigured and x not in step.running]
    hosts = await inspected(step.members if context.recorded.formed else changed, context, seen)
    for name in changed:
        if platform_of(context.wanted).ignores_start(hosts[name]):
            raise StalePlanError(
                f"{name} has started by itself, perhaps with its previous configuration.",
                remedy=PLAN_AGAIN,
            )
    await record_configured_releases(step.members, context)
    await start_and_wait(step.members, context, step.silent, seen=hosts)
    await record_running(step.members, context)


async def start_and_wait(
    names: tuple[str, ...],
    context: StepContext,
    silent: tuple[str, ...] = (),
    *,
    copies: bool = False,
    seen: SeenHosts = None,
) -> None:
    """A start does nothing to a member that still runs. If such a member then ends, because an
    interrupted command had already sent it the signal, it is started again."""
    earlier = await still_running(names, context, seen) if context.recorded.formed else {}
    await gather_all(*(restart_if_suspended(name, host, context) for name, host in earlier.items()))
    starting = names
    while True:
        await start_all(starting, context)
        try:
            await restart_hung(silent, context)
            await answers_beside_others(names, context, copies=copies)
            return
        except ClusterFailed:
            left = await still_running(tuple(earlier), context)
            starting, earlier = tuple(name for name in earlier if name not in left), left
            if not starting:
                raise


async def restart_hung(silent: tuple[str, ...], context: StepContext) -> None:
    """Wait until each of these running members answers, or hangs and was restarted."""
    detector = HangDetector(context)
    while silent:
        async with aclosing(waits_for_answers(silent, context)) as waiting:
            async for on in waiting:
                context.show_wait(on)
                if hung := tuple([name for name in silent if await detector.hangs(name)]):
                    break
            else:
                return
        await gather_all(*(require_lasting_data(name, context) for name in hung))
        context.show_wait(f"restarting {listed(hung)}, because etcd hangs")
        await gather_all(*(context.driver(name).restart() for name in hung))
        silent = tuple(name for name in silent if name not in hung)


async def answers_beside_others(
    names: tuple[str, ...], context: StepContext, *, copies: bool = False
) -> None:
    """Wait until they answer. For a learner that `copies` the data, show how far it is.

    For such a learner, and in a rolling change, the exit of another voter ends the wait.
    """
    async with aclosing(waits_for_answers(names, context)) as waiting:
        async for on in waiting:
            context.show_wait(on + await copied_so_far(names[0], context) if copies else on)
            if context.to_start or copies:
                await require_others_running(names, context)


async def inspected(
    names: Sequence[str], context: StepContext, seen: SeenHosts
) -> dict[str, HostObservation]:
    async def inspect(name: str) -> HostObservation:
        if seen and name in seen:
            return seen[name]
        return await context.driver(name).inspect()

    hosts = await gather_all(*map(inspect, names))
    return dict(zip(names, hosts, strict=True))


async def still_running(
    names: tuple[str, ...], context: StepContext, seen: SeenHosts = None
) -> dict[str, HostObservation]:
    hosts = await inspected(names, context, seen)
    return {name: host for name, host in hosts.items() if not host.service.has_ended}


async def start_all(names: tuple[str, ...], context: StepContext) -> None:
    """Start them at once. In a new cluster, let one listen first, unless that takes long."""
    for name in names:
        note_suspension(context.wanted.machine(name), is_suspended=False)
    waiting = in_order_of_asking(names, context)
    if not context.recorded.formed:
        first = waiting.pop(0)
        await context.driver(first).start()
        if waiting and context.wanted.abilities.starts_promptly:
            await listens(first, context)
    await gather_all(*(context.driver(name).start() for name in waiting))


# A new member first asks the others whether it is already part of the cluster. If another one
# listens but does not answer yet, this takes a second. Members that start at the same time need 0.2
# s or more than 2 s, by chance.
ASKING_SECONDS = 1.0


def in_order_of_asking(names: tuple[str, ...], context: StepContext) -> list[str]:
    return sorted(names, key=lambda name: min(context.wanted.machine(name).advertise_peer_urls))


async def listens(name: str, context: StepContext) -> None:
    """Wait until its peer port is open. This only saves time, so errors are ignored."""
    endpoint = Endpoint.parse(context.wanted.machine(name).advertise_peer_urls[0])
    enough = context.clock.monotonic() + ASKING_SECONDS
    while (
        await time_to_connect(endpoint, ASKING_SECONDS) is None
        and context.clock.monotonic() < enough
    ):
        await context.clock.sleep(0.01)


async def start_learner(step: StartLearner, context: StepContext) -> None:
    await end_completed_downgrade(context.connection)  # an interrupted run may have added it
    await record_configured_releases((step.member,), context)
    await start_and_wait((step.member,), context, copies=True)
    await record_running((step.member,), context)


async def copied_so_far(name: str, context: StepContext) -> str:
    """Such as ` (12.0 of 500.0 MiB copied)`, from the size on its host: the member answers clients
    only when it has all data."""
    here = await size_on_host(name, context)
    others = [status.db_size for status in (await ask(context.connection)).answers.values()]
    return copied_text(here, max(others, default=0))


def copied_text(here: int, whole: int) -> str:
    """Empty for a small database, because etcd allocates some MiB in advance."""
    return f" ({here / 2**20:.1f} of {whole / 2**20:.1f} MiB copied)" if 0 < here < whole else ""


async def restart(step: RestartMember, context: StepContext) -> None:
    await hand_over_first(step.member, context)
    await record_configured_releases((step.member,), context)
    expect_end((step.member,), context)
    await context.driver(step.member).restart(len(context.before_step.voters))
    try:
        await answers_beside_others((step.member,), context)
    except ClusterFailed as failed:
        await roll_back(step.member, failed, context)
    await record_running((step.member,), context)


async def move_into_service(step: MoveIntoService, context: StepContext) -> None:
    await hand_over_first(step.member, context)
    await context.driver(step.member).enable()
    await (await context.hosts.ssh(step.member)).end_process(step.pid)
    await start_and_wait((step.member,), context)
    await record_running((step.member,), context)


async def stop_all(names: tuple[str, ...], context: StepContext) -> None:
    expect_end(names, context)
    await stop_leader_last(names, context)
    await record_running(names, context)


def expect_end(names: tuple[str, ...], context: StepContext) -> None:
    """A process that etcdpilot ends says nothing about a change."""
    for name, member in context.changed.items():
        if name in names:
            context.record_member(name, replace(member, process=""))


async def stop_leader_last(
    names: tuple[str, ...], context: StepContext, *, may_kill: bool = False
) -> None:
    """Stop the followers, then the leader, which would otherwise wait 5 s for a successor.

    Without its followers, it would wait as long for the writes that it can no longer commit. With
    `may_kill`, it is killed instead, once it has had the time to save what it has committed.
    """
    leading = frozenset(leaders(await ask(context.connection)))
    followers = [context.driver(name) for name in names if name not in leading]
    last = [context.driver(name) for name in names if name in leading]
    await gather_all(*(driver.stop() for driver in followers))
    if may_kill and followers and len(last) == 1:
        await context.clock.sleep(2 * COMMIT_SECONDS)
        await last[0].stop_at_once()
    else:
        await gather_all(*(driver.stop() for driver in last))


async def stop_and_disable(step: StopAndDisable, context: StepContext) -> None:
    await stop_all(step.members, context)
    await gather_all(*(context.driver(name).stop(stay_down=True) for name in step.members))


def leaders(observed: EtcdObservation) -> Iterator[str]:
    return (name for name, status in observed.answers.items() if status.is_leader)


async def disable(step: DisableService, context: StepContext) -> None:
    if isinstance(step, StopForMaintenance):
        await hand_over_first(step.member, context)
        expect_end(step.hosts, context)
    await context.driver(step.member).stop(stay_down=True)


async def start_timers(step: StartTimers, context: StepContext) -> None:
    await gather_all(*(start_timer_on(name, step, context) for name in step.members))


async def start_timer_on(name: str, step: StartTimers, context: StepContext) -> None:
    """Start a timer now and at every boot.

    Enabling it comes last, because only then does the next plan leave this step out.
    """
    host, member = await context.hosts.ssh(name), context.wanted.machine(name)
    await host.require_of_root(script_path(member), f"{member.paths.bin}/etcdctl")
    if step.takes_first:
        await host.start(step.timer.removesuffix(".timer"))
    await host.start(step.timer)
    await host.enable(step.timer)


async def stop_timers(step: StopTimers, context: StepContext) -> None:
    await gather_all(*(stop_timer_on(name, step.timer, context) for name in step.members))


async def stop_timer_on(name: str, timer: str, context: StepContext) -> None:
    await (await context.hosts.host(name)).disable(timer)
