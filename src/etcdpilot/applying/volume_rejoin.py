"""Takes the steps of a rejoin on a volume. `planning/converge/rejoin.py` has their order.

The member gets an empty WAL with its new identity. So etcd ignores `initial-cluster-state`, no
option has to change, and a start script sees an ordinary restart.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress

from etcdpilot.applying.context import StepContext
from etcdpilot.etcd.call_errors import NotFound, NotYet, Unavailable, UnknownOutcome
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.libs.salvage.new_member import empty_wal
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import HostFailed, StalePlanError
from etcdpilot.model.etcd.answers import MemberAdded, MemberEntry
from etcdpilot.model.state.membership import MemberState, Quorum
from etcdpilot.model.steps.member_steps import (
    AddEmptyMember,
    AwaitVote,
    EmptyVolume,
    RecreateMember,
    RejoinStep,
    StartEmptyMember,
)
from etcdpilot.state.given_up import note_place

ATTEMPTS = 300  # one each second
JOINS = 3
TRANSIENT = (NotYet, NotFound, Unavailable, UnknownOutcome)


class VolumeRejoin:
    """Carries out one step, through the member's volume and the API of members that work."""

    def __init__(self, step: RejoinStep, context: StepContext) -> None:
        self.step, self.context, self.volume = step, context, context.volumes[step.member]
        self.place, connection = self.volume.data.place, context.connection
        clients = (connection.client_of(name) for name in step.through)
        self.client, *self.others = clients

    async def carry_out(self) -> None:
        name, added = self.step.member, self.context.added
        match self.step:
            case EmptyVolume():
                await self.with_retries(self.remove)
                await self.empty()
            case AddEmptyMember():
                added[name] = await self.with_retries(self.add)
            case StartEmptyMember():
                member_id, cluster_id = added[name].member.id, added[name].header.cluster_id
                if not await self.volume.data.begin_anew(
                    member_id, empty_wal(member_id, cluster_id)
                ):
                    await self.begin_again()
                await self.volume.start()
            case AwaitVote():
                if not await self.wait_until_voter(added[name].member):
                    await self.begin_again()
            case RecreateMember():
                await self.recreate()

    async def empty(self) -> None:
        """Rename the member's data, and block its starts. Only the first attempt has its own."""
        await self.volume.before_emptying()
        kept = await self.volume.data.set_aside()
        if kept and self.step.attempt == 1:
            note_place(self.context.state, self.step.member, kept, self.place.name)
            self.context.kept_at = kept
        await self.volume.after_emptying()

    async def recreate(self) -> None:
        """Remove the member, replace its pod, and wait until the new one votes.

        A new pod has no data, so Bitnami's script adds it, if its old member is gone. Plain etcd
        with `initial-cluster-state: existing` crashes until we have added it.
        """
        await self.with_retries(self.remove)
        await self.volume.before_emptying()
        await self.volume.after_emptying()
        if not self.volume.data.bitnami_volume:
            await self.with_retries(self.add)
        for _ in range(ATTEMPTS):
            with suppress(*TRANSIENT):
                entry = await self.entry()
                if entry and entry.name and await self.wait_until_voter(entry):
                    return
            await self.context.clock.sleep(1)
        raise self.failure("joined")

    async def begin_again(self) -> None:
        """Raise StalePlanError for a new plan, because a start script has disturbed the join.

        After three joins, remove the member and raise HostFailed.
        """
        if self.step.attempt < JOINS:
            raise StalePlanError("A start script has emptied the volume, or replaced the member.")
        await self.with_retries(self.remove)
        raise self.failure("joined: its scripts keep changing the member")

    async def entry(self) -> MemberEntry | None:
        """Return the entry of etcd's member list that has this member's peer URLs, or None."""
        entries = (await self.client.cluster.list()).members
        return next((each for each in entries if each.is_at(self.place.peer_urls)), None)

    async def remove(self) -> None:
        """Remove the member from the member list, where a start script may have added it again."""
        if entry := await self.entry():
            await self.change_list(lambda client: client.cluster.remove(entry.id))

    async def add(self) -> MemberAdded:
        """Add the member to the member list, after removing any entry with its peer URLs.

        Raise StalePlanError if a script has enlarged the list, so that a new voter is not spare.
        """
        await self.remove()
        listed = len((await self.client.cluster.list()).members)
        states = dict(self.context.before_step.states)
        working = sum(states[x] is MemberState.VOTING for x in states.keys() - {self.step.member})
        if self.step.as_voter and not Quorum(listed + 1, working).holds:
            raise StalePlanError("A start script has added another member.")
        urls, learner = self.place.peer_urls, not self.step.as_voter
        return await self.change_list(lambda client: client.cluster.add(urls, learner=learner))

    async def change_list[T](self, change: Callable[[CoreClient], Awaitable[T]]) -> T:
        """Send a change of the member list, to one member after the other while they say "not yet".

        A member that has missed the return of a peer says `unhealthy cluster` for good.
        """
        try:
            return await change(self.client)
        except NotYet:
            for other in self.others:
                with suppress(NotYet, Unavailable):
                    return await change(other)
            raise

    async def wait_until_voter(self, added: MemberEntry) -> bool:
        """Wait until the added member has started, votes and is ready.

        Promote it if it is a learner. Return False if a script has changed its entry. Raise
        HostFailed if it does not start.
        """
        is_learner = added.is_learner
        for _ in range(2 * ATTEMPTS):
            with suppress(*TRANSIENT):
                entry = await self.entry()
                if not entry or entry.id != added.id or (is_learner and not entry.is_learner):
                    return False
                if entry.name and is_learner:  # a learner fails the readiness probe
                    await self.client.cluster.promote(entry.id)
                    is_learner = False
                elif entry.name and await self.volume.is_ready():
                    return True
            if obstacle := await self.volume.obstacle():
                raise self.failure(f"started: {obstacle}")
            await self.context.clock.sleep(1)
        raise self.failure("started")

    async def with_retries[T](self, change: Callable[[], Awaitable[T]]) -> T:
        """Run a request to etcd, and repeat it for five minutes while it fails transiently."""
        for _ in range(ATTEMPTS):
            with suppress(*TRANSIENT):
                return await change()
            await self.context.clock.sleep(1)
        return await change()

    def failure(self, state: str) -> HostFailed:
        """Return the error that says the member has not reached this state, such as "started"."""
        name, remedy = self.place.name, Remedy("See why:", Command("doctor"))
        return HostFailed(name, f"{name} has not {state}.", remedy=remedy)
