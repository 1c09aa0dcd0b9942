"""Holds Patroni back while etcd's data is replaced, and starts it again afterwards.

`model/plans/patroni_order.py` decides, and says why that order is safe. A failure here is
noted as a problem, and stops no plan.
"""

import asyncio
from collections.abc import Collection, Iterable
from contextlib import AbstractContextManager, suppress
from copy import replace
from dataclasses import dataclass

from etcdpilot.applying import consumer_updates, failover
from etcdpilot.applying.consumer_checks import RESTARTED_SECONDS, check_since, lasting_failure
from etcdpilot.applying.context import StepContext
from etcdpilot.applying.patroni_keys import delete_leadership, read_keys, set_pause
from etcdpilot.hosts.consumer_host import open_consumer
from etcdpilot.model.errors import EtcdpilotError, HostFailed
from etcdpilot.model.plans import patroni_order
from etcdpilot.model.spec.consumers import ConsumerSpec
from etcdpilot.model.state.owed_restarts import (
    HeldPatroni,
    PatroniCluster,
    PatroniKeys,
    PatroniNode,
    UnreadHost,
)
from etcdpilot.model.state.restore_record import Restore
from etcdpilot.model.steps.consumer_steps import HoldPatroni, RestartPatroni, UpdateConsumer
from etcdpilot.observing.installed.patroni_nodes import clusters_of, look_at_node, look_at_patroni
from etcdpilot.rendering.patroni_commands import start_command, stop_command, stop_postgres_command
from etcdpilot.state.consumer_records import (
    note_held,
    note_outcome,
    note_prefixes,
    note_released,
    note_resumed,
)
from etcdpilot.state.records import CONSUMER_RESTARTS
from etcdpilot.state.restores import last_restore, under_way

PAUSE_SECONDS = 15.0  # Patroni watches its configuration, and reads it every 10 s in any case
STOP_SECONDS = 45.0  # of which PostgreSQL may take 30
LOCK_SECONDS = 90.0  # a restored leader key that is not deleted lasts 30 s by default
AGAIN_SECONDS = 0.5


async def look(
    programs: Collection[str], context: StepContext
) -> tuple[list[PatroniCluster], list[UnreadHost]]:
    """Read the hosts of these consumers. Return their clusters, and all unread hosts."""
    listed = [each for each in context.wanted.known_consumers if each.name in programs]
    hosts = await look_at_patroni([each for each in listed if each.is_patroni_on_host])
    return clusters_of(hosts, listed), [each for each in hosts if isinstance(each, UnreadHost)]


def is_of_this_cluster(
    cluster: PatroniCluster, known: Collection[str], context: StepContext
) -> bool:
    """Tell whether a Patroni uses this etcd. One that no `apply` has seen may still use another.

    `known` has the prefixes that the restored data has keys of.
    """
    applied = {each.name for each in context.wanted.consumers}
    return cluster.prefix in known or not applied.isdisjoint(cluster.programs)


async def record_of(cluster: PatroniCluster, context: StepContext) -> HeldPatroni:
    """Return the record of a cluster. That of an interrupted run knows whose pause it is."""
    if held := context.state.read(CONSUMER_RESTARTS).held_at(cluster.prefix):
        stopped = (node for node in held.nodes if node.consumer in held.stopped)
        nodes = {node.consumer: node for node in (*cluster.nodes, *stopped)}
        return replace(held, nodes=tuple(nodes.values()), why_left="", unread=())
    is_by_user = any(node.is_paused for node in cluster.nodes)
    for program in cluster.programs:
        is_by_user = is_by_user and not await failover.is_paused_by_us(program, context)
    return HeldPatroni(cluster.prefix, cluster.programs, cluster.nodes, is_by_user)


async def stop(
    nodes: Iterable[PatroniNode], held: HeldPatroni, context: StepContext
) -> HeldPatroni:
    """Stop Patroni on these hosts at once, and leave PostgreSQL running. Return the new record."""
    titles = [node.consumer for node in nodes]
    held = replace(held, stopped=tuple(dict.fromkeys((*held.stopped, *titles))))
    note_held(context.state, held)
    hosts = [context.consumer(title) for title in titles]
    stops = (run(each, "stopping Patroni", stop_command(each)) for each in hosts)
    results = await asyncio.gather(*stops, return_exceptions=True)
    failures = {x: error for x, error in zip(titles, results, strict=True) if error is not None}
    for error in failures.values():
        stopped = tuple(title for title in held.stopped if title not in failures)
        note_held(context.state, replace(held, stopped=stopped))
        raise error
    return held


async def run(consumer: ConsumerSpec, doing: str, line: str) -> None:
    """Run a command on a host. Raise HostFailed if it fails, or takes long."""
    try:
        async with asyncio.timeout(STOP_SECONDS), open_consumer(consumer) as host:
            await host.do(doing, line)
    except TimeoutError as error:
        what = f"{consumer.title} did not answer while {doing}."
        raise HostFailed(consumer.title, what) from error


# Before the old cluster stops


async def hold(step: HoldPatroni, context: StepContext) -> None:
    """Pause each Patroni if etcd has a quorum, and stop those that must not see the new data."""
    restore = under_way(context.state)
    assert restore is not None
    clusters, unread = await look(step.programs, context)
    context.problems += [each.why for each in unread]
    has_quorum = (await context.membership()).quorum.holds
    for cluster in clusters:
        if not is_of_this_cluster(cluster, restore.source.programs.patroni, context):
            continue
        try:
            await hold_cluster(cluster, restore, context, has_quorum=has_quorum)
        except EtcdpilotError as error:
            context.problems.append(error.summary)


async def hold_cluster(
    cluster: PatroniCluster, restore: Restore, context: StepContext, *, has_quorum: bool
) -> None:
    logs = restore.source.old_logs
    is_current = logs is not None and logs.member in context.wanted.names and not logs.history
    held = replace(await record_of(cluster, context), is_current=is_current)
    note_held(context.state, held)
    present = None
    if has_quorum:
        with suppress(EtcdpilotError):  # as during an alarm. The stops are safe without a pause
            present = await read_keys(cluster.prefix, context)
            cluster = await paused(patroni_order.with_unlisted(cluster, present), held, context)
    leader = dict(restore.source.programs.patroni_leaders).get(cluster.prefix, "")
    cluster = patroni_order.with_earlier_facts(cluster, held)
    stops = patroni_order.stops_before(cluster, leader, present, is_current=is_current)
    await stop(stops.patroni, held, context)
    for node in stops.postgres:
        consumer = context.consumer(node.consumer)
        async with open_consumer(consumer) as host:
            (settings,) = await host.look((consumer.file,), (consumer.file,))
        await run(consumer, "stopping PostgreSQL", stop_postgres_command(consumer, settings.text))
        context.problems.append(
            f"PostgreSQL of {node.consumer} was stopped too, because the restored leader key makes "
            f"{leader} a primary, whose host was not read"
        )


def may_pause(cluster: PatroniCluster, context: StepContext) -> bool:
    return all(context.consumer(node.consumer).pauses for node in cluster.nodes)


async def note_pause(node: PatroniNode, context: StepContext, *, paused: bool) -> None:
    consumer = context.consumer(node.consumer)
    async with open_consumer(consumer) as host:
        await failover.note_on(host, consumer, context, paused=paused)


async def paused(
    cluster: PatroniCluster, held: HeldPatroni, context: StepContext
) -> PatroniCluster:
    """Pause the failover, and return the cluster when all that run know of it, or time is up.

    Only then has the primary's Patroni disarmed its watchdog. A note on a host says that this is
    not the user's pause.
    """
    if not may_pause(cluster, context) or not (await read_keys(cluster.prefix, context)).has_config:
        return cluster
    if not held.is_paused_by_user:
        await note_pause(cluster.nodes[0], context, paused=True)
    await set_pause(cluster.prefix, context, paused=True)
    deadline = context.clock.monotonic() + PAUSE_SECONDS
    while context.clock.monotonic() < deadline:
        cluster = await look_again(cluster, context)
        if all(node.is_paused or not node.runs for node in cluster.nodes):
            break
        context.show_wait("waiting until Patroni has seen the pause")
        await context.clock.sleep(AGAIN_SECONDS)
    return cluster


async def look_again(cluster: PatroniCluster, context: StepContext) -> PatroniCluster:
    """Read the hosts that have answered once more. Raise HostFailed if one no longer does."""
    hosts = [context.consumer(node.consumer) for node in cluster.nodes]
    nodes = []
    for node in await look_at_patroni(hosts):
        if isinstance(node, UnreadHost):
            raise HostFailed(node.consumer, node.why)
        nodes.append(node)
    return replace(cluster, nodes=tuple(nodes))


# When etcd serves again


async def restart(step: RestartPatroni, context: StepContext, *, only_held: bool) -> None:
    """Restart each cluster of Patroni, and record what is left. With `only_held`, etcd's data was
    not replaced just now, so only those that an earlier step has held back are started."""
    clusters, unread = await look(step.programs, context)
    record, restore = context.state.read(CONSUMER_RESTARTS), last_restore(context.state)
    if only_held:
        clusters = [each for each in clusters if record.held_at(each.prefix)]
    elif restore is not None:
        known = restore.source.programs.patroni
        clusters = [each for each in clusters if is_of_this_cluster(each, known, context)]
        note_prefixes(context.state, clusters)
    for host in unread:
        note_outcome(context.state, host.consumer, f"No leader key was deleted. {host.why}")
    for held in record.held:
        is_read = any(each.prefix == held.prefix for each in clusters)
        if not is_read and set(held.programs) & set(step.programs):
            leave_unread(held, unread, context)
    for cluster in clusters:
        await Restart(cluster, await record_of(cluster, context), step.updates, context).carry_out()
    if not context.problems:
        context.problems += [f"No leader key was deleted. {each.why}" for each in unread]


def leave_unread(held: HeldPatroni, unread: list[UnreadHost], context: StepContext) -> None:
    """Record that no host of a held cluster answers, or forget it if they have other settings."""
    titles = tuple(x.consumer for x in unread if context.consumer(x.consumer).name in held.programs)
    if titles:
        why = "None of its hosts can be read, so no leader key was deleted."
        note_held(context.state, replace(held, why_left=why, unread=titles))
    else:
        note_released(context.state, held.prefix)


@dataclass
class Restart:
    """Restarts one cluster of Patroni, the last primary first."""

    cluster: PatroniCluster
    held: HeldPatroni
    updates: tuple[UpdateConsumer, ...]
    context: StepContext

    async def carry_out(self) -> None:
        """Restart it if that is safe. Otherwise, or if that fails, record why it is left."""
        context, prefix = self.context, self.cluster.prefix
        note_held(context.state, self.held)
        try:
            keys = await read_keys(prefix, context)
            self.cluster = patroni_order.with_unlisted(self.cluster, keys)
            self.cluster = patroni_order.with_earlier_facts(self.cluster, self.held)
            why = patroni_order.why_not_to_start(self.cluster, self.held, keys.leader)
            if not why:
                await self.stop_and_start()
        except EtcdpilotError as error:
            why = error.summary
        if not why:
            note_released(context.state, prefix)
            return
        unread = tuple(each.consumer for each in self.cluster.unread)
        held = context.state.read(CONSUMER_RESTARTS).held_at(prefix) or self.held
        note_held(context.state, replace(held, why_left=why, unread=unread))
        context.problems.append(why)
        for title in unread:  # the record of the whole cluster stands for them
            note_outcome(context.state, title)

    async def stop_and_start(self) -> None:
        """Stop every Patroni, delete the leader key if all hosts are known, and start them."""
        context, prefix = self.context, self.cluster.prefix
        titles = [node.consumer for node in patroni_order.to_restart(self.cluster)]
        if titles and self.cluster.primaries:
            await paused(self.cluster, self.held, context)
        running = [node for node in self.cluster.nodes if node.runs and node.can_stop]
        self.held = await stop(running, replace(self.held, nodes=self.cluster.nodes), context)

        first = await self.choose_first()
        if self.cluster.is_in_hand:
            await delete_leadership(prefix, first.system_id, context)
        await self.write_files()
        if not titles:  # its user has stopped it everywhere
            return
        stays_paused = first.is_writable and may_pause(self.cluster, context)
        await set_pause(prefix, context, paused=stays_paused or self.held.is_paused_by_user)
        must_lead = patroni_order.must_take_lock(
            self.cluster, first, await read_keys(prefix, context)
        )

        started = {first.consumer: await self.start(first.consumer)}
        if must_lead:
            await self.until_it_leads(first)
        for title in titles:
            if title not in started:
                with self.leaving(title):
                    started[title] = await self.start(title)
        await self.resume(first)
        await asyncio.gather(*(self.check(title, since) for title, since in started.items()))

    async def choose_first(self) -> PatroniNode:
        """Find the last primary, now that no Patroni can promote another one any more.

        One that has taken the lock in the present cluster may be in the middle of its promotion.
        """
        cluster = await look_again(self.cluster, self.context)
        self.cluster = patroni_order.with_earlier_facts(cluster, self.held)
        keys = await read_keys(cluster.prefix, self.context)
        if why := patroni_order.why_not_to_start(self.cluster, self.held, keys.leader):
            raise HostFailed(cluster.prefix, why)
        holders = [node for node in self.cluster.nodes if node.name == keys.leader]
        if holders and not self.cluster.primaries and self.is_new(keys):
            return holders[0]
        return patroni_order.last_primary(self.cluster.nodes, keys.leader)

    def is_new(self, keys: PatroniKeys) -> bool:
        """Tell whether the leader key was written after the last restore."""
        restore = last_restore(self.context.state)
        return restore is not None and keys.leader_revision > restore.first_revision

    async def write_files(self) -> None:
        """Give the hosts the endpoints and certificates that they lack, before their start."""
        titles = {node.consumer for node in self.cluster.nodes}
        for update in self.updates:
            if update.consumer in titles:
                with self.leaving(update.consumer):
                    await consumer_updates.update(replace(update, reloads=False), self.context)

    async def start(self, title: str) -> int:
        """Start or restart Patroni on one host. Return the time on that host before it."""
        consumer = self.context.consumer(title)
        self.context.show_wait(f"starting {title}")
        async with open_consumer(consumer) as host:
            since = await host.clock()
            await host.do("starting it", start_command(consumer))
        self.held = replace(self.held, stopped=tuple(x for x in self.held.stopped if x != title))
        note_held(self.context.state, self.held)
        return since

    async def until_it_leads(self, first: PatroniNode) -> None:
        """Wait until this node is the primary, and has the lock. Raise HostFailed if it is late."""
        context, consumer = self.context, self.context.consumer(first.consumer)
        deadline = context.clock.monotonic() + LOCK_SECONDS
        while context.clock.monotonic() < deadline:
            keys = await read_keys(first.prefix, context)
            if keys.leader == first.name and keys.has_config:
                node = await look_at_node(consumer)
                if isinstance(node, PatroniNode) and node.leads:
                    return
            context.show_wait(f"waiting until {first.consumer} has the leader lock")
            await context.clock.sleep(AGAIN_SECONDS)
        raise HostFailed(
            first.consumer,
            f"{first.consumer} is the last primary, but has not taken the leader lock in {LOCK_SECONDS:.0f} s.",
            why="Read the log of Patroni there. The others were not started, because they could lack writes.",
        )

    async def resume(self, first: PatroniNode) -> None:
        """End each pause but the user's: ours, that of an earlier change, or one in the backup."""
        context = self.context
        await set_pause(first.prefix, context, paused=self.held.is_paused_by_user)
        await note_pause(first, context, paused=False)
        for program in self.cluster.programs:
            note_resumed(context.state, program)

    async def check(self, title: str, since: int) -> None:
        """Wait until a Patroni that was started reaches etcd, and record the outcome."""
        consumer = self.context.consumer(title)
        with self.leaving(title):
            async with open_consumer(consumer) as host:
                check = await check_since(since, consumer, host)
                if why := await lasting_failure(
                    consumer, host, check, RESTARTED_SECONDS, self.context
                ):
                    raise HostFailed(title, f"{title} does not work.", why=why)
                await host.remove(consumer.waiting)
            note_outcome(self.context.state, title)

    def leaving(self, title: str) -> AbstractContextManager[None]:
        return consumer_updates.leaving_on_failure(title, self.context)
