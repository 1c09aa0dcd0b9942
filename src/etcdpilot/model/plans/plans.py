"""Plans and their input."""

from __future__ import annotations

from copy import replace
from dataclasses import dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.code_names import REFUSAL_PREFIX
from etcdpilot.model.errors import Refused
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.facts import Ailment
from etcdpilot.model.knowledge import Known
from etcdpilot.model.lost_writes import Loss
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.host_files import Files
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.state.observation import Observation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.steps.step_facts import DataEffect
from etcdpilot.model.steps.steps import Step

if TYPE_CHECKING:
    from etcdpilot.model.losses import LossReport


class PlanningInput(Struct, frozen=True):
    """The cluster file, what was observed, what was recorded between runs, and the time.

    `files` are those that each member has once the cluster has formed. They are rendered once,
    before the hosts are asked for them.
    """

    wanted: ClusterSpec
    observed: Observation
    recorded: RecordedState
    now: datetime
    files: Files
    handed_to: str = ""  # the leader by then, if an earlier step of the plan hands over
    looked_at: ClusterSpec | None = None  # `wanted`, before a planner has varied it

    @property
    def entries(self) -> dict[str, MemberEntry]:
        """Return etcd's member list by our names for the members. It is empty if none answers."""
        if not isinstance(self.observed.etcd.members, Known):
            return {}
        roster = self.wanted.roster
        return {roster.name_of(entry): entry for entry in self.observed.etcd.members.value}

    @property
    def has_quorum(self) -> bool:
        return self.observed.membership.quorum.holds

    @property
    def has_formed(self) -> bool:
        """Tell whether the cluster exists already, by our records, a host's marker or an answer.

        After an interrupted first start some members may answer too, even with a quorum. Their
        hosts have markers without a cluster ID: that start is finished.
        """
        hosts = self.observed.reachable.values()
        markers = [host.marker.value for host in hosts if isinstance(host.marker, Known)]
        if self.recorded.formed or any(marker.cluster_id for marker in markers):
            return True
        return isinstance(self.observed.etcd.members, Known) and not markers


class PlannedStep(Struct, frozen=True):
    """A step, the membership that it expects, and the one afterwards."""

    step: Step
    relies_on: Membership
    leaves: Membership


@dataclass(frozen=True, slots=True)
class Refusal:
    """A reason why a plan may not be carried out.

    `code` is one of `model/codes/codes.py`. `members` are those that cannot start because of it.
    `facts` has the values that the texts name, for JSON.
    """

    what: str
    why: str
    remedy: Advice
    code: str
    members: tuple[str, ...] = ()
    facts: dict[str, Any] = field(default_factory=dict, compare=False)
    recovery: Command | None = field(default=None, compare=False)  # see `Refused`
    lost: tuple[Loss, ...] = field(default=(), compare=False)  # likewise
    ailment: Ailment | None = field(default=None, compare=False)  # if that is the reason
    discards: str = field(default="", compare=False)  # the member that must leave or be replaced

    @property
    def invariant(self) -> str:
        """Return the code to show in texts: that of a promise or a finding, but no REF- code."""
        return "" if self.code.startswith(REFUSAL_PREFIX) else self.code

    @property
    def error(self) -> Refused:
        """Turn this refusal into the exception that a command raises."""
        number = f" [{self.invariant}]" if self.invariant else ""
        error = Refused(self.what + number, code=self.code, why=self.why, remedy=self.remedy)
        error.promise, error.ailment = self.invariant, self.ailment
        error.recovery, error.lost = self.recovery, self.lost
        return error.with_facts(**self.facts)


class FileChange(Struct, frozen=True):
    """How a plan changes one file, for the user to read.

    `what` is `new`, `changed`, or a reason. Text files have a `diff`, without secrets.
    """

    member: str
    path: str
    what: str
    diff: str = ""


class RetentionCut(Struct, frozen=True):
    """Says how a plan narrows the retention, and what pruning then deletes from the stores."""

    settings: tuple[str, ...]  # each with its old and its new value
    backups: tuple[str, ...] = ()
    segments: int = 0  # of recorded changes
    not_listed: tuple[str, ...] = ()  # why a store may lose more than these


class GatePass(Struct, frozen=True):
    """Says what a plan may do to the data as a whole. The gate accepts only a `Clearance`."""

    effect: DataEffect  # for which the user has called the command, and confirms its plan


@dataclass(frozen=True, slots=True)
class Plan:
    """The steps that change a cluster, with the membership that they start from.

    A plan with refusals cannot be applied. Warnings do not stop it.
    """

    cluster: str
    start: Membership
    steps: tuple[PlannedStep, ...]
    refusals: tuple[Refusal, ...] = ()
    warnings: tuple[Advice, ...] = ()
    changes: tuple[FileChange, ...] = ()
    new_client_urls: bool = False  # programs that have a list of them need another one
    continues: bool = False  # the rest can be planned only after these steps
    loss: LossReport | None = field(default=None, compare=False)  # neither saved nor digested
    retention: RetentionCut | None = None  # it needs consent, also without steps
    # Only the loop that carries out the plan reads these. They are neither saved nor shown.
    clearance: GatePass | None = field(default=None, compare=False)  # for the gate
    waiting: Plan | None = field(default=None, compare=False)  # what is left to `apply`
    # With the members that the planner has found beside those of the cluster file.
    looked_at: ClusterSpec | None = field(default=None, compare=False, repr=False)
    # If this plan fails, the next one is made without the precaution of this name.
    precaution: str = field(default="", compare=False)

    @property
    def advises_steps_by_hand(self) -> bool:
        """Tell whether a warning or a refusal has manual steps, whose safety must be judged."""
        return bool(Remedy(*self.warnings, *(each.remedy for each in self.refusals)).actions)

    @property
    def changes_nothing(self) -> bool:
        """Tell whether there is nothing to do: no step, refusal or narrower retention."""
        return not self.steps and not self.refusals and self.retention is None

    @property
    def end(self) -> Membership:
        """Return the membership after the last step."""
        return self.steps[-1].leaves if self.steps else self.start

    @property
    def bare_steps(self) -> list[Step]:
        """Return the steps without the memberships that they rely on."""
        return [each.step for each in self.steps]

    def steps_of[Kind](self, kind: type[Kind]) -> list[Kind]:
        return [step for step in self.bare_steps if isinstance(step, kind)]

    def has(self, kind: type[Step]) -> bool:
        return bool(self.steps_of(kind))

    def refused(self, refusal: Refusal) -> Plan:
        """Return the plan with this refusal as its only one."""
        return replace(self, refusals=(refusal,))

    def with_refusals(self, *more: Refusal) -> Plan:
        return replace(self, refusals=(*self.refusals, *more))

    def with_warnings(self, *more: Advice) -> Plan:
        return replace(self, warnings=(*self.warnings, *more))
