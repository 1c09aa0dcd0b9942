"""Makes a rebuild in place a change: chooses the data, gets the consent, and has it carried out."""

import re
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.files.scratch import scratch_folder
from etcdpilot.hosts.data_mirror import DataMirror
from etcdpilot.hosts.member_data import MemberData
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.consent import Consent
from etcdpilot.model.errors import HostFailed, Refused, StalePlanError
from etcdpilot.model.etcd.revisions import BUMP, revision_by_clock
from etcdpilot.model.knowledge import Known
from etcdpilot.model.losses import LossReport
from etcdpilot.model.next_step import (
    ACCEPT_LOSS,
    NO_SAFE_REJOIN,
    REBUILD,
    STOPS_CLUSTER,
    Option,
    Question,
    Repair,
    Topic,
)
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.clearance import Clearance, open_topic
from etcdpilot.model.reports.copies import as_shown
from etcdpilot.model.reports.starts import StartEvidence
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.restore_record import RestoreSource
from etcdpilot.model.steps.step_facts import DataEffect
from etcdpilot.model.steps.volume_steps import ChangeVolumes, VolumeAction
from etcdpilot.observing.restore_source import Terms, verify_source
from etcdpilot.planning.repair.source import SourceCandidates, SourceDecision, SourceWish, decide
from etcdpilot.state.directory import LockedState
from etcdpilot.state.given_up import note_given_up, note_place
from etcdpilot.state.records import GIVEN_UP
from etcdpilot.workflows.backup.given_up import given_up_by
from etcdpilot.workflows.backup.losses import (
    add_survivors,
    loss_by_decision,
    offering_kept_copies,
    with_kept_losses,
)
from etcdpilot.workflows.backup.recovery_refusals import require_same_choice
from etcdpilot.workflows.context.cluster_context import ClusterContext, with_lock
from etcdpilot.workflows.context.copy_sites import CopySite
from etcdpilot.workflows.context.loss_survey import LossSurvey
from etcdpilot.workflows.repair.earlier_reading import EarlierReading
from etcdpilot.workflows.repair.foreign_survivors import ForeignSurvivors
from etcdpilot.workflows.repair.going_back import must_go_back
from etcdpilot.workflows.repair.interface import RepairRun
from etcdpilot.workflows.repair.lost_hosts import ALL_HOSTS, REJOIN_INSTEAD, require_left_out_lost
from etcdpilot.workflows.repair.rebuild import NewCluster, Rebuild
from etcdpilot.workflows.repair.volume_change import context_for_files, follow, plan_for_files

AGAIN = Command("repair", again=True)
DELETE_HISTORY = ("--delete-history",)


def way_to_rebuild(kept_copy: str) -> Command:
    """Return the `repair` command that rebuilds the cluster from this kept copy."""
    return AGAIN.plus("--rebuild --backup {}", kept_copy)


def require_readable(source: RestoreSource, releases: Sequence[str]) -> None:
    """Refuse a backup of a newer minor release than any that the members are known to have run.

    It passes if either is unknown. A new cluster has the version 3.0 until its members agree.
    """
    minors = [int(each) for each in re.findall(r"\b3\.([1-9]\d*)", " ".join(releases))]
    own = re.match(r"3\.(\d+)", source.etcd)
    if own and minors and int(own[1]) > max(minors):
        raise Refused(
            f"{source.name} was written by etcd {own[0]}, but the members have 3.{max(minors)}.",
            why="An older etcd cannot start with data of a newer one, or it reads the data wrongly.",
            remedy="Pass an older backup. Or install that release, and try one start, so that its log shows it. "
            "With --data-dir, name an empty directory for that release.",
            code="I19",
        )


@dataclass
class RebuildChange:
    """Runs one rebuild in place: reads the members' data, chooses the source, asks, and takes the
    steps.
    """

    run: RepairRun
    repair: Repair
    rebuild: Rebuild
    is_needed: Callable[[ForeignSurvivors], Awaitable[bool]]  # still: reading and asking take long
    is_directory: bool = False  # the user has named the data, and stops and starts its member
    answering: tuple[str, ...] = ()  # members that run, although no lock of theirs can be seen
    left_out: tuple[str, ...] = ()
    stored: tuple[StoredMember, ...] = ()  # the member list of the best data
    shown: list[str] = field(default_factory=list)
    answered: list[Option] = field(default_factory=list)  # by a person, in place of these options
    has_stopped: bool = False
    backup: BackupInput | None = None
    topic: Topic = Topic.CONSENT  # of its question, unless writes are known to be lost
    decision: SourceDecision = field(default_factory=SourceDecision)
    examined: Sequence[StartEvidence] = ()  # by the diagnosis
    readings: dict[str, EarlierReading] = field(default_factory=dict)
    mirrors: dict[str, DataMirror] = field(default_factory=dict)

    async def carry_out(self, state: LockedState) -> None:
        """Plan the rebuild and take its steps.

        Then report whose data was replaced, and where it is kept.
        """
        context = self.context = context_for_files(state, self.take_and_record)
        self.state, report = state, self.run.report
        async with AsyncExitStack() as self.stack:
            self.work = self.stack.enter_context(scratch_folder())
            try:
                await follow(with_lock(context, state), self.plan, self.run, self.repair)
            finally:
                report.kept += self.rebuild.rescued
        report.unverified |= self.rebuild.written
        done = {
            each.action: each.members for each in context.done if isinstance(each, ChangeVolumes)
        }
        for name in done.get(VolumeAction.SWAP, ()):
            member = self.rebuild.members[name]
            report.changes.append(f"replace the data in {member.place.data}")
            if self.rebuild.before[name].files or self.rebuild.before[name].has_begun:
                report.kept.append((member.place.host, member.aside(self.rebuild.stamp)))

    async def plan(self, context: ClusterContext) -> Plan:
        """Return the plan of the rebuild, and give the gate its loss and the user's consent."""
        steps = await self.steps()
        is_resumed = bool(steps) and self.decision.source is None
        if is_resumed and self.run.named and not self.run.backup:
            require_same_choice(context.state, self.run.named)
            # If it began on another machine, this one has no record of its choice.
            self.run.user.tell("--member is not used: the interrupted rebuild has chosen its data.")
        context.clearance = self.clearance
        return plan_for_files(context, steps)

    @property
    def clearance(self) -> Clearance:
        """Return what the rebuild loses and what the user has allowed, for the gate to compare.

        A rebuild that only has to be finished has no loss.
        """
        given = (*self.run.options, *self.repair.options, *self.answered)
        consent = replace(
            self.repair.consent, accepts_loss=ACCEPT_LOSS in given or self.run.dry_run
        )
        return Clearance(DataEffect.ABANDONS, self.decision.loss, consent)

    async def steps(self) -> list[ChangeVolumes]:
        """Return the steps of the rebuild that are left. With --data-dir, there is no start."""
        self.rebuild.source = self.run.backup or ""
        steps = await self.rebuild.steps(self.choose)
        return [
            each for each in steps if not (self.is_directory and each.action is VolumeAction.START)
        ]

    async def take(self, step: ChangeVolumes) -> None:
        """Carry out one step of the rebuild.

        Before the stop, raise StalePlanError if the quorum has come back.
        """
        is_first = step.action in (VolumeAction.STOP, VolumeAction.STOP_NODES)
        if is_first and not await self.is_needed(self.survivors):
            raise StalePlanError("The cluster has a quorum again.")
        self.has_stopped = True
        await self.make(step.action)
        if is_first:  # the new database needs their room
            for mirror in self.mirrors.values():
                mirror.discard()

    async def take_and_record(self, step: ChangeVolumes) -> None:
        """Carry out one step, and record the data that it gives up, for the way back.

        What is given up is known once the stopped data is read, and its place after the swap.
        """
        if step.action is VolumeAction.STAGE:
            given_up = given_up_by(self.decision, self.survivors)
            note_given_up(self.state, given_up, datetime.now(UTC), judged=self.rebuild.members)
        try:
            await self.take(step)
        finally:
            if step.action is VolumeAction.SWAP:
                await self.note_places()

    def old_data_of(self, name: str) -> str:
        """Return the path on its host at which a member's old data is kept.

        That is the copy of its deleted files if one was saved, and otherwise where the swap moves
        its data.
        """
        member = self.rebuild.members[name]
        on_host = (path for host, path in self.rebuild.rescued if host == member.place.host)
        rescued = [each for each in on_host if each.startswith(member.aside(""))]
        return rescued[-1] if rescued else member.aside(self.rebuild.stamp)

    async def note_places(self) -> None:
        """Record where the given-up data is now, also if only some members have moved it."""
        rebuild = self.rebuild
        waiting = {each.member for each in self.state.read(GIVEN_UP) if not each.name}
        for name in waiting & rebuild.members.keys():
            with suppress(HostFailed):  # the run that finishes this one records it
                if (await rebuild.members[name].look()).has_moved_files:
                    note_place(self.state, name, self.old_data_of(name))

    async def make(self, action: VolumeAction) -> None:
        """Carry out this action on all members. Subclasses add their platform's work to it."""
        await self.rebuild.take(action)

    async def choose(self) -> NewCluster | None:
        """Read the data, choose the source, get the consent, and return the cluster to found.

        Return None if no rebuild is needed any more.
        """
        survivors = self.survivors = await self.read()
        if not (self.has_stopped or await self.is_needed(survivors)):
            return None
        source = await self.source_from(survivors)
        best = self.decision.member.name if self.decision.member else ""
        lost = self.decision.lost
        peer_urls = self.peer_urls(survivors, best, source)
        self.stored = survivors.member_list(best)
        await self.probe_left_out()
        self.ask(
            f"{listed(tuple(survivors.members))} will be rebuilt from {source.name} at revision {source.revision}. "
            "Old revisions and alarms are dropped. The revision is raised, so clients must restart their watches.",
            self.consent_needed(survivors),
        )
        copies = (*survivors.usable, *survivors.backups)
        revisions = [source.revision, *(copy.source.revision for copy in copies)]
        if lost:  # clients may have seen revisions that no copy has
            revisions.append(revision_by_clock(datetime.now(UTC)))
        return NewCluster(Path(source.path), self.work / "db", max(revisions) + BUMP, peer_urls)

    async def probe_left_out(self) -> None:
        """Raise Refused if a member that the rebuild leaves out still runs.

        Say what was not probed.
        """
        remedy = REJOIN_INSTEAD if self.is_directory else ALL_HOSTS
        if caution := await require_left_out_lost(self.rebuild, self.left_out, self.stored, remedy):
            self.run.user.tell(caution)

    def new_survivors(self) -> ForeignSurvivors:
        """Return an empty collector that will read the data of these members."""
        return ForeignSurvivors(self.mirrored_members(), self.work)

    def mirrored_members(self) -> dict[str, MemberData]:
        """Return the members with local mirrors, so that unchanged files are fetched only once."""
        members = {}
        for number, (name, member) in enumerate(self.rebuild.members.items()):
            mirror = self.mirrors.setdefault(name, DataMirror(self.work / f"mirror-{number}"))
            members[name] = replace(member, mirror=mirror)
        return members

    def earlier_readings(self) -> dict[str, EarlierReading]:
        """Return what was read from each member before, so that unchanged data is read once."""
        for name, member in self.rebuild.members.items():
            evidence = next((each for each in self.examined if each.location == member.place), None)
            reading = self.readings.setdefault(name, EarlierReading(evidence))
            if self.has_stopped:
                reading.forget_process()
        return self.readings

    async def read(self) -> ForeignSurvivors:
        """Read the data of all members and the user's backup, and return what can be salvaged.

        Raise HostFailed if the files of any member cannot be copied.
        """
        run, survivors = self.run, self.new_survivors()
        options = (*run.options, *self.repair.options)
        survivors.named = next(
            (str(option[1]) for option in options if option[0] == "--member"), None
        )
        if run.backup and self.backup is None:  # only once: its pod may be stopped later
            self.backup = await self.stack.enter_async_context(run.user.open_backup(run.backup))
        survivors.base, survivors.earlier = self.backup, self.earlier_readings()
        async for doing in survivors.gather():
            run.user.tell(Remedy(doing), "… ")
        for error in survivors.uncopied.values():
            raise error
        for index, survivor in enumerate(survivors.usable):
            runs = survivor.running or survivor.name in self.answering
            survivors.usable[index] = replace(survivor, running=runs)
        return survivors

    def consent_needed(self, survivors: ForeignSurvivors) -> dict[Option, str]:
        """Return the options that this rebuild needs, each with a sentence about what it loses.

        Left-out members need --lost, or --rebuild with --data-dir. Several members need --rebuild,
        and known lost writes --accept-data-loss. Every rebuild drops the old revisions, but
        --delete-history is needed only for sound data and without any other reason, where the user
        would not expect that.
        """
        needs: dict[Option, str] = {}
        for name in self.left_out:
            option = REBUILD if self.is_directory else ("--lost", name)
            needs[option] = (
                f"The new cluster leaves out {listed(self.left_out)}. Writes that only they have are "
                "lost, and they must be stopped, and rejoin. If they can be started again, do that instead."
            )
        if self.repair.stops_quorum:
            needs[REBUILD] = f"{NO_SAFE_REJOIN} {STOPS_CLUSTER}"
        elif len(survivors.members) > 1:
            needs[REBUILD] = "This makes a new cluster."
            if not self.insists_on_backup:
                needs[REBUILD] += " Writes that were only on the lost disks are gone."
        has_reason = needs or self.decision.lost or survivors.damage
        if not (has_reason or self.run.backup or REBUILD in self.run.options):
            needs[DELETE_HISTORY] = "The data is sound, but its history cannot be kept."
        if dropped := self.decision.loss.writes:
            needs[ACCEPT_LOSS] = " ".join(dropped)
        return needs

    @property
    def insists_on_backup(self) -> bool:
        """Tell whether --backup names a kept copy that is the source, whatever the members have."""
        return must_go_back(self.run)

    def candidates(self, survivors: ForeignSurvivors) -> SourceCandidates:
        """Return the copies of the data among which the source of the rebuild is chosen."""
        return survivors.candidates()

    def wish(self, survivors: ForeignSurvivors) -> SourceWish:
        """Return what the user has said about the source: the member to keep, or a snapshot.

        With --data-dir, or if it names the only member, --member is no choice of a source: it only
        says which member the data belongs to.
        """
        keeps, named = self.repair.consent.keeps, survivors.named
        if self.is_directory or [*survivors.members] == [named]:
            named = None
        written = [survivor for survivor in survivors.usable if not survivor.copy.has_no_write]
        return SourceWish(
            named,
            keeps if named in keeps else (),
            is_split=len(written) > 1 and bool(keeps),
            file=survivors.base.name if survivors.base else "",
            prefers_file=self.is_directory,
            insists=self.insists_on_backup,
        )

    async def loss_report(
        self, survivors: ForeignSurvivors, decision: SourceDecision
    ) -> LossReport:
        """Return the report of all copies of the data, and of what this decision would lose."""
        members, sites = self.rebuild.members, []
        for name, member in members.items():
            beside = (
                each.place.data for each in members.values() if each.place.host == member.place.host
            )
            sites.append(CopySite.at(member.run_script, replace(member.place, name=name), beside))
        survey = LossSurvey(datetime.now(UTC), sites)
        await add_survivors(survey, survivors)
        if not self.has_stopped:
            # Members that answer may have a quorum only if they are apart, or if all is well.
            may_serve = bool(decision.rivals or decision.given_up) or self.insists_on_backup
            may_serve |= self.repair.stops_quorum
            for name in survey.copies.keys() & self.answering:
                survey.add(replace(survey.copies[name], accepts_writes=may_serve))
        await survey.add_kept(None)
        if self.is_directory:
            survey.refer_by_paths()
        loss = await loss_by_decision(survey, survivors, decision, way_to_rebuild)
        is_limited = self.repair.consent.shown is not None and not decision.rivals
        return replace(loss, asks_again=is_limited)

    def ask_history(self, survivors: ForeignSurvivors) -> None:
        """Show the members' diverged data, and ask whose is kept. The answer becomes this repair.

        Only members with writes are offered, unless none has any. The answer covers the writes of
        the others that were shown.
        """
        self.run.user.show_copies(survivors, None)
        written = [survivor.copy for survivor in survivors.usable if not survivor.copy.has_no_write]
        cause, shown = self.repair.cause, tuple(map(as_shown, written))
        choices = written or [survivor.copy for survivor in survivors.usable]
        answers = []
        for copy in choices:
            remedy, options = (
                Remedy(f"To keep the data of {copy.name}:"),
                (("--member", copy.name),),
            )
            consent = Consent((copy.name,), shown)
            answers.append(Repair(cause, remedy, options=options, consent=consent))
        text = "The members have separate histories. Whose data is kept?"
        self.repair = self.run.answer(
            Question(
                cause, Topic.HISTORY, text, tuple(answers), code="CLU-002", loss=survivors.loss
            )
        )
        survivors.named = self.repair.consent.keeps[0]

    async def source_from(self, survivors: ForeignSurvivors) -> RestoreSource:
        """Decide which copy the cluster is rebuilt from, show the loss, and return its snapshot.

        Ask first if the members have separate histories. Raise Refused if there is no data at all.
        """
        candidates = self.candidates(survivors)
        decision = decide(candidates, self.wish(survivors))
        if open_topic(decision.loss, self.repair.consent) is Topic.HISTORY:
            choice = SourceDecision(rivals=decision.rivals or tuple(survivors.usable))
            survivors.loss = await self.loss_report(survivors, choice)
            self.ask_history(survivors)
            decision = decide(candidates, self.wish(survivors))
        survivors.keep_only(decision)
        survivors.given_up = {}  # their data is set aside where it is
        file = survivors.base
        if decision.takes_file and file:
            terms = Terms(manifest=file.manifest, without_checksum=True)
            source = await verify_source(file.path, file.name, terms, survivors.floor)
            decision = decision.with_file(source)
            if self.insists_on_backup:  # each write until the stop would make it a new question
                decision = replace(decision, lost=decision.lost[:1])
        is_new_loss = decision.loss.writes != self.decision.loss.writes
        self.decision = decision
        if is_new_loss or not self.shown or decision.source is None:
            survivors.loss = await self.loss_report(survivors, decision)
            self.decision = with_kept_losses(decision, survivors.loss)
            self.run.user.show_copies(survivors, None if decision.takes_file else decision.chosen)
        if decision.source is None:
            remedy = Remedy("If its disk is mounted, name a snapshot:", AGAIN.plus("--backup FILE"))
            refusal = Refused("No data of etcd can be salvaged.", remedy=remedy, code="REF-042")
            assert survivors.loss is not None
            raise offering_kept_copies(refusal, survivors.loss)
        if self.run.backup:
            require_readable(decision.source, self.known_releases(survivors))
        self.run.show_loss(survivors.loss)
        return decision.source

    def known_releases(self, survivors: ForeignSurvivors) -> list[str]:
        """Return the releases that the members have run, by their data and their logs."""
        logs = (each.log.value for each in self.examined if isinstance(each.log, Known))
        reports = (report for _, report in survivors.reports.values())
        return [*(each.version for each in reports), *(each.version for each in logs)]

    def peer_urls(
        self, survivors: ForeignSurvivors, best: str, source: RestoreSource
    ) -> dict[str, tuple[str, ...]]:
        """Return the peer URLs of each new member, the `best` one first, and note who is left out.

        They come from the member list in the data. The member's options count if it is not listed,
        or if the rebuild trusts them. The list of a backup is read only if there is no other list
        and no options: it may be of another cluster. Raise Refused if nothing shows a member's URL.
        """
        members = self.rebuild.members
        stored = survivors.member_list(best)
        if not stored and not any(member.place.where for member in members.values()):
            with BoltFile.open(Path(source.path)) as database:
                stored = read_tables(database).members
        unlisted = () if stored else self.rebuild.other_founders()
        peer_urls = {}
        for name in sorted(members, key=lambda each: each != best):
            is_alone = len(members) == 1 or (name == best and len(stored) == 1)
            entry = survivors.entry_of(members[name], stored, is_alone=is_alone)
            if entry is None and not members[name].place.where:
                commands = (AGAIN.option("--member", each.name) for each in stored)
                remedy = Remedy(
                    "Name the member, or pass a snapshot of it with --backup.", *commands
                )
                raise Refused("The data does not show its peer URL.", remedy=remedy, code="REF-001")
            known = entry if entry and not self.rebuild.trusts_options else members[name].place
            peer_urls[name] = known.peer_urls
            stored = tuple(each for each in stored if each != entry)
        self.left_out = unlisted or tuple(each.name or f"{each.id:x}" for each in stored)
        return peer_urls

    def ask(self, plan: str, needs: dict[Option, str]) -> None:
        """Show the plan and its losses, and ask for the consent that the options have not given.

        Ask once, and again only if the data of the stopped members shows another loss.
        """
        unasked = [option for option, loss in needs.items() if loss not in self.shown]
        for line in (plan, *needs.values()):
            if line not in self.shown:
                self.shown.append(line)
                self.run.user.tell(Remedy(line))
        given = [*self.run.options, *self.repair.options]
        is_answer = self.repair.options or self.repair.consent.keeps
        if is_answer and not (self.repair.consent.is_presumed or self.repair.stops_quorum):
            given.append(REBUILD)  # that answer was about a rebuild
        missing = tuple(each for each in unasked if each not in given)
        if missing and not self.run.dry_run:
            answer = Repair(self.repair.cause, Remedy("Rebuild it:"), options=missing)
            question = Question(answer.cause, self.topic, "This needs your consent.", (answer,))
            if ACCEPT_LOSS in missing:
                question = replace(question, topic=Topic.DATA_LOSS, code="REF-043")
            self.run.answer(replace(question, loss=self.survivors.loss))
            self.answered += missing
