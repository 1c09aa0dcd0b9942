"""The JSON output of commands: one document, or one event per line. The names and types of fields
are stable."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping
from dataclasses import fields, is_dataclass
from datetime import datetime
from enum import Enum
from itertools import batched
from typing import TYPE_CHECKING, Any

from msgspec import Struct
from msgspec.structs import asdict

from etcdpilot.console.shown_advice import selection, shown
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Remedy, rendered
from etcdpilot.model.advice_json import remedy_fields
from etcdpilot.model.json_values import to_json
from etcdpilot.model.selection import Selection
from etcdpilot.model.state.membership import Membership, Quorum

if TYPE_CHECKING:  # most commands that import this module need neither plans nor steps
    from etcdpilot.model.findings import Finding
    from etcdpilot.model.next_step import NextStep
    from etcdpilot.model.plans.events import Event
    from etcdpilot.model.plans.plans import Plan, Refusal
    from etcdpilot.model.reports.health_answers import Health
    from etcdpilot.model.reports.known_backups import Backups
    from etcdpilot.model.reports.status import MemberRow, Status
    from etcdpilot.model.state.indirect_endpoints import Entrance
    from etcdpilot.model.state.locks import RunningChange
    from etcdpilot.model.steps.steps import Step


def dump(document: object) -> str:
    return json.dumps(document, indent=2, default=plain)


def print_long(document: Mapping[str, Any], name: str) -> None:
    """Print what `dump` would, but make the items of the list `name` only when it is their turn."""
    before, _, after = dump({**document, name: None}).partition(f'\n  "{name}": null')
    sys.stdout.write(f'{before}\n  "{name}": [')
    separator = ""
    for some in batched(document[name], 100, strict=False):
        sys.stdout.write(separator + dump(some)[1:-2].replace("\n", "\n  "))
        separator = ","
    print("\n  ]" if separator else "]", after, sep="", flush=True)


def line(document: object) -> str:
    return json.dumps(document, default=plain)


def status_document(status: Status, cluster: Selection | None = None) -> dict[str, Any]:
    backups = status.backups
    document = {
        "cluster": {
            **fields_of(status, "name", "id"),
            "healthy": not status.is_bad,
            **fields_of(status, "revision", "leader"),
            "quorum": quorum_document(status.quorum),
            "tolerance": status.quorum.tolerance,
            "version": status.version,
            "alarms": list(status.alarms),
            "entrances": [entrance_document(each) for each in status.entrances],
        },
        "members": [member_document(row) for row in status.members],
        "worst": finding_document(status.worst, cluster) if status.worst else None,
        "next_step": next_step_document(status.next_step, cluster),
        "running_change": change_document(status.change),
        "has_unchecked_consumers": status.has_unseen_consumers,
    }
    if backups is not None and (backups.newest is not None or backups.wanted_every is not None):
        document["backups"] = backups_document(backups, cluster)
    return document


def change_document(change: RunningChange | None) -> dict[str, Any] | None:
    if change is None:
        return None
    return {**fields_of(change, "command", "step", "steps"), "stopped": sorted(change.stopped)}


def next_step_document(step: NextStep | None, cluster: Selection | None = None) -> Any:
    from etcdpilot.model.next_step import Question, Repair

    if step is None:
        return None
    document = {
        "kind": {Repair: "repair", Question: "question"}.get(type(step), "task"),
        "cause": fields_of(step.cause, "rule", "where", "what"),
        **remedy_fields(step.remedy, cluster or selection()),
    }
    if isinstance(step, Repair):
        document["loses"] = step.loses or None
    if isinstance(step, Question):
        document["topic"] = step.topic.value
        document["answers"] = [next_step_document(each, cluster) for each in step.answers]
    elif not isinstance(step, Repair) and step.facts:
        document["facts"] = step.facts
    return document


def finding_document(finding: Finding, cluster: Selection | None = None) -> dict[str, Any]:
    """`cluster`: if it is not that of the running command."""
    return {
        **fields_of(finding, "rule", "severity", "where", "what", "why"),
        "details": list(finding.details),
        "cause": finding.cause and dict(zip(("rule", "where"), finding.cause, strict=True)),
        **({"container": finding.container} if finding.container else {}),
        **remedy_fields(finding.remedy, cluster or selection()),
    }


def backups_document(backups: Backups, cluster: Selection | None = None) -> dict[str, Any]:
    """`age` and `wanted_every` in seconds; `newest` is null if no verified backup is recorded
    here."""
    newest, every = backups.newest, backups.wanted_every
    return {
        "newest": to_json(newest),
        "age": None if backups.age is None else round(backups.age.total_seconds()),
        "wanted_every": None if every is None else round(every.total_seconds()),
        "overdue": backups.overdue,
        "missing_schedules": [
            rendered(each.warning, cluster or selection()) for each in backups.missing_schedules
        ],
    }


def member_document(row: MemberRow) -> dict[str, Any]:
    document: dict[str, Any] = to_json(row, selection())
    return document


def quorum_document(quorum: Quorum) -> dict[str, Any]:
    names = ("voters", "answering", "needed", "holds", "hidden", "leaderless", "is_listed")
    return fields_of(quorum, *names)


def entrance_document(entrance: Entrance) -> dict[str, Any]:
    return {
        **fields_of(entrance, "url", "hides_members"),
        "kind": entrance.kind.value,
        "member_ids": [as_hex(each.status.member_id) for each in entrance.sightings],
    }


def health_document(health: Health) -> dict[str, Any]:
    return {
        "healthy": health.healthy,
        "proofs": [asdict(proof) for proof in health.proofs],
        "unchecked": [],
    }


def plan_document(plan: Plan) -> dict[str, Any]:
    document = {
        "cluster": plan.cluster,
        "changes": not plan.changes_nothing,
        "now": membership_document(plan.start),
        "steps": [
            {**step_document(each.step), "leaves": membership_document(each.leaves)}
            for each in plan.steps
        ],
        "refusals": [refusal_document(each) for each in plan.refusals],
        "warnings": [shown(each) for each in plan.warnings],
        "files": [asdict(change) for change in plan.changes],
    }
    if plan.retention is not None:
        document["retention"] = asdict(plan.retention)
    if plan.loss is not None:
        from etcdpilot.console.loss_output import loss_document

        document["loss"] = loss_document(plan.loss, selection())
    return document


def refusal_document(refusal: Refusal) -> dict[str, Any]:
    return {
        **fields_of(refusal, "what", "why", "code", "invariant", "members", "facts"),
        **remedy_fields(refusal.remedy, selection()),
    }


def step_document(step: Step) -> dict[str, Any]:
    return {"step": type(step).__name__, "title": step.title, "says": str(step)}


def membership_document(membership: Membership) -> dict[str, Any]:
    return {
        "members": {name: membership.word_for(name) for name, _ in membership.states},
        "quorum": quorum_document(membership.quorum),
        "tolerance": membership.quorum.tolerance,
    }


def event_line(event: Event) -> str:
    found: dict[str, Any] = {"event": type(event).__name__.lower()}
    for name, value in asdict(event).items():
        if name == "step":
            found.update(step_document(value))
        elif name not in ("kept_at", "snapshot"):  # the summary of a repair has these
            found[name] = membership_document(value) if isinstance(value, Membership) else value
    return line(found)


def plain(value: object) -> object:
    if isinstance(value, Remedy):
        return shown(value)
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, datetime):
        return value.isoformat()
    if isinstance(value, Struct):
        return asdict(value)
    if is_dataclass(value):
        return {each.name: getattr(value, each.name) for each in fields(value)}
    return str(value)


def fields_of(value: object, *names: str) -> dict[str, Any]:
    """These attributes. They are named, so that a new field does not appear in the output by
    itself."""
    return {name: to_json(getattr(value, name), selection()) for name in names}
