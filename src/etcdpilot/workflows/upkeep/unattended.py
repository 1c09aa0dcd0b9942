"""Changes that no person watches. The cluster file says whether they are made or only proposed."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from copy import replace
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, assert_never

from etcdpilot.clusterfile import edit as edit_file
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import UNSELECTED, Command, Remedy, mention
from etcdpilot.model.errors import ClusterFailed, EtcdpilotError, HostFailed, NamedRefusal, Refused
from etcdpilot.model.plans.events import Event
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.selection import Selection
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.upkeep_policy import (
    NEW_VOLUME,
    Action,
    AutomaticChange,
    MadeChange,
    UpkeepPolicy,
)
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.model.steps.space_steps import CompactHistory
from etcdpilot.model.units import time_text
from etcdpilot.observing.clock import Clock, SystemClock
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.commands.apply import unfinished
from etcdpilot.planning.commands.maintenance_tasks import reason_to_wait
from etcdpilot.planning.commands.space_plans import Worth
from etcdpilot.planning.repair.policy import (
    has_never_started,
    is_still_dead,
    other_changes,
    remove_learner_plan,
)
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.stopped_members import recorded_stops
from etcdpilot.state.upkeep_notes import HISTORY, drop_proposal, save_proposal
from etcdpilot.workflows.change import operations, planning_input
from etcdpilot.workflows.change.applied_file import as_applied, keep_if_applied
from etcdpilot.workflows.change.applied_retention import recorded_file
from etcdpilot.workflows.change.change_interface import (
    Change,
    ChangeOutcome,
    CurrentFile,
    Dialog,
    Goal,
    Origin,
)
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext, with_retired
from etcdpilot.workflows.context.machines import note_second_replacement
from etcdpilot.workflows.members.member_edits import assume_replacement
from etcdpilot.workflows.pki import certificate_commands

if TYPE_CHECKING:
    from etcdpilot.model.reports.way_back import WayBack

COMMAND = "upkeep run"


@dataclass(frozen=True)
class MaintainedCluster:
    """The cluster of a cluster file, and how to reach it: managed or external."""

    chosen: Cluster
    change: Callable[[Change, Dialog], Awaitable[ChangeOutcome]]
    opened: Callable[[], AbstractAsyncContextManager[ClusterContext]]
    diagnose: Callable[[], Awaitable[Diagnosis]]
    explain: Callable[[Exception], EtcdpilotError]  # for unexpected errors
    clock: Clock = field(default_factory=SystemClock)
    selection: Selection = UNSELECTED  # for the commands in messages
    # what each change of the present task has left, if the cluster was not healthy then
    verdicts: list[ClusterFailed | None] = field(default_factory=list)

    @property
    def wanted(self) -> ClusterSpec:
        return self.chosen.wanted

    @property
    def root(self) -> Path:
        """Return the state directory."""
        return self.chosen.state

    @property
    def policy(self) -> UpkeepPolicy:
        return self.wanted.upkeep or UpkeepPolicy()

    def now(self) -> datetime:
        """In the time zone of this machine, as the time windows."""
        return self.clock.now().astimezone()

    @property
    def state(self) -> StateFolder:
        return StateFolder(self.root)

    def without_edits(self) -> MaintainedCluster:
        """Return it as its file was last applied. May raise Refused."""
        keep_if_applied(self.wanted, self.state, recorded_file(self.wanted, self.state))
        applied = as_applied(self.wanted, self.state)
        if applied is self.wanted:
            return self
        chosen = replace(self.chosen, wanted=applied)
        return replace(self, chosen=chosen, opened=chosen.open)


class Proposed(NamedRefusal):
    """The change needs a person. Its plan was saved."""

    code = "REF-004"


class Postponed(NamedRefusal):
    """The change can be made later."""

    code = "REF-006"


class SpareUnusable(HostFailed):
    """Another spare host may help."""


@dataclass
class Unattended:
    """The dialog of a change that runs without a person. It agrees if the cluster file allows the
    change. The steps are recorded in the journal."""

    cluster: MaintainedCluster
    change: AutomaticChange
    plan: Plan | None = None  # the last one that it has agreed to

    def show_plan(self, plan: Plan) -> None:
        """The result of the task describes the plan."""

    async def ask(self, context: ClusterContext, plan: Plan) -> None:
        """Raises Proposed or Postponed if the change may not be made now."""
        policy, state, now = self.cluster.policy, self.cluster.state, self.cluster.now()
        if self.change.action not in policy.automatic:
            save_proposal(state, settled(self.change, plan), plan)
            raise Proposed(f"a change is proposed; number of steps: {len(plan.steps)}")
        if self.plan is None:
            history = state.read(HISTORY).recent(now)
            if before := history.earlier(self.change):
                if context.wanted.is_from_resource:  # it asks a person
                    save_proposal(state, settled(self.change, plan), plan)
                raise repeated(before)
            if why := reason_to_wait(self.change, policy, history, now):
                raise Postponed(why)
            state.note(HISTORY, history.with_begun(self.change, now))
        self.plan = plan

    def show_event(self, event: Event) -> None:
        """The journal has them."""

    def show_way_back(self, ways: Sequence[WayBack]) -> None:
        """Maintenance gives up no write."""

    def conclude(self, unhealthy: ClusterFailed | None) -> None:
        self.cluster.verdicts.append(unhealthy)


def repeated(before: MadeChange) -> Refused:
    """The problem is back, or the repair did not help."""
    return Refused(
        f"{before.change.title} again, and is not repaired automatically a second time.",
        why=f"The automatic repair of {time_text(before.began)} did not last.",
        remedy=before.change.remedy,
        code="REF-004",
    )


def settled(change: AutomaticChange, plan: Plan) -> AutomaticChange:
    """With what makes the same plan again, although the cluster goes on working."""
    compacted = [each.step for each in plan.steps if isinstance(each.step, CompactHistory)]
    return replace(change, revision=compacted[0].revision) if compacted else change


async def change_unattended(
    cluster: MaintainedCluster,
    change: AutomaticChange,
    plan: Callable[[ClusterContext], Awaitable[Plan]] | None = None,
) -> tuple[ChangeOutcome, list[str]]:
    """Make this change if it is due; returns what was done, for the record.

    Raises Proposed if the cluster file does not allow it without a person, and Postponed outside
    the time windows or after too many changes. `plan` replaces the usual planner of the change.
    """
    dialog = Unattended(cluster, change)
    made = replace(change_for(change), command=COMMAND, origin=Origin.UPKEEP)
    if plan is not None:
        made = replace(made, plan=plan)
    outcome = await cluster.change(made, dialog)
    if dialog.plan is not None:
        history = cluster.state.read(HISTORY).recent(cluster.now())
        cluster.state.note(HISTORY, history.with_ended(change, cluster.now()))
    drop_proposal(cluster.state, change.key)
    return outcome, what_was_done(dialog.plan)


def what_was_done(plan: Plan | None) -> list[str]:
    if plan is None:
        return []
    titles = [each.step.title for each in plan.steps]
    if plan.new_client_urls:
        titles.append(
            f"the client URLs have changed, so give your clients the new ones ({mention('env')})"
        )
    return titles


def change_for(change: AutomaticChange) -> Change:
    """Return the change for the maintenance, or for a person who applies its proposal. Neither
    applies a pending edit of the cluster file."""
    from etcdpilot.workflows.members import free_space

    match change.action:
        case Action.CERTIFICATES:
            return Change("apply", certificate_commands.renew, goal=Goal.KEEP_HEALTHY)
        case Action.DEFRAGMENT:
            return Change("apply", defragment_if_possible, goal=Goal.KEEP_HEALTHY)
        case Action.NOSPACE:

            async def plan(context: ClusterContext) -> Plan:
                room = await free_space.make_room(context, up_to=change.revision, prove=False)
                if context.wanted.is_from_resource and room.refusals and room.start.learners:
                    return await without_learners(context)
                return room

            return Change(
                "apply", plan=plan, goal=Goal.KEEP_HEALTHY, shortfall=free_space.still_nearly_full
            )
        case Action.LEARNERS:
            return remove_learner(change)
        case Action.REPLACE:
            return replace_dead_member(change)
        case _:
            assert_never(change.action)


async def without_learners(context: ClusterContext) -> Plan:
    """A learner and a full database block each other's repair. The operator adds it again."""
    inputs = await planning_input.look(context)
    ids = {name: as_hex(entry.id) for name, entry in inputs.entries.items() if entry.is_learner}
    steps = [RemoveMember(name, ids[name], because="the database is full") for name in ids]
    return replace(plan_of(inputs, steps), continues=True)


def remove_learner(change: AutomaticChange) -> Change:
    """Also from the cluster file: `apply` would add it again."""

    async def edit(file: CurrentFile) -> str:
        if change.member not in file.wanted.names:
            return file.text
        return edit_file.remove_member(file.text, change.member, file.place)

    async def plan(context: ClusterContext) -> Plan:
        inputs = await planning_input.look(context)
        entry = inputs.entries.get(change.member)
        is_listed = entry is not None and as_hex(entry.id) == change.member_id
        if is_listed and has_never_started(change.member, inputs):
            return remove_learner_plan(inputs, change)
        if not context.done:
            raise Postponed(f"{change.member} has started, or was removed.")
        return plan_of(inputs)

    return Change("apply", plan=plan, edit=edit, goal=Goal.KEEP_HEALTHY)


def replace_dead_member(change: AutomaticChange) -> Change:
    """As `member replace`, but only while the member is dead, and without other changes."""
    name, host = change.member, change.host
    is_written = False  # whether the cluster file names the new host already

    async def edit(file: CurrentFile) -> str:
        nonlocal is_written
        if name not in file.wanted.names:
            raise Postponed(f"{name} is not in the cluster file any more.")
        if host == NEW_VOLUME:
            is_written = bool(with_retired(file.wanted, file.state).member(name).retire)
            assume_replacement(name, change.member_id, file)
            return file.text
        now = file.wanted.member(name)
        if now.host == host:
            is_written = True  # by an interrupted run
            return file.text
        note_second_replacement(now, host, change.member_id, file.state)
        text = edit_file.set_member(file.text, name, "retire", change.member_id, file.place)
        return edit_file.set_host(text, name, host, file.place)

    async def plan(context: ClusterContext) -> Plan:
        nonlocal is_written
        found = await operations.plan(context)
        if not is_still_dead(found, name):
            raise abandoned(name) if is_written else Postponed(f"{name} answers again.")
        is_written = True  # before the next plan of this run
        if own := next((each for each in found.refusals if name in each.members), None):
            raise SpareUnusable(name, own.what, why=own.why, remedy=own.remedy)
        if host != NEW_VOLUME and not found.refusals and name in unfinished(context.wanted, found):
            raise SpareUnusable(
                name,
                f"The spare host {host} for {name} cannot be reached.",
                remedy=Remedy(
                    "Make it reachable, or use another host:",
                    Command("member replace {} HOST", name),
                ),
            )
        if context.wanted.is_from_resource:
            return found  # its operator would make the other changes anyway, but cannot before this
        return replace(found, refusals=(*found.refusals, *other_changes(found, name)))

    return Change("apply", plan=plan, edit=edit)


def abandoned(name: str) -> Refused:
    """The next `apply` would replace a member that works."""
    return Refused(
        f"{name} answers again, but the cluster file still replaces it.",
        remedy=Remedy(
            f"To keep {name}, write its old `host` into the cluster file again, and delete its `retire`.\nTo replace "
            "it:",
            Command("apply"),
        ),
        code="REF-004",
    )


async def defragment_if_possible(context: ClusterContext) -> Plan:
    """Without refusals if nothing is to be done anyway."""
    from etcdpilot.workflows.members import free_space

    found = await free_space.defragment(context, Worth())
    if found.steps and found.start.unusable.keys() & dict(recorded_stops(context.state)):
        raise Postponed("A member is stopped for maintenance.")
    return found if found.steps else replace(found, refusals=())
