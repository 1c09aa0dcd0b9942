"""Waits for members before the next step. Each wait has a condition and a deadline, and shows its
reason."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Iterable
from typing import TYPE_CHECKING

from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import ClusterFailed, HostFailed
from etcdpilot.model.etcd.deadlines import seconds_for
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.observation import EtcdObservation
from etcdpilot.observing.members.member_status import ask, ask_only, require_login
from etcdpilot.observing.members.membership import membership
from etcdpilot.observing.starts.causes import FoundCause, Outlook
from etcdpilot.observing.starts.peer_rejection import diagnose_peer_rejection
from etcdpilot.observing.starts.services import todos_of, why_not_running

if TYPE_CHECKING:
    from etcdpilot.applying.context import StepContext

FIRST_PAUSE, LONGEST_PAUSE = 0.01, 0.1
CAUSE_EVERY = 1.0  # seconds between two checks why a member does not answer
# On a first start, members that listen but do not serve yet answer when they are ready.
STARTING_SECONDS, LISTENING_SECONDS = 2.0, 1.0
READY = "it runs and waits for the other members"
KEPT_OUT_STANDS = 15.0  # for a running member, because a peer that rejects it may be restarting with new certificates


async def answers(
    names: tuple[str, ...], context: StepContext, *, refusal_counts: bool = False
) -> AsyncGenerator[str]:
    """Wait until all of them answer a linearizable read (a learner: any read), and are in one
    cluster. `refusal_counts`: it is enough that they refuse the login."""
    began, pause = context.clock.monotonic(), FIRST_PAUSE
    known_since: float | None = None
    for_data: float | None = None
    why = AskingWhy(context)
    if not context.recorded.formed:
        await all_listen(names, context)
    try:
        while True:
            # During a first start, members in the list count, too.
            observed = await (
                ask_only(context.connection, names)
                if context.recorded.formed
                else ask(context.connection, STARTING_SECONDS)
            )
            silent = [name for name in names if not isinstance(observed.status(name), Known)]
            if refusal_counts:
                silent = [name for name in silent if name not in observed.refusing]
            if not silent:
                require_one_cluster(names, observed, context)
                context.note_observation(observed)
                return
            require_login(() if refusal_counts else observed.refusing.items())
            now = context.clock.monotonic()
            why.ask(silent)
            if why.is_told():
                lasting = [name for name in silent if name in why.lasting]
                known_since = (known_since or now) if explains(lasting, silent, context) else None
                yield waiting_for(names, silent, why.causes, observed)
            if known_since is not None and now - known_since >= why.stands:
                raise did_not_start(why.causes, why.todos, context)
            overdue = now - began - context.wanted.abilities.start_seconds
            if overdue > 0 and for_data is None:
                for_data = await time_for_data(context, *silent)
            if overdue > (for_data or 0):
                raise did_not_start(
                    {name: why.causes.get(name) or reason(observed, name) for name in silent},
                    why.todos,
                    context,
                )
            await context.clock.sleep(pause)
            pause = min(pause * 1.3, LONGEST_PAUSE)
    finally:
        await why.end()


async def time_for_data(context: StepContext, *silent: str) -> float:
    """Seconds that a member may need to load, receive or compact the largest database. If no member
    answers, the data on the hosts of the `silent` ones is measured."""
    statuses = (await ask(context.connection)).statuses
    sizes = [status.value.db_size for _, status in statuses if isinstance(status, Known)]
    if not sizes and context.wanted.has_hosts:
        sizes = list(await gather_all(*(size_on_host(name, context) for name in silent)))
    return seconds_for(max(sizes, default=0))


async def size_on_host(name: str, context: StepContext) -> int:
    """Of the member's database, with a snapshot that it is receiving. 0 if it is unknown."""
    try:
        return await context.driver(name).data_size()
    except HostFailed:
        return 0


async def all_listen(names: tuple[str, ...], context: StepContext) -> None:
    """Wait up to a second until all members listen, because they cannot answer before."""
    enough = context.clock.monotonic() + LISTENING_SECONDS
    while (
        len(await context.connection.listening(only=names)) < len(names)
        and context.clock.monotonic() < enough
    ):
        await context.clock.sleep(FIRST_PAUSE)


class AskingWhy:
    """Finds out in the background why members do not answer, without delaying the wait."""

    def __init__(self, context: StepContext) -> None:
        self.causes: dict[str, str] = {}
        self.todos: list[Advice] = []
        self.lasting: set[str] = set()  # members whose causes do not pass by themselves
        self.stands = context.wanted.abilities.retry_seconds
        self._context, self._asked = context, context.clock.monotonic()
        self._asking: asyncio.Task[None] | None = None

    def ask(self, silent: list[str]) -> None:
        """Start a check, at most once a second."""
        if self._asking is None and self._context.clock.monotonic() - self._asked > CAUSE_EVERY:
            self._asked = self._context.clock.monotonic()
            self._asking = asyncio.create_task(self._find(silent))

    def is_told(self) -> bool:
        """Whether there are new `causes`. Raises the error if the check failed."""
        if self._asking is None or not self._asking.done():
            return False
        asking, self._asking = self._asking, None
        asking.result()
        return True

    async def end(self) -> None:
        if self._asking is not None:
            self._asking.cancel()
            await asyncio.gather(self._asking, return_exceptions=True)

    async def _find(self, silent: list[str]) -> None:
        causes = await causes_of(silent, self._context)
        unexplained = [
            name
            for name in silent
            if name not in causes or causes[name].outlook is Outlook.HIDES_ANOTHER
        ]
        kept_out = await kept_out_causes(unexplained, self._context)
        self.causes = {name: each.sentence for name, each in causes.items()} | kept_out
        own = {name: each for name, each in causes.items() if name not in kept_out}
        self.todos = todos_of(own, len(self._context.wanted.members))
        self.lasting = {
            *kept_out,
            *(name for name in causes if causes[name].outlook is not Outlook.PASSES),
        }
        self.stands = KEPT_OUT_STANDS if kept_out else self.stands


async def causes_of(silent: list[str], context: StepContext) -> dict[str, FoundCause]:
    if not context.wanted.has_hosts:
        return {}
    asked = (why_not_running(context.wanted.machine(name), context.hosts) for name in silent)
    return {
        name: why
        for name, why in zip(silent, await gather_all(*asked), strict=True)
        if why.sentence
    }


async def kept_out_causes(silent: list[str], context: StepContext) -> dict[str, str]:
    """Of members whose logs show no reason: from their certificates, and from the logs of
    others."""
    wanted, hosts, now = context.wanted, context.hosts, context.clock.now()
    found = {
        name: await diagnose_peer_rejection(wanted.machine(name), wanted, hosts, now)
        for name in silent
    }
    return {name: why for name, why in found.items() if why}


def explains(lasting: list[str], silent: list[str], context: StepContext) -> bool:
    """Whether waiting is useless: all members have a known cause, or so many that there can be no
    quorum."""
    voters = len(context.wanted.members)
    return len(lasting) == len(silent) or voters - len(lasting) < voters // 2 + 1


def waiting_for(
    names: tuple[str, ...], silent: list[str], causes: dict[str, str], observed: EtcdObservation
) -> str:
    """Members without a known cause wait for those that have one."""
    ready = [name for name in silent if causes and not causes.get(name)]
    up = len(names) - len(silent) + len(ready)
    whys = {
        name: causes.get(name) or (READY if name in ready else reason(observed, name))
        for name in silent
    }
    return f"waiting: {up} of {len(names)} members ready — {'; '.join(f'{name}: {why}' for name, why in whys.items())}"


def reason(observed: EtcdObservation, name: str) -> str:
    status = observed.status(name)
    assert isinstance(status, Unknown)
    return status.why


def did_not_start(
    causes: dict[str, str], todos: Iterable[Advice], context: StepContext
) -> ClusterFailed:
    leaving = tuple(name for name in causes if name in context.wanted.former_names)
    without_them = Remedy(
        f"If {', '.join(leaving)} cannot be repaired, and the others have no quorum, continue with those:",
        Command("recover quorum").option("--lost", *leaving),
    )
    return ClusterFailed(
        f"{', '.join(causes)} did not start in time.",
        why="\n".join(f"{name}: {why}." for name, why in causes.items()),
        remedy=Remedy(
            *dict.fromkeys(todos),
            "Solve this, then run the same command again to continue.",
            without_them if leaving else "",
        ),
    )


def require_one_cluster(
    names: tuple[str, ...], observed: EtcdObservation, context: StepContext
) -> None:
    """The cluster ID must be the expected one, so that a member of another cluster is not
    accepted."""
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
    now = membership(context.wanted.roster, observed, context.recorded)
    return all(now.state_of(member.name) is MemberState.VOTING for member in context.wanted.members)
