"""The parts of a plan that a file keeps. What only explains them is left out."""

from __future__ import annotations

import json
from typing import Any

from msgspec import Struct

from etcdpilot.model.json_values import TAG, from_json, to_json
from etcdpilot.model.member_refs import MemberName
from etcdpilot.model.plans.plans import FileChange, Plan, PlannedStep, Refusal, RetentionCut
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.steps import Step

# The names that steps and contents have in older files.
FORMER_NAMES = {
    "BeginAnew": "SwitchToRestoredCluster",
    "CheckMemberTables": "CheckStoredMembership",
    "Given": "ProvidedFile",
    "IssueOperator": "IssueOperatorCertificate",
    "MakeAuthorities": "CreateAuthorities",
    "PlaceData": "ActivateRestoredData",
    "TurnAuthorities": "AdvanceCaRotation",
}


class StoredMembership(Struct, frozen=True):
    states: tuple[tuple[MemberName, MemberState], ...] = ()


class StoredStep(Struct, frozen=True):
    step: Step
    relies_on: StoredMembership
    leaves: StoredMembership

    @classmethod
    def of(cls, planned: PlannedStep) -> StoredStep:
        before, after = planned.relies_on.states, planned.leaves.states
        return cls(planned.step, StoredMembership(before), StoredMembership(after))

    @property
    def planned(self) -> PlannedStep:
        before, after = self.relies_on.states, self.leaves.states
        return PlannedStep(self.step, Membership(before), Membership(after))


class StoredRefusal(Struct, frozen=True):
    """Older files have no `code`."""

    what: str
    why: str
    remedy: str
    code: str = ""
    members: tuple[str, ...] = ()
    invariant: str = ""

    @classmethod
    def of(cls, refusal: Refusal) -> StoredRefusal:
        remedy = str(refusal.remedy)
        return cls(
            refusal.what, refusal.why, remedy, refusal.code, refusal.members, refusal.invariant
        )

    @property
    def refusal(self) -> Refusal:
        code = self.code or self.invariant or "TOOL-003"
        return Refusal(self.what, self.why, self.remedy, code, self.members)


class StoredPlan(Struct, frozen=True):
    cluster: str
    start: StoredMembership
    steps: tuple[StoredStep, ...]
    refusals: tuple[StoredRefusal, ...] = ()
    warnings: tuple[str, ...] = ()
    changes: tuple[FileChange, ...] = ()
    new_client_urls: bool = False
    continues: bool = False
    retention: RetentionCut | None = None


def plan_to_json(plan: Plan) -> dict[str, Any]:
    stored = StoredPlan(
        plan.cluster,
        StoredMembership(plan.start.states),
        tuple(map(StoredStep.of, plan.steps)),
        tuple(map(StoredRefusal.of, plan.refusals)),
        tuple(map(str, plan.warnings)),
        plan.changes,
        plan.new_client_urls,
        plan.continues,
        plan.retention,
    )
    document: dict[str, Any] = to_json(stored)
    for planned, written in zip(plan.steps, document["steps"], strict=True):
        for name in planned.step.explaining:
            del written["step"][name]
    return document


def plan_from_json(document: object) -> Plan:
    """Raises ValueError if the document is no plan."""
    renamed = json.loads(json.dumps(document), object_hook=with_present_name)
    stored: StoredPlan = from_json(StoredPlan, renamed, has_durations=True)
    return Plan(
        stored.cluster,
        Membership(stored.start.states),
        tuple(each.planned for each in stored.steps),
        tuple(each.refusal for each in stored.refusals),
        stored.warnings,
        stored.changes,
        stored.new_client_urls,
        stored.continues,
        retention=stored.retention,
    )


def with_present_name(fields: dict[str, Any]) -> dict[str, Any]:
    present = FORMER_NAMES.get(str(fields.get(TAG)))
    return fields | {TAG: present} if present else fields
