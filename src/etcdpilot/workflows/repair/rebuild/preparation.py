"""Prepares a rebuild in place: works out the new cluster for the chosen data, and asks."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.files.scratch import scratch_folder
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.code_names import WOULD_LOSE_WRITES
from etcdpilot.model.consent import Consent
from etcdpilot.model.errors import Refused
from etcdpilot.model.losses import LossReport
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
from etcdpilot.model.reports.member_snapshots import is_snapshot_name
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.restore_record import Programs, RestoreSource
from etcdpilot.planning.checks.new_data import check_new_data, quota_to_set
from etcdpilot.planning.commands.restore_warnings import replacement_warning, way_to_missing_keys
from etcdpilot.workflows.backup.source_choice import SourceChooser
from etcdpilot.workflows.backup.survivors import SalvagedCopies
from etcdpilot.workflows.repair.rebuild.kept_files import FilesToPutBack, files_to_put_back
from etcdpilot.workflows.repair.rebuild.left_out_watch import LeftOutWatch
from etcdpilot.workflows.repair.rebuild.rebuild_files import Disks, NewCluster
from etcdpilot.workflows.repair.rebuild.rebuilt_cluster import (
    AGAIN,
    first_revision,
    known_release,
    mates_in,
    new_data,
    new_members,
    require_wanted_snapshot,
    with_former_members,
)
from etcdpilot.workflows.repair.rebuild.site import RebuildSite
from etcdpilot.workflows.repair.rebuild.survivor_files import SurvivorFiles
from etcdpilot.workflows.repair.repair_interface import RepairRun
from etcdpilot.workflows.repair.step_finder import late_question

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
class Preparation:
    """Prepares one rebuild: before the stop, and again if the data has changed by then.

    It remembers what was shown and answered, so that only a further loss is asked about.
    """

    site: RebuildSite
    run: RepairRun
    repair: Repair
    files: SurvivorFiles
    source: SourceChooser
    left_out: LeftOutWatch
    shown: list[Advice] = field(default_factory=list)
    answered: list[Option] = field(default_factory=list)  # by a person, in place of these options
    kept: FilesToPutBack | None = None  # that the member gets back, in place of a rebuild

    async def choose(self) -> Choice | None:
        """Have the source chosen, check it, and ask. Return None if no rebuild is needed."""
        site, files, earlier = self.site, self.files, self.source.chosen
        chosen = await self.source.choose(files)
        if chosen is None:
            return None
        survivors, decision, source = chosen.read, chosen.decision, chosen.decision.source
        assert source is not None
        best = decision.member.name if decision.member else ""
        stored = survivors.member_list(best)
        peer_urls, left_out = new_members(site, survivors, best, source)
        if site.rules.is_one_directory and self.run.restores and files.backup:
            former, mates = mates_in(source, peer_urls)
            if not files.has_stopped:
                reading = (files.backup, mates, chosen, files.work)
                self.kept = await asyncio.to_thread(files_to_put_back, *reading)
            if not (self.kept or left_out):
                stored, left_out = former, mates
                if mates and not files.has_stopped:
                    self.run.user.tell(WITHOUT_MATES.format(listed(mates)))
        revision = first_revision(survivors, source, has_loss=bool(decision.lost))
        new = NewCluster(Path(source.path), files.work / "db", revision, peer_urls)
        new = replace(new, kept=self.kept, digest=source.sha256)
        new = replace(new, line=known_release(site, survivors))
        new = with_former_members(new, site, survivors, left_out, stored)
        self.require_restorable(source, new)

        data = new_data(site, survivors, source, peer_urls, has_backup=bool(self.run.backup))
        refusals, warnings = check_new_data(data, site.rules.without)
        if refusals:
            raise refusals[0].error
        self.run.show_loss(None if earlier and chosen.loss is earlier.loss else chosen.loss)
        for warning in (*warnings, await self.left_out.require_lost(left_out, stored)):
            if warning:
                self.run.user.tell(warning)
        if not files.has_stopped and "room" not in site.rules.without:
            await self.disks.require_room_for(new)

        plans = self.announcement(source)
        needs = self.consent_needed(survivors, left_out)
        if data.turns_auth_off:
            needs[WITHOUT_AUTH] = "This turns authentication off."
        self.ask(plans, needs, chosen.loss)
        return Choice(survivors, new, left_out, stored, data.clients, quota_to_set(data))

    @property
    def source_name(self) -> str:
        """Name the user's backup, or else the member whose data is used."""
        member = self.source.decision.member
        return self.run.backup or (member.name if member else "")

    @property
    def is_unchecked(self) -> bool:
        """Tell whether a damaged value of the chosen source would go unnoticed."""
        source, backup = self.source.decision.source, self.files.backup
        assert source is not None
        return bool(source.unchecked or not source.has_checksum or (backup and backup.unchecked))

    @property
    def disks(self) -> Disks:
        """Return the check of the room beside the members' data."""
        return Disks(self.site.members, self.run.backup or "", self.site.prune)

    def require_restorable(self, source: RestoreSource, new: NewCluster) -> None:
        """Refuse what `restore` does not take unasked: no source, or a doubtful snapshot."""
        if self.run.verb != "restore" or self.files.has_stopped:
            return
        if self.files.backup is None:
            what = "The interrupted restore has not blocked all members, so it must begin again."
            remedy = Remedy("Name its backup:", Command("restore FILE", again=True))
            raise Refused(what, remedy=remedy, code="REF-011")
        require_wanted_snapshot(self.files.backup, source, new.former_ids, self.run.options)

    def announcement(self, source: RestoreSource) -> list[Advice]:
        """Say which data the members get. `restore` and `undo` say it as with a cluster file."""
        if self.run.verb == "repair" or self.kept:
            return [plan_text(tuple(self.site.members), source, self.kept)]
        warning = replacement_warning(source, "The present data is renamed, not deleted.")
        warnings: list[Advice] = [warning, *map(str, self.source.decision.v2_lost)]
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
        has_reason = (
            needs or self.source.decision.lost or self.source.decision.doubts or survivors.damage
        )
        if not (has_reason or run.backup or REBUILD in run.options):
            needs[DELETE_HISTORY] = (
                "No damage was found in the data, but its history cannot be kept."
            )
        if dropped := self.source.decision.loss.sentences:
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
        given, consent = (
            [*self.run.options, *self.repair.options, *self.answered],
            self.source.consent,
        )
        if self.source.lacks_consent:
            given = [option for option in given if option != ACCEPT_LOSS]
        is_answer = self.repair.options or consent.keeps
        if is_answer and not (consent.is_presumed or self.repair.stops_quorum):
            given.append(REBUILD)  # that answer was about a rebuild
        missing = tuple(each for each in needs if each not in given)
        if missing and not self.run.dry_run:
            answer = Repair(self.repair.cause, Remedy("Rebuild it:"), options=missing)
            topic = Topic.DATA_LOSS if self.site.rules.always_needs_option else Topic.CONSENT
            question = Question(answer.cause, topic, "This needs your consent.", (answer,))
            if ACCEPT_LOSS in missing:
                question = replace(question, topic=Topic.DATA_LOSS, code=WOULD_LOSE_WRITES)
            self.run.answer(replace(question, loss=loss))
            self.answered += missing
            if consent.shown_loss is not None:
                self.source.consent = replace(consent, shown_loss=self.source.decision.loss.writes)


def source_chooser(run: RepairRun, repair: Repair) -> SourceChooser:
    """Return a chooser with the options and answers of this repair, which asks for a history."""
    given = (*run.options, *repair.options)
    named = next((str(option[1]) for option in given if option[0] == "--member"), None)
    shown_loss = None if ACCEPT_LOSS in given or run.dry_run else ()
    consent = replace(repair.consent, accepts_loss=True, shown_loss=shown_loss)

    def way_to_use(kept_copy: str) -> Command:
        """Return the command that gives the cluster the data of this kept copy instead."""
        return run.again.plus("--rebuild --backup {}" if run.verb == "repair" else "{}", kept_copy)

    def ask(refusal: Refused) -> Consent:
        question = late_question(refusal, repair, Topic.HISTORY)
        return run.answer(replace(question, code=refusal.code)).consent

    has_option, show = ACCEPT_LOSS in run.options, run.user.show_copies
    return SourceChooser(named, consent, has_option, run.again, way_to_use, way_to_name, show, ask)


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
async def preparing(
    site: RebuildSite, run: RepairRun, repair: Repair
) -> AsyncIterator[Preparation]:
    """Provide the preparation of one rebuild, and delete what it has read afterwards."""
    async with AsyncExitStack() as stack:
        work, watch = stack.enter_context(scratch_folder()), LeftOutWatch(site)
        stack.push_async_callback(watch.close)
        files = SurvivorFiles(site, run, work, stack, repair.stops_quorum)
        yield Preparation(site, run, repair, files, source_chooser(run, repair), watch)
