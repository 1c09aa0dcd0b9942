"""Holds what the repairs of containers and charts share: rejoins and rebuilds on volumes."""

from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from copy import replace
from functools import partial

from etcdpilot.diagnosing.database.history_rules import answering_copies
from etcdpilot.diagnosing.pods.pod_faults import chart_advice
from etcdpilot.diagnosing.quota import way_to_larger_quota
from etcdpilot.drivers.member_volume import RejoinVolume
from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.model.advice import Remedy
from etcdpilot.model.code_names import (
    DIFFERENT_DATA,
    EPHEMERAL_DATA,
    NO_PERSISTENT_VOLUME,
    SPLIT_BRAIN,
    WOULD_LOSE_WRITES,
)
from etcdpilot.model.errors import StalePlanError
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import (
    NO_SAFE_REJOIN,
    REPAIR,
    STOPS_CLUSTER,
    ManualTask,
    Means,
    NextStep,
    Option,
    Question,
    Repair,
    Topic,
)
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.repair_picture import Cure, Data, MemberPicture, Move, Picture
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.reports.histories import History, sides_of
from etcdpilot.planning.commands.external_member_plans import with_newcomer
from etcdpilot.planning.repair.faults import FULL
from etcdpilot.planning.repair.volumes import VolumeJoiner, volume_plan
from etcdpilot.state.directory import LockedState
from etcdpilot.workflows.change.change_interface import Change, Goal
from etcdpilot.workflows.change.machine_locks import volumes_locked
from etcdpilot.workflows.change.planning_input import look
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.repair.foreign.foreign_members import ForeignMembers
from etcdpilot.workflows.repair.repair_interface import RepairRun

UNKEPT_DATA = (EPHEMERAL_DATA, NO_PERSISTENT_VOLUME)
VOLUME_CODES = {Topic.HISTORY: SPLIT_BRAIN, Topic.DATA_LOSS: WOULD_LOSE_WRITES}


class VolumeMembers(ForeignMembers, ABC):
    """Is the base `RepairPlatform` for containers and charts, which are repaired in their data
    only.
    """

    data: Mapping[str, MemberData]  # a shell beside each volume
    namespace = ""  # of its lock
    about_to_stop: tuple[str, ...] = ()  # when a rejoin resumes a rollout, so they cannot watch it

    @abstractmethod
    def ways_to_rejoin(self, repair: Repair, member: MemberPicture) -> Iterator[NextStep]:
        """Yield the repair that lets this member rejoin, a question before it, or nothing if it
        cannot.
        """

    @abstractmethod
    def volume_of(self, name: str) -> RejoinVolume:
        """Return the volume of this member, and how its manager lets it rejoin."""

    def joiner_of(self, name: str) -> VolumeJoiner:
        """Describe this member's rejoin for the planner."""
        return VolumeJoiner(name, self.data[name].place.peer_urls, self.picture.can_learn)

    def last_word(self, step: NextStep | None, run: RepairRun | None) -> NextStep | None:
        """Word the step for volumes. A question about histories or a loss gets its own code."""
        if isinstance(step, ManualTask):
            return self.with_advice_for_user(step)
        if run is not None and isinstance(step, Question) and step.topic is Topic.HISTORY:
            step = keeping_only_writes(step, sides_of(self.diagnosis.evidence), run.options)
        if isinstance(step, Question) and step.topic in VOLUME_CODES:
            is_difference = step.cause.rule == DIFFERENT_DATA
            return replace(step, code=DIFFERENT_DATA if is_difference else VOLUME_CODES[step.topic])
        return step

    def with_advice_for_user(self, task: ManualTask) -> ManualTask:
        """Add advice on what only the user changes: the quota, and the values of a chart."""
        evidence, picture = self.diagnosis.evidence, self.picture
        is_full = task.cause.rule in FULL
        is_measured = evidence.space is not None and evidence.space.choice is None
        quota = way_to_larger_quota(evidence) if is_full and not is_measured else None
        advice = chart_advice(evidence, is_full=is_full, bars_rejoin=picture.bars_rejoin)
        works = picture.has_quorum and all(member.works for member in picture.members)
        is_only_risk = works and all(each.rule in UNKEPT_DATA for each in self.faults)
        state = "All members work, but their data is still at risk." if is_only_risk else ""
        return replace(task, remedy=Remedy(state, task.remedy, quota, advice))

    def rejoins(self, cause: Finding, move: Move, picture: Picture) -> Iterator[NextStep]:
        """No member rejoins twice in a run, or while a member with given-up data still serves."""
        name = move.members[0]
        if not self.has_rival(picture) and name not in self.attempts.treated(Cure.REJOIN):
            repair = Repair.through(Means.DATA, cause, f"Let {name} rejoin")
            yield from self.ways_to_rejoin(repair, picture.member(name))

    def rebuilds(
        self, cause: Finding, lost: tuple[str, ...], picture: Picture
    ) -> Iterator[NextStep]:
        """A rebuild also replaces rejoins that are not safe, if new data would help each member."""
        if picture.is_rebuilding or not self.can_rebuild():
            return
        if self.has_rival(picture) or not picture.bars_rejoin:
            yield Repair.through(Means.DATA, cause, "Rebuild it from the data that is left")
            return
        rebuild = rebuild_for_rejoin(cause)
        spent = (member for member in picture.members if member.is_spent)
        if all(any(self.ways_to_rejoin(rebuild, member)) for member in spent):
            yield rebuild

    def has_rival(self, picture: Picture) -> bool:
        """Tell whether a member whose data was given up still answers, which rules a rejoin out.

        Only a rebuild stops such members, because it reads their data again.
        """
        return bool(
            picture.names(
                lambda member: member.data is Data.GIVEN_UP and member.name in self.answering
            )
        )

    @abstractmethod
    def can_rebuild(self) -> bool:
        """Tell whether the members' volumes allow a rebuild."""

    async def carry_out(self, repair: Repair, run: RepairRun) -> None:
        """Make a repair: on the volumes under their lock, or else as the base class does."""
        if repair.means is not Means.DATA:
            return await super().carry_out(repair, run)
        with self.lock() as state:
            await self.change_volumes(repair, run, state)

    def lock(self) -> AbstractContextManager[LockedState]:
        """Return the lock on this machine that keeps a second repair away from these volumes."""
        return volumes_locked(self.data, None, self.namespace)

    @abstractmethod
    async def change_volumes(self, repair: Repair, run: RepairRun, state: LockedState) -> None:
        """Let one member rejoin, or rebuild the cluster on the volumes of all."""

    def quorum_of(self, context: ClusterContext, without: str = "") -> list[DataCopy]:
        """Return the answers of the members of the opened cluster that had the same leader.

        They are never `without`, and those that are about to stop come last. Raise StalePlanError
        if this cluster has no such member any more.
        """
        copies = [
            copy
            for copy in answering_copies(self.diagnosis.evidence)
            if copy.leader and copy.cluster_id == context.identity.cluster_id
            if copy.name != without and copy.name in context.connection.endpoints
        ]
        if not copies:
            raise StalePlanError("Another cluster answers now.", remedy="Run this command again.")
        copies.sort(key=lambda each: each.name in self.about_to_stop)
        return [copy for copy in copies if copy.leader == copies[0].leader]

    async def plan_rejoin(self, repair: Repair, context: ClusterContext) -> Plan:
        """Observe the cluster, and plan the rejoin or the removal of the move's member."""
        cure, (name,) = repair.move
        through = tuple(copy.name for copy in self.quorum_of(context, without=name))
        joiner = replace(self.joiner_of(name), through=through)
        wanted = with_newcomer(context.wanted, joiner.name, joiner.peer_urls)
        is_given_up = bool(repair.consent.keeps) and name not in repair.consent.keeps
        inputs, joins = await look(context.aimed_at(wanted)), cure is Cure.REJOIN
        return volume_plan(inputs, joiner, context.done, joins=joins, is_given_up=is_given_up)

    async def rejoin(self, repair: Repair, run: RepairRun) -> None:
        """Let the move's member rejoin, or remove it. A dry run only shows the plan."""
        change = Change(
            "repair",
            partial(self.plan_rejoin, repair),
            goal=Goal.STOP,
            volumes={name: self.volume_of(name) for name in self.data},
            read_copies=self.facts.volume_copies,
        )
        steps_before = len(run.report.steps)
        try:
            await run.execute(self.cluster, run.as_repair(change, repair), saves=True)
        finally:
            if len(run.report.steps) > steps_before:
                run.attempts.beside_quorum.append(repair.move)


def rebuild_for_rejoin(cause: Finding) -> Repair:
    """Return the rebuild of a serving cluster that no member can safely rejoin."""
    remedy = Remedy(NO_SAFE_REJOIN, f"{STOPS_CLUSTER} To rebuild it:", REPAIR.plus("--rebuild"))
    return Repair(cause, remedy, REPAIR, means=Means.DATA, stops_quorum=True)


def keeping_only_writes(
    question: Question, histories: Sequence[History], options: Sequence[Option]
) -> NextStep:
    """Return the rebuild that keeps the only history with writes, in place of the question.

    The question stays if several or none have writes, the user names a member, or the answer is no
    rebuild. The others may accept a write at any moment, and only their files show users and
    leases. So only a rebuild may presume this choice: it reads all files, also after the members
    have stopped. Its consent covers no write, so it asks as soon as it finds one.
    """
    written = [history for history in histories if has_writes(history)]
    if len(written) != 1 or any(option[0] == "--member" for option in options):
        return question
    name = written[0][0].name
    answer = question.answered_by([("--member", name)])
    if answer is None or answer.move.cure is not Cure.REBUILD:
        return question
    return replace(answer, loses="", consent=replace(answer.consent, shown=(), is_presumed=True))


def has_writes(history: History) -> bool:
    """Tell whether any member of this history may have stored a write."""
    return not all(copy.has_no_write for copy in history)
