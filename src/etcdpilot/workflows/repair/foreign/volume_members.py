"""Holds what the repairs of containers and charts share: rejoins and rebuilds on volumes."""

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import AbstractContextManager, AsyncExitStack, asynccontextmanager
from functools import partial

from etcdpilot.diagnosing.database.histories import answering_copies
from etcdpilot.etcd.client import CoreClient
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import StalePlanError
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import NO_SAFE_REJOIN, REPAIR, STOPS_CLUSTER, Means, NextStep, Repair
from etcdpilot.model.repair_picture import Cure, Data, MemberPicture, Move, Picture
from etcdpilot.model.steps.volume_steps import ChangeVolumes, VolumeAction
from etcdpilot.planning.repair.classifier import Wishes
from etcdpilot.planning.repair.faults import INTERRUPTED, cause_of
from etcdpilot.state.directory import LockedState
from etcdpilot.state.given_up import note_place
from etcdpilot.state.lock import locked
from etcdpilot.workflows.change.cluster_lock import hosts_locked
from etcdpilot.workflows.context.cluster_context import ClusterContext, with_lock
from etcdpilot.workflows.repair.foreign.foreign_members import ForeignMembers
from etcdpilot.workflows.repair.foreign.rejoin import VolumeRejoin
from etcdpilot.workflows.repair.interface import RepairRun
from etcdpilot.workflows.repair.volume_change import follow, volumes_locked


class VolumeMembers(ForeignMembers, ABC):
    """Is the base `RepairPlatform` for containers and charts, which are repaired in their data
    only.
    """

    data: Mapping[str, MemberData]  # a shell beside each volume
    namespace = ""  # of its lock
    about_to_stop: tuple[str, ...] = ()  # when a rejoin resumes a rollout, so they cannot watch it

    @abstractmethod
    def ways_to_rejoin(self, repair: Repair, member: MemberPicture) -> Iterator[NextStep]:
        """Yield the repair that lets this member rejoin, a question before it, or nothing if it
        cannot.
        """

    @abstractmethod
    def rejoin_of(self, name: str, client: CoreClient) -> VolumeRejoin:
        """Return the object that carries out this member's rejoin.

        `client` leads to one that works.
        """

    def candidates_for(self, move: Move, picture: Picture) -> Iterator[NextStep]:
        """Yield the repairs that could make this move: edits, then a rejoin or rebuild on volumes.

        No member rejoins twice in a run, or while a member with given-up data still serves.
        """
        yield from super().candidates_for(move, picture)
        cause = cause_of(self.diagnosis, move)
        match move.cure:
            case Cure.FINISH_REBUILD:
                yield Repair.through(Means.DATA, INTERRUPTED, "Finish it")
            case Cure.REBUILD if picture.bars_rejoin and not self.has_rival(picture):
                if self.can_rebuild() and not picture.is_rebuilding:
                    yield from self.ways_to_rebuild_instead(cause, picture)
            case Cure.REBUILD if self.can_rebuild() and not picture.is_rebuilding:
                yield Repair.through(Means.DATA, cause, "Rebuild it from the data that is left")
            case Cure.REJOIN | Cure.REMOVE if not self.has_rival(picture):
                member = picture.member(move.members[0])
                if member.name not in self.attempts.treated(Cure.REJOIN):
                    repair = Repair.through(Means.DATA, cause, f"Let {member.name} rejoin")
                    yield from self.ways_to_rejoin(repair, member)

    def ways_to_rebuild_instead(self, cause: Finding, picture: Picture) -> Iterator[Repair]:
        """Yield the rebuild that replaces the rejoins, unless new data would not help a member."""
        rebuild = rebuild_for_rejoin(cause)
        spent = (member for member in picture.members if member.is_spent)
        if all(any(self.ways_to_rejoin(rebuild, member)) for member in spent):
            yield rebuild

    def has_rival(self, picture: Picture) -> bool:
        """Tell whether a member whose data was given up still answers, which rules a rejoin out.

        Only a rebuild stops such members, because it reads their data again.
        """
        return bool(
            picture.names(
                lambda member: member.data is Data.GIVEN_UP and member.name in self.answering
            )
        )

    @abstractmethod
    def can_rebuild(self) -> bool:
        """Tell whether the members' volumes allow a rebuild."""

    def honour_choice(self, run: RepairRun) -> None:
        """Never discard the member that --member names, unless the others have its writes."""
        self.wishes = Wishes(run.named)

    async def carry_out(self, repair: Repair, run: RepairRun) -> None:
        """Make a repair: on the volumes under their lock, or else as the base class does."""
        if repair.means is not Means.DATA:
            return await super().carry_out(repair, run)
        with self.lock() as state:
            await self.change_volumes(repair, run, state)

    def lock(self) -> AbstractContextManager[LockedState]:
        """Return the lock on this machine that keeps a second repair away from these volumes."""
        return volumes_locked(self.data, None, self.namespace)

    @abstractmethod
    async def change_volumes(self, repair: Repair, run: RepairRun, state: LockedState) -> None:
        """Let one member rejoin, or rebuild the cluster on the volumes of all."""

    @asynccontextmanager
    async def open_quorum(
        self, without: str = ""
    ) -> AsyncIterator[tuple[ClusterContext, CoreClient]]:
        """Open the diagnosed cluster, with a client for a member that had a leader.

        That is never `without`, and one that is about to stop only if there is no other. Its copy
        is noted in `serving`. Raise StalePlanError if this cluster has no such member any more.
        """
        async with self.cluster.open() as context:
            connection = context.connection
            copies = answering_copies(self.diagnosis.evidence)
            for copy in sorted(copies, key=lambda each: each.name in self.about_to_stop):
                is_same = copy.leader and copy.cluster_id == context.identity.cluster_id
                endpoint = connection.endpoints.get(copy.name)
                if is_same and copy.name != without and endpoint:
                    self.serving = copy
                    yield context, connection.client().at(endpoint)
                    return
        raise StalePlanError("Another cluster answers now.", remedy="Run this command again.")

    def followers_of_same_leader(
        self, connection: ClusterConnection, *, without: str
    ) -> list[CoreClient]:
        """Return a client for each other member of the quorum that `open_quorum` has chosen."""
        serving, clients = self.serving, []
        for copy in answering_copies(self.diagnosis.evidence):
            is_same = (copy.cluster_id, copy.leader) == (serving.cluster_id, serving.leader)
            endpoint = connection.endpoints.get(copy.name)
            if is_same and endpoint and copy.name not in (without, serving.name):
                clients.append(connection.client().at(endpoint))
        return clients

    async def rejoin(self, repair: Repair, run: RepairRun) -> None:
        """Let the move's member rejoin, or remove it, under the locks. Report its old data."""
        name = repair.move.members[0]
        async with self.open_quorum(name) as (opened, client), AsyncExitStack() as held:
            rejoin = self.rejoin_of(name, client)
            rejoin.others = self.followers_of_same_leader(opened.connection, without=name)
            rejoin.is_given_up = bool(repair.consent.keeps) and name not in repair.consent.keeps
            had_data = rejoin.keeps_volume and (await rejoin.member.look()).files
            state = held.enter_context(locked(opened.state, "repair", opened.clock.now()))
            opened.change_volumes = partial(take_and_note, rejoin, name, state)
            if rejoin.keeps_volume:
                opened.volumes = self.data
            opened.volume_copies = self.facts.volume_copies
            if not run.dry_run:
                await held.enter_async_context(hosts_locked(opened, state))
            try:
                await follow(
                    with_lock(opened, state), partial(rejoin.plan, repair.move.cure), run, repair
                )
            finally:
                if opened.done:
                    run.attempts.beside_quorum.append(repair.move)
                if had_data and rejoin.old_data:
                    run.report.kept.append((rejoin.member.place.name, rejoin.old_data[0]))


def rebuild_for_rejoin(cause: Finding) -> Repair:
    """Return the rebuild of a serving cluster that no member can safely rejoin."""
    remedy = Remedy(NO_SAFE_REJOIN, f"{STOPS_CLUSTER} To rebuild it:", REPAIR.plus("--rebuild"))
    return Repair(cause, remedy, REPAIR, means=Means.DATA, stops_quorum=True)


async def take_and_note(
    rejoin: VolumeRejoin, name: str, state: LockedState, step: ChangeVolumes
) -> None:
    """Take a step of a rejoin, and record where it has put the member's own data."""
    await rejoin.take(step)
    if step.action is VolumeAction.SET_ASIDE and rejoin.old_data:
        note_place(state, name, rejoin.old_data[0], rejoin.member.place.name)
