"""Defines what `execute` takes and returns: a `Change`, a `Dialog` and a `ChangeOutcome`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from copy import replace
from dataclasses import dataclass, field
from enum import Enum, auto
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from msgspec import Struct

from etcdpilot.clusterfile.loaded import FilePlace
from etcdpilot.files.user_files import folder_of
from etcdpilot.model.consent import NO_CONSENT, Consent
from etcdpilot.model.errors import ClusterFailed, LeftUnhealthy, Refused
from etcdpilot.model.plans.events import Event
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.reports.copies import NO_COPIES, Copies
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.host_files import FileToWrite
from etcdpilot.model.state.generations import Generation
from etcdpilot.model.state.recorded_state import LostHost
from etcdpilot.model.state.restore_record import GivenUpCopy
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.change import operations
from etcdpilot.workflows.change.purposes import Purpose, no_edit
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext

if TYPE_CHECKING:
    from etcdpilot.drivers.member_volume import RejoinVolume
    from etcdpilot.model.plans.agreement import ComparedVoters
    from etcdpilot.model.reports.status import Status
    from etcdpilot.model.reports.way_back import WayBack
    from etcdpilot.state.runs import RunRecord


class CurrentFile(Struct, frozen=True):
    """Holds the cluster file as it was read under the lock, for an edit."""

    path: Path
    text: str
    wanted: ClusterSpec
    state: StateFolder

    @property
    def place(self) -> FilePlace:
        """Return the file's path and folder, for error messages and for relative paths in it."""
        return FilePlace(str(self.path), str(folder_of(self.path)))


Planner = Callable[[ClusterContext], Awaitable[Plan]]
Limit = Callable[[ClusterContext, Plan], Awaitable[Plan]]
ShowRetention = Callable[[ClusterContext, Plan, "Generation | None"], Awaitable[Plan]]
Edit = Callable[[CurrentFile], Awaitable[str]]
Shortfall = Callable[[ClusterContext], Awaitable[LeftUnhealthy | None]]
NextStage = Callable[[LockedContext, "ChangeOutcome"], Awaitable["Change | None"]]


class Goal(Enum):
    """Says what is true after a change, and is therefore checked at its end."""

    MATCH_FILE = auto()  # the cluster is healthy, and as its file says
    KEEP_HEALTHY = auto()  # it is healthy; what else its file asks for is left to `apply`
    RECORD_FILE = auto()  # the same, and its edit counts as applied, also if an earlier run made it
    STOP = auto()  # its members are stopped, so their health is not judged


class Agreement(Enum):
    """Says what the user agrees to."""

    STEPS = auto()  # a new plan with other steps needs a new answer
    GOAL = auto()  # one answer is enough, however the steps change
    GOAL_AND_SEQUEL = auto()  # also asked without steps, because the command does more afterwards


class Origin(Enum):
    """Says where a change comes from."""

    USER = auto()
    UPKEEP = auto()  # the journal names `upkeep run` instead of a user


def record_nothing(context: ClusterContext) -> None:
    """Write no record: most changes are planned again from the cluster file."""


async def no_limit(context: ClusterContext, plan: Plan) -> Plan:
    """Return the plan unchanged. This is the default for `Change.limit`."""
    return plan


class Change(Struct, frozen=True):
    """Describes what a user wants to be changed.

    It plans from the cluster file as that was last applied, plus its own `edit`, and the pending
    edits that it `applies`.

    `then` is called when the steps are done, and returns the next stage, if there is one. The locks
    are taken for `command` and `lost` of the first stage.
    """

    command: str  # as typed, without options: "member remove etcd-2"
    plan: Planner = operations.plan
    edit: Edit | None = None  # of the cluster file; returns its new text
    expected: Plan | None = None  # a saved plan: exactly this is carried out, or nothing
    waived: frozenset[str] = frozenset()  # safety checks that the user has switched off by name
    lost: frozenset[str] = frozenset()  # members whose machines are gone for good
    # what the user has said to a repair; a restore records its `lost` by itself
    lost_hosts: tuple[LostHost, ...] = ()
    # called after the user has agreed, before the first step
    record: Callable[[LockedContext], None] = record_nothing
    goal: Goal = Goal.MATCH_FILE
    agreement: Agreement = Agreement.STEPS
    origin: Origin = Origin.USER
    then: NextStage | None = None
    # what the steps have not achieved, although the cluster is healthy after them
    shortfall: Shortfall | None = None
    # tells what the last stage has achieved, while the cluster is still locked
    report: Callable[[LockedContext], Awaitable[None]] | None = None
    limit: Limit = no_limit  # cuts down or refuses each plan, also those of later stages
    consent: Consent = NO_CONSENT
    basis: str | None = None  # the text to plan from, in place of that of the cluster file
    applies: Purpose = no_edit  # selects the pending edits of the cluster file that it applies
    rejoining: tuple[str, ...] = ()  # members that later changes add, after this one's removal
    volumes: Mapping[str, RejoinVolume] = {}  # of containers or a chart's pods, by member
    read_copies: Copies = NO_COPIES  # on volumes that the gate cannot read
    repair_id: str = ""  # of the `repair` that it is a part of
    # adds to a plan what a narrower `keep` deletes; without it, such an edit stays pending
    show_retention: ShowRetention | None = None
    save_snapshot: operations.SnapshotSaver | None = None  # while a learner fills

    @property
    def is_automatic(self) -> bool:
        """Tell whether `upkeep run` has started this change."""
        return self.origin is Origin.UPKEEP

    @property
    def applies_retention(self) -> bool:
        """Tell whether this change may narrow the retention of backups. A repair never does."""
        return self.show_retention is not None and not self.repair_id

    async def with_retention(
        self, context: ClusterContext, plan: Plan, newest: Generation | None
    ) -> Plan:
        """Complete the plan that the user sees. The check for outdated copies gives `newest`."""
        if self.show_retention is None or not self.applies_retention:
            return plan
        return await self.show_retention(context, plan, newest)

    def on_its_terms[Context: ClusterContext](self, context: Context) -> Context:
        """Return the context that tells planners what is waived, and whether this is a repair."""
        terms = replace(context.terms, waived=self.waived, repair_id=self.repair_id)
        return replace(context, terms=terms)

    @property
    def title(self) -> str:
        """Return the command's name as the lock and the run's record show it."""
        return "repair" if self.repair_id else self.command


class CheckedPlan(Struct, frozen=True):
    """Holds a plan that has been through the gate, and what the gate has found out for it."""

    plan: Plan
    given_up: tuple[GivenUpCopy, ...] = ()  # recorded before the first step
    compared: ComparedVoters | None = None  # a promotion need not read these voters again


class NeedsEdit(Refused):
    """A plan is refused, but would pass with an edit of the cluster file that `amend` adds.

    `execute` plans once more with the amended change. If that is not enough, the refusal stands.
    """

    def __init__(self, refusal: Refusal, amend: Callable[[Change], Change]) -> None:
        super().__init__(refusal.what, code=refusal.code, why=refusal.why, remedy=refusal.remedy)
        self.amend = amend


class Dialog(Protocol):
    """Shows plans and progress to the user, and asks. The terminal and the dashboard have one."""

    def show_plan(self, plan: Plan) -> None:
        """Show a plan to the user, with its steps, warnings and refusals."""

    async def ask(self, context: ClusterContext, plan: Plan) -> None:
        """Return when the user agrees to the plan; raise Refused otherwise."""

    def show_event(self, event: Event) -> None:
        """Show the progress of a step, such as its start, a wait or its end."""

    def show_way_back(self, ways: Sequence[WayBack]) -> None:
        """Show the commands that bring back given-up writes. Also called after a failure."""

    def conclude(self, unhealthy: ClusterFailed | None) -> None:
        """Receive the health verdict after the last step: an error, or None if all is well.

        A command may go on with another change, but it must end with the last `unhealthy`, unless
        that is None.
        """


@dataclass
class Stage:
    """Holds how far one stage of a change has come. Only the loop over its plans changes that."""

    context: LockedContext  # a new one follows each plan and each step
    change: Change
    dialog: Dialog
    record: RunRecord
    shows_empty: bool = True  # whether a plan that changes nothing is shown
    # The units that a restore replaces. A later plan may be the one that starts the members.
    own_units: dict[str, list[FileToWrite]] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.context = self.change.on_its_terms(self.context)


class ChangeOutcome(Struct, frozen=True):
    """Tells what one stage of a change has done."""

    wanted: ClusterSpec
    first: Plan  # the first plan that was made
    last: Plan  # the one that was completed: another one if the cluster changed in the meantime
    steps: int  # how many were carried out
    status: Status | None = None
    remaining: Plan | None = None  # what the cluster file still requires, if that was checked
    edited: bool = False  # whether the command has changed the cluster file
    leaves_edits: bool = False  # whether the cluster file has edits that wait for `apply`
