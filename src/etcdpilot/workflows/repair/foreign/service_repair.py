"""Repairs the members that systemd, supervisord or the kubelet starts.

A rebuild stops and starts them through that manager, and changes only their data. So whoever has
installed them can run again afterwards.
"""

from collections.abc import Iterator, Sequence
from copy import replace
from itertools import chain

from etcdpilot.applying.nodes import ControlPlanes
from etcdpilot.diagnosing.cluster_state import CLUSTER
from etcdpilot.diagnosing.database.history_rules import answering_copies
from etcdpilot.diagnosing.wording.option_edits import target_of
from etcdpilot.hosts.data_directory.member_data import STAGING, MemberData
from etcdpilot.hosts.foreign.foreign_member import ForeignMember
from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.code_names import NO_LOGIN
from etcdpilot.model.edits import KubeadmEdit, MemberEdit, ServiceEdit
from etcdpilot.model.facts import Fix
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import ManualTask, Means, NextStep, Question, Repair
from etcdpilot.model.repair_picture import Cure, Move, Picture
from etcdpilot.model.reports.copies import CopyKind
from etcdpilot.model.reports.histories import strangers_among
from etcdpilot.model.reports.member_view import HostAccess, MemberView
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.member_state import Standing
from etcdpilot.model.state.rebuild_record import rebuild_record_of
from etcdpilot.observing.clock import SystemClock
from etcdpilot.planning.repair.classifier import may_recover
from etcdpilot.planning.repair.faults import cause_of
from etcdpilot.workflows.change.machine_locks import volumes_locked
from etcdpilot.workflows.change.member_locations import locate_member
from etcdpilot.workflows.repair.foreign.ending_old_members import OldMembers
from etcdpilot.workflows.repair.foreign.foreign_edits import edits_before_start
from etcdpilot.workflows.repair.foreign.foreign_members import ForeignMembers
from etcdpilot.workflows.repair.foreign.other_hosts import add_hosts, logins_for
from etcdpilot.workflows.repair.foreign.service_supervisor import ServiceSupervisor
from etcdpilot.workflows.repair.foreign.without_manager import steps_around_data_dir
from etcdpilot.workflows.repair.guesses import wording_of
from etcdpilot.workflows.repair.rebuild.rebuild_files import look
from etcdpilot.workflows.repair.rebuild.rebuild_loop import rebuild_in_place
from etcdpilot.workflows.repair.rebuild.site import SERVICES, RebuildSite
from etcdpilot.workflows.repair.repair_interface import RepairRun

INSTALLING = "etcdpilot installs members only with a cluster file. To write one, and use the hosts:"
LOOK_FURTHER = "Look at the hosts of the other members too, and repair them"


class ServiceMembers(ForeignMembers):
    """Is the `RepairPlatform` for members that systemd, supervisord or the kubelet starts."""

    async def prepare(self, run: RepairRun | None) -> None:
        """Prepare a possible rebuild, and note what only the hosts show.

        That is an interrupted rebuild, unrelated clusters, and old members that have returned.
        """
        installed = self.cluster.config.installed
        self.founders = tuple(filter(self.joins_rebuild, installed)) or installed
        self.data = {
            member.name: MemberData(member.machine.run, locate_member(member))
            for member in self.founders
        }
        self.new_hosts = run.new_hosts if run else []
        self.etcd_dir = run.adoption.etcd_dir if run else ""
        self.may_look_further = self.has_hosts and not (run and run.has_tried_other_hosts)
        if not self.has_hosts:
            return
        can_try = self.facts.has_start_to_try and not self.attempts.has_made(Cure.START)
        self.facts = replace(self.facts, asks_about_hosts=True, has_start_to_try=can_try)
        unswapped, evidence = await self.note_rebuild(), self.diagnosis.evidence
        if not (self.may_look_further or self.diagnosis.quorum.holds):
            self.note_strangers()
        if any(member.place not in unswapped for member in evidence.returned):
            copies = evidence.copies or answering_copies(evidence)
            present = tuple(copy for copy in copies if copy.kind is not CopyKind.RETURNED)
            self.facts = replace(self.facts, beside_old_members=present)

    def joins_rebuild(self, member: InstalledMember) -> bool:
        """Tell whether a rebuild includes this member: it does unless etcd has removed it.

        Such a member may have been meant to leave. If there are separate histories, it is included
        too.
        """
        target = target_of(member)
        own = (each for each in self.members if target.is_for(each.location))
        faults = chain.from_iterable(each.faults for each in own)
        was_removed = any(each.fault is StartFault.REMOVED for each in faults)
        return not was_removed or bool(self.picture.histories)

    async def note_rebuild(self) -> set[tuple[str, str]]:
        """Note an interrupted rebuild, and return the places of the members that await its swap.

        They have old data, but have not returned: the rebuild has read and blocked them.
        """
        if not any(STAGING in member.machine.names(member.data) for member in self.founders):
            return set()
        begun = {name: each for name, each in (await look(self.data)).items() if each.has_begun}
        waiting = {name for name, each in begun.items() if not each.is_done}
        self.facts = replace(self.facts, is_rebuilding=bool(begun), is_swapped=not waiting)
        return {(member.host, member.where) for member in self.founders if member.name in waiting}

    def note_strangers(self) -> None:
        """Note unrelated clusters, and count members at their addresses as unreachable.

        A member that was found on a host stays as it is.
        """
        self.strangers = strangers_among(self.diagnosis.evidence.copies)
        members = []
        for member in self.members:
            if not member.installed and self.peer_urls_of_strangers.intersection(member.peer_urls):
                member = replace(member, standing=Standing.SILENT, host=HostAccess.SILENT)
            members.append(member)
        self.diagnosis = replace(self.diagnosis, members=tuple(members))
        self.facts = replace(self.facts, strangers=tuple(each.name for each in self.strangers))

    @property
    def do_old_members_run(self) -> bool:
        """Tell whether a member runs with the data from before a rebuild."""
        return any(
            copy.runs and copy.kind is CopyKind.RETURNED for copy in self.diagnosis.evidence.copies
        )

    def last_word(self, step: NextStep | None, run: RepairRun | None) -> NextStep | None:
        return self.with_new_hosts(self.with_other_hosts(step))

    def with_other_hosts(self, step: NextStep | None) -> NextStep | None:
        """Replace a step by a try of the members' hosts that the user has not named.

        That happens once in a run, and only without a quorum, during a rebuild, or with separate
        histories or returned old members. A repair with a trial plan stays. So does a task if a
        failed member here has a known cause, unless the members are split.
        """
        picture = self.picture
        is_local = isinstance(step, Repair) and step.means is Means.PLAN
        is_split = picture.histories or self.diagnosis.evidence.returned
        concerns_all = is_split or picture.is_rebuilding or not picture.has_quorum
        if step is None or is_local or not (concerns_all and self.may_look_further):
            return step
        is_stuck = isinstance(step, ManualTask) and not is_split
        if is_stuck and any(member.faults for member in self.members):
            return step  # its cause is here
        if not self.unnamed_hosts():
            return step
        return Repair.through(Means.MORE_HOSTS, step.cause, LOOK_FURTHER)

    def unnamed_hosts(self) -> list[str]:
        """Return the SSH logins of the members' hosts that were not read, from their URLs."""
        evidence = self.diagnosis.evidence
        left_out = evidence.rebuilt.left_out if evidence.rebuilt else {}
        urls = [
            member.peer_urls for member in self.members if not member.installed and member.peer_urls
        ]
        urls += (
            (left_out[member.name],)
            for member in evidence.returned
            if member.name in left_out and not member.place
        )
        return logins_for(urls, self.cluster.config)

    def with_new_hosts(self, step: NextStep | None) -> NextStep | None:
        """Return the task to install left-out members on new hosts, once no other repair is left.

        Otherwise return the step as it is.
        """
        newcomers = {} if isinstance(step, Repair | Question) else self.newcomers()
        if not newcomers:
            return step
        what = f"The cluster was rebuilt without {listed(tuple(newcomers))}."
        adding = (Command("member add {} {}", name, host) for name, host in newcomers.items())
        remedy = self.after_adoption(INSTALLING, *adding)
        return ManualTask(Finding.error("CLU-002", CLUSTER, what), remedy)

    def places_new_hosts(self, move: Move) -> bool:
        """Tell whether the members that this rebuild leaves out can be installed after `adopt`."""
        return move.cure is not Cure.REPLACE_HOST and self.diagnosis.evidence.manager.can_be_adopted

    def newcomers(self) -> dict[str, str]:
        """Map the members that a rebuild has left out to the hosts of --new-host, in name order.

        The result is empty until all other members work, or if the cluster cannot be adopted.
        """
        is_ready = self.picture.has_quorum and all(
            member.is_well for member in self.picture.members
        )
        if not (self.new_hosts and is_ready and self.diagnosis.evidence.manager.can_be_adopted):
            return {}
        missing: set[str] = set()
        for record in filter(None, map(rebuild_record_of, self.founders)):
            missing.update(record.left_out)
        missing -= {member.name for member in self.members}
        return dict(zip(sorted(missing), self.new_hosts, strict=False))

    def endings(self, cause: Finding, names: tuple[str, ...]) -> Iterator[NextStep]:
        if len(self.old_members()) == len(names):
            yield Repair.through(Means.DATA, cause, "Stop the old members, and rename their data")

    def rebuilds(
        self, cause: Finding, lost: tuple[str, ...], picture: Picture
    ) -> Iterator[NextStep]:
        if self.renewal.is_needed and self.needs_other_certificates:
            return  # the new cluster could not form, so the renewal comes first
        if self.has_hosts and not picture.is_rebuilding:
            yield from self.obstacles(cause)
            yield Repair.through(Means.DATA, cause, "Rebuild it from the data that is left")

    def findings_that_start(self, member: MemberView) -> Iterator[Finding]:
        """Also yield a start for a static pod whose manifest was moved to /etc/kubernetes.

        That puts it back, with those of the control plane. It is a guess if its data was not seen.
        """
        yield from super().findings_that_start(member)
        manager = member.installed.manager if member.installed else None
        if not isinstance(manager, Kubeadm) or manager.parked in ("", Kubeadm.LOST):
            return
        target = target_of(member.location)
        edits: list[MemberEdit] = [
            ServiceEdit(target, target.where, is_guess=not member.data.has_wal)
        ]
        if manager.parked_programs:
            edits.append(KubeadmEdit(target))
        if self.can_make(edits):
            cause = cause_of(self.diagnosis, Move(Cure.START, (member.name,)))
            yield cause.with_fix(Fix(*edits))

    def obstacles(self, cause: Finding) -> Iterator[ManualTask]:
        """Yield the tasks that a person must settle before a rebuild stops any member.

        They are for members that only a person starts, and each member that cannot be rebuilt.
        """
        if not all(member.manager.can_start for member in self.founders):
            yield self.task(cause)
        for member in self.founders:
            if obstacle := why_not_rebuilt(member, self.founders):
                what = f"{member.name} on {member.machine.name} cannot be rebuilt: {obstacle}"
                yield ManualTask(cause, Remedy(what, THEN_AGAIN))

    def task(self, fault: Finding) -> ManualTask:
        """Return the task for a fault that `repair` cannot cure.

        It gets the steps of a rebuild by hand if only a person starts members, and too few have
        data for a quorum. It does not for separate histories, a missing login, or if a correction
        may bring the quorum back.
        """
        picture, evidence = self.picture, self.diagnosis.evidence
        is_unmanaged = any(not member.manager.can_start for member in evidence.installed)
        has_other_cause = (
            picture.histories or may_recover(picture, self.diagnosis) or fault.rule == NO_LOGIN
        )
        task = super().task(fault)
        read = {member.name for member in self.members if member.installed}
        is_enough = picture.has_quorum or picture.has_majority(
            lambda member: member.name in read and member.may_have_data
        )
        if is_enough or has_other_cause or not is_unmanaged:
            return task
        steps = steps_around_data_dir(self.members, evidence)
        return replace(task, remedy=Remedy(task.remedy, steps))

    def old_members(self) -> dict[str, InstalledMember]:
        """Return the members from before a rebuild that can be stopped, by the names of their
        copies.
        """
        installed = {
            (member.host, member.where): member for member in self.cluster.config.installed
        }
        old = {}
        for returned in self.diagnosis.evidence.returned:
            member = installed.get(returned.place) if returned.place else None
            if member and member.manager.can_start:
                old[returned.name] = member
        return old

    async def would_help(self, repair: Repair) -> bool:
        """Also refuse a removal if the later rejoin would restart a group of supervisord."""
        for member in self.members:
            if member.installed and member.name in repair.rejoining:
                edits = self.edits_before_rejoin(member.installed)
                await ForeignMember(member.installed).require_start_alone(edits)
        return await super().would_help(repair)

    async def carry_out(self, repair: Repair, run: RepairRun) -> None:
        """Make a repair: add hosts, end old members or rebuild.

        The base class makes the rest.
        """
        config = self.cluster.config
        if repair.means is Means.MORE_HOSTS:
            return await add_hosts(self.unnamed_hosts(), config, run)
        if repair.means is not Means.DATA:
            await super().carry_out(repair, run)
            return await self.wait_for_control_planes(repair, run)
        with volumes_locked(self.data) as state:
            if repair.move.cure is Cure.SET_ASIDE:
                return await self.end_of_old_members(run).carry_out(repair, state)
            await rebuild_in_place(await self.site_for(run), run, repair, state)
        run.report.is_rebuilt_in_place |= bool(run.report.unverified)

    async def wait_for_control_planes(self, repair: Repair, run: RepairRun) -> None:
        """Wait for the API servers that a repair has started, if enough members have data."""
        edits = self.renewal.by_kubeadm if repair.means is Means.RENEWAL else repair.member_edits
        targets = [edit.target for edit in edits if isinstance(edit, KubeadmEdit)]
        nodes = [x for x in self.founders if any(target.is_for(x) for target in targets)]
        if nodes and self.picture.can_have_quorum and not run.dry_run:
            run.user.tell("waiting for kube-apiserver", "… ")
            control_planes = ControlPlanes.beside((member.name, member) for member in nodes)
            if unchecked := await control_planes.wait(SystemClock()):
                run.user.tell(unchecked)

    async def site_for(self, run: RepairRun) -> RebuildSite:
        """Describe these services for a rebuild, and announce removals of `force-new-cluster`."""
        members, edits = {member.name: member for member in self.founders}, {}
        for name, member in members.items():
            await ForeignMember(member).require_start_alone(edits_before_start(member))
            if needed := edits_before_start(member):
                edits[name] = needed
                run.user.tell(wording_of(needed), "")
        supervisor = ServiceSupervisor(members, kills=self.may_be_killed)
        site = self.site(self.data, supervisor, SERVICES, run)
        nodes = ControlPlanes.beside(members.items())
        return replace(site, installed=members, control_planes=nodes, edits=edits)

    def end_of_old_members(self, run: RepairRun) -> OldMembers:
        """Prepare the change that stops the members from before a rebuild, and sets their data
        aside.

        They rejoin later, unless only their manager adds members, or others have their names now.
        """
        old, copies = self.old_members(), self.diagnosis.evidence.copies
        taken: set[str] = set()
        for copy in copies:
            if copy.kind is CopyKind.MEMBER:
                taken.update(entry.name for entry in copy.members)
        rejoining = [
            name
            for name, member in old.items()
            if member.name not in taken and not member.manager.owns_members
        ]
        return OldMembers(ServiceSupervisor(old), run, self.do_old_members_run, copies, rejoining)


def why_not_rebuilt(member: InstalledMember, everyone: Sequence[InstalledMember]) -> str:
    """Return why this member cannot take part in a rebuild and what to do, or an empty text."""
    manager = member.manager
    namesakes = [other for other in everyone if other.name == member.name and other is not member]
    if namesakes:
        hosts = tuple(other.machine.name for other in namesakes)
        return f"the member on {listed(hosts)} has the same name. Give each its own `name`, or name one host only once."
    if member.is_data_guessed or member.shares_data:
        return f"its data directory is not certain. Give it its own `data-dir` in {member.where}."
    if not manager.allows_repair:
        return "its data may not survive a stop. Put it on a volume."
    if isinstance(manager, Kubeadm) and manager.parked == Kubeadm.LOST:
        return "its manifest is missing. Put it back as /etc/kubernetes/etcd.yaml."
    if member.founds_cluster and not edits_before_start(member):
        return "it would leave the new cluster. Remove its option `force-new-cluster`."
    return ""
