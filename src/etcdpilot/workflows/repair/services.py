"""Is the platform of a repair for members that systemd, supervisord or the kubelet starts.

A rebuild stops and starts them through that manager, and changes only their data. So whoever has
installed them can run again afterwards.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial

from etcdpilot.diagnosing.cluster_state import CLUSTER
from etcdpilot.diagnosing.histories import answering_copies
from etcdpilot.diagnosing.option_edits import target_of
from etcdpilot.hosts.member_data import STAGING, MemberData
from etcdpilot.model.advice import Remedy
from etcdpilot.model.codes.names import DISK_FAULT, NO_LOGIN
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import NEW_HOST, ManualTask, Means, NextStep, Question, Repair
from etcdpilot.model.repair_picture import Cure, Move, Picture, Seat
from etcdpilot.model.reports.certificate_rows import is_blocking
from etcdpilot.model.reports.copies import CopyKind
from etcdpilot.model.reports.histories import strangers_among
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.rebuild_record import rebuild_record_of
from etcdpilot.planning.repair.classifier import may_recover
from etcdpilot.planning.repair.symptoms import (
    ClusterSymptoms,
    MemberSymptoms,
    PlatformTraits,
    ReturnedCluster,
)
from etcdpilot.workflows.change.failed_starts import question_about
from etcdpilot.workflows.repair.adoption import adopt, by_adoption
from etcdpilot.workflows.repair.foreign_members import ForeignMembers, edits_before_start
from etcdpilot.workflows.repair.guesses import wording_of
from etcdpilot.workflows.repair.interface import RepairRun
from etcdpilot.workflows.repair.old_members import OldMembers
from etcdpilot.workflows.repair.other_hosts import add_hosts, logins_for
from etcdpilot.workflows.repair.rebuild import Rebuild
from etcdpilot.workflows.repair.service_rebuild import ServiceRebuild
from etcdpilot.workflows.repair.service_supervisor import ServiceSupervisor
from etcdpilot.workflows.repair.symptoms import INTERRUPTED, cause_of
from etcdpilot.workflows.repair.volume_change import volumes_locked
from etcdpilot.workflows.repair.without_manager import steps_around_data_dir

LOOK_FURTHER = "Look at the hosts of the other members too, and repair them"


class ServiceMembers(ForeignMembers):
    async def complete_symptoms(self, run: RepairRun | None) -> None:
        installed = self.cluster.config.installed
        self.founders = tuple(filter(self.belongs, installed)) or installed
        by_name = {each.name: each for each in self.founders}
        self.supervisor = ServiceSupervisor(by_name, kills=self.may_be_killed)
        data = {x.name: MemberData(x.machine.run, question_about(x)) for x in self.founders}
        self.rebuild = Rebuild(data, self.supervisor)
        options = run.options if run else ()
        self.new_hosts = [str(each[1]) for each in options if each[0] == NEW_HOST[0]]
        self.may_look_further = self.has_hosts and not (run and run.has_tried_other_hosts)
        if not self.has_hosts:
            return
        has_started = self.attempts.has_made(Cure.START)
        self.symptoms = replace(
            self.symptoms,
            traits=PlatformTraits(asks_about_hosts=True),
            has_start_to_try=self.symptoms.has_start_to_try and not has_started,
        )
        unswapped = await self.note_rebuild()
        if not (self.may_look_further or self.symptoms.has_quorum):
            self.note_strangers()
        if any(each.place not in unswapped for each in self.diagnosis.evidence.returned):
            self.note_old_members()

    def belongs(self, member: InstalledMember) -> bool:
        """Tell whether a rebuild includes it. One that was removed may have been meant to leave."""
        target = target_of(member)
        own = (x.failed for x in self.members if x.failed and target.is_for(x.failed.asked))
        was_removed = any(fault.fault is StartFault.REMOVED for x in own for fault in x.faults)
        return not was_removed or bool(self.picture.histories)

    async def note_rebuild(self) -> set[tuple[str, str]]:
        """Note an interrupted rebuild, and return the places of the members that await its swap.

        They have old data, but have not returned: the rebuild has read and blocked them.
        """
        if not any(STAGING in each.machine.names(each.data) for each in self.founders):
            return set()
        begun = {name: x for name, x in (await self.rebuild.look()).items() if x.has_begun}
        waiting = {name for name, each in begun.items() if not each.is_done}
        self.symptoms = replace(self.symptoms, is_rebuilding=bool(begun), is_swapped=not waiting)
        return {(each.host, each.where) for each in self.founders if each.name in waiting}

    def note_strangers(self) -> None:
        """Note unrelated clusters, and that the members whose addresses they have are not there."""
        self.strangers = strangers_among(self.diagnosis.evidence.copies)
        urls = self.rebuild.foreign_urls = self.peer_urls_of_strangers
        gone = {x.name for x in self.members if not x.installed and urls.intersection(x.peer_urls)}
        members = (
            replace(each, works=False, is_unreachable=True) if each.name in gone else each
            for each in self.symptoms.members
        )
        names = tuple(each.name for each in self.strangers)
        self.symptoms = replace(self.symptoms, members=tuple(members), strangers=names)

    def note_old_members(self) -> None:
        """Describe only the copies, because the member list may be that of the old cluster."""
        evidence = self.diagnosis.evidence
        copies = evidence.copies or answering_copies(evidence)
        present = [each for each in copies if each.kind is not CopyKind.RETURNED]
        members = [MemberSymptoms(x.name, Seat.OUT, is_superseded=True) for x in evidence.returned]
        members += (MemberSymptoms(x.name, Seat.VOTER, works=bool(x.leader)) for x in present)
        first = evidence.rebuilt.revision if evidence.rebuilt else 0
        returned = ReturnedCluster(
            runs=self.do_old_members_run,
            serves=any(each.has_leader for each in evidence.returned),
            is_new_one_used=any((each.revision or 0) > first for each in present),
        )
        self.symptoms = ClusterSymptoms(
            tuple(members),
            has_quorum=any(each.leader for each in present),
            histories=self.picture.histories,
            returned=returned,
        )

    @property
    def do_old_members_run(self) -> bool:
        return any(x.runs and x.kind is CopyKind.RETURNED for x in self.diagnosis.evidence.copies)

    def with_other_hosts(self, step: NextStep | None) -> NextStep | None:
        """Before a question, a rebuild or giving up, try the hosts that the user has not named."""
        picture = self.picture
        is_local = isinstance(step, Repair) and step.means is Means.PLAN
        is_split = picture.histories or self.diagnosis.evidence.returned
        concerns_all = is_split or picture.is_rebuilding or not picture.has_quorum
        if step is None or is_local or not (concerns_all and self.may_look_further):
            return step
        is_stuck = isinstance(step, ManualTask) and not is_split
        if is_stuck and any(each.failed and each.failed.faults for each in self.members):
            return step  # its cause is here
        if not self.unnamed_hosts():
            return step
        return Repair.through(Means.MORE_HOSTS, step.cause, LOOK_FURTHER)

    def unnamed_hosts(self) -> list[str]:
        evidence = self.diagnosis.evidence
        left_out = evidence.rebuilt.left_out if evidence.rebuilt else {}
        urls = [each.peer_urls for each in self.members if not each.installed and each.peer_urls]
        urls += (
            (left_out[x.name],) for x in evidence.returned if x.name in left_out and not x.place
        )
        return logins_for(urls, self.cluster.config)

    def with_new_hosts(self, step: NextStep | None) -> NextStep | None:
        """At last, install the members that a rebuild has left out. Only an adoption can."""
        if isinstance(step, Repair | Question) or not (names := tuple(self.newcomers())):
            return step
        what = f"The cluster was rebuilt without {listed(names)}."
        return by_adoption(Finding.error("CLU-002", CLUSTER, what))

    def newcomers(self) -> dict[str, str]:
        is_ready = self.picture.has_quorum and all(each.is_well for each in self.picture.members)
        if not (self.new_hosts and is_ready and self.diagnosis.evidence.manager.can_be_adopted):
            return {}
        records = filter(None, map(rebuild_record_of, self.founders))
        missing = {name for x in records for name in x.left_out} - {x.name for x in self.members}
        return dict(zip(sorted(missing), self.new_hosts, strict=False))

    def candidates_for(self, move: Move, picture: Picture) -> Iterator[NextStep]:
        cause = cause_of(self.diagnosis, move)
        match move.cure:
            case Cure.FINISH_REBUILD:
                yield Repair.through(Means.DATA, INTERRUPTED, "Finish it")
            case Cure.REBUILD if self.needs_adoption:
                yield from self.adopting(cause)
            case Cure.REBUILD if self.has_hosts and not picture.is_rebuilding:
                yield from self.obstacles(cause)
                yield Repair.through(Means.DATA, cause, "Rebuild it from the data that is left")
            case Cure.SET_ASIDE if len(self.old_members()) == len(move.members):
                yield Repair.through(
                    Means.DATA, cause, "Stop the old members, and rename their data"
                )
            case _:
                yield from super().candidates_for(move, picture)

    @property
    def needs_adoption(self) -> bool:
        """Tell whether the new cluster needs certificates that cannot be issued in place."""
        has_moved = self.symptoms.has_moved
        lacks_certificates = any(map(is_blocking, self.faults)) or (has_moved and self.leaves)
        can_issue = self.leaves and self.cluster.ca_key
        return self.has_files and bool(lacks_certificates) and not can_issue

    def obstacles(self, cause: Finding) -> Iterator[ManualTask]:
        """Yield what a person must settle before any member is stopped."""
        if any(each.unmounted for each in self.diagnosis.evidence.starts):
            yield self.task(next((x for x in self.faults if x.rule == DISK_FAULT), cause))
        if not all(each.manager.can_start for each in self.founders):
            yield self.task(cause)
        for member in self.founders:
            if obstacle := why_not_rebuilt(member, self.founders):
                what = f"{member.name} on {member.machine.name} cannot be rebuilt: {obstacle}"
                yield ManualTask(cause, Remedy(what, "Then run this again."))

    def task(self, fault: Finding) -> ManualTask:
        picture, evidence = self.picture, self.diagnosis.evidence
        is_unmanaged = any(not each.manager.can_start for each in evidence.installed)
        has_other_cause = (
            picture.histories or may_recover(picture, self.symptoms) or fault.rule == NO_LOGIN
        )
        task = super().task(fault)
        sound = {
            each.name for each in self.members if each.installed and each.picture.may_have_data
        }
        is_enough = picture.has_quorum or picture.has_majority(lambda each: each.name in sound)
        if is_enough or has_other_cause or not is_unmanaged:
            return task
        steps = steps_around_data_dir(self.members, evidence)
        return replace(task, remedy=Remedy(task.remedy, steps))

    def old_members(self) -> dict[str, InstalledMember]:
        """Return those whose hosts were read, by the names of their copies."""
        installed = {(each.host, each.where): each for each in self.cluster.config.installed}
        found = (
            (each.name, each.place and installed.get(each.place))
            for each in self.diagnosis.evidence.returned
        )
        return {name: each for name, each in found if each and each.manager.can_start}

    async def carry_out(self, repair: Repair, run: RepairRun) -> None:
        config = self.cluster.config
        if repair.means is Means.MORE_HOSTS:
            return await add_hosts(self.unnamed_hosts(), config, run)
        if repair.means is Means.ADOPTION and (newcomers := self.newcomers()):
            return await adopt(self.diagnosis.evidence, repair.cause, run, newcomers.items())
        if repair.means is not Means.DATA:
            return await super().carry_out(repair, run)
        with volumes_locked(self.rebuild, None) as state:
            if repair.move.cure is Cure.SET_ASIDE:
                return await self.end_of_old_members(run).carry_out(repair, state)
            await self.rebuild_for(repair, run).carry_out(state)

    def rebuild_for(self, repair: Repair, run: RepairRun) -> ServiceRebuild:
        edits = {x.name: own for x in self.founders if (own := edits_before_start(x))}
        for each in edits.values():
            run.user.tell(wording_of(each), "")
        return ServiceRebuild(
            run,
            repair,
            self.rebuild,
            partial(self.needs_rebuild, run),
            answering=self.answering,
            supervisor=self.supervisor,
            config=self.cluster.config,
            evidence=self.diagnosis.evidence,
            edits=edits,
        )

    def end_of_old_members(self, run: RepairRun) -> OldMembers:
        """They rejoin, unless only their manager adds members, or others have their names now."""
        old, copies = self.old_members(), self.diagnosis.evidence.copies
        taken = {x.name for each in copies if each.kind is CopyKind.MEMBER for x in each.members}
        rejoining = [x for x in old if old[x].name not in taken and not old[x].manager.owns_members]
        return OldMembers(ServiceSupervisor(old), run, self.do_old_members_run, copies, rejoining)


def why_not_rebuilt(member: InstalledMember, everyone: Sequence[InstalledMember]) -> str:
    """Return the reason and its cure, or an empty text."""
    manager = member.manager
    if twins := tuple(
        x.machine.name for x in everyone if x.name == member.name and x is not member
    ):
        return f"the member on {listed(twins)} has the same name. Give each its own `name`, or name one host only once."
    if member.is_data_guessed or member.shares_data:
        return f"its data directory is not certain. Give it its own `data-dir` in {member.where}."
    if not manager.allows_repair:
        return "its data may not survive a stop. Put it on a volume."
    if isinstance(manager, Kubeadm) and manager.parked == Kubeadm.LOST:
        return "its manifest is missing. Put it back as /etc/kubernetes/etcd.yaml."
    if member.founds_cluster and not edits_before_start(member):
        return "it would leave the new cluster. Remove its option `force-new-cluster`."
    return ""
