"""The one way in which etcdpilot changes a cluster.

`execute` takes the lock, reads the cluster file, edits it in memory, plans, shows the plan, asks,
writes the file, carries out the steps, and plans again if the cluster changed in the meantime. At
the end it judges the cluster's health.
Until the user has agreed, the cluster file, the state directory and the hosts stay as they were.

A change may have further stages (`Change.then`). Each is planned from a new look at the cluster,
and all of them run under the same lock.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, aclosing, suppress
from dataclasses import replace
from enum import Enum, auto
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from etcdpilot.files.atomic_writes import write_again
from etcdpilot.files.user_files import folder_of, read_bytes, read_text
from etcdpilot.libs.saved_text import saved_like
from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed, HostFailed, LeftUnhealthy, StalePlanError
from etcdpilot.model.etcd.learners import without_learners
from etcdpilot.model.inputs import CLUSTER_FILE
from etcdpilot.model.plans.events import Done, Event, Planned
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.plans.saved_plans import first_difference, without_reason
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster import FileText
from etcdpilot.model.spec.upgrade_first import UpgradeFirst, workable
from etcdpilot.model.state.installed import manager_of
from etcdpilot.model.steps.member_steps import AddLearner, RemoveMember
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.observing.clock import SystemClock
from etcdpilot.planning.commands.apply import unfinished
from etcdpilot.planning.commands.external import without_hosts
from etcdpilot.planning.commands.up import is_housekeeping
from etcdpilot.planning.commands.verdict import verdict
from etcdpilot.rendering import first_release
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.lock import locked
from etcdpilot.state.records import ROLLOUT
from etcdpilot.state.runs import RunRecord, recorded
from etcdpilot.state.users import keep_root_password
from etcdpilot.workflows.change import operations
from etcdpilot.workflows.change.cluster_lock import hosts_locked, keep_findings
from etcdpilot.workflows.change.generations import StageGenerations
from etcdpilot.workflows.change.open_operations import (
    abandon_destruction,
    close_described,
    open_described,
    require_allowed,
)
from etcdpilot.workflows.change.outdated_copies import if_current, outdated_first, require_current
from etcdpilot.workflows.change.status import status_of_cluster
from etcdpilot.workflows.context import cluster_context, cluster_file
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext
from etcdpilot.workflows.context.machines import note_machines

if TYPE_CHECKING:
    from etcdpilot.etcd.cluster_connection import ClientConfig
    from etcdpilot.model.errors import Problem
    from etcdpilot.model.reports.status import Status
    from etcdpilot.model.spec.cluster import ClusterSpec


# plans that are made when the cluster keeps changing, for example because members are starting
ATTEMPTS = 5
ATTEMPTS_PER_MEMBER = 2  # one with a fatal configuration ends and starts until it is corrected
SETTLING_SECONDS = 10.0  # for an election, or a busy member, right after the last step


@dataclass(frozen=True, slots=True)
class CurrentFile:
    """The cluster file as it is now, read under the lock."""

    path: Path
    text: str
    wanted: ClusterSpec
    state: StateFolder

    @property
    def folder(self) -> str:
        return str(folder_of(self.path))

    @property
    def place(self) -> dict[str, str]:
        """The arguments for the functions that edit the file."""
        return {"file_name": str(self.path), "folder": self.folder}


Planner = Callable[[ClusterContext], Awaitable[Plan]]
Edit = Callable[[CurrentFile], Awaitable[str]]
Shortfall = Callable[[ClusterContext], Awaitable[LeftUnhealthy | None]]
NextStage = Callable[[LockedContext, "ChangeOutcome"], Awaitable["Change | None"]]


class Goal(Enum):
    """What is true after a change, and is therefore checked at its end."""

    MATCH_FILE = auto()  # the cluster is healthy, and as its file says
    KEEP_HEALTHY = auto()  # it is healthy; what else its file asks for is left to `apply`
    STOP = auto()  # its members are stopped, so their health is not judged


class Agreement(Enum):
    """What the user agrees to."""

    STEPS = auto()  # a new plan with other steps needs a new answer
    GOAL = auto()  # one answer is enough, however the steps change
    GOAL_AND_SEQUEL = auto()  # also asked without steps, because the command does more afterwards


class Origin(Enum):
    """Where a change comes from."""

    USER = auto()
    UPKEEP = auto()  # the journal names `upkeep run` instead of a user
    FIRST_RELEASE = auto()  # a plan that it has saved: the cluster file is read as it read it


def record_nothing(context: ClusterContext) -> None:
    """Most changes need no record of their own: they are planned again from the cluster file."""


@dataclass(frozen=True, slots=True)
class Change:
    """What a user wants to be changed. `then` is called when its steps are done, and returns the
    next stage, if there is one. The locks are taken for `command` and `lost` of the first."""

    command: str  # as typed, without options: "member remove etcd-2"
    plan: Planner = operations.plan
    edit: Edit | None = None  # of the cluster file; returns its new text
    expected: Plan | None = None  # a saved plan: exactly this is carried out, or nothing
    waived: frozenset[str] = frozenset()  # safety checks that the user has switched off by name
    lost: frozenset[str] = frozenset()  # members whose machines are gone for good
    # called after the user has agreed, before the first step
    record: Callable[[LockedContext], None] = record_nothing
    goal: Goal = Goal.MATCH_FILE
    agreement: Agreement = Agreement.STEPS
    origin: Origin = Origin.USER
    then: NextStage | None = None
    # what the steps have not achieved, although the cluster is healthy after them
    shortfall: Shortfall | None = None


class Dialog(Protocol):
    """What shows plans and progress to the user, and asks: a terminal, or the dashboard."""

    def show_plan(self, plan: Plan) -> None: ...

    async def ask(self, context: ClusterContext, plan: Plan) -> None:
        """Return when the user agrees to the plan; raise Refused otherwise."""

    def show_event(self, event: Event) -> None: ...

    def conclude(self, unhealthy: ClusterFailed | None) -> None:
        """The steps are done. A command may go on with another change, but it must end with the
        last `unhealthy`, unless that is None."""


@dataclass(frozen=True, slots=True)
class ChangeOutcome:
    """`steps`: the number of steps that were carried out. `remaining`: what the cluster file still
    requires, if that was checked. `edited`: the command has changed the cluster file."""

    wanted: ClusterSpec
    first: Plan  # the first plan that was made
    last: Plan  # the one that was completed: another one if the cluster changed in the meantime
    steps: int
    status: Status | None = None
    remaining: Plan | None = None
    edited: bool = False


async def execute(
    path: Path,
    root: Path,
    change: Change,
    dialog: Dialog,
    show_outcome: Callable[[ChangeOutcome], None] = lambda outcome: None,
) -> ChangeOutcome:
    """Change the cluster of the file at `path`, whose state directory is `root`. `show_outcome` is
    called after each stage. Returns the outcome of the last one.

    Raises Refused if another controller is at work, if the plan is not safe, or if the user
    declines; StalePlanError if the cluster or its file keep changing; HostFailed and ClusterFailed
    if a step fails, or the cluster is worse off than planned. Running it again continues.
    """
    clock = SystemClock()
    async with AsyncExitStack() as held:
        state = held.enter_context(locked(StateFolder(root), change.command, clock.now()))
        record = held.enter_context(recorded(state, change.command, clock.now))
        file = await read_and_edit(path, state, change)
        opened = await held.enter_async_context(
            cluster_context.open_cluster(file.wanted, state, file.warnings)
        )
        async with outdated_first(file.wanted_before, state, change.waived, opened):
            lock = hosts_locked(opened, state, without=change.lost)
            context = await held.enter_async_context(lock)
        steps = 0
        while True:
            # "Nothing to do" is only said if it is true of all stages.
            shows_empty = change.then is None and not steps
            outcome = await run_stage(context, file, change, dialog, record, shows_empty)
            steps += outcome.steps
            show_outcome(outcome)
            if change.then is None:
                return outcome
            if change.goal is Goal.MATCH_FILE:
                require_complete(outcome)
            following = await change.then(context, outcome)
            if following is None:
                if not steps:
                    dialog.show_plan(outcome.last)
                return outcome
            change, file = following, await read_and_edit(path, state, following)
            context = await held.enter_async_context(
                cluster_context.open_again(context, file.wanted, file.warnings)
            )


@dataclass(frozen=True, slots=True)
class EditedFile:
    """The cluster file as it was read, and as a stage wants it to be. It is not written yet."""

    path: Path
    before: str
    text: str
    wanted: ClusterSpec
    warnings: tuple[Problem, ...]
    wanted_before: ClusterSpec

    @property
    def differs(self) -> bool:
        return self.text != self.before


async def read_and_edit(path: Path, state: StateFolder, change: Change) -> EditedFile:
    before = text = read_text(path)
    wanted, warnings = cluster_file.interpret(text, path)
    wanted_before = wanted
    if wanted.abilities.follows_manager:
        from etcdpilot.planning.commands.kubeadm import left_to_manager

        if refusal := left_to_manager(change.command, wanted):
            raise refusal.error
    if change.edit is not None:
        if wanted.adopted is not None and state.identity() is None:
            # Its first records must have the members and the release from before the edit.
            async with cluster_context.open_cluster(wanted, state):
                pass
        async with outdated_first(wanted, state, change.waived):
            text = await change.edit(CurrentFile(path, before, wanted, state))
        wanted, warnings = cluster_file.interpret(text, path)
    if wanted.pods is not None:
        from etcdpilot.workflows.context.resources import require_consent_of_resource

        await require_consent_of_resource(wanted, change.command, edits=text != before)
    if change.origin is Origin.FIRST_RELEASE:
        wanted = first_release.as_it_read(wanted)
    return EditedFile(path, before, text, wanted, warnings, wanted_before)


async def run_stage(
    context: LockedContext,
    file: EditedFile,
    change: Change,
    dialog: Dialog,
    record: RunRecord,
    shows_empty: bool,
) -> ChangeOutcome:
    """Take the steps of one stage, and check that its goal is reached."""
    state, wanted = context.state, file.wanted
    context.waived, context.automatic = change.waived, change.origin is Origin.UPKEEP
    before, after = (FileText(str(file.path), each) for each in (file.before, file.text))
    applies = change.goal is Goal.MATCH_FILE or file.differs
    files = (before, after) if applies else ()
    generations = StageGenerations(context, await require_current(context, before), files)

    async def agreed(plan: Plan) -> None:
        if context.lock is not None and (plan.steps or file.differs):
            await context.lock.require()  # it may have been lost while the user was asked
        if file.differs:
            await operations.check_before_edit(context, plan, file.wanted_before)
            await operations.prepare(context, plan)
        keep_findings(context)  # first: some of them cannot be found again with the edited file
        replace_text(file.path, file.before, file.text)
        abandon_destruction(context, plan)

    first, last = await follow_plans(
        context,
        change,
        dialog,
        agreed,
        record,
        generations,
        edits=file.differs,
        shows_empty=shows_empty,
    )
    keep_root_password(state, context.connection.accepted_password, works=True)
    steps = len(context.done)
    if wanted.abilities.follows_manager:
        forget_removed(context)
        wanted = context.wanted
    status: Status | None
    if change.goal is not Goal.MATCH_FILE:
        await generations.finish(after)
        is_judged = steps and change.goal is Goal.KEEP_HEALTHY
        status = await judge(context, change, last, dialog) if is_judged else None
        return ChangeOutcome(wanted, first, last, steps, status, edited=file.differs)
    remaining = await complete(context, first, dialog, record)
    text = file.text
    if remaining is None and not unfinished(wanted, last):
        if state.read(ROLLOUT) is not None:
            state.write(ROLLOUT, None)
        note_machines(context.wanted, state, context.hosts.not_reached)
        text = forget_replaced(file.path, file.text, wanted)
    await generations.finish(replace(after, text=text))
    if steps:
        status = await judge(context, change, last, dialog, is_final=remaining is None)
    else:
        status = await status_of_cluster(context)
    return ChangeOutcome(wanted, first, last, steps, status, remaining, file.differs)


async def preview(path: Path, root: Path, change: Change) -> Plan:
    """The plan that `execute` would show first. Takes no lock, and writes nothing."""
    state = StateFolder(root)
    file = await read_and_edit(path, state, change)
    async with cluster_context.open_cluster(file.wanted, state, file.warnings) as context:
        context.waived = change.waived
        planning = plan_if_allowed(context, change)
        return await if_current(context, planning, file.wanted_before.file)


async def plan_if_allowed(context: ClusterContext, change: Change) -> Plan:
    from etcdpilot.workflows.change.separate_histories import with_histories_checked

    await require_allowed(context, change.command)
    plan = await with_histories_checked(await change.plan(context), context)
    return plan if context.wanted.has_hosts else without_hosts(plan, manager_of(context.installed))


async def execute_external(
    config: ClientConfig, name: str, root: Path | None, change: Change, dialog: Dialog
) -> ChangeOutcome:
    """The same for an external cluster, which has no desired state in a cluster file."""
    assert change.then is None
    async with cluster_context.open_external(config, name, root) as opened:
        with (
            locked(opened.state, change.command, opened.clock.now()) as state,
            recorded(state, change.command, opened.clock.now) as record,
        ):
            async with hosts_locked(opened, state) as context:
                context.waived, context.automatic = change.waived, change.origin is Origin.UPKEEP

                async def agreed(plan: Plan) -> None:
                    if context.lock is not None and plan.steps:
                        await context.lock.require()
                    keep_findings(context)

                first, last = await follow_plans(
                    context, change, dialog, agreed, record, None, edits=False
                )
                steps = len(context.done)
                forget_removed(context)
                status: Status | None
                if steps:
                    status = await judge(context, change, last, dialog)
                else:
                    status = (
                        await status_of_cluster(context) if change.goal is Goal.MATCH_FILE else None
                    )
                return ChangeOutcome(context.wanted, first, last, steps, status)


async def judge(
    context: ClusterContext, change: Change, last: Plan, dialog: Dialog, *, is_final: bool = True
) -> Status:
    """The state after a change. Raises ClusterFailed if it is worse than the plan expects, so that
    no further change follows. Any other problem goes to `dialog.conclude`.

    Not `is_final`: more steps have become necessary, which `require_complete` explains better.
    """
    deadline = context.clock.monotonic() + SETTLING_SECONDS
    while True:
        status = await status_of_cluster(context)
        unhealthy = verdict(status, last, context.done)
        if unhealthy is None and change.shortfall is not None:
            unhealthy = await change.shortfall(context)
        if unhealthy is None or isinstance(unhealthy, LeftUnhealthy) or not is_final:
            dialog.conclude(unhealthy)
            return status
        if context.clock.monotonic() > deadline:
            raise unhealthy
        await context.clock.sleep(0.2)


def forget_removed(context: ClusterContext) -> None:
    """Members that have left are not rows of the status any more."""
    gone: set[str] = set()
    for step in context.done:
        if isinstance(step, RemoveMember):
            gone.add(step.member)
        elif isinstance(step, AddLearner):
            gone.discard(step.member)
    members = tuple(each for each in context.wanted.members if each.name not in gone)
    context.wanted = replace(context.wanted, members=members)


async def follow_plans(
    context: LockedContext,
    change: Change,
    dialog: Dialog,
    agreed: Callable[[Plan], Awaitable[None]],
    record: RunRecord,
    generations: StageGenerations | None,
    *,
    edits: bool,
    shows_empty: bool = True,
) -> tuple[Plan, Plan]:
    """Plan, ask and apply until nothing is left to do; returns the first plan and the last one."""
    first: Plan | None = None
    accepted: Plan | None = None
    attempts = ATTEMPTS + ATTEMPTS_PER_MEMBER * len(context.wanted.members)
    for attempt in range(1, attempts + 1):
        plan = await plan_if_allowed(context, change)
        first = first or plan
        if change.expected is not None and accepted is None:
            require_the_same(first_release.with_present_guard(change.expected), plan)
        new = accepted is None or (
            change.agreement is Agreement.STEPS and not is_covered(plan, accepted)
        )
        if (new or plan.refusals) and (shows_empty or not plan.changes_nothing):
            dialog.show_plan(plan)
        require_no_refusals(plan)
        if new:
            if plan.steps or edits or change.agreement is Agreement.GOAL_AND_SEQUEL:
                await dialog.ask(context, plan)
            if accepted is None:
                await agreed(plan)
            accepted = plan
        context.state.keep_assumed()
        if not plan.steps:
            break
        if generations is not None:
            await generations.begin()
        record_beginning(context, change)
        try:
            await follow(context, plan, dialog, record, generations=generations)
            if not plan.continues or change.expected is not None:
                break
        except StalePlanError:
            if attempt == attempts or change.expected is not None:
                raise
    assert first is not None
    close_described(context, change.command, plan)
    return first, plan


def record_beginning(context: LockedContext, change: Change) -> None:
    change.record(context)
    if change.goal is Goal.MATCH_FILE:
        open_described(context, change.command)


def is_covered(plan: Plan, agreed: Plan) -> bool:
    """Whether every step of `plan` was part of the agreed one, or only keeps the cluster
    running."""
    accepted = [without_reason(each.step) for each in agreed.steps]
    return all(
        Trait.HARMLESS in each.step.traits or without_reason(each.step) in accepted
        for each in plan.steps
    )


async def follow(
    context: LockedContext,
    plan: Plan,
    dialog: Dialog,
    record: RunRecord,
    before: int = 0,
    generations: StageGenerations | None = None,
) -> None:
    """Apply a plan, and show and record its events. Refused if somebody asks to stop: then the
    current step is finished, and the next one does not begin."""
    record.begin(plan)
    async with aclosing(operations.apply(context, plan, record.require_going_on)) as events:
        async for event in events:
            record.note(event)
            if generations is not None and isinstance(event, Done):
                await generations.after_step()
            if not before:
                dialog.show_event(event)
            elif not isinstance(event, Planned):  # steps after the agreed ones have higher numbers
                dialog.show_event(replace(event, number=before + event.number))


async def complete(
    context: LockedContext, first: Plan, dialog: Dialog, record: RunRecord
) -> Plan | None:
    """Write what is known only after the change, such as the IDs of new members.

    Returns what the cluster file still asks for, or None.
    """
    if not context.done:
        return context.waiting
    if not first.start.quorum.voters:
        return None  # after a first start the member IDs are known already
    rest = await operations.plan(context)
    context.state.keep_assumed()
    if not is_housekeeping(rest):
        return rest
    before = len(context.done)
    if rest.steps:
        await follow(context, rest, dialog, record, before)
    return None


def replace_text(path: Path, before: str, after: str) -> None:
    """Write the edited cluster file; StalePlanError if somebody else has changed it since it was
    read."""
    if after == before:
        return
    place = path.resolve()
    if read_text(place) != before:
        raise StalePlanError(
            f"{path} was changed while this command was waiting. Nothing was done.",
            remedy="Run the same command again. It uses the new file.",
        )
    write_again(place, saved_like(read_bytes(place, CLUSTER_FILE), after))


def forget_replaced(path: Path, text: str, wanted: ClusterSpec) -> str:
    """Remove `retire` from the entries of the cluster file: the replaced members have left.
    Returns the new text."""
    if not any(member.retire for member in wanted.members):
        return text  # without importing the parser of cluster files, which takes 0.2 s
    from etcdpilot.clusterfile.edit import set_member

    cleaned, folder = text, str(folder_of(path))
    for member in wanted.members:
        if member.retire:
            cleaned = set_member(
                cleaned, member.name, "retire", None, file_name=str(path), folder=folder
            )
    with suppress(StalePlanError):  # edited by somebody meanwhile; the next command removes it
        replace_text(path, text, cleaned)
    return cleaned


def require_no_refusals(plan: Plan) -> None:
    """Raises Refused with the first reason why the plan may not be carried out."""
    if plan.refusals:
        raise plan.refusals[0].error


def require_the_same(expected: Plan, now: Plan) -> None:
    if difference := first_difference(expected, now):
        raise StalePlanError(
            "The saved plan is out of date. Nothing was done.",
            why=f"Since it was made, {difference}.",
            remedy=Remedy("Create a new plan and check it:", Command("plan --out plan.json")),
        )


def require_complete(outcome: ChangeOutcome) -> None:
    """Raises HostFailed when members of the cluster file are still down because their hosts cannot
    be reached, Refused when they are down for another reason, and StalePlanError when more has
    become necessary than the user agreed to."""
    names = unfinished(outcome.wanted, outcome.last)
    if not names:
        if outcome.remaining is not None and outcome.remaining.steps:
            raise StalePlanError(
                "All agreed steps are done, but the cluster has changed meanwhile and needs more steps.",
                remedy=Remedy("To see these steps and carry them out:", Command("apply")),
            )
        return
    if outcome.remaining is not None:
        require_no_refusals(outcome.remaining)  # such as a member that has lost its data
    oldest = without_learners((str(outcome.wanted.version),))
    machine = outcome.wanted.abilities.machine
    raise HostFailed(
        names[0],
        f"{listed(names)} {'does' if len(names) == 1 else 'do'} not answer, and the {machine} cannot be reached.",
        why="Everything else matches the cluster file.",
        remedy=workable(
            Remedy(
                f"Start the {machine} and run this again. If the machine is gone for good, replace the member:",
                Command("member replace {}", names[0]).plus(
                    "HOST" if outcome.wanted.abilities.needs_host else ""
                ),
            ),
            UpgradeFirst.of(outcome.wanted, oldest, names) if oldest else None,
        ),
    )
