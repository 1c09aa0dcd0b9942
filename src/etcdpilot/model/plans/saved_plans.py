"""Plans in files, as `etcdpilot plan --out plan.json` writes them.

They contain no secrets: keys are never part of a plan, and private files are replaced by their
digest.
"""

import json
import re
from collections.abc import Mapping
from copy import replace
from typing import Any

from msgspec import Struct

from etcdpilot.model.advice import mention
from etcdpilot.model.json_values import TAG, from_json, to_json
from etcdpilot.model.member_refs import MemberName
from etcdpilot.model.plans.plans import FileChange, Plan, PlannedStep, Refusal, RetentionCut
from etcdpilot.model.spec.host_files import FileSpec, LeafCertificate, Text
from etcdpilot.model.spec.upkeep_policy import AutomaticChange
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.steps import KeepCopy, Step, with_each_file

VERSION = 1
FORMAT = "etcdpilot plan"
MAY_BE_HIDDEN = re.compile(
    r"((?:token|password|secret|discovery|ctl_user)[\w-]*=).*", re.IGNORECASE
)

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


def plan_to_document(
    plan: Plan, change: AutomaticChange | None = None, files: Mapping[str, str] | None = None
) -> dict[str, Any]:
    """Encode a plan as the JSON document of a saved plan, without secrets.

    `change` is what `upkeep run` proposes. Without it, the plan is one of `apply`. `files` has the
    digests of files that the plan relies on.
    """
    document: dict[str, Any] = {
        "format": FORMAT,
        "version": VERSION,
        "plan": plan_to_json(without_secrets(plan)),
    }
    more = {"change": to_json(change) if change else None, "files": files}
    return document | {name: value for name, value in more.items() if value}


def files_in(document: dict[str, Any]) -> dict[str, str]:
    """Return the digests of the files that a saved plan relies on, or raise ValueError."""
    files = document.get("files", {})
    if not isinstance(files, dict):
        raise ValueError("its list of files is damaged")
    return {str(title): str(digest) for title, digest in files.items()}


def change_in(document: dict[str, Any]) -> AutomaticChange | None:
    """Return the change that `upkeep run` proposed in a saved plan, or None for a plan of `apply`.

    Raises ValueError if it cannot be read.
    """
    stored = document.get("change")
    return None if stored is None else from_json(AutomaticChange, stored)


def plan_from_document(document: object) -> Plan:
    """Decode a saved plan. Raises ValueError if it is no plan, or has another format version."""
    if not isinstance(document, dict) or document.get("format") != FORMAT:
        raise ValueError(f"it was not written by {mention('plan --out')}")
    if document.get("version") != VERSION:
        raise ValueError(
            f"it has version {document.get('version')!r}, but this etcdpilot reads version {VERSION}"
        )
    return plan_from_json(document.get("plan"))


def without_secrets(plan: Plan) -> Plan:
    """Return the plan as it is saved: private files become digests, and advice becomes text."""
    return replace(
        plan,
        steps=tuple(replace(each, step=with_each_file(each.step, public)) for each in plan.steps),
        refusals=tuple(replace(each, remedy=str(each.remedy)) for each in plan.refusals),
        warnings=tuple(map(str, plan.warnings)),
    )


def public(file: FileSpec) -> FileSpec:
    """Replace the text of a private file by its digest. Other files stay as they are."""
    if isinstance(file.content, Text) and not file.mode & 0o077:
        return replace(file, content=Text(f"withheld, sha256 {file.content.sha256}"))
    return file


def first_difference(saved: Plan, now: Plan) -> str:
    """Describe the first difference between a saved and a new plan, or return an empty text."""
    saved, now = without_copies(saved), without_copies(without_secrets(now))
    if saved.cluster != now.cluster:
        return f"the name of the cluster has changed from {saved.cluster} to {now.cluster}"
    if saved.start != now.start:
        return f"the members have changed from {saved.start} to {now.start}"
    for number, (saved_step, new_step) in enumerate(zip(saved.steps, now.steps, strict=False), 1):
        if comparable(saved_step) != comparable(new_step):
            if str(saved_step.step) == str(new_step.step):
                return f"the contents of step {number} have changed: {new_step.step}"
            return f"step {number} was: {saved_step.step}; now it would be: {new_step.step}"
    if len(saved.steps) != len(now.steps):
        return f"it had {len(saved.steps)} steps, and now there are {len(now.steps)}"
    if comparable_file_changes(saved) != comparable_file_changes(now):
        return "files on the hosts have changed"
    if saved.refusals != now.refusals:
        return "the reasons why it cannot be carried out have changed"
    return further_deletion(saved.retention or RetentionCut(()), now.retention or RetentionCut(()))


def further_deletion(saved: RetentionCut, now: RetentionCut) -> str:
    """Describe what a narrower retention deletes that the saved plan has not shown, if anything."""
    if further := sorted(set(now.backups) - set(saved.backups)):
        return f"the backup {further[0]} has become due for deletion"
    if now.segments > saved.segments:
        return "more recorded changes have become due for deletion"
    if len(now.not_listed) > len(saved.not_listed):
        return "a backup store has become unavailable"
    return ""


def without_copies(plan: Plan) -> Plan:
    """Drop the `KeepCopy` steps from a plan, so that it can be compared with a saved one.

    Whether data is copied before a start can only be decided when the plan is carried out.
    """
    return replace(
        plan,
        steps=tuple(planned for planned in plan.steps if not isinstance(planned.step, KeepCopy)),
    )


def comparable_file_changes(plan: Plan) -> list[tuple[object, ...]]:
    """Return what must be equal in the file changes of a saved and a new plan.

    That leaves out the reason for a new certificate, which names the time that is left, the two
    titles of a diff, and the values that it may hide.
    """
    changes: list[tuple[object, ...]] = []
    for change in plan.changes:
        what = change.what.partition(", because ")[0]
        diff = [MAY_BE_HIDDEN.sub(r"\1", line) for line in change.diff.splitlines()[2:]]
        changes.append((change.member, change.path, what, diff))
    return changes


def comparable(planned: PlannedStep) -> tuple[object, ...]:
    """Return what must be equal in a saved and a new step: all but the wording of its reason."""
    step = with_each_file(planned.step, with_stated_lifetime)
    return (without_reason(step), planned.relies_on, planned.leaves)


def with_stated_lifetime(file: FileSpec) -> FileSpec:
    """Write the default lifetime of a certificate as a year, which stored plans may have for it."""
    if not isinstance(file.content, LeafCertificate):
        return file
    spec = replace(file.content.spec, lifetime=file.content.spec.lifetime_under_other_ca)
    return replace(file, content=replace(file.content, spec=spec))


def without_reason(step: Step) -> tuple[object, ...]:
    """Return a step's type and fields for a comparison, without the wording of its reason."""
    return (type(step), *(value for name, value in step.compared.items() if name != "because"))


# The parts of a plan that a file keeps. What only explains them is left out.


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
