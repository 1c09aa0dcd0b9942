"""Shows what a repair has found and changed."""

from dataclasses import asdict
from enum import Enum
from typing import Any

from etcdpilot.console import errors
from etcdpilot.console.advice import selection
from etcdpilot.console.documents import finding_document, plan_document
from etcdpilot.console.losses import loss_document
from etcdpilot.console.text import clean, marked, wrapped
from etcdpilot.console.way_back import way_back_document, way_back_text
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.advice_json import remedy_fields
from etcdpilot.model.repair_picture import Picture
from etcdpilot.model.units import plural
from etcdpilot.planning.checks.applied_files import edit_lines
from etcdpilot.workflows.repair.report import MadeMove, RepairReport


def report_text(report: RepairReport) -> str:
    """Sum it up. The steps were printed as they ran, so they are only counted."""
    changes = [f"{plural(len(report.steps), 'step')}, shown above"] if report.steps else []
    changes += (each for each in report.changes if each not in report.steps)
    sections = {
        "What was wrong": [f"{x.subject}: {x.what} [{x.rule}]" for x in report.causes.values()],
        "What was changed": changes,
        "Old files": [f"{place or 'this machine'}: {path}" for place, path in report.kept],
        "Backup": [report.backup] if report.backup else [],
        "Cluster file, for -f": [report.cluster_file] if report.cluster_file else [],
    }
    lines = [""] if report.causes else []
    for title, rows in sections.items():
        if rows and report.changes:
            lines += [f"{title}:", *(wrapped("  ", clean(row)) for row in dict.fromkeys(rows))]
    if report.error is None and report.unverified:
        what = "The data is replaced, but not verified: no member was started. It must show {}."
        lines.append(wrapped("! ", what.format(*report.unverified.values())))
    elif report.error is None:
        lines.append(marked(True, "Repaired." if report.changes else "Nothing needs a repair."))
    lines += (wrapped("! ", each) for each in report.afterwards)
    if report.edits:
        edits = (f"  {each}" for each in edit_lines(report.edits))
        what = "These edits of the cluster file are not applied:"
        lines.append(wrapped("! ", Remedy(what, *edits, "To see their plan:", Command("plan"))))
    if report.error is None:
        lines += (wrapped("! ", each) for each in report.unfinished)
    if report.given_up:
        lines.append(way_back_text(report.ways_back))
    return "\n".join(lines)


def report_document(report: RepairReport) -> dict[str, Any]:
    loss = next((each.loss for each in reversed(report.plans) if each.loss), report.loss)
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
        "unapplied": [asdict(each) for each in report.edits],
        "unfinished": [remedy_fields(each, selection()) for each in report.unfinished],
        "afterwards": [remedy_fields(each, selection()) for each in report.afterwards],
        "way_back": [way_back_document(each) for each in report.ways_back],
        "backup": report.backup,
        "cluster_file": report.cluster_file,
        "error": report.error and errors.document(report.error, selection()),
    }


def move_document(made: MadeMove) -> dict[str, Any]:
    return {
        "cure": word_for(made.move.cure),
        "members": made.move.members,
        "before": picture_document(made.before),
        "after": made.after and picture_document(made.after),
    }


def picture_document(picture: Picture) -> dict[str, Any]:
    fields = ("host", "service", "data", "seat")
    members = {
        x.name: {each: word_for(getattr(x, each)) for each in fields} for x in picture.members
    }
    alarms = ["full"] * picture.is_full + ["corrupt"] * picture.is_corrupt
    return {"quorum": picture.has_quorum, "members": members, "alarms": alarms}


def word_for(value: Enum) -> str:
    return value.name.lower().replace("_", "-")
