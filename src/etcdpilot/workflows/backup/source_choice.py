"""Chooses the data of every recovery and rebuild, with or without a cluster file.

`SourceChooser.choose` has the order. A platform supplies a `SurvivorSite`, `survivors.py` reads
the copies there, and the pure `choose` decides.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from copy import replace
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from msgspec import Struct

from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import NO_MEMBER_HAS_DATA, SPLIT_BRAIN
from etcdpilot.model.consent import Consent
from etcdpilot.model.errors import EtcdpilotError, Refused
from etcdpilot.model.losses import SHOWN_BACKUPS, CopyOrigin, DataTrouble, LossReport
from etcdpilot.model.lost_writes import lacking
from etcdpilot.model.next_step import Topic
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.reports.clearance import Clearance, open_topic
from etcdpilot.model.reports.copies import Copies, DataCopy, as_shown
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.state.restore_record import LogEnd
from etcdpilot.model.steps.step_facts import DataEffect
from etcdpilot.model.units import plural
from etcdpilot.observing.restore_source import Terms, verify_source
from etcdpilot.planning.repair.source import SourceDecision, SourceWish, choose
from etcdpilot.workflows.backup.restore_losses import (
    copy_of_source,
    offering_kept_copies,
    require_named_source,
)
from etcdpilot.workflows.backup.survivors import SalvagedCopies
from etcdpilot.workflows.context.loss_survey import LossSurvey


class ChosenSource(Struct, frozen=True):
    """Holds what was read, what was wished and decided, and the report of what that loses."""

    read: SalvagedCopies
    wish: SourceWish
    decision: SourceDecision
    loss: LossReport
    saved_in: Mapping[str, Path] = {}  # by member: where a recovery saves a history it gives up

    @property
    def logs(self) -> dict[str, LogEnd]:
        """Return how far the logs of the kept history go, and those of the members left out."""
        history = self.decision.history or self.read.logs
        own = {name: log for name, log in self.read.logs.items() if name in history}
        return own | dict(self.read.logs_left_out)

    def require_named_backup(self, way_to_name: Callable[[str], Remedy | Command]) -> None:
        """Raise Refused if a backup that nobody has named is chosen beside a newer kept copy."""
        chosen, base = self.decision.chosen, self.read.base
        if chosen is None or chosen.kind.has_log:
            return
        if not (base and (self.decision.takes_file or base.name == chosen.name)):
            require_named_source(self.loss, way_to_name(chosen.name))


class SurvivorSite(Protocol):
    """Is one platform to the choice of a source: where its data is, and what else it has seen."""

    async def read(self, named: str | None) -> SalvagedCopies:
        """Salvage the members' data, and read the backups that may help the `named` member."""

    async def wish(self, read: SalvagedCopies, named: str | None, consent: Consent) -> SourceWish:
        """Return what the user's options and answers mean for this data."""

    async def is_needed(self, read: SalvagedCopies, wish: SourceWish) -> bool:
        """Tell whether a rebuild is still needed. Raise an error if this data allows none."""

    async def survey(self, decision: SourceDecision) -> LossSurvey:
        """Begin the list of copies, with the sites of kept ones and the members that may serve."""


@dataclass
class SourceChooser:
    """Chooses the data of one recovery or rebuild, and keeps the user's consent to its losses.

    Only a name gives up a history, and no option chooses between a backup and a newer kept copy.
    The caller asks about lost writes together with all else that its plan needs. If it does not,
    the gate refuses the `clearance`.
    """

    named: str | None  # the member whose data the user wants
    consent: Consent
    has_loss_option: bool  # --accept-data-loss, with which nobody is asked
    again: Command  # the user's command, without --member
    way_to_use: Callable[[str], Command]  # a kept copy instead
    way_to_name: Callable[[str], Remedy | Command]  # a stored copy as the source
    show: Callable[[ChosenSource, DataCopy | None], None]  # all copies, and the one that is used
    ask: Callable[[Refused], Consent] | None = None  # for a history; None: the refusal is raised
    chosen: ChosenSource | None = None  # the last choice

    @property
    def decision(self) -> SourceDecision:
        """Return the last decision. A rebuild that only has to be finished has an empty one."""
        return self.chosen.decision if self.chosen else SourceDecision()

    @property
    def clearance(self) -> Clearance:
        """Return what the choice loses and what the user has allowed, for the gate to compare."""
        return Clearance(DataEffect.ABANDONS, self.decision.loss, self.consent)

    @property
    def lacks_consent(self) -> bool:
        """Tell whether the choice loses writes that the user has not accepted."""
        return open_topic(self.decision.loss, self.consent) is not None

    async def choose(self, site: SurvivorSite) -> ChosenSource | None:
        """Read the survivors, settle the history, and show the copy that loses least.

        Return None if no rebuild is needed any more. A further call shows only a different loss.
        """
        read = await site.read(self.named)
        wish = await site.wish(read, self.named, self.consent)
        if not await self.is_needed(site, read, wish):
            return None
        if open_topic(choose(read, wish).loss, self.consent) is Topic.HISTORY:
            await self.ask_for_history(site, read, wish)
            wish = await site.wish(read, self.named, self.consent)

        shown = self.chosen
        chosen = self.chosen = await self.compared(site, read, wish, shown)
        if shown is None or chosen.loss is not shown.loss:
            self.show(chosen, None if chosen.decision.takes_file else chosen.decision.chosen)
        if shown is None and self.has_loss_option:
            chosen.require_named_backup(self.way_to_name)
        return chosen

    async def is_needed(self, site: SurvivorSite, read: SalvagedCopies, wish: SourceWish) -> bool:
        """Ask the site. Show the copies before its error, and offer kept ones for missing data."""
        try:
            return await site.is_needed(read, wish)
        except EtcdpilotError as error:
            chosen = await self.compared(site, read, wish, None)
            self.show(chosen, None)
            is_without_data = isinstance(error, Refused) and error.code == NO_MEMBER_HAS_DATA
            if is_without_data or "no_data" in error.facts:
                raise offering_kept_copies(error, chosen.loss) from None
            raise

    async def ask_for_history(
        self, site: SurvivorSite, read: SalvagedCopies, wish: SourceWish
    ) -> None:
        """Compare the separate histories, and have a person name the one that is kept.

        Only members with writes are offered, unless none has any. The answer covers the writes of
        the others that were shown.
        """
        undecided = wish if choose(read, wish).rivals else SourceWish(is_split=True)
        chosen = await self.compared(site, read, undecided, None)
        self.show(chosen, None)
        written = [member for member in read.members if not member.has_no_write]
        refusal = choice_refusal(written or list(read.members), self.again).with_loss(chosen.loss)
        if self.ask is None:
            raise refusal
        answer = self.ask(refusal)
        self.named = answer.keeps[0]
        self.consent = replace(
            self.consent, keeps=answer.keeps, shown=answer.shown, is_presumed=False
        )

    async def compared(
        self, site: SurvivorSite, read: SalvagedCopies, wish: SourceWish, shown: ChosenSource | None
    ) -> ChosenSource:
        """Decide by this wish, and compare the chosen copy with all that may have more.

        The report of a choice that was `shown` holds if the loss is the same: a new one would
        prolong the outage.
        """
        decision = choose(read, wish)
        if decision.takes_file and (file := read.base):
            terms = Terms(manifest=file.manifest, without_checksum=True)
            source = await verify_source(file.path, file.name, terms, read.terms.floor)
            decision = decision.with_file(source)
            if wish.insists:  # each write until the stop would make it a new question
                decision = replace(decision, lost=decision.lost[:1])
        if shown and decision.source and decision.loss.writes == shown.decision.loss.writes:
            return ChosenSource(read, wish, decision, shown.loss)

        survey = await site.survey(decision)
        await add_salvaged(survey, read)
        await survey.add_kept()
        loss = await loss_by_decision(survey, read, decision, self.way_to_use)
        is_limited = self.consent.shown is not None and not decision.rivals
        conflicts = tuple(read.conflicts)
        loss = replace(loss, follows_table=True, conflicts=conflicts, asks_again=is_limited)
        return ChosenSource(read, wish, with_kept_losses(decision, loss), loss)


def choice_refusal(choices: Sequence[DataCopy], recovery: Command) -> Refused:
    """Return the refusal that lists separate histories, each with the command that keeps it.

    A person must choose, because the longer history need not be the right one.
    """
    summaries, commands = [], []
    for survivor in choices:
        summaries.append(
            f"{survivor.name}: {plural(survivor.salvaged.certain or 0, 'certain key')}, "
            f"last revision {survivor.salvaged.revision}, raft index {survivor.salvaged.index}"
        )
        commands.append(recovery.option("--member", survivor.name))
    refusal = Refusal(
        "The members have separate histories, which etcd cannot merge.",
        "\n".join(summaries),
        Remedy("Choose the data to keep:", *commands),
        SPLIT_BRAIN,
        recovery=recovery,
    )
    copies = [as_shown(survivor)._asdict() for survivor in choices]
    return refusal.error.with_facts(copies=copies)


async def add_salvaged(survey: LossSurvey, read: SalvagedCopies) -> None:
    """Add the members' data and the backups that were read to the list of copies.

    That includes the writes which only the WALs have, and why some data cannot be used.
    """
    survey.survivors = read.members
    for name, damage in read.damage.items():
        survey.causes.pop(name, None)
        survey.add_cause(name, DataTrouble.DAMAGED, "; ".join(damage))
    for name in read.failures:
        survey.add_cause(name, DataTrouble.UNUSABLE if name in read.logs else DataTrouble.MISSING)
    await survey.add_stopped(x.name for x in read.members if not x.runs)  # for the age of its data
    for member in read.members:
        data = member.salvaged
        copy = survey.copies.get(member.name, DataCopy(member.name, ""))
        copy = copy.with_content(
            keys=None if data.certain is None else data.certain + data.doubtful
        )
        copy = replace(copy, cluster_id=member.cluster_id, snapshot=data)
        add_with_snapshot(survey, copy.with_process(runs=member.runs))
    for backup in read.backups:
        add_with_snapshot(survey, backup)
    survey.add_stored(read.stores, read.terms.old.id, SHOWN_BACKUPS)


def add_with_snapshot(survey: LossSurvey, copy: DataCopy) -> None:
    """Add a copy with what its snapshot shows: the revision, and that of auth."""
    path = Path(copy.salvaged.source.path)
    copy = copy.with_content(revision=copy.salvaged.revision)
    with suppress(OSError, Corrupt), BoltFile.open(path) as database:
        tables = read_tables(database)
        has_auth = copy.content.has_auth or tables.auth_enabled  # a salvage may have turned it off
        copy = copy.with_content(auth_revision=tables.auth_revision, has_auth=has_auth)
    survey.add_snapshot(copy, path)


async def loss_by_decision(
    survey: LossSurvey,
    read: SalvagedCopies,
    decision: SourceDecision,
    way_to_use: Callable[[str], Command],
) -> LossReport:
    """Report what the chosen data lacks, by comparing it with each copy that may have more.

    If the user must still choose a history, the histories are compared with each other instead.
    """
    members, chosen = read.members, decision.chosen
    if decision.rivals:
        names = heads_of_histories(members, decision.rivals)
        if len(names) < 2:
            names = [rival.name for rival in decision.rivals]
        return await survey.between_histories(names, names)
    if decision.takes_file and decision.source and read.base:
        file = decision.source
        survey.add_snapshot(copy_of_source(file, read.base.manifest), Path(file.path))
        return await survey.report(file.name, heads_of_histories(members, members), way_to_use)
    if chosen is None:
        return await survey.report("", (), way_to_use)
    others = heads_of_histories(members, decision.given_up) + best_unused(read, decision, chosen)
    given_up = [copy.name for copy in decision.given_up]
    return await survey.report(chosen.name, others, way_to_use, given_up)


def heads_of_histories(compared: Copies, copies: Iterable[DataCopy]) -> list[str]:
    """Name one of these copies for each history, the highest revision first.

    A copy is left out if one that is named before it is known to contain its writes.
    """
    heads: list[DataCopy] = []
    for copy in sorted(copies, key=lambda each: (-each.salvaged.revision, each.name)):
        if not any(compared.compare(head, copy) is Relation.CONTAINS for head in heads):
            heads.append(copy)
    return [copy.name for copy in heads]


def best_unused(read: SalvagedCopies, decision: SourceDecision, in_use: DataCopy) -> list[str]:
    """Return the name of the one copy that best shows what `in_use` lacks, or an empty list.

    That is the other copy with the highest revision, if it is ahead of `in_use` or writes are known
    to be lost. Given-up copies do not count, nor backups once a history is chosen.
    """
    copies = [*read.members] if decision.history else [*read.members, *read.backups]
    unused = [copy for copy in copies if copy.name != in_use.name and copy not in decision.given_up]
    ahead = [copy for copy in unused if copy.salvaged.revision > in_use.salvaged.revision]
    return heads_of_histories(read.members, ahead or unused)[:1] if ahead or decision.lost else []


def with_kept_losses(decision: SourceDecision, loss: LossReport) -> SourceDecision:
    """Return the decision with a loss if a kept copy of this cluster has more writes.

    Such a copy is never chosen unasked, but `--rebuild` alone must not pass it over either. A
    decision that has losses already, chooses a history, or has chosen no data of a known cluster is
    returned unchanged.
    """
    chosen = decision.chosen
    if chosen is None or decision.lost or decision.history or not chosen.cluster_id:
        return decision
    used, revision = loss.copy(chosen.name), chosen.salvaged.revision
    further = [
        copy
        for copy in loss.copies
        if copy.origin is CopyOrigin.KEPT
        and copy.cluster_id == chosen.cluster_id
        and ((copy.revision or 0) > revision or copy.has_later_users(used))
    ]
    if not further:
        return decision
    kept = max(further, key=lambda copy: (copy.revision, copy.auth_revision or 0))
    sentence = f"The data of {chosen.name} lacks writes of the kept copy {kept.name}."
    lost = lacking(chosen.name, revision, kept.name, kept.revision, sentence)
    return replace(decision, lost=(lost,))
