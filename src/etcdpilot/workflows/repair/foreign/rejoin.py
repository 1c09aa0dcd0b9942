"""Takes the steps of a rejoin on a volume. `planning/converge/rejoin.py` has their order.

It gets an empty WAL with its new identity. So etcd ignores `initial-cluster-state`, no option has
to change, and a start script sees an ordinary restart.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from etcdpilot.etcd.client import CoreClient
from etcdpilot.etcd.errors import NotFound, NotYet, Unavailable, UnknownOutcome
from etcdpilot.hosts.data_directory.member_data import SET_ASIDE, MemberData, new_stamp
from etcdpilot.libs.salvage.new_member import empty_wal
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import HostFailed, StalePlanError
from etcdpilot.model.etcd.answers import MemberAdded, MemberEntry
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.repair_picture import Cure
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.steps.volume_steps import ChangeVolumes, VolumeAction
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.commands.external_members import with_newcomer
from etcdpilot.planning.converge.rejoin import can_add_voter
from etcdpilot.planning.repair.volumes import VolumeJoiner, volume_plan
from etcdpilot.workflows.change.planning_input import look
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.repair.rebuild.site import MemberSupervisor

ATTEMPTS = 300  # one each second
JOINS = 3
TRANSIENT = (NotYet, NotFound, Unavailable, UnknownOutcome)


@dataclass
class VolumeRejoin:
    """Lets one container or pod rejoin with empty data, through its volume and etcd's API."""

    member: MemberData
    client: CoreClient  # of a member that works
    supervisor: MemberSupervisor
    working: int = 0
    old_data: list[str] = field(default_factory=list)  # a place for each attempt
    is_given_up: bool = False  # a person has chosen other data, so it rejoins even if it votes
    can_learn: bool = True  # otherwise it votes at once
    others: Sequence[CoreClient] = ()  # of the further members that work
    keeps_volume = True

    async def plan(self, cure: Cure, context: ClusterContext) -> Plan:
        """Observe the cluster, and plan the member's rejoin or removal.

        Plan nothing if it is a working voter, unless it still has data that a person has given up.
        """
        name, urls = self.member.place.name, self.member.place.peer_urls
        context.wanted = context.hosts.wanted = with_newcomer(context.wanted, name, urls)
        inputs = await look(context)
        votes = inputs.observed.membership.state_of(name) is MemberState.VOTING
        self.working = inputs.observed.membership.quorum.answering - votes
        if votes and (self.old_data or not self.is_given_up):  # it has recovered
            return plan_of(inputs)
        joiner = VolumeJoiner(name, urls, self.can_learn, self.keeps_volume)
        return volume_plan(inputs, joiner, has_old_id=not self.old_data, joins=cure is Cure.REJOIN)

    async def take(self, step: ChangeVolumes) -> None:
        """Carry out one step of the rejoin.

        The steps remove the member and set its data aside, add it, start it empty, and promote it.
        """
        match step.action:
            case VolumeAction.SET_ASIDE:
                await with_retries(self.remove)
                await self.vacate()
            case VolumeAction.ADD:
                self.added = await with_retries(partial(self.add, step))
            case VolumeAction.START_EMPTY:
                wal = empty_wal(self.added.member.id, self.added.header.cluster_id)
                if not await self.member.begin_anew(self.added.member.id, wal):
                    await self.begin_again()
                await self.start()
            case VolumeAction.PROMOTE:
                if not await self.wait_until_voter(self.added.member):
                    await self.begin_again()

    async def begin_again(self) -> None:
        """Raise StalePlanError for a new plan, because a start script has disturbed the join.

        After three joins, remove the member and raise HostFailed.
        """
        if len(self.old_data) < JOINS:
            raise StalePlanError("A start script has emptied the volume, or replaced the member.")
        await with_retries(self.remove)
        raise self.failure("joined: its scripts keep changing the member")

    async def entry(self) -> MemberEntry | None:
        """Return the entry of etcd's member list that has this member's peer URLs, or None."""
        entries = (await self.client.cluster.list()).members
        return next((each for each in entries if each.is_at(self.member.place.peer_urls)), None)

    async def remove(self) -> None:
        """Remove the member from the member list if it is there.

        A start script may have added it again.
        """
        if entry := await self.entry():
            await self.change_list(lambda client: client.cluster.remove(entry.id))

    async def set_aside(self) -> None:
        """Rename the member's data on its volume, block its starts, and remember the new path."""
        self.old_data.append(self.member.aside(new_stamp()))
        await self.member.run("blocking", SET_ASIDE, self.old_data[-1])

    async def add(self, step: ChangeVolumes) -> MemberAdded:
        """Add the member to the member list, after removing any entry with its peer URLs.

        Raise StalePlanError if a script has enlarged the list, so that a new voter is not spare.
        """
        await self.remove()
        listed = len((await self.client.cluster.list()).members)
        if step.as_voter and not can_add_voter(listed, self.working):
            raise StalePlanError("A start script has added another member.")
        urls, learner = self.member.place.peer_urls, not step.as_voter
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
                elif entry.name and await self.is_ready():
                    return True
            if obstacle := await self.obstacle():
                raise self.failure(f"started: {obstacle}")
            await asyncio.sleep(1)
        raise self.failure("started")

    def failure(self, state: str) -> HostFailed:
        """Return the error that says the member has not reached this state, such as "started"."""
        name, remedy = self.member.place.name, Remedy("See why:", Command("doctor"))
        return HostFailed(name, f"{name} has not {state}.", remedy=remedy)

    # A platform may have its own ways for these.

    async def obstacle(self) -> str:
        """Say why waiting for the member's start is in vain. The base class always returns ""."""
        return ""

    async def vacate(self) -> None:
        """Stop the member, and set its data aside."""
        await self.supervisor.stop(self.member.place.name)
        await self.set_aside()

    async def start(self) -> None:
        """Start the member through its supervisor."""
        await self.supervisor.start(self.member.place.name)

    async def is_ready(self) -> bool:
        """Tell whether the platform counts the member as ready: always, except for pods."""
        return True


async def with_retries[T](change: Callable[[], Awaitable[T]]) -> T:
    """Run a request to etcd, and repeat it for up to five minutes while it fails transiently."""
    for _ in range(ATTEMPTS):
        with suppress(*TRANSIENT):
            return await change()
        await asyncio.sleep(1)
    return await change()
