"""Prepares a rebuild in place: has its source chosen, works out the new cluster, and asks."""

import asyncio
import posixpath
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from copy import replace
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from etcdpilot.backups.directory import DirectoryStore
from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.backups.save import save_to_store
from etcdpilot.files.scratch import scratch_folder
from etcdpilot.hosts.data_directory.data_mirror import DataMirror
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.consent import Consent
from etcdpilot.model.errors import ClusterFailed, Refused
from etcdpilot.model.losses import LossReport
from etcdpilot.model.lost_writes import Loss
from etcdpilot.model.next_step import (
    ACCEPT_LOSS,
    NO_SAFE_REJOIN,
    REBUILD,
    STOPS_CLUSTER,
    WITHOUT_AUTH,
    Option,
    Question,
    Repair,
    Topic,
)
from etcdpilot.model.reports.clearance import Clearance, accepts, open_topic
from etcdpilot.model.reports.copies import as_shown
from etcdpilot.model.reports.member_snapshots import is_snapshot_name
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.restore_record import Programs, RestoreSource
from etcdpilot.model.steps.step_facts import DataEffect
from etcdpilot.observing.clock import SystemClock
from etcdpilot.planning.checks.new_data import check_new_data, quota_to_set
from etcdpilot.planning.commands.restore_warnings import replacement_warning, way_to_missing_keys
from etcdpilot.planning.repair.source import SourceDecision, SourceWish, choose
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.backup.earlier_reading import EarlierReading
from etcdpilot.workflows.backup.losses import (
    offering_kept_copies,
)
from etcdpilot.workflows.backup.member_salvage import MemberSalvage, SalvageTerms
from etcdpilot.workflows.backup.source_choice import ChosenSource, choose_source
from etcdpilot.workflows.backup.survivors import SalvagedCopies, SalvageRequest, salvage_copies
from etcdpilot.workflows.context.copy_sites import CopySite
from etcdpilot.workflows.context.external import open_members
from etcdpilot.workflows.context.inventory import Inventory
from etcdpilot.workflows.context.loss_survey import LossSurvey
from etcdpilot.workflows.context.member_snapshots import add_member_snapshots, installed_places
from etcdpilot.workflows.context.stored_copies import add_folder
from etcdpilot.workflows.repair.interface import RepairRun
from etcdpilot.workflows.repair.rebuild.data_in_use import require_data_in_use
from etcdpilot.workflows.repair.rebuild.files import Disks, NewCluster
from etcdpilot.workflows.repair.rebuild.kept_files import FilesToPutBack, files_to_put_back
from etcdpilot.workflows.repair.rebuild.left_out_watch import LeftOutWatch
from etcdpilot.workflows.repair.rebuild.new_cluster import (
    AGAIN,
    first_revision,
    known_release,
    mates_in,
    new_data,
    new_members,
    require_one_cluster,
    require_wanted_snapshot,
    with_former_members,
)
from etcdpilot.workflows.repair.rebuild.site import RebuildSite

DELETE_HISTORY = ("--delete-history",)
WITHOUT_MATES = "The kept copy is of a cluster with {}. A rebuild does not bring that cluster back."


@dataclass(frozen=True)
class Choice:
    """Holds what was read, and the new cluster to which the user has consented."""

    survivors: SalvagedCopies
    new: NewCluster
    left_out: tuple[str, ...]
    stored: tuple[StoredMember, ...]  # the member list of the best data
    clients: Programs  # that the user must stop and start
    quota: str = ""  # the option that the user must set before the start, if the data needs one


@dataclass
class Chooser:
    """Chooses the data of one rebuild: before the stop, and again if it has changed by then.

    It remembers what was read, shown and answered, so that the second time costs little.
    """

    site: RebuildSite
    run: RepairRun
    repair: Repair
    work: Path
    stack: AsyncExitStack
    left_out: LeftOutWatch
    has_stopped: bool = False
    chosen: ChosenSource | None = None  # the last one
    answered_member: str | None = None  # whose history a person has chosen
    shown: list[Advice] = field(default_factory=list)
    answered: list[Option] = field(default_factory=list)  # by a person, in place of these options
    accepted: tuple[Loss, ...] = ()  # by those answers
    backup: BackupInput | None = None
    kept: FilesToPutBack | None = None  # that the member gets back, in place of a rebuild
    unread: set[str] = field(default_factory=set)  # members whose files may stay unread
    readings: dict[str, EarlierReading] = field(default_factory=dict)

    async def choose(self) -> Choice | None:
        """Read, decide, check and ask. Return None if no rebuild is needed any more."""
        site = self.site
        if not self.has_stopped:
            await require_data_in_use(site)
        survivors = await self.read()
        if not (self.has_stopped or await site.is_needed(survivors)):
            return None

        shown = self.chosen.loss if self.chosen else None
        chosen, source = await self.source_from(survivors)
        best = self.decision.member.name if self.decision.member else ""
        stored = survivors.member_list(best)
        peer_urls, left_out = new_members(site, survivors, best, source)
        if site.rules.is_one_directory and self.run.restores and self.backup:
            former, mates = mates_in(source, peer_urls)
            if not self.has_stopped:
                reading = (self.backup, mates, chosen, self.work)
                self.kept = await asyncio.to_thread(files_to_put_back, *reading)
            if not (self.kept or left_out):
                stored, left_out = former, mates
                if mates and not self.has_stopped:
                    self.run.user.tell(WITHOUT_MATES.format(listed(mates)))
        revision = first_revision(survivors, source, has_loss=bool(self.decision.lost))
        new = NewCluster(Path(source.path), self.work / "db", revision, peer_urls)
        new = replace(new, kept=self.kept, digest=source.sha256)
        new = replace(new, line=known_release(site, survivors))
        new = with_former_members(new, site, survivors, left_out, stored)
        self.require_restorable(source, new)

        data = new_data(site, survivors, source, peer_urls, has_backup=bool(self.run.backup))
        refusals, warnings = check_new_data(data, site.rules.without)
        if refusals:
            raise refusals[0].error
        self.run.show_loss(None if chosen.loss is shown else chosen.loss)
        for warning in (*warnings, await self.left_out.require_lost(left_out, stored)):
            if warning:
                self.run.user.tell(warning)
        if not self.has_stopped and "room" not in site.rules.without:
            await self.disks.require_room_for(new)

        plans = self.announcement(source)
        needs = self.consent_needed(survivors, left_out)
        if data.turns_auth_off:
            needs[WITHOUT_AUTH] = "This turns authentication off."
        self.ask(plans, needs, chosen.loss)
        return Choice(survivors, new, left_out, stored, data.clients, quota_to_set(data))

    @property
    def decision(self) -> SourceDecision:
        """Return the last decision. A rebuild that only has to be finished has an empty one."""
        return self.chosen.decision if self.chosen else SourceDecision()

    @property
    def named(self) -> str | None:
        """Return the member that a person or --member has named."""
        options = (*self.run.options, *self.repair.options)
        by_option = (str(each[1]) for each in options if each[0] == "--member")
        return self.answered_member or next(by_option, None)

    @property
    def source_name(self) -> str:
        """Name the user's backup, or else the member whose data is used."""
        return self.run.backup or (self.decision.member.name if self.decision.member else "")

    def way_to_use(self, kept_copy: str) -> Command:
        """Return the command that gives the cluster the data of this kept copy instead."""
        if self.run.verb == "repair":
            return AGAIN.plus("--rebuild --backup {}", kept_copy)
        return self.run.again.plus("{}", kept_copy)

    @property
    def disks(self) -> Disks:
        """Return the check of the room beside the members' data."""
        return Disks(self.site.members, self.run.backup or "", self.site.prune)

    @property
    def clearance(self) -> Clearance:
        """Return what the rebuild loses and what the user has allowed, for the gate to compare.

        A rebuild that only has to be finished has no loss.
        """
        by_option = ACCEPT_LOSS in (*self.run.options, *self.repair.options) or self.run.dry_run
        shown = None if by_option else self.accepted
        consent = replace(self.repair.consent, accepts_loss=True, shown_loss=shown)
        return Clearance(DataEffect.ABANDONS, self.decision.loss, consent)

    def discard_mirrors(self) -> None:
        """Delete the local copies of the members' files, once they are read for the last time."""
        for reading in self.readings.values():
            reading.mirror.discard()

    # Read.

    async def read(self) -> SalvagedCopies:
        """Read the data of all members and the user's backup, and return what can be salvaged.

        Unchanged files are fetched and read only once.
        """
        run, site, members = self.run, self.site, []
        terms, serving = SalvageTerms(StateFolder(self.work)), {x.name for x in site.answering}
        for number, (name, data) in enumerate(site.members.items()):
            evidence = next((each for each in site.examined if each.location == data.place), None)
            mirror = DataMirror(self.work / f"mirror-{number}")
            earlier = self.readings.setdefault(name, EarlierReading(mirror, evidence))
            if self.has_stopped:
                earlier.forget_process()
            data, runs = replace(data, mirror=earlier.mirror), name in site.running
            snapshot = self.snapshot_of if name in serving else None
            members.append(MemberSalvage(name, data, terms, snapshot, runs, earlier=earlier))
        members.sort(key=lambda member: member.name not in serving)
        if run.backup and self.backup is None:  # only once: its pod may be stopped later
            self.backup = await self.stack.enter_async_context(run.user.open_backup(run.backup))

        def tell(doing: str) -> None:
            run.user.tell(Remedy(doing), "… ")

        stored = partial(snapshots_on_hosts, site)
        request = SalvageRequest(members, terms, stored, tell, self.backup, self.named)
        survivors = await salvage_copies(request)
        self.require_copies(survivors)
        if run.restores and not self.has_stopped:  # nobody is asked about histories then
            require_one_cluster(site, survivors)
        return replace(survivors, served={x.name: x.revision or 0 for x in site.answering})

    def require_copies(self, survivors: SalvagedCopies) -> None:
        """Raise HostFailed if the files of a member cannot be copied, unless that is accepted.

        --accept-data-loss accepts it only at the first reading, so that the plan shows it.
        """
        if not self.has_stopped and ACCEPT_LOSS in self.run.options:
            self.unread = set(survivors.copy_errors)
        for name, error in survivors.copy_errors.items():
            if name not in self.unread:
                risk = f"To go on without the files of {name}, and lose any writes that only they have:"
                error.advice = Remedy(error.advice, risk, AGAIN.plus("--accept-data-loss"))
                raise error

    async def snapshot_of(self, name: str) -> Path:
        """Take a snapshot from a running member. After its stop, return the last one."""
        assert self.site.config is not None
        reading = self.readings[name]
        if not self.has_stopped:
            store = DirectoryStore(folder := self.work / "snapshots" / name)
            async with open_members(self.site.config) as (_, connection):
                if name not in connection.endpoints:
                    raise ClusterFailed(f"{name} is not in the member list.")
                saved = await save_to_store(connection, name, "etcd", store, SystemClock())
            reading.snapshot = folder / saved.manifest.snapshot_name
        if reading.snapshot is None:
            raise ClusterFailed(f"{name} is stopped.")
        return reading.snapshot

    # Decide.

    async def source_from(self, survivors: SalvagedCopies) -> tuple[ChosenSource, RestoreSource]:
        """Have the source chosen, show the copies, and return the choice with its snapshot.

        Ask first if the members have separate histories. Raise Refused if there is no data at all.
        """
        run, wish, shown = self.run, self.wish(survivors), self.chosen
        decision = choose(survivors, wish)
        if open_topic(decision.loss, self.repair.consent) is Topic.HISTORY:
            undecided = wish if decision.rivals else SourceWish(is_split=True)
            self.ask_history(await self.chosen_by(survivors, undecided, None))
        chosen = self.chosen = await self.chosen_by(survivors, self.wish(survivors), shown)
        decision, is_new = chosen.decision, shown is None or chosen.loss is not shown.loss
        if is_new:
            run.user.show_copies(chosen, None if decision.takes_file else decision.chosen)
        if decision.source is None:
            remedy = Remedy("If its disk is mounted, name a snapshot:", AGAIN.plus("--backup FILE"))
            refusal = Refused("No data of etcd can be salvaged.", remedy=remedy, code="REF-042")
            raise offering_kept_copies(refusal, chosen.loss)
        if is_new and ACCEPT_LOSS in run.options and not self.has_stopped:
            chosen.require_named_backup(way_to_name)
        return chosen, decision.source

    def wish(self, survivors: SalvagedCopies) -> SourceWish:
        """Return what the user has said about the source: the member to keep, or a snapshot.

        With --data-dir, or if it names the only member, --member is no choice of a source: it only
        says which member the data belongs to.
        """
        keeps, named = self.repair.consent.keeps, self.named
        if self.site.rules.is_one_directory or [*self.site.members] == [named]:
            named = None
        written = [survivor for survivor in survivors.members if not survivor.has_no_write]
        return SourceWish(
            named,
            keeps if named in keeps else (),
            is_split=len(written) > 1 and bool(keeps),
            file=survivors.base.name if survivors.base else "",
            prefers_file=self.site.rules.is_one_directory,
            insists=self.run.restores,
        )

    async def chosen_by(
        self, survivors: SalvagedCopies, wish: SourceWish, shown: ChosenSource | None
    ) -> ChosenSource:
        """Choose by this wish. The report of the loss also has the kept copies on these hosts."""
        members, sites = self.site.members, []
        for name, member in members.items():
            beside = (x.place.data for x in members.values() if x.place.host == member.place.host)
            sites.append(CopySite.at(member.run_script, replace(member.place, name=name), beside))
        is_by_path = self.site.rules.is_one_directory
        survey = LossSurvey(datetime.now(UTC), sites, refers_by_paths=is_by_path)
        if not self.has_stopped:
            # Members that answer may have a quorum only if they are apart, or if all is well.
            decision = choose(survivors, wish)
            may_serve = bool(decision.rivals or decision.given_up) or self.run.restores
            survey.may_serve = dict.fromkeys(
                self.site.running, may_serve or self.repair.stops_quorum
            )
        return await choose_source(
            survivors, wish, self.repair.consent, survey, self.way_to_use, shown
        )

    def ask_history(self, chosen: ChosenSource) -> None:
        """Show the members' diverged data, and ask whose is kept. The answer becomes this repair.

        Only members with writes are offered, unless none has any. The answer covers the writes of
        the others that were shown.
        """
        survivors = chosen.read
        self.run.user.show_copies(chosen, None)
        written = [survivor for survivor in survivors.members if not survivor.has_no_write]
        cause, shown = self.repair.cause, tuple(map(as_shown, written))
        choices = written or list(survivors.members)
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
            Question(cause, Topic.HISTORY, text, tuple(answers), code="CLU-002", loss=chosen.loss)
        )
        self.answered_member = self.repair.consent.keeps[0]

    # Ask.

    def require_restorable(self, source: RestoreSource, new: NewCluster) -> None:
        """Refuse what `restore` does not take unasked: no source, or a doubtful snapshot."""
        if self.run.verb != "restore" or self.has_stopped:
            return
        if self.backup is None:
            what = "The interrupted restore has not blocked all members, so it must begin again."
            remedy = Remedy("Name its backup:", Command("restore FILE", again=True))
            raise Refused(what, remedy=remedy, code="REF-011")
        require_wanted_snapshot(self.backup, source, new.former_ids, self.run.options)

    def announcement(self, source: RestoreSource) -> list[Advice]:
        """Say which data the members get. `restore` and `undo` say it as with a cluster file."""
        if self.run.verb == "repair" or self.kept:
            return [plan_text(tuple(self.site.members), source, self.kept)]
        warning = replacement_warning(source, "The present data is renamed, not deleted.")
        warnings: list[Advice] = [warning, *map(str, self.decision.v2_lost)]
        return [*warnings, way_to_missing_keys(source)] if self.site.answering else warnings

    def consent_needed(
        self, survivors: SalvagedCopies, left_out: tuple[str, ...]
    ) -> dict[Option, str]:
        """Return the options that this rebuild needs, each with a sentence about what it loses.

        Left-out members need --lost, or --rebuild with --data-dir. Several members need --rebuild,
        and known lost writes --accept-data-loss. Every rebuild drops the old revisions, but
        --delete-history is needed only for sound data and without any other reason, where the user
        would not expect that.
        """
        run, rules = self.run, self.site.rules
        needs: dict[Option, str] = {}
        for name in left_out:
            option = REBUILD if rules.is_one_directory else ("--lost", name)
            needs[option] = (
                f"The new cluster leaves out {listed(left_out)}. Writes that only they have are "
                "lost, and they must be stopped, and rejoin. If they can be started again, do that instead."
            )
        if run.verb != "repair":  # the one question of a restore covers all else
            return needs
        if self.repair.stops_quorum:
            needs[REBUILD] = f"{NO_SAFE_REJOIN} {STOPS_CLUSTER}"
        elif len(self.site.members) > 1 or rules.always_needs_option:
            needs[REBUILD] = "This makes a new cluster."
            if len(self.site.members) > 1 and not run.restores:
                needs[REBUILD] += " Writes that were only on the lost disks are gone."
        has_reason = needs or self.decision.lost or self.decision.doubts or survivors.damage
        if not (has_reason or run.backup or REBUILD in run.options):
            needs[DELETE_HISTORY] = (
                "No damage was found in the data, but its history cannot be kept."
            )
        if dropped := self.decision.loss.sentences:
            needs[ACCEPT_LOSS] = " ".join(dropped)
            if run.backup and rules.always_needs_option:  # who accepts that expects a new cluster
                del needs[REBUILD]
        return needs

    def ask(self, plans: list[Advice], needs: dict[Option, str], loss: LossReport) -> None:
        """Show the plan and its losses, and ask for the consent that the options have not given.

        Ask once, and again only if the data of the stopped members shows another loss.
        """
        for line in (*plans, *needs.values()):
            if line not in self.shown:
                self.shown.append(line)
                self.run.user.tell(Remedy(line))
        given, clearance = [*self.run.options, *self.repair.options, *self.answered], self.clearance
        if not accepts(clearance.consent, clearance.loss.writes):
            given = [option for option in given if option != ACCEPT_LOSS]
        is_answer = self.repair.options or self.repair.consent.keeps
        if is_answer and not (self.repair.consent.is_presumed or self.repair.stops_quorum):
            given.append(REBUILD)  # that answer was about a rebuild
        missing = tuple(each for each in needs if each not in given)
        if missing and not self.run.dry_run:
            answer = Repair(self.repair.cause, Remedy("Rebuild it:"), options=missing)
            topic = Topic.DATA_LOSS if self.site.rules.always_needs_option else Topic.CONSENT
            question = Question(answer.cause, topic, "This needs your consent.", (answer,))
            if ACCEPT_LOSS in missing:
                question = replace(question, topic=Topic.DATA_LOSS, code="REF-043")
            self.run.answer(replace(question, loss=loss))
            self.answered += missing
            self.accepted = self.decision.loss.writes


async def snapshots_on_hosts(site: RebuildSite, cluster_ids: set[str]) -> Inventory:
    """List the snapshots that k3s, RKE2 or the timers of etcdpilot have saved on the hosts."""
    stored = Inventory(tuple(sorted(cluster_ids)))
    places = await installed_places(site.config.installed if site.config else (), cluster_ids)
    await add_member_snapshots(stored, places, only_present=True)
    for member in site.members.values():
        place = member.place
        usual = place.data.endswith("/db/etcd") and f"{posixpath.dirname(place.data)}/snapshots"
        for folder in dict.fromkeys((usual, place.options.get("etcd-snapshot-dir"))):
            if folder:
                await add_folder(stored, member.run_script, folder, place.host)
    return stored


def way_to_name(snapshot: str) -> Remedy:
    """Advise how to name a snapshot on a host as the source."""
    if is_snapshot_name(snapshot):
        return Remedy(AGAIN.plus("--backup {}", snapshot))
    return Remedy("Copy it to this machine, and name it:", AGAIN.plus("--backup FILE"))


def plan_text(members: tuple[str, ...], source: RestoreSource, kept: FilesToPutBack | None) -> str:
    """Say which data the members get, and what that means for clients."""
    if kept is not None:
        return (
            f"{listed(members)} gets the files of {source.name} back, and returns to its cluster with "
            f"{listed(kept.mates)}. It serves once that has a quorum. The revision falls, so restart the clients."
        )
    return (
        f"{listed(members)} will be rebuilt from {source.name} at revision {source.revision}. "
        "Old revisions and alarms are dropped. The revision is raised, so clients must restart their watches."
    )


@asynccontextmanager
async def choosing(site: RebuildSite, run: RepairRun, repair: Repair) -> AsyncIterator[Chooser]:
    """Provide the chooser of one rebuild, and delete what it has read afterwards."""
    async with AsyncExitStack() as stack:
        work, watch = stack.enter_context(scratch_folder()), LeftOutWatch(site)
        stack.push_async_callback(watch.close)
        yield Chooser(site, run, repair, work, stack, watch)
