"""Repairs members in containers, which their engine, Docker or Podman, stops and starts."""

from collections.abc import Iterator, Mapping, Sequence
from copy import replace
from dataclasses import dataclass

from etcdpilot.diagnosing.database.history_rules import answering_copies
from etcdpilot.hosts.data_directory.member_data import BLOCKER, MemberData
from etcdpilot.hosts.foreign.foreign_member import ForeignMember
from etcdpilot.model.edits import FileEdit
from etcdpilot.model.next_step import ACCEPT_GUESS, ACCEPT_LOSS, NextStep, Question, Repair, Topic
from etcdpilot.model.repair_picture import Cure, Data, MemberPicture, Picture, Seat
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.planning.commands.rebuild import unfinished_stamp
from etcdpilot.planning.repair.faults import have_all_moved
from etcdpilot.planning.repair.volumes import VolumeJoiner
from etcdpilot.state.directory import LockedState
from etcdpilot.workflows.change.member_locations import locate_member
from etcdpilot.workflows.repair.foreign.volume_members import VolumeMembers
from etcdpilot.workflows.repair.rebuild.rebuild_files import look
from etcdpilot.workflows.repair.rebuild.rebuild_loop import rebuild_in_place
from etcdpilot.workflows.repair.rebuild.site import CONTAINERS, PeerUrls, RebuildSite
from etcdpilot.workflows.repair.repair_interface import RepairRun

MOST_MISSES = 10


@dataclass(frozen=True)
class EngineSupervisor:
    """Stops and starts members in containers, through Docker or Podman."""

    members: Mapping[str, InstalledMember]
    kills: bool = False  # a stop gives no container its grace period

    async def stop(self, name: str) -> bool:
        """Stop the member's container, and return whether it was up at the diagnosis."""
        member = self.members[name]
        await ForeignMember(member).stop(kills=self.kills)
        return bool(member.engine and member.engine.is_up)

    async def start(self, name: str) -> None:
        """Start the member's container."""
        await ForeignMember(self.members[name]).tell_engine("start")


@dataclass
class ContainerVolume:
    """Is the `RejoinVolume` of a container, and notices if that crash-loops."""

    data: MemberData
    member: ForeignMember
    process: str = ""
    misses: int = 0  # looks that have found no process, or a new one

    async def before_emptying(self) -> None:
        await self.member.stop()

    async def after_emptying(self) -> None:
        """Do nothing: a stopped container runs no script."""

    async def start(self) -> None:
        await self.member.start()

    async def is_ready(self) -> bool:
        return True

    async def obstacle(self) -> str:
        """Say that the member keeps exiting, once its process was missing or new too often.

        Each call looks at the process once. Until more than `MOST_MISSES` looks have missed, return
        "".
        """
        before, self.process = self.process, await self.member.process()
        if not self.process or self.process != before:
            self.misses += 1
        return "it keeps exiting, also without its old data" if self.misses > MOST_MISSES else ""


def volumes_of(installed: Sequence[InstalledMember]) -> dict[str, MemberData]:
    """Return a shell beside the data of each container that has a volume.

    Return none unless all members are containers with distinct names.
    """
    if len({member.name for member in installed if member.engine}) < len(installed):
        return {}
    return {
        member.name: MemberData(member.machine.run, locate_member(member), member.safe_place)
        for member in installed
        if member.is_on_volume
    }


class ContainerMembers(VolumeMembers):
    """Is the `RepairPlatform` for members in containers, which are repaired on their volumes."""

    async def prepare(self, data: Mapping[str, MemberData]) -> None:
        """Note what only the volumes show: an interrupted rebuild or rejoin."""
        self.data, self.by_name = data, {member.name: member for member in self.members}
        self.facts = replace(
            self.facts,
            reads_all_volumes=True,
            # Bitnami's older images run `member update`, which makes a `HiddenLearner`.
            can_learn=not any(member.bitnami_volume for member in data.values()),
            blocked=[name for name in self.by_name if self.is_blocked(name)],
            is_rebuilding=bool(unfinished_stamp(await look(data))),
        )

    def can_rebuild(self) -> bool:
        """Tell whether every container has its data on a volume, as a rebuild needs."""
        return len(self.data) == len(self.cluster.config.installed)

    def has_rival(self, picture: Picture) -> bool:
        """Tell whether a member with given-up data answers, and the members have different leaders.

        That rules a rejoin out. One that has the leader of the others acknowledges no write without
        them.
        """
        leaders = {
            (copy.cluster_id, copy.leader) for copy in answering_copies(self.diagnosis.evidence)
        }
        return super().has_rival(picture) and len(leaders) > 1

    def is_blocked(self, name: str) -> bool:
        """Tell whether an interrupted rejoin has left the file that blocks this member's start."""
        member = self.by_name[name].installed if name in self.by_name else None
        return member is not None and BLOCKER in member.machine.names(locate_member(member).wal)

    def ways_to_rejoin(self, repair: Repair, member: MemberPicture) -> Iterator[NextStep]:
        """Yield the repair that lets a container rejoin, or a question if somebody has removed it.

        No question is asked if its rejoin has begun, or its data was given up. Yield nothing if it
        cannot rejoin on its volume, or would fail again until the user edits its files.
        """
        name = member.name
        view = self.by_name.get(name)
        if not (view and view.installed and view.installed.can_rejoin_on_volume):
            return
        for finding in self.curable:
            if any(
                isinstance(edit, FileEdit) for edit in finding.facts.about(view.installed).edits
            ):
                return  # it would fail again until the user has made these edits
        has_begun = self.is_blocked(name) or name in self.attempts.treated(Cure.REMOVE)
        if has_begun or member.data is Data.GIVEN_UP or member.seat is not Seat.OUT:
            yield repair
        elif view.is_dispensable(self.diagnosis.evidence.copies):
            text = f"{name} may have been removed on purpose. Shall it rejoin?"
            answer = replace(repair, options=(ACCEPT_GUESS,))
            yield Question(repair.cause, Topic.CONSENT, text, (answer,))
        else:
            text = f"{name} may have writes that the others lack. Do you accept their loss?"
            answer = replace(repair, options=(ACCEPT_LOSS,))
            yield Question(repair.cause, Topic.DATA_LOSS, text, (answer,))

    async def change_volumes(self, repair: Repair, run: RepairRun, state: LockedState) -> None:
        """Let one container rejoin, or rebuild the cluster on the volumes of all."""
        if repair.move.cure in (Cure.REJOIN, Cure.REMOVE):
            return await self.rejoin(repair, run)
        await rebuild_in_place(self.site_for(run), run, repair, state)

    def site_for(self, run: RepairRun) -> RebuildSite:
        """Describe these containers for a rebuild. If they have moved, their options count."""
        installed = self.cluster.config.installed
        members = {member.name: member for member in installed if member.is_on_volume}
        rules = CONTAINERS
        if have_all_moved(self.diagnosis):
            rules = replace(rules, peer_urls=PeerUrls.OPTIONS)
        return self.site(self.data, EngineSupervisor(members, kills=self.may_be_killed), rules, run)

    def volume_of(self, name: str) -> ContainerVolume:
        member = next(each for each in self.cluster.config.installed if each.name == name)
        return ContainerVolume(self.data[name], ForeignMember(member))

    def joiner_of(self, name: str) -> VolumeJoiner:
        """Use the name in the member's options. The member list may have only its ID."""
        member = self.by_name[name].installed
        assert member is not None
        return super().joiner_of(member.name)
