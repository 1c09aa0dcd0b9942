"""Shows what a repair has found and changed."""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum
from typing import Any

from msgspec.structs import asdict

from etcdpilot.console import error_output
from etcdpilot.console.changing.way_back_output import way_back_document, way_back_text
from etcdpilot.console.documents import finding_document, plan_document
from etcdpilot.console.loss_output import loss_document
from etcdpilot.console.recovery.restore_dialog import RestoreOutcome, tasks_text
from etcdpilot.console.shown_advice import selection
from etcdpilot.console.text import clean, marked, wrapped
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.advice_json import remedy_fields
from etcdpilot.model.errors import LeftUnhealthy
from etcdpilot.model.repair_picture import Picture
from etcdpilot.model.sentences import listed
from etcdpilot.model.units import plural
from etcdpilot.planning.checks.outdated import edit_lines
from etcdpilot.workflows.repair.report import MadeMove, RepairReport

UNCOUNTED_LOSS = "Writes that only the lost members had are lost, if there were any."
PICTURE_FIELDS = ("host", "service", "data", "seat")


@dataclass(frozen=True)
class Ending:
    """Holds what the terminal has kept for the summary, beside the report."""

    restored: RestoreOutcome | None = None
    findings: tuple[str, ...] = ()  # as text, with their remedies
    shows_details: bool = False
    has_uncounted_loss: bool = False  # too few WALs were left to show all acknowledged writes


def report_text(report: RepairReport, ending: Ending | None = None) -> str:
    """Sum up a repair: the result, where the old data is, the way back, and last the tasks."""
    ending = ending or Ending()
    records = record_lines(report, ending)
    result = result_lines(report, ending.restored)
    if ending.has_uncounted_loss and (ending.restored or report.is_rebuilt_in_place):
        result.append(wrapped("  " if result else "", UNCOUNTED_LOSS))
    if result:
        records = [f"  {line}" for line in records]
    paragraphs = (
        "\n".join([*result, *records]),
        way_back_text(report.ways_back),
        *ending.findings,
        tasks_text(tasks_left(report, ending.restored)),
    )
    return "\n\n".join(filter(None, paragraphs))


def interruption_text(report: RepairReport, ending: Ending) -> str:
    """Sum up an interrupted repair: what it has restored, the way back, and the tasks."""
    restored = ending.restored
    lines: list[str] = []
    if restored is not None:
        lines += (wrapped("", clean(each)) for each in (restored.verdict, *restored.losses))
        lines += (f"Old files: {clean(row)}" for row in kept_rows(restored.kept))
    paragraphs = (
        "\n".join(lines),
        way_back_text(report.ways_back),
        *ending.findings,
        tasks_text(restored.tasks if restored else ()),
    )
    return "\n\n".join(filter(None, paragraphs))


def result_lines(report: RepairReport, restored: RestoreOutcome | None) -> list[str]:
    """Say whether the cluster is repaired, and what a restore has lost. An error speaks itself."""
    lines = []
    if report.error is None and report.unverified:
        what = "The data is replaced, but not verified: no member was started. It must show {}."
        lines.append(wrapped("! ", what.format(*report.unverified.values())))
    elif report.error is None and report.uncompared and not report.changes:
        lines.append(wrapped("! ", clean(report.uncompared)))
    elif report.error is None:
        lines.append(marked(True, "Repaired." if report.changes else "Nothing needs a repair."))
    elif isinstance(report.error, LeftUnhealthy) and report.has_regained_quorum:
        lines.append("The cluster has a quorum again.")
    if restored is not None:
        indent = "  " if lines else ""
        lines += (wrapped(indent, clean(each)) for each in (restored.verdict, *restored.losses))
    return lines


def record_lines(report: RepairReport, ending: Ending) -> list[str]:
    """List what was changed beyond the plans, and where the old files and the backup are."""
    if not (report.changes or report.kept or ending.restored):
        return []
    changes = [change for change in report.changes if change not in report.steps]
    if report.steps and (report.error is not None or ending.shows_details):
        changes.insert(0, f"{plural(len(report.steps), 'step')}, shown above")
    causes = report.causes.values() if ending.shows_details else ()
    kept = [*report.kept, *(ending.restored.kept if ending.restored else ())]
    sections = {
        "What was wrong": [f"{each.subject}: {each.what} [{each.rule}]" for each in causes],
        "What was changed": [*dict.fromkeys(changes)],
        "Old files": kept_rows(kept),
        "Backup": [report.backup] if report.backup else [],
        "Cluster file, for -f": [report.cluster_file] if report.cluster_file else [],
    }
    lines = []
    for title, rows in sections.items():
        if len(rows) == 1:
            lines.append(f"{title}: {clean(rows[0])}")
        elif rows:
            lines += [f"{title}:", *(f"  {clean(row)}" for row in rows)]
    return lines


def kept_rows(kept: Iterable[tuple[str, str]]) -> list[str]:
    """Name each path of old files once, after all members or hosts that have it."""
    places: dict[str, list[str]] = {}
    for place, path in dict.fromkeys(kept):
        places.setdefault(path, []).append(place or "this machine")
    return [f"{listed(tuple(names))}: {path}" for path, names in places.items()]


def tasks_left(report: RepairReport, restored: RestoreOutcome | None) -> list[Remedy]:
    """List what the user must still do, each task once."""
    tasks = list(restored.tasks) if restored else []
    advised = set(Remedy(*tasks).commands)
    for task in report.afterwards:
        if not (task.commands and advised.issuperset(task.commands)):
            tasks.append(task)
    if report.edits:
        edits = (f"  {each}" for each in edit_lines(report.edits))
        what = "These edits of the cluster file are not applied:"
        tasks.append(Remedy(what, *edits, "To see their plan:", Command("plan")))
    if report.error is None:
        tasks += report.unfinished
    return [*dict.fromkeys(tasks)]


def report_document(report: RepairReport) -> dict[str, Any]:
    """Return the JSON of a repair: its causes, plans, changes, loss, way back and tasks."""
    losses_of_plans = (plan.loss for plan in reversed(report.plans) if plan.loss)
    loss = next(losses_of_plans, report.loss)
    if report.error is not None and report.error.loss is not None:
        loss = report.error.loss
    return {
        "healthy": report.error is None,
        "causes": [finding_document(each) for each in report.causes.values()],
        "plans": [plan_document(each) for each in report.plans],
        "loss": loss and loss_document(loss, selection()),
        "moves": [move_document(each) for each in report.moves],
        "changes": report.changes,
        "kept": [{"place": place or None, "path": path} for place, path in report.kept],
        "unverified": [{"member": name, **asdict(x)} for name, x in report.unverified.items()],
        "uncompared": report.uncompared or None,
        "unapplied": [asdict(each) for each in report.edits],
        "unfinished": [remedy_fields(each, selection()) for each in report.unfinished],
        "afterwards": [
            remedy_fields(each, selection()) for each in dict.fromkeys(report.afterwards)
        ],
        "way_back": [way_back_document(each) for each in report.ways_back],
        "backup": report.backup,
        "cluster_file": report.cluster_file,
        "error": report.error and error_output.document(report.error, selection()),
    }


def move_document(made: MadeMove) -> dict[str, Any]:
    """Return the JSON of one move: its cure, its members, and the pictures before and after."""
    return {
        "cure": word_for(made.move.cure),
        "members": made.move.members,
        "before": picture_document(made.before),
        "after": made.after and picture_document(made.after),
    }


def picture_document(picture: Picture) -> dict[str, Any]:
    """Return the JSON of a picture: the quorum, the state of each member, and the alarms."""
    members = {}
    for member in picture.members:
        members[member.name] = {each: word_for(getattr(member, each)) for each in PICTURE_FIELDS}
    alarms = ["full"] * picture.is_full + ["corrupt"] * picture.is_corrupt
    return {"quorum": picture.has_quorum, "members": members, "alarms": alarms}


def word_for(value: Enum) -> str:
    """Spell a member of an enumeration as JSON has it, such as "free-space"."""
    return value.name.lower().replace("_", "-")
