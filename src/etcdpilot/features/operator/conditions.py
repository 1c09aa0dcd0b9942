"""Decides what the status of a resource says. No I/O."""

import re
from collections.abc import Iterable, Sequence
from copy import replace
from datetime import UTC, datetime
from typing import Any

from msgspec import Struct

from etcdpilot.clusterfile.resource import section
from etcdpilot.diagnosing.summary.evidence_blocks import member_blocks
from etcdpilot.features.operator.approval import Approval, ApprovalState
from etcdpilot.features.operator.requests import KubectlSurface
from etcdpilot.model.advice import Advice, Command, Remedy, rendered
from etcdpilot.model.errors import EtcdpilotError, Refused, SpecError
from etcdpilot.model.facts import Ailment
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import repairs_in
from etcdpilot.model.reports.member_blocks import alike_blocks, block_lines
from etcdpilot.model.reports.status import Status
from etcdpilot.model.reports.upkeep_tasks import Trouble
from etcdpilot.model.selection import Selection
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.resources import APPROVE, ResourceName
from etcdpilot.model.state.membership import Quorum
from etcdpilot.workflows.context.operated_clusters import last_valid_spec

UNSEEN = dict.fromkeys(
    ("workingVoters", "tolerance", "version", "leader", "members", "clientEndpoints", "nextStep")
)
LONGEST = 2000  # characters of a message
MOST_PROBLEMS = 40  # of errors, and of warnings: a resource must stay below 1.5 MB
FOLLOW_NEXT_STEP = "Follow status.nextStep."
Document = dict[str, Any]


class ResourceCondition(Struct, frozen=True):
    """`holds`: None if it is not known."""

    type: str
    holds: bool | None
    reason: str
    message: str = ""


class StatusProblem(Struct, frozen=True):
    """Something that needs a person, or time. `code` is one that `explain` knows, or empty."""

    reason: str
    what: str
    why: Advice = ""
    remedy: Advice = ""
    code: str = ""
    ailment: Ailment | None = None
    key: str = ""  # the same from round to round; by default, `reason`
    is_outage: bool = False  # it ends when all members work again
    advised_earlier: tuple[str, ...] = ()  # the `repairs` of a remedy that was stored as text

    @classmethod
    def of_error(cls, reason: str, error: EtcdpilotError) -> StatusProblem:
        problems = error.problems if isinstance(error, SpecError) else ()
        why = Remedy(error.why, *(f"{each.path} — {each.what}" for each in problems))
        code = error.code if isinstance(error, Refused) else ""
        return cls(reason, error.what, why, error.advice, code, error.ailment, reason)

    @classmethod
    def of_finding(cls, finding: Finding) -> StatusProblem:
        trouble = Trouble.of(finding)
        texts = (trouble.what, trouble.why, trouble.remedy)
        return cls("Unhealthy", *texts, finding.rule, key=trouble.key)

    @property
    def repairs(self) -> set[str]:
        return repairs_in(self.remedy).union(self.advised_earlier)

    @property
    def instruction(self) -> Remedy:
        """Word it as a next step, which is read without the list of problems."""
        return Remedy(self.what, self.why, self.remedy)

    def document(self, name: ResourceName) -> Document:
        texts = {"code": self.code, "what": self.what, "why": self.why, "remedy": self.remedy}
        document: Document = {key: for_reader(text, name) for key, text in texts.items() if text}
        identity = {"key": self.key or self.reason, "reason": self.reason}
        return document | identity | {"kind": "outage" if self.is_outage else "other"}


def for_reader(advice: Advice, name: ResourceName, accepting: Command | None = None) -> str:
    """Render advice for a status or an event."""
    selection = Selection(file=name.as_file, names_hosts=False)
    return rendered(advice, selection, surface=KubectlSurface(name, accepting))[:LONGEST]


def message_of(problem: Document) -> str:
    return "\n".join(filter(None, map(problem.get, ("what", "why", "remedy"))))[:LONGEST]


def is_same_problem(problem: Document, other: Document) -> bool:
    """Compare two of the status. A finding stays the same while its numbers change."""
    is_finding = problem["key"].startswith(f"{problem.get('code')} ")
    return bool(
        problem["what"] == other.get("what") or (is_finding and problem["key"] == other.get("key"))
    )


def problem_fields(problems: Sequence[Document]) -> Document:
    return {"problems": list(problems[:MOST_PROBLEMS]) or None, "problemCount": len(problems)}


def destroyed(name: ResourceName) -> StatusProblem:
    return StatusProblem(
        "Destroyed",
        f"{name.name} was destroyed.",
        "The operator does not build it again, and has deleted no volume.",
        Remedy(
            "To build a new cluster, create the resource again, after you have deleted it:",
            name.kubectl("delete"),
        ),
    )


def invalid_spec(error: SpecError, resource: Document) -> StatusProblem:
    """Say what is wrong, and how the cluster is maintained by the last valid spec meanwhile."""
    remedy = (
        "Correct the spec. Until then, changes wait, and no backup is pruned. Backups, renewals and "
        "repairs go on by the last valid spec, without changes that no member has taken yet."
    )
    what, valid = error.what, last_valid_spec(resource)
    if valid.get("backup") and recipients_in(valid) != recipients_in(resource["spec"]):
        keys = valid["backup"].get("encrypt-to") or ()
        old = keys if isinstance(keys, str) else ", ".join(keys)
        state = f"encrypted to {old}" if old else "not encrypted"
        what += f" Its recipients of backups are not in force: new backups are still {state}."
    return replace(StatusProblem.of_error("InvalidSpec", error), what=what, remedy=remedy)


def recipients_in(spec: Document) -> tuple[object, ...]:
    """Public keys are also found below a misspelt key."""
    named = map(section(spec, "backup").get, ("encrypt-to", "recovery-key", "local-key"))
    return *named, sorted(re.findall(r"\b(?:age1|AAAA)[\w+/]+", str(spec)))


def unknown(reason: str, *kinds: str) -> list[ResourceCondition]:
    return [ResourceCondition(kind, None, reason) for kind in kinds]


def timestamp(moment: datetime) -> str:
    return f"{moment.astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}"


def with_conditions(
    before: Sequence[Document], new: Iterable[ResourceCondition], generation: int, now: datetime
) -> list[Document]:
    """A condition keeps its time as long as it keeps its status. The definition's defaults, which
    are about no generation, have none."""
    found = {each["type"]: each for each in before}
    for each in new:
        status = "Unknown" if each.holds is None else str(each.holds)
        old = found.get(each.type, {})
        is_same = old.get("status") == status and old.get("observedGeneration") != 0
        since = old["lastTransitionTime"] if is_same else timestamp(now)
        found[each.type] = {
            "type": each.type,
            "status": status,
            "reason": each.reason,
            "message": each.message,
            "observedGeneration": generation,
            "lastTransitionTime": since,
        }
    return list(found.values())


def quorum_fields(quorum: Quorum) -> Document:
    is_known = available(quorum).holds is not None
    return {
        "voters": quorum.voters,
        "workingVoters": quorum.answering if is_known else None,
        "tolerance": quorum.tolerance if is_known else None,
    }


def cluster_fields(status: Status) -> Document:
    """Only what stays the same in an idle cluster, so that nothing is written then."""
    newest = status.backups.newest if status.backups else None
    return quorum_fields(status.quorum) | {
        "version": status.version,
        "leader": status.leader,
        "members": [
            {"name": row.name, "id": row.id or "", "state": row.state, "version": row.version or ""}
            for row in status.members
        ],
        "lastBackup": newest and {"name": newest.name, "time": timestamp(newest.taken_at)},
    }


def available(quorum: Quorum, alarms: Sequence[str] = ()) -> ResourceCondition:
    if quorum.holds and alarms:
        return ResourceCondition("Available", False, "Alarm", f"Alarms: {', '.join(alarms)}")
    if quorum.answering < quorum.needed <= quorum.answering + quorum.unseen:
        return ResourceCondition("Available", None, "Unreachable", f"{quorum.counted}.")
    working = f"{quorum.answering} of {quorum.voters} voters work."
    reason = "HasQuorum" if quorum.holds else "NoQuorum"
    return ResourceCondition("Available", quorum.holds, reason, working)


def degraded(problems: Sequence[Document]) -> ResourceCondition:
    if not problems:
        return ResourceCondition("Degraded", False, "Healthy")
    return ResourceCondition(
        "Degraded", True, problems[0].get("reason", "Unhealthy"), message_of(problems[0])
    )


def backup_ready(wanted: ClusterSpec, status: Status) -> ResourceCondition:
    backups = status.backups
    if wanted.backup is None:
        message = "No backups are taken, because the spec has no section backup."
        return ResourceCondition("BackupReady", False, "NotConfigured", message)
    if backups is None or backups.newest is None:
        return ResourceCondition("BackupReady", False, "NoBackupYet")
    reason = "Overdue" if backups.overdue else "Verified"
    message = f"The newest backup is {backups.newest.name}."
    return ResourceCondition("BackupReady", not backups.overdue, reason, message)


def approval_needed(approval: Approval | None, name: ResourceName) -> ResourceCondition:
    if approval is None or approval.state is not ApprovalState.WAITING:
        return ResourceCondition("ApprovalNeeded", False, "NothingWaits")
    message = Remedy(
        f"This plan waits for a person: {approval.request}. Its steps are in status.approval. To approve it:",
        name.annotate(APPROVE, approval.digest),
    )
    return ResourceCondition("ApprovalNeeded", True, "PlanWaits", for_reader(message, name))


def problems_of(status: Status) -> list[StatusProblem]:
    """At least one if `status` would exit with an error."""
    found = [StatusProblem.of_finding(each) for each in status.findings if each.severity.is_bad]
    if status.healthy:
        return found
    if not found:
        failed = (row for row in status.members if not row.is_fine)
        faults = [f"{row.name}: {', '.join(row.errors) or row.state}" for row in failed]
        what = f"The cluster is not healthy: {'; '.join((*faults, *status.alarms)) or 'it has no leader'}."
        remedy = Remedy("If this lasts, look for the cause:", Command("upkeep run --only doctor"))
        found = [StatusProblem("Unhealthy", what, remedy=remedy)]
    found[0] = replace(found[0], why=Remedy(found[0].why, *evidence_lines(status)))
    return [replace(each, is_outage=True) for each in found]


def evidence_lines(status: Status) -> list[str]:
    """Word the block of evidence of each fault, with times, because a status is read later."""
    blocks = member_blocks(status.diagnosis.evidence) if status.diagnosis else ()
    return [line for alike in alike_blocks(blocks) for line in block_lines(alike[0], None)]
