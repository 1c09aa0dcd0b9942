"""Waits for members before the next step.

Each wait has a condition and a deadline, and shows its reason.
"""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack
from typing import TYPE_CHECKING

from etcdpilot.hosts.concurrency import cancel_all, gather_all
from etcdpilot.libs.countdown import waiting_up_to
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import ClusterFailed, HostFailed
from etcdpilot.model.etcd.space import seconds_for
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.reports.member_blocks import MemberBlock, alike_blocks, block_lines
from etcdpilot.model.reports.starts import DAMAGES
from etcdpilot.model.state.member_ways import MemberWays
from etcdpilot.model.state.membership import Quorum
from etcdpilot.model.state.observation import EtcdObservation
from etcdpilot.observing.members.member_status import ask, ask_only, require_login
from etcdpilot.observing.members.signs import membership
from etcdpilot.observing.starts.logged_causes import FailureCause, Outlook, for_member
from etcdpilot.observing.starts.service_states import diagnose_peer_rejection, why_not_running

if TYPE_CHECKING:
    from etcdpilot.applying.context import StepContext

FIRST_PAUSE = 0.01
LONGEST_PAUSE = 0.1
CAUSE_EVERY = 1.0  # seconds between two checks why a member does not answer
# On a first start, members that listen but do not serve yet answer when they are ready.
STARTING_SECONDS = 2.0
LISTENING_SECONDS = 1.0
READY = "it runs and waits for the other members"
# A peer that rejects a running member may be restarting with new certificates.
KEPT_OUT_SECONDS = 15.0


async def answers(
    names: tuple[str, ...], context: StepContext, *, refusal_counts: bool = False
) -> None:
    """Wait until these members answer a read, and show the user what is being waited for.

    See `waits_for_answers` for the details and the errors.
    """
    async for awaited in waits_for_answers(names, context, refusal_counts=refusal_counts):
        context.show_wait(awaited)


async def waits_for_answers(
    names: tuple[str, ...], context: StepContext, *, refusal_counts: bool = False
) -> AsyncGenerator[str]:
    """Wait until these members answer a linearizable read, and belong to this cluster.

    A learner may answer any read. If `refusal_counts`, a refused login is an answer too. Yields
    what it waits for. Raises ClusterFailed after the deadline, or sooner if a known cause lasts.
    """
    began = context.clock.monotonic()
    pause = FIRST_PAUSE
    known_since: float | None = None
    data_seconds: float | None = None
    finder = CauseFinder(context)
    if not context.recorded.formed:
        await all_listen(names, context)
    async with AsyncExitStack() as stack:
        stack.push_async_callback(finder.end)
        stack.enter_context(waiting_up_to(context.wanted.abilities.start_seconds))
        while True:
            observed = await ask_members(names, context)
            silent = [name for name in names if not isinstance(observed.status(name), Known)]
            if refusal_counts:
                silent = [name for name in silent if name not in observed.refusing]
            if not silent:
                require_one_cluster(names, observed, context)
                context.note_observation(observed)
                return
            if not refusal_counts:
                require_login(observed.refusing.items())
            now = context.clock.monotonic()
            context.hosts.routes.require(silent, waited=now - began)
            finder.ask(silent)
            if finder.has_news():
                lasting = [name for name in silent if name in finder.lasting]
                is_hopeless = is_wait_hopeless(lasting, silent, context)
                if not (is_hopeless or await needs_damaged(names, finder.damaged, context)):
                    known_since = None
                elif not known_since:
                    known_since = now
                yield waiting_for(names, silent, finder.causes, observed)
            if known_since is not None and now - known_since >= finder.patience:
                raise await did_not_start(finder.causes, finder, context)
            overdue = now - began - context.wanted.abilities.start_seconds
            if overdue > 0 and data_seconds is None:
                data_seconds = await time_for_data(context, *silent)
                stack.enter_context(waiting_up_to(data_seconds))
            if overdue > (data_seconds or 0):
                causes = {
                    name: finder.causes.get(name) or reason(observed, name) for name in silent
                }
                raise await did_not_start(causes, finder, context)
            await context.clock.sleep(pause)
            pause = min(pause * 1.3, LONGEST_PAUSE)


async def ask_members(names: tuple[str, ...], context: StepContext) -> EtcdObservation:
    """Ask these members for their status. In a first start ask all, to see the cluster form."""
    if context.recorded.formed:
        return await ask_only(context.connection, names)
    return await ask(context.connection, STARTING_SECONDS)


async def time_for_data(context: StepContext, *silent: str) -> float:
    """Return the seconds that a member may need to load, receive or compact the largest database.

    If no member answers, the data on the hosts of the `silent` ones is measured.
    """
    observed = await ask(context.connection)
    sizes = [status.db_size for status in observed.answers.values()]
    if not sizes and context.wanted.has_hosts:
        sizes = list(await gather_all(*(size_on_host(name, context) for name in silent)))
    return seconds_for(max(sizes, default=0))


async def size_on_host(name: str, context: StepContext) -> int:
    """Measure a member's database, with a snapshot that it is receiving. Return 0 if that fails."""
    try:
        return await context.driver(name).data_size()
    except HostFailed:
        return 0


async def all_listen(names: tuple[str, ...], context: StepContext) -> None:
    """Wait up to a second until all members listen, because they cannot answer before."""
    deadline = context.clock.monotonic() + LISTENING_SECONDS
    while True:
        listening = await context.connection.listening(only=names)
        if len(listening) >= len(names) or context.clock.monotonic() >= deadline:
            return
        await context.clock.sleep(FIRST_PAUSE)


class CauseFinder:
    """Finds out in the background why members do not answer, without delaying the wait."""

    def __init__(self, context: StepContext) -> None:
        self.causes: dict[str, str] = {}
        self.todos: list[Advice] = []
        self.lasting: set[str] = set()  # members whose causes do not pass by themselves
        self.damaged: set[str] = set()  # members whose causes are in their data
        self.patience = context.wanted.abilities.retry_seconds  # with a lasting cause
        self._context = context
        self._asked = context.clock.monotonic()
        self._asking: asyncio.Task[None] | None = None

    def ask(self, silent: list[str]) -> None:
        """Start a background search for why these members are silent, at most once a second."""
        if self._asking is None and self._context.clock.monotonic() - self._asked > CAUSE_EVERY:
            self._asked = self._context.clock.monotonic()
            self._asking = asyncio.create_task(self._find(silent))

    def has_news(self) -> bool:
        """Tell whether a search has finished since the last call. Raises its error if it failed."""
        if self._asking is None or not self._asking.done():
            return False
        asking = self._asking
        self._asking = None
        asking.result()
        return True

    async def end(self) -> None:
        """Cancel the running check, and wait until it has ended."""
        if self._asking is not None:
            await cancel_all(self._asking)

    async def _find(self, silent: list[str]) -> None:
        """Find why these members do not answer, and store the causes and their remedies.

        It searches on the members' own hosts first, and then among their peers.
        """
        causes = await own_causes(silent, self._context)
        unexplained = [
            name
            for name in silent
            if name not in causes or causes[name].outlook is Outlook.HIDES_ANOTHER
        ]
        kept_out = await kept_out_causes(unexplained, self._context)
        self.causes = {name: cause.sentence for name, cause in causes.items()} | kept_out
        own = [name for name in causes if name not in kept_out]
        lasting_first = sorted(own, key=lambda name: causes[name].outlook is Outlook.PASSES)
        self.todos = []
        for name in lasting_first:
            cause = causes[name]
            todo = USE_REPAIR if cause.fault.spoils_data else for_member(cause.todo, name)
            self.todos.append(MemberWays(self._context.wanted.manager).from_catalog(todo))
        self.lasting = {name for name in causes if causes[name].outlook is not Outlook.PASSES}
        self.lasting.update(kept_out)
        self.damaged = {name for name in own if causes[name].fault in DAMAGES}
        if kept_out:
            self.patience = KEPT_OUT_SECONDS


async def own_causes(silent: list[str], context: StepContext) -> dict[str, FailureCause]:
    """Ask the hosts of the silent members why these do not run."""
    if not context.wanted.has_hosts:
        return {}
    asked = (why_not_running(context.wanted.machine(name), context.hosts) for name in silent)
    causes = await gather_all(*asked)
    return {name: cause for name, cause in zip(silent, causes, strict=True) if cause.sentence}


async def kept_out_causes(silent: list[str], context: StepContext) -> dict[str, str]:
    """Find out why peers reject these members, from their certificates and the peers' logs."""
    wanted = context.wanted
    now = context.clock.now()
    causes = {}
    for name in silent:
        cause = await diagnose_peer_rejection(wanted.machine(name), wanted, context.hosts, now)
        if cause:
            causes[name] = cause
    return causes


def is_wait_hopeless(lasting: list[str], silent: list[str], context: StepContext) -> bool:
    """Tell whether further waiting is useless, given the members with a `lasting` cause.

    It is if all silent members have one, or so many that there can be no quorum.
    """
    voters = len(context.wanted.members)
    return len(lasting) == len(silent) or not Quorum(voters, voters - len(lasting)).holds


async def needs_damaged(names: tuple[str, ...], damaged: set[str], context: StepContext) -> bool:
    """Tell whether the members that start or listen have no quorum without the `damaged` ones."""
    if not damaged:
        return False
    present = {*names, *await context.connection.listening()}
    return not Quorum(len(present), len(present - damaged)).holds


def waiting_for(
    names: tuple[str, ...], silent: list[str], causes: dict[str, str], observed: EtcdObservation
) -> str:
    """Describe the wait in one line: how many members are ready, and why each silent one is not.

    If some have a known cause, the others count as ready, because they only wait for those.
    """
    ready = [name for name in silent if causes and not causes.get(name)]
    up = len(names) - len(silent) + len(ready)
    details = []
    for name in silent:
        if name in ready:
            details.append(f"{name}: {READY}")
        else:
            details.append(f"{name}: {causes.get(name) or reason(observed, name)}")
    return f"waiting: {up} of {len(names)} members ready — {'; '.join(details)}"


def reason(observed: EtcdObservation, name: str) -> str:
    """Return why a member gave no status. It must be one that gave none."""
    status = observed.status(name)
    assert isinstance(status, Unknown)
    return status.why


async def did_not_start(
    causes: dict[str, str], finder: CauseFinder, context: StepContext
) -> ClusterFailed:
    """Build the error for members that did not start, with their causes and what to do."""
    leaving = tuple(name for name in causes if name in context.wanted.former_names)
    without_them = Remedy(
        f"If {', '.join(leaving)} cannot be repaired, and the others have no quorum, continue with those:",
        Command("recover quorum").option("--lost", *leaving),
    )
    todos = finder.todos
    if len(leaving) == len(causes):
        todos = ["etcdpilot changes no member that leaves, so correct this where it runs."]
    lines = [f"{name}: {why}." for name, why in causes.items()]
    if not context.recorded.formed:
        lines += await last_lines(tuple(causes), context)
    return ClusterFailed(
        f"{', '.join(causes)} did not start in time.",
        why="\n".join(lines),
        remedy=Remedy(
            *dict.fromkeys(todos),
            "Solve this, then run the same command again to continue.",
            without_them if leaving else "",
        ),
    ).with_facts(not_started=list(causes), damaged=sorted(finder.damaged & causes.keys()))


async def last_lines(names: tuple[str, ...], context: StepContext) -> list[str]:
    """Quote the logs of these members, once for those that say the same."""
    from etcdpilot.observing.starts.log_excerpts import excerpt_of

    async def block_of(name: str) -> MemberBlock:
        try:
            host = await context.driver(name).inspect(log=True)
        except HostFailed:
            return MemberBlock(name)
        return MemberBlock(name, log=excerpt_of((line, None) for line in host.service.log_tail))

    groups = alike_blocks(await gather_all(*map(block_of, names)))
    return [line for alike in groups for line in block_lines(alike[0], None, alike[1:])]


def require_one_cluster(
    names: tuple[str, ...], observed: EtcdObservation, context: StepContext
) -> None:
    """Raise ClusterFailed if one of these members has the ID of another cluster.

    Otherwise, record the end of a first start once all members vote.
    """
    expected = int(context.recorded.cluster_id, 16)
    for name in names:
        status = observed.status(name)
        if isinstance(status, Known) and status.value.cluster_id != expected:
            raise ClusterFailed(
                f"{name} belongs to another cluster.",
                why=f"Its cluster ID is {as_hex(status.value.cluster_id)}. The ID of {context.wanted.name} is "
                f"{context.recorded.cluster_id}.",
                remedy=Remedy(
                    "Stop it, and find out to which cluster its data belongs:", Command("status")
                ),
            )
    if not context.recorded.formed and membership_is_complete(observed, context):
        context.remember_formed()


def membership_is_complete(observed: EtcdObservation, context: StepContext) -> bool:
    """Tell whether every member of the cluster file votes."""
    now = membership(context.wanted.roster, observed, context.recorded)
    return all(now.is_voting(member.name) for member in context.wanted.members)
