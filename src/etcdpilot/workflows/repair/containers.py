"""Is the platform of a repair for containers, which their engine stops and starts."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from etcdpilot.diagnosing.data_remedies import is_dispensable
from etcdpilot.diagnosing.histories import answering_copies
from etcdpilot.etcd.client import CoreClient
from etcdpilot.hosts.foreign_member import ForeignMember
from etcdpilot.hosts.member_data import BLOCKER, MemberData
from etcdpilot.model.edits import FileEdit
from etcdpilot.model.next_step import ACCEPT_GUESS, ACCEPT_LOSS, NextStep, Question, Repair, Topic
from etcdpilot.model.repair_picture import Cure, Data, MemberPicture, Picture, Seat
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.planning.repair.symptoms import PlatformTraits
from etcdpilot.state.directory import LockedState
from etcdpilot.workflows.change.failed_starts import question_about
from etcdpilot.workflows.repair.host_rebuild import HostRebuild
from etcdpilot.workflows.repair.interface import RepairRun
from etcdpilot.workflows.repair.rebuild import Rebuild
from etcdpilot.workflows.repair.rejoin import VolumeRejoin
from etcdpilot.workflows.repair.service_supervisor import ServiceSupervisor
from etcdpilot.workflows.repair.volume_members import VolumeMembers

MOST_MISSES = 10


@dataclass(frozen=True)
class EngineSupervisor:
    members: Mapping[str, InstalledMember]
    kills: bool = False  # a stop gives no container its grace period

    async def stop(self, name: str) -> bool:
        member = self.members[name]
        await ForeignMember(member).stop(kills=self.kills)
        return bool(member.engine and member.engine.is_up)

    async def start(self, name: str) -> None:
        await ForeignMember(self.members[name]).tell_engine("start")


@dataclass
class ContainerRejoin(VolumeRejoin):
    supervisor: EngineSupervisor
    process: str = ""
    misses: int = 0  # looks that have found no process, or a new one

    async def obstacle(self) -> str:
        member = ForeignMember(self.supervisor.members[self.member.place.name])
        before, self.process = self.process, await member.process()
        self.misses += not self.process or self.process != before
        return "it keeps exiting, also without its old data" if self.misses > MOST_MISSES else ""


def rebuild_of(installed: Sequence[InstalledMember]) -> Rebuild | None:
    """Take the containers with volumes. Return None unless all are containers with own names."""
    members = {each.name: each for each in installed if each.is_on_volume}
    if not members or len({each.name for each in installed if each.engine}) < len(installed):
        return None
    data = {
        name: MemberData(x.machine.run, question_about(x), x.safe_place)
        for name, x in members.items()
    }
    return Rebuild(data, EngineSupervisor(members))


class ContainerMembers(VolumeMembers):
    async def complete_symptoms(self, rebuild: Rebuild) -> None:
        self.rebuild, self.seen = rebuild, {each.name: each for each in self.members}
        rebuild.trusts_options = self.symptoms.has_moved
        members = (replace(x, is_blocked=self.is_blocked(x.name)) for x in self.symptoms.members)
        self.symptoms = replace(
            self.symptoms,
            members=tuple(members),
            traits=PlatformTraits(reads_all_volumes=True),
            is_rebuilding=bool(await rebuild.unfinished()),
        )

    def can_rebuild(self) -> bool:
        return len(self.rebuild.members) == len(self.cluster.config.installed)

    def has_rival(self, picture: Picture) -> bool:
        """One that has the leader of the others acknowledges no write without them."""
        leaders = {(x.cluster_id, x.leader) for x in answering_copies(self.diagnosis.evidence)}
        return super().has_rival(picture) and len(leaders) > 1

    def is_blocked(self, name: str) -> bool:
        """Tell whether its rejoin was interrupted."""
        member = self.seen[name].installed if name in self.seen else None
        return member is not None and BLOCKER in member.machine.names(question_about(member).wal)

    def ways_to_rejoin(self, repair: Repair, member: MemberPicture) -> Iterator[NextStep]:
        name = member.name
        seen = self.seen.get(name)
        if not (seen and seen.installed and seen.installed.can_rejoin_on_volume):
            return
        edits = (edit for each in self.curable for edit in each.facts.about(seen.installed).edits)
        if any(isinstance(each, FileEdit) for each in edits):
            return  # it would fail again until the user has made them
        has_begun = self.is_blocked(name) or name in self.attempts.treated(Cure.REMOVE)
        if has_begun or member.data is Data.GIVEN_UP or member.seat is not Seat.OUT:
            yield repair
        elif seen.failed and is_dispensable(seen.failed, self.diagnosis.evidence):
            text = f"{name} may have been removed on purpose. Shall it rejoin?"
            yield Question(
                repair.cause, Topic.CONSENT, text, (replace(repair, options=(ACCEPT_GUESS,)),)
            )
        else:
            text = f"{name} may have writes that the others lack. Do you accept their loss?"
            yield Question(
                repair.cause, Topic.DATA_LOSS, text, (replace(repair, options=(ACCEPT_LOSS,)),)
            )

    async def change_volumes(self, repair: Repair, run: RepairRun, state: LockedState) -> None:
        if repair.move.cure in (Cure.REJOIN, Cure.REMOVE):
            return await self.rejoin(repair, run)
        members = {each.name: each for each in self.cluster.config.installed if each.is_on_volume}
        self.rebuild.supervisor = EngineSupervisor(members, kills=self.may_be_killed)
        change = HostRebuild(
            run,
            repair,
            self.rebuild,
            partial(self.needs_rebuild, run),
            answering=self.answering,
            supervisor=ServiceSupervisor(members),
            evidence=self.diagnosis.evidence,
        )
        await change.carry_out(state)

    def rejoin_of(self, name: str, client: CoreClient) -> VolumeRejoin:
        member = self.seen[name].installed
        assert member is not None
        supervisor = EngineSupervisor({member.name: member})
        return ContainerRejoin(self.rebuild.members[member.name], client, supervisor)
