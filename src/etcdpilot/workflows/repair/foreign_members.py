"""Is the platform of a repair for bare endpoints, and the base of all without a cluster file.

A move is made in the members' own files, or through etcd's API. Only another release and new
certificates need an adoption.
"""

import posixpath
from collections.abc import Iterable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from dataclasses import replace

from etcdpilot.diagnosing.histories import answering_copies
from etcdpilot.diagnosing.matched_members import MatchedMember, matched_members
from etcdpilot.diagnosing.option_edits import edits_for_options, target_of
from etcdpilot.diagnosing.unit_remedies import service_edits
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.codes.names import (
    CERTIFICATE_NOT_LOADED,
    NO_LEADER,
    NO_QUORUM,
    STUCK_LEARNER,
    TLS_PREFIX,
    UNKNOWN_CRASH,
)
from etcdpilot.model.edits import (
    AccessEdit,
    BinaryEdit,
    FileEdit,
    MemberEdit,
    Rejoin,
    ServiceEdit,
    SetAside,
)
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.etcd.commits import may_delay_commits
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.facts import Ailment, AilmentKind
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.next_step import REPAIR, ManualTask, Means, NextStep, Repair
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.repair_picture import Cure, Data, Move, Picture, Seat, ServiceState
from etcdpilot.model.reports.certificate_rows import is_blocking
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.installed.edited_members import after_edits
from etcdpilot.observing.installed.routes import distinct_url
from etcdpilot.observing.members.evidence import look_at_members
from etcdpilot.observing.members.leaderless import is_leaderless_minority
from etcdpilot.planning.repair.classifier import classify
from etcdpilot.workflows.change.execute import execute_external
from etcdpilot.workflows.change.interface import Change
from etcdpilot.workflows.change.plan_loop import plan_if_allowed, require_no_refusals
from etcdpilot.workflows.commands.table import open_change
from etcdpilot.workflows.context.cluster_context import open_external
from etcdpilot.workflows.context.external import open_endpoints, open_members
from etcdpilot.workflows.members.in_place import (
    change_for,
    correct_in_place,
    open_installed,
    unfinished_edits,
)
from etcdpilot.workflows.repair.adoption import (
    MORE_ACCESS,
    adopt,
    by_adoption,
    needs_cluster_file,
    starts_after_adoption,
)
from etcdpilot.workflows.repair.foreign_certificates import MemberLeaf, unusable_leaves
from etcdpilot.workflows.repair.foreign_symptoms import foreign_symptoms, name_of
from etcdpilot.workflows.repair.going_back import GOING_BACK, must_go_back
from etcdpilot.workflows.repair.guesses import question_about_guess
from etcdpilot.workflows.repair.interface import Attempts, ForeignCluster, RepairRun
from etcdpilot.workflows.repair.next_step import ABOUT_HISTORIES
from etcdpilot.workflows.repair.own_changes import disarming
from etcdpilot.workflows.repair.space import ways_to_free_space
from etcdpilot.workflows.repair.symptoms import (
    FULL,
    INTERRUPTED,
    WITHOUT_CAUSE,
    cause_of,
    denials_in,
)

OF_CERTIFICATES = (
    TLS_PREFIX,
    NO_QUORUM,
    NO_LEADER,
    CERTIFICATE_NOT_LOADED,
)  # also members without a leader
WITH_CA_KEY = Remedy("To have them issued again:", Command("repair --ca-key FILE"))
JOINING_OPTIONS = {"initial-cluster", "initial-cluster-state"}
THROUGH_API = "Repair it through etcd's API"
OWN_FILE = Remedy("If etcdpilot manages it, name its cluster file:", Command("repair -f FILE"))


class ForeignMembers:
    machine = "host"

    def __init__(self, cluster: ForeignCluster, diagnosis: Diagnosis, attempts: Attempts) -> None:
        self.cluster, self.diagnosis, self.attempts = cluster, diagnosis, attempts
        config, evidence = cluster.config, diagnosis.evidence
        self.members = matched_members(evidence)
        notable = (x for x in diagnosis.findings if x.severity.is_bad or x.rule == STUCK_LEARNER)
        self.curable = [each for each in notable if not each.denies]
        self.faults = [*self.curable, *denials_in(diagnosis)]
        self.strangers: Sequence[DataCopy] = ()
        self.unfinished = unfinished_edits(config)
        self.has_hosts = bool(config.installed) and evidence.manager.allows_repair
        self.has_hosts = self.has_hosts and not is_ours(config)
        self.has_files = self.has_hosts and not any(each.engine for each in config.installed)
        cures = (without_joining_options(each, config.installed) for each in self.curable)
        self.editable = [each for each in cures if self.can_make(each.facts.edits)]
        self.leaves = self.leaves_at_fault()
        symptoms = foreign_symptoms(diagnosis, self.members, attempts)
        self.symptoms = replace(
            symptoms,
            is_expired=symptoms.is_expired or bool(self.leaves and cluster.ca_key),
            mistaken=self.mistaken_members(),
            has_start_to_try=any(map(is_start, self.editable)),
        )

    @property
    def picture(self) -> Picture:
        return classify(self.symptoms)

    def go_back(self) -> None:
        """Count all present data as given up, so that the next move is a rebuild."""
        findings = (GOING_BACK, *self.diagnosis.findings)
        self.diagnosis = replace(self.diagnosis, findings=findings)
        self.faults = [GOING_BACK, *self.faults]
        self.symptoms = replace(self.symptoms, is_given_up=True)

    def leaves_at_fault(self) -> list[MemberLeaf]:
        evidence = self.diagnosis.evidence
        is_suspected = any(each.rule.startswith(OF_CERTIFICATES) for each in self.curable)
        if not (is_suspected and self.has_files) or evidence.manager.owns_members:
            return []
        return unusable_leaves(evidence.installed, evidence.now)

    def can_make(self, edits: Sequence[MemberEdit]) -> bool:
        """In containers, only the user changes the options."""
        keeps_options = all(isinstance(each, AccessEdit | ServiceEdit | SetAside) for each in edits)
        unmanaged = [x for x in self.cluster.config.installed if not x.manager.can_start]
        if any(edit.target.is_for(each) for edit in edits for each in unmanaged):
            return False
        return bool(edits) and (self.has_files or (self.has_hosts and keeps_options))

    def mistakes(self) -> list[Finding]:
        """Return the findings with corrections. Those of a rejoining member wait for that."""
        rejoins = (each for each in self.editable if is_rejoin(each) and not each.facts.is_guess)
        waiting = {each.where for each in rejoins} - self.attempts.treated(Cure.REJOIN)
        return [x for x in self.editable if not (is_start(x) or is_rejoin(x) or x.where in waiting)]

    def candidates_for(self, move: Move, picture: Picture) -> Iterator[NextStep]:
        cause = cause_of(self.diagnosis, move)
        members = [each for each in self.members if each.name in move.members]
        match move.cure:
            case Cure.CORRECT:
                yield from self.correcting(move.members)
            case Cure.START:
                yield from in_place(self.starts(members))
                needs_file = starts_after_adoption(members, self.diagnosis)
                yield from self.adopting(cause) if needs_file else ()
            case Cure.REJOIN | Cure.REMOVE if members:
                yield from self.rejoining(cause, move.cure, members[0], picture)
            case Cure.REPLACE_HOST:
                yield Repair.by(cause, Command("member remove {}", move.members[0]))
            case Cure.PROMOTE:  # a new learner may be somebody's work in progress
                yield from self.by_api(AilmentKind.READY_LEARNER)
            case Cure.FREE_SPACE:
                yield from ways_to_free_space(cause, self.diagnosis.evidence)
            case Cure.DISARM:
                yield Repair.by(cause, REPAIR, "Compare the members, and clear the alarm")
            case Cure.RENEW:
                yield from self.renewing(cause)
            case Cure.MEND:
                yield from self.mending()
            case Cure.CALL_PERSON:
                yield self.task(next(iter(self.faults), INTERRUPTED))

    def mistaken_members(self) -> tuple[str, ...]:
        edits = [*self.unfinished, *(edit for each in self.mistakes() for edit in each.facts.edits)]
        names = [name_of(each.target, self.members) for each in edits]
        names += (each.member for _, each in self.ailments(AilmentKind.OLD_PEER_URL))
        return tuple(dict.fromkeys(names))

    def correcting(self, names: tuple[str, ...]) -> Iterator[NextStep]:
        """Touch only the members that the table has named."""

        def is_allowed(edits: Sequence[MemberEdit]) -> bool:
            return all(name_of(each.target, self.members) in names for each in edits)

        if self.unfinished and is_allowed(self.unfinished):  # they come before any other edit
            earlier = (x.cause for *_, x in self.attempts.made if x.move.cure is Cure.SET_ASIDE)
            cause = next(earlier, INTERRUPTED)
            yield Repair.by_edits(cause, "Finish the corrections", self.unfinished)
        stopped = (x for x in self.editable if is_start(x) and not x.facts.is_guess)
        stopped = (each for each in stopped if each.where in names)
        yield from in_place(x for x in (*self.mistakes(), *stopped) if is_allowed(x.facts.edits))
        for fault, ailment in self.ailments(AilmentKind.OLD_PEER_URL):
            if ailment.member in names:
                yield Repair.by(fault, ailment.command, THROUGH_API)

    def starts(self, members: Iterable[MatchedMember]) -> Iterator[Finding]:
        """Beside a quorum, a crash without a known cause gets one more start before its rejoin."""
        for member in members:
            yield from (
                x for x in self.editable if is_start(x) and x.facts.about(member.installed).edits
            )
            crashes = (x for x in self.faults if (x.rule, x.where) == (UNKNOWN_CRASH, member.name))
            edits = service_edits(member.failed) if member.failed else []
            if self.picture.has_quorum and self.can_make(edits):
                yield from (each.instead(Remedy(*edits)) for each in crashes)

    def rejoining(
        self, cause: Finding, cure: Cure, seen: MatchedMember, picture: Picture
    ) -> Iterator[NextStep]:
        """Remove no member that could not be brought back afterwards."""
        member = picture.member(seen.name)
        own = [each for each in self.editable if each.facts.about(seen.installed).edits]
        is_decided = member.data is Data.GIVEN_UP or seen.name in self.attempts.treated(Cure.REMOVE)
        if member.may_have_data and member.service is not ServiceState.FAILS and not is_decided:
            return  # no start has shown that its data is at fault
        if not (self.has_files and seen.installed) or is_split_widely(picture):
            return
        if seen.installed.manager.owns_members or not seen.installed.manager.can_start:
            return  # only its manager adds a member, or only a person starts it
        if cure is Cure.REMOVE:
            entry = seen.failed.entry if seen.failed else None
            name = f"{entry.id:x}" if entry and not entry.name else seen.name
            remedy = Remedy(f"Remove {seen.name}, and let it rejoin later:", REPAIR)
            yield Repair(cause, remedy, Command("member remove {}", name))
        elif is_decided or member.seat is Seat.VOTER:
            edits = [
                edit
                for x in own
                if not x.facts.is_guess
                for edit in x.facts.about(seen.installed).edits
            ]
            edits += (*edits_before_start(seen.installed), Rejoin(target_of(seen.installed)))
            yield Repair.by_edits(cause, f"Let {seen.name} rejoin", edits)
        elif any(each.facts.rules_out_data for each in own):  # it may have been removed on purpose
            yield from in_place(own)

    def renewing(self, cause: Finding) -> Iterator[Repair]:
        """If a quorum lives on connections from before an expiry, no member can restart alone."""
        has_expired = any(map(is_blocking, self.faults))
        names = tuple(dict.fromkeys(each.member.name for each in self.leaves))
        must_all_stop = has_expired and self.picture.has_quorum and len(names) > 1
        if names and self.cluster.ca_key and not must_all_stop:
            yield Repair(cause, Remedy(f"Issue certificates for {listed(names)}:", REPAIR))
        if has_expired:
            yield from self.adopting(cause)

    def mending(self) -> Iterator[NextStep]:
        yield from self.by_api(AilmentKind.FRAGMENTED)
        for fault in self.curable:
            if fault.rule in FULL:
                yield from ways_to_free_space(fault, self.diagnosis.evidence)
            elif needs_cluster_file(fault):
                yield from self.adopting(fault)

    def ailments(self, kind: AilmentKind) -> Iterator[tuple[Finding, Ailment]]:
        """Yield those of this kind, if there is a quorum that could cure them."""
        for fault in self.curable:
            ailment = fault.facts.ailment
            if ailment and ailment.kind is kind and self.diagnosis.quorum.holds:
                yield fault, ailment

    def by_api(self, kind: AilmentKind) -> Iterator[Repair]:
        for fault, ailment in self.ailments(kind):
            yield Repair.by(fault, ailment.command, THROUGH_API)

    def adopting(self, cause: Finding) -> list[Repair]:
        return [by_adoption(cause)] if self.has_files else []

    def task(self, fault: Finding) -> ManualTask:
        config, diagnosis = self.cluster.config, self.diagnosis
        lacks_hosts = len(config.installed) < max(diagnosis.quorum.voters, 1)
        access = MORE_ACCESS if lacks_hosts and diagnosis.evidence.manager.allows_repair else None
        follow = f"Follow the finding {fault.rule} of {fault.subject}."
        if fault == GOING_BACK:
            follow = "Going back must stop and start all members, and their data must survive that."
        files = ", ".join(f"{x.path('cert-file')} of {x.member.name}" for x in self.leaves)
        unusable = Remedy(f"These certificates cannot be used: {files}.", WITH_CA_KEY)
        signing = unusable if self.leaves and not self.cluster.ca_key else None
        unread = (
            f"The log of {x.asked.name} was not checked: {x.log.why}."
            for x in diagnosis.evidence.starts
            if isinstance(x.log, Unknown)
        )
        return ManualTask(
            fault, Remedy(follow, *unread, signing, OWN_FILE if is_ours(config) else access)
        )

    def edits_of(self, repair: Repair) -> Sequence[MemberEdit]:
        """Certificates differ each time, so the repair that issues them does not hold them."""
        if repair.move.cure is Cure.RENEW:
            return [
                x.reissued(self.cluster.ca_key, self.diagnosis.evidence.now) for x in self.leaves
            ]
        return repair.member_edits

    @property
    def answering(self) -> tuple[str, ...]:
        return tuple(each.name for each in answering_copies(self.diagnosis.evidence))

    @property
    def may_be_killed(self) -> bool:
        """Tell whether a clean stop would only wait for requests that cannot succeed.

        That takes seconds, or minutes if peers are unplugged.
        """
        for member in self.diagnosis.evidence.installed:
            if may_delay_commits(member.options) or may_delay_commits(member.seen.running or {}):
                return False
        has_leader = any(each.leader for each in answering_copies(self.diagnosis.evidence))
        return not (self.diagnosis.quorum.holds or has_leader)

    @property
    def peer_urls_of_strangers(self) -> frozenset[str]:
        """What listens there is known not to be a member."""
        return frozenset(
            url for x in self.strangers for each in x.members for url in each.peer_urls
        )

    async def needs_rebuild(self, run: RepairRun, _survivors: object) -> bool:
        """Return False if a cluster that had no quorum serves now."""
        if not (self.diagnosis.quorum.holds or must_go_back(run)):
            with suppress(EtcdpilotError):
                async with open_endpoints(self.cluster.config) as connection:
                    if await is_leaderless_minority(connection, self.diagnosis.quorum.voters):
                        return True
                async with open_members(self.cluster.config) as (_, connection):
                    members = (await look_at_members(connection, effort=Effort.NONE)).members
                    foreign = {each.url for each in self.strangers}
                    if any(isinstance(x.read, Known) and x.url not in foreign for x in members):
                        run.user.tell("The cluster has a quorum again, so it is not rebuilt.")
                        return False
        return True

    async def would_help(self, repair: Repair) -> bool:
        if repair.means is not Means.PLAN:
            return True
        edits = self.edits_of(repair)
        async with open_repair(repair, edits) as change:
            plan = await self.preview(change, edits, is_trial=True)
        require_no_refusals(plan)
        return bool(plan.steps)

    async def preview(self, change: Change, edits: Sequence[MemberEdit], *, is_trial: bool) -> Plan:
        config = self.cluster.config
        async with open_installed(config, edits) if edits else open_external(config) as context:
            return await plan_if_allowed(context, change, is_trial=is_trial)

    async def carry_out(self, repair: Repair, run: RepairRun) -> None:
        if repair.means is Means.ADOPTION:
            await adopt(self.diagnosis.evidence, next(iter(self.faults), repair.cause), run)
            return
        for leaf in self.leaves if repair.move.cure is Cure.RENEW else ():
            run.user.tell(f"Issues {leaf.path('cert-file')} of {leaf.member.name} again.", "")
        ends_outage = repair.move.cure is Cure.START and not self.picture.has_quorum
        cluster, dialog = self.cluster, run.dialog(saves=not ends_outage)
        edits = [
            replace(each, folder=run.adoption.etcd_dir) if isinstance(each, BinaryEdit) else each
            for each in self.edits_of(repair)
        ]
        async with open_repair(repair, edits) as plain:
            change = run.as_repair(plain, repair)
            if run.dry_run:
                dialog.show_plan(await self.preview(change, edits, is_trial=False))
            elif edits:
                await correct_in_place(cluster.config, edits, dialog, change)
            else:
                await execute_external(
                    self.without_removed(), cluster.name, cluster.state, change, dialog
                )

    def without_removed(self) -> ClientConfig:
        """A change tests all endpoints, and a member that rejoins later would fail that test."""
        config = self.cluster.config
        removed = (x.installed for x in self.members if x.installed and x.seat is Seat.OUT)
        urls = {distinct_url(each, config.installed) for each in removed}
        endpoints = tuple(each for each in config.endpoints if each not in urls)
        return replace(config, endpoints=endpoints or config.endpoints)


def open_repair(repair: Repair, edits: Sequence[MemberEdit]) -> AbstractAsyncContextManager[Change]:
    if repair.move.cure is Cure.DISARM:
        return nullcontext(disarming())
    return open_change(repair.command, None) if repair.command else nullcontext(change_for(edits))


def in_place(findings: Iterable[Finding]) -> Iterator[NextStep]:
    """Make all certain edits together, and then ask about each guess."""
    faults = list(findings)
    if certain := [each for each in faults if not each.facts.is_guess]:
        edits = [edit for each in certain for edit in each.facts.edits]
        yield Repair.by_edits(certain[0], "Correct and start the members in place", edits)
    yield from (question_about_guess(each) for each in faults if each.facts.is_guess)


def edits_before_start(member: InstalledMember) -> tuple[MemberEdit, ...]:
    """Return the edits without which it would leave the cluster of its new data at once."""
    if not member.founds_cluster:
        return ()
    return edits_for_options(member, {"force-new-cluster": None}) or ()


def without_joining_options(fault: Finding, installed: Sequence[InstalledMember]) -> Finding:
    """Drop the edits that only a rejoin by hand needs. Ours gives the member a WAL instead."""
    edits = fault.facts.edits
    targets = [each.target for each in edits if isinstance(each, Rejoin)]
    member = next((x for x in installed if any(each.is_for(x) for each in targets)), None)
    if member is None or not member.files:
        return fault

    def only_joins(edit: MemberEdit) -> bool:
        if not (isinstance(edit, FileEdit) and edit.target.is_for(member)):
            return False
        before, after = after_edits(member, ()).options, after_edits(member, (edit,)).options
        changed = {name for name, _ in before.items() ^ after.items()}
        return bool(changed) and changed <= JOINING_OPTIONS

    needed = tuple(each for each in edits if not only_joins(each))
    return replace(fault, facts=replace(fault.facts, edits=needed))


def is_start(fault: Finding) -> bool:
    edits = fault.facts.edits
    return fault.rule in WITHOUT_CAUSE and all(isinstance(each, ServiceEdit) for each in edits)


def is_rejoin(fault: Finding) -> bool:
    """A new member that has begun alone, and has stored no key, only needs a correction."""
    return fault.rule not in ABOUT_HISTORIES and fault.facts.rules_out_data


def is_split_widely(picture: Picture) -> bool:
    """A member rejoins the cluster that most members serve. That must be the chosen one."""
    given_up = picture.names(lambda each: each.data is Data.GIVEN_UP)
    return bool(picture.kept) and len(given_up) >= len(picture.names(lambda each: each.is_well))


def is_ours(config: ClientConfig) -> bool:
    for member in config.installed:
        folders = {"/etc/etcd", *(posixpath.dirname(each.path) for each in member.files)}
        if any("etcdpilot.json" in member.machine.names(each) for each in folders):
            return True
    return False
