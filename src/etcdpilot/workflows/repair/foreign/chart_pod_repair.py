"""Repairs the pods of somebody else's StatefulSet, such as that of a Helm chart.

Their picture is complete only with the volumes. Reading them takes pods, so only `repair` does
that.
"""

from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from copy import replace

from etcdpilot.diagnosing.database.history_rules import answering_copies
from etcdpilot.diagnosing.pods.pod_faults import (
    PodAdviser,
    advisers_of,
    failing_pods,
    is_under_repair,
    needs_volumes,
)
from etcdpilot.diagnosing.pods.pod_rollouts import going_back
from etcdpilot.hosts.lock_on_host import held_anyway
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import NO_LOGIN
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import (
    NO_SAFE_REJOIN,
    Deed,
    ManualTask,
    Means,
    NextStep,
    Repair,
    RepairRequest,
    unless_circular,
)
from etcdpilot.model.repair_picture import Cure, MemberPicture, Move, Picture, Seat
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.histories import contested
from etcdpilot.model.reports.member_view import HostAccess, MemberView
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.pod_manager import InPods
from etcdpilot.model.state.member_state import Standing
from etcdpilot.observing.pods.pod_groups import workload_of
from etcdpilot.observing.pods.rollouts import awaiting_update, is_rolling
from etcdpilot.planning.repair.faults import INTERRUPTED
from etcdpilot.planning.repair.volumes import VolumeJoiner
from etcdpilot.state.directory import LockedState
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.over_pods import FoundPods
from etcdpilot.workflows.repair.chart_lock import chart_locked
from etcdpilot.workflows.repair.foreign.pod_volume_repair import ChartRepair, PodVolume
from etcdpilot.workflows.repair.foreign.volume_members import VolumeMembers, rebuild_for_rejoin
from etcdpilot.workflows.repair.plans_on_files import Confirm
from etcdpilot.workflows.repair.rebuild.rebuild_loop import rebuild_in_place
from etcdpilot.workflows.repair.rebuild.site import CHART
from etcdpilot.workflows.repair.repair_interface import Attempts, RepairRun

ROLLOUT = Finding.warning("POD-004", "cluster", "The rollout of its pods has not finished.")


async def chart_of(
    cluster: Cluster, diagnosis: Diagnosis, attempts: Attempts, run: RepairRun | None
) -> ChartMembers | None:
    """Return the `RepairPlatform` for a StatefulSet, or None if the members are not pods.

    For a `run` that is not dry, it reads their volumes if the findings call for that, a repair was
    interrupted, or the user restores a copy.
    """
    if not diagnosis.evidence.pods:
        return None
    chart = ChartMembers(cluster, diagnosis, attempts)
    chart.restores = bool(run and run.restores)
    lacks_pod = bool(chart.faults and failing_pods(diagnosis.evidence))
    if cluster.pods and (attempts.made or (lacks_pod and run and not run.dry_run)):
        chart.note_rollout(cluster.pods)
    if chart.needs_reading and run and cluster.pods and not run.dry_run:
        await chart.prepare(cluster.pods, run)
    return chart


def is_unusable(pod: PodAdviser, data: DataReport) -> bool:
    """Tell whether a pod must rejoin: a finding says so, or it fails and its data explains that."""
    is_bad = pod.blames_data or bool(data.damage) or data.has_no_write
    return pod.should_rejoin or (pod.is_suspect and is_bad)


class ChartMembers(VolumeMembers):
    """Is the `RepairPlatform` for the pods of somebody else's StatefulSet."""

    machine = "node"
    volumes: ChartRepair | None = None  # once they were read
    reports: Mapping[str, DataReport] = {}  # of the volumes that were read
    unusable: Collection[str] = ()
    rollout: Finding | None = None  # that goes on after a repair
    restores = False
    confirm_lease: Confirm = staticmethod(held_anyway)

    @property
    def needs_reading(self) -> bool:
        """Tell whether the pods' volumes must still be read before a repair can be chosen.

        They must if the findings call for it, a repair was interrupted, or the user restores a
        copy.
        """
        return self.volumes is None and (
            is_under_repair(self.diagnosis.evidence) or self.can_read() or self.restores
        )

    @property
    def manager(self) -> InPods:
        """Return what is known of the chart and its scripts."""
        manager = self.diagnosis.evidence.manager
        return manager if isinstance(manager, InPods) else InPods()

    @contextmanager
    def lock(self) -> Iterator[LockedState]:
        """Lock the volumes on this machine, and with a Lease for all other machines."""
        assert self.volumes is not None
        with super().lock() as state, chart_locked(self.volumes.found, state) as lease:
            self.confirm_lease = lease.confirm
            yield state

    def note_rollout(self, found: FoundPods) -> None:
        """Count a rollout of the StatefulSet as a fault, so that the repair waits for its end.

        The next pod may fail too, and one that is away may come back with a separate history. A
        rollout that a stuck pod has halted does not count.
        """
        evidence = self.diagnosis.evidence
        failing = (adviser.pod for adviser in advisers_of(evidence) if not adviser.works)
        if is_rolling(found.group) and not any(each.is_stuck(evidence.now) for each in failing):
            watch = found.kubectl.command.plus("rollout status {}", workload_of(found.pods[0].pod))
            self.rollout = replace(ROLLOUT, remedy=Remedy("Watch it:", watch))
            self.faults.append(self.rollout)
            self.facts = replace(self.facts, has_faults=True)

    def can_read(self) -> bool:
        """Tell whether the findings call for reading the volumes, and none is a missing login.

        Without a login, members that work may look as if they had no quorum.
        """
        has_login = all(each.rule != NO_LOGIN for each in self.faults)
        return has_login and needs_volumes(
            self.diagnosis.evidence, is_split=bool(self.picture.histories)
        )

    def can_rebuild(self) -> bool:
        """Tell whether a rebuild is called for, and the volumes were read and are all claims.

        It is called for by an unusable volume, separate histories, or a restore. It
        stops all pods, which would delete an emptyDir.
        """
        has_claims = self.volumes is not None and self.volumes.has_claims
        return has_claims and bool(self.unusable or self.picture.histories or self.restores)

    async def prepare(self, found: FoundPods, run: RepairRun, requested: str = "") -> None:
        """Read the volumes of the pods that do not work, and judge the members by them.

        `requested` is a member that the user wants to rejoin, whatever ails it. Nothing is read for
        an interrupted rebuild, separate histories or a restore: a rebuild reads all volumes by
        itself.
        """
        volumes = self.volumes = ChartRepair(found, run.tools_image)
        volumes.keep_helpers_for(run)
        self.namespace = found.kubectl.namespace
        self.data, note = volumes.members, found.group.repair_note
        if note:
            self.faults.append(INTERRUPTED)
        # A rebuild reads all volumes by itself.
        if note.isdecimal() or self.picture.histories or self.restores:
            self.facts = replace(self.facts, is_rebuilding=note.isdecimal())
            return
        advisers = advisers_of(self.diagnosis.evidence)
        waiting = awaiting_update(found.group)
        outdated = tuple(
            adviser.name for adviser in advisers if adviser.works and adviser.pod.name in waiting
        )
        leaving = (adviser.name for adviser in advisers if adviser.should_rejoin)
        self.about_to_stop = (*outdated[-1:], *leaving)
        run.user.tell("reading the volumes of the members that do not work", "… ")
        with self.lock():
            async with volumes.helping():
                suspects = {
                    adviser.pod.member: adviser
                    for adviser in advisers
                    if adviser.needs_reading or adviser.pod.member == requested
                }
                may_rebuild = bool(suspects) and not self.picture.has_quorum
                self.reports = await volumes.read([*suspects], may_rebuild=may_rebuild)
                self.unusable = {
                    name: data
                    for name, data in self.reports.items()
                    if name == requested or is_unusable(suspects[name], data)
                }
                if self.unusable and self.picture.has_quorum:
                    await self.compare(volumes, self.unusable)
                elif may_rebuild:
                    self.unusable = [*self.unusable, *await self.find_voteless(volumes)]
        self.judge_by_volumes()

    def judge_by_volumes(self) -> None:
        """Let the pods stand for the members, and only their volumes say whose data is unusable.

        The voters that have no pod count as members without data.
        """
        members = [self.view_of(adviser) for adviser in advisers_of(self.diagnosis.evidence)]
        missing = [f"member {at + 1}" for at in range(len(members), self.diagnosis.quorum.voters)]
        members += (MemberView(name, Seat.VOTER, Standing.UNSEEN) for name in missing)
        self.diagnosis = replace(self.diagnosis, members=tuple(members))
        self.facts = replace(
            self.facts,
            starts_itself=True,
            can_learn=self.manager.can_learn,
            unusable=(*self.unusable, *missing),
            has_faults=bool(self.faults),
        )

    async def find_voteless(self, volumes: ChartRepair) -> list[str]:
        """Name the members with sound data that were removed, or that raft keeps as learners.

        They must not count for a quorum. Their logs say so only now and then, and without a quorum
        no login succeeds. So this reads the other volumes: each database has those IDs.
        """
        sound = [name for name in self.data if name not in self.unusable]
        if len(sound) < 2 or not volumes.has_claims:
            return []
        unread = [name for name in sound if name not in self.reports]
        reports = {**self.reports, **await volumes.read(unread)}
        voteless: set[tuple[str, str]] = set()
        for data in reports.values():
            voteless.update((data.cluster_id, member_id) for member_id in data.removed_ids)
            if data.is_learner_by(reports.values()):
                voteless.add((data.cluster_id, data.member_id))
        return [
            name
            for name in sound
            if (reports[name].cluster_id, reports[name].member_id) in voteless
        ]

    async def compare(self, volumes: ChartRepair, unusable: dict[str, DataReport]) -> None:
        """Compare the unusable volumes with a working member, and add the result to the diagnosis.

        A quorum is no proof that the others have their writes.
        """
        async with self.cluster.open() as context:
            working, connection = self.quorum_of(context)[0], context.connection
            client = connection.client().at(connection.endpoints[working.name])
            judged = await volumes.judged_copies(client, working, unusable)
        serving, *copies = judged
        evidence = self.diagnosis.evidence
        self.facts = replace(self.facts, volume_copies=judged.only(copies))
        others = (
            copy
            for copy in answering_copies(evidence)
            if copy.name not in (serving.name, *unusable)
        )
        # Only one of them was read. Those with its leader have its log.
        others = (
            each.with_content(has_no_write=serving.has_no_write and each.leader == serving.leader)
            for each in others
        )
        evidence = replace(evidence, copies=contested(judged.only((serving, *others, *copies))))
        self.diagnosis = replace(self.diagnosis, evidence=evidence)

    def view_of(self, pod: PodAdviser) -> MemberView:
        """Return the view of one pod's member. It does not work if its volume is unusable."""
        name, evidence = pod.pod.member, self.diagnosis.evidence
        seat = Seat.OUT if self.diagnosis.quorum.holds else Seat.VOTER
        for entry in (member.entry for member in evidence.members if member.entry):
            if entry.name == name or entry.is_at(self.data[name].place.peer_urls):
                seat = Seat.LEARNER if entry.is_learner else Seat.VOTER
        standing = Standing.WORKING if pod.works and name not in self.unusable else Standing.DOWN
        return MemberView(name, seat, standing, pod.member, host=HostAccess.READ)

    @property
    def has_faults(self) -> bool:
        return self.needs_reading or super().has_faults

    def step_before_table(self) -> Repair | None:
        """Return the repair that `doctor` and a dry run name, which read no volume."""
        if not self.needs_reading:
            return None
        cause = next(iter(self.faults), INTERRUPTED)
        picture = replace(self.picture, can_learn=self.manager.can_learn)
        has_suspect = any(pod.needs_reading for pod in advisers_of(self.diagnosis.evidence))
        if (
            has_suspect
            and picture.bars_rejoin
            and self.manager.has_claims
            and not picture.histories
        ):
            return rebuild_for_rejoin(cause)
        return Repair.through(Means.DATA, cause, "Compare the volumes, and repair them")

    def promotions(self, cause: Finding, move: Move, picture: Picture) -> Iterator[NextStep]:
        if INTERRUPTED in self.faults:
            yield Repair.asking(INTERRUPTED, RepairRequest(Deed.PROMOTE), "Finish it")
        yield from super().promotions(cause, move, picture)

    def completions(self) -> Iterator[NextStep]:
        if INTERRUPTED in self.faults:
            yield Repair.through(Means.DATA, INTERRUPTED, "Finish it")

    def tasks(self, cause: Finding, idle: tuple[str, ...], picture: Picture) -> Iterator[NextStep]:
        if self.rollout:
            yield Repair.through(Means.DATA, self.rollout, "Wait for it")
        yield from super().tasks(cause, idle, picture)

    def task(self, fault: Finding) -> ManualTask:
        """Return the task for a fault, with what the volumes have shown.

        For a pod whose volume was read, advice to run `repair` gives way to a look at its log. A
        volume without damage is named, and beside a quorum also the command that lets its pod
        rejoin anyway.
        """
        evidence, reports = self.diagnosis.evidence, self.reports
        assert evidence.pods is not None
        versions = [each.version for each in reports.values()]  # no later look reads more
        back = going_back(evidence.pods, failing_pods(evidence), versions)
        sound = tuple(
            name
            for name, data in reports.items()
            if name not in self.unusable and data.has_wal and not data.damage
        )
        if fault.where in reports:
            pod = self.data[fault.where].place.host
            log = evidence.pods.kubectl.command.plus("logs {} --tail 50", pod)
            look = Remedy("Unless it is still starting, see its log:", log)
            fault = fault.reworded(unless_circular(fault.remedy, look))
        if not sound:
            return ManualTask(fault, Remedy(*self.hindrances(), super().task(fault).remedy, back))
        anyway = Remedy("To let it rejoin anyway:", Command("member replace {}", sound[0]))
        remedy = Remedy(
            f"No damage was found on the volume of {listed(sound)}.",
            back or super().task(fault).remedy,
            anyway if self.picture.has_quorum and not self.picture.bars_rejoin else None,
        )
        return ManualTask(fault, remedy)

    def hindrances(self) -> Iterator[str]:
        """Yield why no pod could rejoin: a volume was not checked, or too few others work."""
        for name, data in self.reports.items():
            if data.unchecked:
                yield f"The volume of {name} was not checked: {data.unchecked}."
        if self.unusable and self.picture.bars_rejoin:
            yield NO_SAFE_REJOIN
        others = self.picture.names(
            lambda member: not member.works and member.name not in self.unusable
        )
        if self.unusable and others:
            yield f"Bring back {listed(others)} before {listed(tuple(self.unusable))} can rejoin."

    def ways_to_rejoin(self, repair: Repair, member: MemberPicture) -> Iterator[NextStep]:
        """Yield the repair only if the member's volume was read, and found unusable."""
        if member.name in self.unusable:
            yield repair

    def volume_of(self, name: str) -> PodVolume:
        assert self.volumes is not None
        ends_last = self.manager.is_since_11 and self.volumes.has_claims
        return PodVolume(self.data[name], self.volumes.chart, ends_last)

    def joiner_of(self, name: str) -> VolumeJoiner:
        """Describe this pod's rejoin, on its claim or its emptyDir."""
        assert self.volumes is not None
        # If a learner passed the readiness probe, a rollout would delete a voter's emptyDir.
        prefers_voter = not (self.volumes.has_claims or self.picture.has_single_voter)
        can_learn = self.manager.can_learn and not prefers_voter
        urls = self.data[name].place.peer_urls
        return VolumeJoiner(name, urls, can_learn, keeps_volume=self.volumes.has_claims)

    async def carry_out(self, repair: Repair, run: RepairRun) -> None:
        """Make a repair, or wait for the rollout.

        A dry run only says that it would read the volumes.
        """
        if self.needs_reading:  # in a dry run
            return run.user.tell("Temporary pods will read the volumes. The plan depends on them.")
        if repair.cause == self.rollout and self.cluster.pods:
            working = [
                adviser.pod.name
                for adviser in advisers_of(self.diagnosis.evidence)
                if adviser.works
            ]
            volumes = ChartRepair(self.cluster.pods, "")
            volumes.keep_helpers_for(run)
            return await volumes.follow_rollout(run.user.tell, working)
        await super().carry_out(repair, run)

    async def change_volumes(self, repair: Repair, run: RepairRun, state: LockedState) -> None:
        """Let a pod rejoin, or rebuild the cluster, through temporary pods on the volumes.

        Then clear the note of the repair on the StatefulSet, and follow its rollout, except after a
        mere removal. The cure MEND takes only these last two steps.
        """
        volumes, cure = self.volumes, repair.move.cure
        assert volumes is not None
        await volumes.chart.require_lasting_claims()
        if not volumes.has_claims:
            volumes.require_safe_rollout()
        async with volumes.helping():
            if cure in (Cure.REJOIN, Cure.REMOVE):
                await self.rejoin(repair, run)
            elif cure is not Cure.MEND:
                volumes.chart.unusable = tuple(
                    volumes.members[each].place.host for each in self.unusable
                )
                volumes.chart.kills = self.may_be_killed
                async with volumes.stopping(run.user.tell):
                    must_rebuild = cure is Cure.REBUILD or volumes.chart.is_stopped
                    if must_rebuild or await volumes.has_unfinished_rebuild():
                        site = self.site(self.data, volumes.chart, CHART, run)
                        site.examined, site.confirm_lock = volumes.examined, self.confirm_lease
                        await rebuild_in_place(site, run, repair, state)
        await volumes.chart.mark(None)
        if cure is not Cure.REMOVE:
            await volumes.follow_rollout(run.user.tell, ())
        if repair.cause == INTERRUPTED:
            run.report.changes.append("finish the interrupted repair")
