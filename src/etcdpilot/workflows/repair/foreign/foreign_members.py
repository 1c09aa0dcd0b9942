"""Repairs members that somebody else runs, in their own files or through etcd's API."""

import posixpath
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from copy import replace
from functools import partial
from itertools import chain

from etcdpilot.diagnosing.database.history_rules import answering_copies
from etcdpilot.diagnosing.failed_starts.unit_remedies import service_edits
from etcdpilot.diagnosing.member_views import member_views
from etcdpilot.diagnosing.summary.effects import is_cause_unknown
from etcdpilot.diagnosing.wording.option_edits import target_of
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.model.advice import REPAIR_ON_HOSTS, Advice, Command, Remedy
from etcdpilot.model.code_names import (
    CERTIFICATE_NOT_LOADED,
    NO_LEADER,
    NO_LOGIN,
    NO_MEMBER_ANSWERS,
    NO_QUORUM,
    RELEASE_MISMATCH,
    STUCK_LEARNER,
    TLS_PREFIX,
    UNKNOWN_CRASH,
)
from etcdpilot.model.edits import (
    AccessEdit,
    BinaryEdit,
    MemberEdit,
    Rejoin,
    ServiceEdit,
    SetAside,
)
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.etcd.database_files import may_delay_commits
from etcdpilot.model.facts import Ailment, AilmentKind, Fix
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.next_step import (
    REPAIR,
    Deed,
    ManualTask,
    Means,
    NextStep,
    Question,
    Repair,
    RepairRequest,
    Topic,
)
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.repair_picture import Cure, Data, Move, Picture, Seat, ServiceState
from etcdpilot.model.reports.certificate_rows import is_blocking
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.member_view import MemberView, name_at
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.installed.routes import distinct_url
from etcdpilot.observing.members.leaderless import is_leaderless_minority
from etcdpilot.observing.members.member_evidence import look_at_members
from etcdpilot.planning.repair.faults import INTERRUPTED, denials_in, have_all_moved
from etcdpilot.planning.repair.member_verdicts import PlatformFacts
from etcdpilot.workflows.change.change_interface import Change
from etcdpilot.workflows.change.plan_loop import plan_if_allowed, require_no_refusals
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.external import open_endpoints
from etcdpilot.workflows.members.edits_in_place import (
    change_for,
    correct_in_place,
    open_installed,
    unfinished_edits,
)
from etcdpilot.workflows.repair.foreign.foreign_certificates import (
    WITH_CA_KEY,
    Renewal,
    renewal_of,
    require_same_time,
)
from etcdpilot.workflows.repair.foreign.foreign_edits import (
    edits_before_start,
    is_rejoin,
    is_start,
    repairs_in_place,
    without_joining_options,
)
from etcdpilot.workflows.repair.guesses import wording_of
from etcdpilot.workflows.repair.lost_host_questions import probed_external
from etcdpilot.workflows.repair.moves import change_of, mending
from etcdpilot.workflows.repair.rebuild.site import MemberSupervisor, RebuildSite, Rules
from etcdpilot.workflows.repair.repair_interface import Attempts, RepairPlatform, RepairRun
from etcdpilot.workflows.repair.step_finder import repairs_in

OF_CERTIFICATES = (
    TLS_PREFIX,
    NO_QUORUM,
    NO_LEADER,
    CERTIFICATE_NOT_LOADED,
)  # also members without a leader
MORE_ACCESS = Remedy(
    "To start and correct members, etcdpilot needs SSH access to the hosts of all of them:",
    REPAIR_ON_HOSTS,
)
WITH_LOGIN = Remedy(
    "It needs a login to see the cluster:", Command("repair --user root", again=True)
)
OWN_FILE = Remedy("If etcdpilot manages it, name its cluster file:", Command("repair -f FILE"))


class ForeignMembers(RepairPlatform):
    """Is the `RepairPlatform` for bare endpoints, and the base of all without a cluster file."""

    etcd_dir = ""  # of --etcd-dir, for advice

    def __init__(self, cluster: Cluster, diagnosis: Diagnosis, attempts: Attempts) -> None:
        """Sort the findings by whether edits can cure them, and note what can be corrected."""
        if not diagnosis.members:  # after a glance
            diagnosis = replace(diagnosis, members=member_views(diagnosis.evidence))
        super().__init__(cluster, diagnosis, attempts)
        config, evidence = cluster.config, diagnosis.evidence
        self.members = diagnosis.members
        notable = (
            finding
            for finding in diagnosis.findings
            if finding.severity.is_bad or finding.rule == STUCK_LEARNER
        )
        self.curable = [each for each in notable if not each.denies]
        self.faults = [*self.curable, *denials_in(diagnosis)]
        self.strangers: Sequence[DataCopy] = ()
        self.unfinished = unfinished_edits(config)
        may_use_hosts = bool(config.installed) and evidence.manager.allows_repair
        self.has_hosts = may_use_hosts and not is_ours(config)
        self.has_files = self.has_hosts and not any(member.engine for member in config.installed)
        cures = (without_joining_options(finding, config.installed) for finding in self.curable)
        self.editable = [each for each in cures if self.can_make(each.facts.edits)]
        self.renewal = self.unusable_certificates()
        self.facts = PlatformFacts(
            can_reissue=self.renewal.is_possible,
            has_start_to_try=any(map(is_start, self.editable)),
            mistaken=self.mistaken_members(),
        )

    @property
    def has_faults(self) -> bool:
        return bool(self.faults or self.unfinished or self.picture.is_rebuilding)

    def unusable_certificates(self) -> Renewal:
        """Find the members' unusable certificates, if a finding suggests that TLS is at fault.

        Find none if their files cannot be edited. A key that lies on a host is used only if the
        fault is certain: dates block connections, or the members have moved. Otherwise it takes
        --ca-key.
        """
        evidence = self.diagnosis.evidence
        is_suspected = any(finding.rule.startswith(OF_CERTIFICATES) for finding in self.curable)
        if not (is_suspected and self.has_files):
            return Renewal()
        key, is_certain = self.cluster.ca_key, self.needs_other_certificates
        return renewal_of(evidence.installed, evidence.now, key, uses_found_keys=is_certain)

    @property
    def needs_other_certificates(self) -> bool:
        """Tell whether dates block connections, or the members have new addresses."""
        return any(map(is_blocking, self.faults)) or have_all_moved(self.diagnosis)

    def can_make(self, edits: Sequence[MemberEdit]) -> bool:
        """Tell whether there are edits, and etcdpilot can make them all on these members' hosts.

        It needs access to the hosts, and edits no member that only a person can start. In
        containers, it only corrects permissions, starts members and sets data aside: the user
        changes the options.
        """
        keeps_options = all(isinstance(edit, AccessEdit | ServiceEdit | SetAside) for edit in edits)
        unmanaged = [
            member for member in self.cluster.config.installed if not member.manager.can_start
        ]
        for edit in edits:
            if any(edit.target.is_for(member) for member in unmanaged):
                return False
        return bool(edits) and (self.has_files or (self.has_hosts and keeps_options))

    def mistakes(self) -> list[Finding]:
        """Return the findings that an edit of a member's files corrects, and etcdpilot can make.

        Starts and rejoins are other moves. The findings of a member that must certainly rejoin are
        left out until this run has let it rejoin.
        """
        rejoins = (
            finding
            for finding in self.editable
            if is_rejoin(finding) and not finding.facts.is_guess
        )
        waiting = {each.where for each in rejoins} - self.attempts.treated(Cure.REJOIN)
        return [
            finding
            for finding in self.editable
            if not (is_start(finding) or is_rejoin(finding) or finding.where in waiting)
        ]

    async def checked(self, step: NextStep | None, run: RepairRun | None) -> NextStep | None:
        """Probe the silent members before a question about their hosts.

        A missing login becomes a task, unless the repair needs none. So does a question without a
        repair among its answers.
        """
        repairs = repairs_in(step)
        no_login = next((each for each in self.faults if each.rule == NO_LOGIN), None)
        if no_login and not (repairs and all(map(needs_no_login, repairs))):
            findings = self.diagnosis.findings
            causes = (each for each in findings if (each.rule, each.where) == no_login.cause)
            return self.task(next(causes, no_login))  # the members may only hide their quorum
        if isinstance(step, Question) and not repairs:
            return self.task(step.cause)
        if isinstance(step, Question) and step.topic is Topic.LOST_HOST:
            lost = set(chain.from_iterable(repair.move.members for repair in repairs))
            silent = [member for member in self.members if member.name in lost]
            silent = [x for x in silent if self.peer_urls_of_strangers.isdisjoint(x.peer_urls)]
            return await probed_external(step, silent, self.diagnosis.evidence, MORE_ACCESS)
        return step

    def promotions(self, cause: Finding, move: Move, picture: Picture) -> Iterator[NextStep]:
        """Promote only a learner that a finding names. A new one may be somebody's work."""
        for fault, _ in self.ailments(AilmentKind.READY_LEARNER):
            yield Repair.asking(fault, RepairRequest(Deed.PROMOTE), "Promote the learner")

    def rebuild_completions(self, cause: Finding, lost: tuple[str, ...]) -> Iterator[NextStep]:
        yield Repair.through(Means.DATA, INTERRUPTED, "Finish it")

    def tasks(self, cause: Finding, idle: tuple[str, ...], picture: Picture) -> Iterator[NextStep]:
        yield self.task(next(iter(self.faults), INTERRUPTED))

    def mistaken_members(self) -> tuple[str, ...]:
        """Name the members with a known or unfinished correction, or with an outdated peer URL."""
        edits = list(self.unfinished)
        for mistake in self.mistakes():
            edits += mistake.facts.edits
        names = [name_at(edit.target, self.members) for edit in edits]
        names += (each.member for _, each in self.ailments(AilmentKind.OLD_PEER_URL))
        return tuple(dict.fromkeys(names))

    def corrections(self, names: tuple[str, ...]) -> Iterator[NextStep]:
        """Yield the repairs that correct the files or peer URLs of only these members.

        Unfinished edits come first. The corrections also start those of these members that are
        down.
        """

        def is_allowed(edits: Sequence[MemberEdit]) -> bool:
            """Tell whether all these edits concern members that the rule table has named."""
            return all(name_at(edit.target, self.members) in names for edit in edits)

        if self.unfinished and is_allowed(self.unfinished):  # they come before any other edit
            attempted = (repair for *_, repair in self.attempts.made)
            causes = (repair.cause for repair in attempted if repair.move.cure is Cure.SET_ASIDE)
            cause = next(causes, INTERRUPTED)
            yield Repair.by_edits(cause, "Finish the corrections", self.unfinished)
        stopped = (
            finding for finding in self.editable if is_start(finding) and not finding.facts.is_guess
        )
        stopped = (finding for finding in stopped if finding.where in names)
        yield from repairs_in_place(
            each for each in (*self.mistakes(), *stopped) if is_allowed(each.facts.edits)
        )
        for fault, ailment in self.ailments(AilmentKind.OLD_PEER_URL):
            if ailment.member in names:
                yield Repair.asking(fault, mending(ailment))

    def starts(self, cause: Finding, names: tuple[str, ...]) -> Iterator[NextStep]:
        members = (member for member in self.members if member.name in names)
        return repairs_in_place(chain.from_iterable(map(self.findings_that_start, members)))

    def findings_that_start(self, member: MemberView) -> Iterator[Finding]:
        """Yield the findings whose edits start this member.

        Beside a quorum, a crash without a known cause gets one more start before its rejoin.
        """
        for finding in filter(is_start, self.editable):
            if finding.facts.about(member.installed).edits:
                yield finding
        crashes = (x for x in self.faults if (x.rule, x.where) == (UNKNOWN_CRASH, member.name))
        edits = service_edits(member) if member.has_examination else []
        if self.picture.has_quorum and self.can_make(edits):
            yield from (finding.with_fix(Fix(*edits)) for finding in crashes)

    def rejoins(self, cause: Finding, move: Move, picture: Picture) -> Iterator[NextStep]:
        """Yield the repair that lets this member rejoin, or for the cure REMOVE only removes it.

        Yield nothing if a start may still help, its files cannot be edited, only its manager or a
        person can bring it back, or too many members have given-up data. A member that is no voter
        may have been removed on purpose: unless this run has removed it or given up its data, it
        gets only the edits of a finding that rules its data out.
        """
        view = next((each for each in self.members if each.name in move.members), None)
        if view is None:
            return
        member = picture.member(view.name)
        own = [finding for finding in self.editable if finding.facts.about(view.installed).edits]
        is_decided = member.data is Data.GIVEN_UP or view.name in self.attempts.treated(Cure.REMOVE)
        if member.may_have_data and member.service is not ServiceState.FAILS and not is_decided:
            return  # no start has shown that its data is at fault
        if not (self.has_files and view.installed) or is_split_widely(picture):
            return
        if view.installed.manager.owns_members or not view.installed.manager.can_start:
            return  # only its manager adds a member, or only a person starts it
        if move.cure is Cure.REMOVE:
            entry = view.entry
            name = f"{entry.id:x}" if entry and not entry.name else view.name
            remedy = Remedy(f"Remove {view.name}, and let it rejoin later:", REPAIR)
            yield replace(
                Repair.asking(cause, RepairRequest(Deed.REMOVE_MEMBER, name)), remedy=remedy
            )
        elif is_decided or member.seat is Seat.VOTER:
            edits = self.edits_before_rejoin(view.installed)
            edits.append(Rejoin(target_of(view.installed)))
            yield Repair.by_edits(cause, f"Let {view.name} rejoin", edits)
        elif any(each.facts.rules_out_data for each in own):  # it may have been removed on purpose
            yield from repairs_in_place(own)

    def edits_before_rejoin(self, member: InstalledMember) -> list[MemberEdit]:
        """Return the corrections that a rejoin makes too: all that are no guess."""
        edits: list[MemberEdit] = []
        for finding in self.editable:
            if not finding.facts.is_guess:
                edits += finding.facts.about(member).edits
        return [*edits, *edits_before_start(member)]

    def renewals(self, cause: Finding, *, is_after_start: bool = False) -> Iterator[Repair]:
        """Yield the repair that renews the unusable certificates, if a key of their CA is there."""
        if self.renewal.is_possible:
            purpose = "Renew the certificates in the members' own files"
            if self.renewal.authorities:
                purpose = "Sign the CA again with its key. The clients' certificates stay valid"
            yield Repair.through(Means.RENEWAL, cause, purpose)

    def ailments(self, kind: AilmentKind) -> Iterator[tuple[Finding, Ailment]]:
        """Yield each finding with an ailment of this kind, if a quorum is there to cure it."""
        for fault in self.curable:
            ailment = fault.facts.ailment
            if ailment and ailment.kind is kind and self.diagnosis.quorum.holds:
                yield fault, ailment

    def after_adoption(self, purpose: str, *commands: Command) -> Remedy:
        """Advise commands that write a member's configuration, and so need a cluster file."""
        hosts = self.diagnosis.evidence.member_logins
        options = Command("adopt {}", hosts).option("--ca-key", self.cluster.ca_key)
        adopting = options.option("--etcd-dir", self.etcd_dir).plus("> cluster.yaml")
        return Remedy(purpose, adopting, *(replace(each, selects=False) for each in commands))

    def ways_to_sign(self) -> Remedy | None:
        """Say how the unusable certificates can be replaced, if no key of their CA is there."""
        if not self.renewal.files or self.renewal.is_possible:
            return None
        without_key = None
        if self.needs_other_certificates and self.diagnosis.evidence.manager.can_be_adopted:
            purpose = "If that key is lost, let etcdpilot manage the cluster, and create a new CA:"
            without_key = self.after_adoption(purpose, Command("repair --new-ca"))
        what = f"These certificates cannot be used: {self.renewal.files}."
        return Remedy(what, WITH_CA_KEY, without_key)

    def task(self, fault: Finding) -> ManualTask:
        """Return the task for a fault that `repair` cannot cure: to follow its finding.

        It also names unread logs, and what would let `repair` do more: --ca-key for unusable
        certificates, access to the other hosts, or a cluster file.
        """
        config, diagnosis = self.cluster.config, self.diagnosis
        lacks_hosts = len(config.installed) < max(diagnosis.quorum.voters, 1)
        manager = diagnosis.evidence.manager
        could_repair = manager.allows_repair and fault.denies is None
        access = MORE_ACCESS if lacks_hosts and could_repair else None
        follow: Advice = f"Follow the finding {fault.rule} of {fault.subject}."
        if is_cause_unknown(diagnosis.findings) and fault.rule in (NO_MEMBER_ANSWERS, NO_LEADER):
            follow = fault.remedy  # it names no cause that could be looked up
        unread = (
            f"The log of {start.location.name} was not checked: {start.log.why}."
            for start in diagnosis.evidence.starts
            if isinstance(start.log, Unknown)
        )
        next_try = access
        if is_ours(config):
            next_try = Remedy(OWN_FILE, None if diagnosis.quorum.holds else self.without_state())
        if fault.rule == RELEASE_MISMATCH and self.has_files and manager.can_be_adopted:
            purpose = "Or let etcdpilot manage the cluster, and install that release:"
            next_try = Remedy(self.after_adoption(purpose, REPAIR), next_try)
        if fault.rule == NO_LOGIN and not config.user:
            next_try = WITH_LOGIN
        return ManualTask(fault, Remedy(follow, *unread, self.ways_to_sign(), next_try))

    def without_state(self) -> Remedy:
        """Say how to repair a cluster of etcdpilot whose state is lost, and name its best snapshot.

        Only the user knows that it is lost. A rebuild without it would leave it outdated.
        """
        evidence = self.diagnosis.evidence
        what = "Only if that file and its state are lost, write a new one."
        if best := evidence.snapshots.best if evidence.snapshots else None:
            what += (
                f" If no member has newer data, the repair then uses the snapshot {best.name}, at revision "
                f"{best.revision}."
            )
        return self.after_adoption(what, REPAIR)

    def edits_of(self, repair: Repair) -> Sequence[MemberEdit]:
        """Return the edits of members that a repair makes.

        For a renewal, issue the certificates now. They differ each time, so the repair that issues
        them does not hold them. It starts the members that do not work, unless a rebuild or the
        choice of a history must come first. With a renewed CA, it restarts those that work too.
        """
        if repair.means is not Means.RENEWAL:
            return repair.member_edits
        edits, picture = self.renewal.edits(self.diagnosis.evidence.now), self.picture
        if picture.histories or picture.is_rebuilding or not picture.can_have_quorum:
            return edits
        with_data = picture.names(lambda each: each.may_have_data and each.seat is not Seat.OUT)
        for target in dict.fromkeys(edit.target for edit in edits):
            start = ServiceEdit(target, target.where)
            if name_at(target, self.members) in with_data and self.can_make([start]):
                edits.append(start)
        return edits

    @property
    def answering(self) -> tuple[str, ...]:
        """Name the members that have answered the diagnosis."""
        return tuple(copy.name for copy in answering_copies(self.diagnosis.evidence))

    @property
    def may_be_killed(self) -> bool:
        """Tell whether members may be killed in place of a clean stop, because none has a leader.

        A clean stop would only wait for requests that cannot succeed. That takes seconds, or
        minutes if peers are unplugged. A member that delays its commits is never killed.
        """
        for member in self.diagnosis.evidence.installed:
            if may_delay_commits(member.options) or may_delay_commits(member.seen.running or {}):
                return False
        has_leader = any(copy.leader for copy in answering_copies(self.diagnosis.evidence))
        return not (self.diagnosis.quorum.holds or has_leader)

    @property
    def peer_urls_of_strangers(self) -> frozenset[str]:
        """Return the peer URLs of unrelated clusters. What listens there is not a member."""
        urls: set[str] = set()
        for stranger in self.strangers:
            for member in stranger.members:
                urls.update(member.peer_urls)
        return frozenset(urls)

    def site(
        self,
        members: Mapping[str, MemberData],
        supervisor: MemberSupervisor,
        rules: Rules,
        run: RepairRun,
    ) -> RebuildSite:
        """Describe these members for a rebuild in place, with what the diagnosis has seen."""
        config, evidence = self.cluster.config, self.diagnosis.evidence
        # Without a leader nobody can log in, so a member that runs may show only its metrics.
        awake = (each.name for each in evidence.members if isinstance(each.metrics, Known))
        return RebuildSite(
            members,
            supervisor,
            rules,
            partial(self.needs_rebuild, run),
            evidence,
            config,
            installed={each.name: each for each in config.installed if each.name in members},
            examined=evidence.starts,
            running=(*self.answering, *awake),
            foreign_urls=self.peer_urls_of_strangers,
        )

    async def needs_rebuild(self, run: RepairRun, _survivors: object) -> bool:
        """Tell whether a planned rebuild is still needed: False only if the lost quorum is back.

        It asks the members again, and tells the user if so. A rebuild that was chosen despite a
        quorum, or that restores a named copy, is always needed. So is one whose check fails.
        """
        if self.diagnosis.quorum.holds or run.restores:
            return True
        with suppress(EtcdpilotError):
            async with open_endpoints(self.cluster.config) as connection:
                if await is_leaderless_minority(connection, self.diagnosis.quorum.voters):
                    return True
                members = (await look_at_members(connection, effort=Effort.NONE)).members
                foreign = {stranger.url for stranger in self.strangers}
                if any(
                    isinstance(member.read, Known) and member.url not in foreign
                    for member in members
                ):
                    run.user.tell("The cluster has a quorum again, so it is not rebuilt.")
                    return False
        return True

    async def would_help(self, repair: Repair) -> bool:
        """Tell whether a trial plan of the repair has steps. Raises the refusal of that plan.

        A repair that cannot be planned beforehand counts as helpful, but a renewal only if the
        clocks agree.
        """
        if repair.means is Means.RENEWAL:
            await require_same_time(self.cluster.config.installed)
        if repair.means is not Means.PLAN:
            return True
        edits = repair.member_edits
        plan = await self.preview(self.change_of(repair, edits), edits, is_trial=True)
        require_no_refusals(plan)
        return bool(plan.steps)

    def change_of(self, repair: Repair, edits: Sequence[MemberEdit]) -> Change:
        """Make the change of a repair's request, or without one that of these edits."""
        return change_of(repair.request, self.cluster) if repair.request else change_for(edits)

    async def preview(self, change: Change, edits: Sequence[MemberEdit], *, is_trial: bool) -> Plan:
        """Return the plan of a change without carrying it out. With `edits`, open the hosts too."""
        opened = open_installed(self.cluster.config, edits) if edits else self.cluster.open()
        async with opened as context:
            return await plan_if_allowed(context, change, is_trial=is_trial)

    async def carry_out(self, repair: Repair, run: RepairRun) -> None:
        """Make a repair: edit members in place, or change the cluster through etcd's API.

        A dry run only shows the plan.
        """
        saves = repair.move.cure is not Cure.START or self.picture.has_quorum
        edits = []
        for edit in self.edits_of(repair):
            if isinstance(edit, BinaryEdit):
                edit = replace(edit, folder=run.adoption.etcd_dir)
            edits.append(edit)
        if repair.means is Means.RENEWAL:
            run.user.tell(wording_of(edits), "")
        change = run.as_repair(self.change_of(repair, edits), repair)
        if not edits:
            await run.execute(self.cluster.reached_by(self.without_removed()), change, saves=saves)
        elif run.dry_run:
            run.dialog(saves=saves).show_plan(await self.preview(change, edits, is_trial=False))
        else:
            dialog = run.dialog(saves=saves)
            change = replace(change, save_snapshot=dialog.save_snapshot)
            await correct_in_place(self.cluster.config, edits, dialog, change)

    def without_removed(self) -> ClientConfig:
        """Return the client's configuration without the endpoints of removed members.

        A change tests all endpoints, and a member that rejoins later would fail that test. If no
        endpoint would be left, all stay.
        """
        config = self.cluster.config
        removed = (
            member.installed
            for member in self.members
            if member.installed and member.seat is Seat.OUT
        )
        urls = {distinct_url(each, config.installed) for each in removed}
        endpoints = tuple(each for each in config.endpoints if each not in urls)
        return replace(config, endpoints=endpoints or config.endpoints)


def needs_no_login(repair: Repair) -> bool:
    """Tell whether a repair works without etcd's password, because it only touches the hosts.

    Those are corrections and starts by edits, and finishing a rebuild.
    """
    is_start = repair.move.cure in (Cure.CORRECT, Cure.START) and bool(repair.edits)
    return is_start or repair.move.cure is Cure.FINISH_REBUILD


def is_split_widely(picture: Picture) -> bool:
    """Tell whether the chosen history has no more working members than those that are given up.

    No rejoin is safe then: a member rejoins the cluster that most members serve.
    """
    given_up = picture.names(lambda member: member.data is Data.GIVEN_UP)
    return bool(picture.kept) and len(given_up) >= len(picture.names(lambda member: member.is_well))


def is_ours(config: ClientConfig) -> bool:
    """Tell whether etcdpilot has installed one of these members, by its marker file on the host."""
    for member in config.installed:
        folders = {"/etc/etcd", *(posixpath.dirname(each.path) for each in member.files)}
        if any("etcdpilot.json" in member.machine.names(each) for each in folders):
            return True
    return False
