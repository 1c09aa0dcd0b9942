"""Shows what a question about a loss rests on, as text and as JSON."""

from collections.abc import Iterable
from typing import Any

from etcdpilot.console.text import clean, columns, indented, wrapped
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.advice_json import remedy_fields
from etcdpilot.model.key_counts import KeyCounts
from etcdpilot.model.losses import (
    COPY_COLUMNS,
    CopyOrigin,
    KeyLoss,
    ListedCopy,
    LossCause,
    LossReport,
)
from etcdpilot.model.record_conflicts import RecordConflict
from etcdpilot.model.reports.unused_data import label_of
from etcdpilot.model.selection import Selection
from etcdpilot.model.sentences import printable
from etcdpilot.model.units import plural


def cause_lines(causes: Iterable[LossCause]) -> list[str]:
    """Say for each member why its data cannot be used."""
    return [wrapped("! ", Remedy(cause.sentence)) for cause in causes]


def copies_text(loss: LossReport, *, is_brief: bool = False) -> str:
    """Return the table of the copies of the data, with their ages and revisions.

    If it `is_brief`, members that are alike share a row. A kept copy that the user has named has
    its short name, and beside it others stand only if they are offered.
    """
    if not is_brief:
        return columns(COPY_COLUMNS, map(loss.row_of, loss.shown_copies))
    is_named = bool(loss.used) and loss.copy(loss.used).origin is CopyOrigin.KEPT
    rows: dict[tuple[str, ...], list[str]] = {}
    for copy in loss.shown_copies:
        name, *cells = loss.row_of(copy)
        is_kept = copy.origin is CopyOrigin.KEPT
        if is_named and is_kept and name not in (loss.used, *loss.offers):
            continue
        group = "" if copy.runs else name
        rows.setdefault((group, *cells), []).append(label_of(name) if name == loss.used else name)
    table = [(", ".join(names), *cells) for (_, *cells), names in rows.items()]
    return columns(COPY_COLUMNS, table)


def consequence_texts(loss: LossReport, cluster: Selection | None = None) -> list[str]:
    """Return one paragraph for each consequence, such as the keys that would be lost."""
    texts = []
    for paragraph in loss.consequences():
        first, *others = Remedy(paragraph).lines()
        lines = indented("! ", Remedy(first), cluster=cluster)
        lines += indented("  ", Remedy(*others), cluster=cluster)
        texts.append("\n".join(lines))
    return texts


def loss_text(loss: LossReport, cluster: Selection | None = None) -> str:
    """Describe a loss in full: its causes, the table of the copies, and its consequences."""
    blocks = []
    if not loss.follows_table:
        blocks.append("\n".join(cause_lines(loss.causes)))
        if loss.copies:
            blocks.append(copies_text(loss))
    blocks.append("\n".join(consequence_texts(loss, cluster)))
    return "\n".join(f"{block}\n" for block in blocks if block)


def summary_text(counts: KeyCounts, first: str, second: str) -> str:
    """Compare the keys of two copies, named `first` and `second`, in a table by prefix."""
    lines = [
        f"A: {clean(first)}, {plural(counts.keys_before, 'key')} at revision {counts.revision_before}",
        f"B: {clean(second)}, {plural(counts.keys_after, 'key')} at revision {counts.revision_after}",
    ]
    rows = [
        (counts.label_of(x), str(x.lost), str(x.changed), str(x.added)) for x in counts.prefixes
    ]
    if not rows:
        return "\n".join([*lines, "No key differs: the difference is empty."])
    return "\n".join([*lines, columns(("prefix", "only in A", "changed", "only in B"), rows)])


def loss_document(loss: LossReport, cluster: Selection) -> dict[str, Any]:
    """Return the JSON of a loss: its causes, the copies, and the comparisons of their keys."""
    return {
        "causes": [cause_document(cause) for cause in loss.causes],
        "copies": [copy_document(copy, loss, cluster) for copy in loss.copies],
        "unexamined": dict(loss.unexamined),
        "used": loss.used or None,
        "comparisons": [comparison_document(keys, cluster) for keys in loss.keys],
        "accepting_writes": list(loss.open_ended),
        "conflicts": [conflict_document(each) for each in loss.conflicts],
    }


def conflict_document(conflict: RecordConflict) -> dict[str, Any]:
    """Return the JSON of the records in which a member's data differs from another copy."""
    return {
        "member": conflict.member,
        "other": conflict.other,
        "records": conflict.records,
        "keys": [printable(key) for key in conflict.keys],
        "entries": list(conflict.entries),
        "corrected": conflict.is_corrected,
    }


def cause_document(cause: LossCause) -> dict[str, Any]:
    """Return the JSON of why the data of one member cannot be used."""
    return {
        "member": cause.member,
        "data": cause.trouble.value,
        "host": cause.host or None,
        "path": cause.path or None,
        "detail": cause.detail or None,
    }


def copy_document(copy: ListedCopy, loss: LossReport, cluster: Selection) -> dict[str, Any]:
    """Return the JSON of one copy of the data, with the command that uses it if that is offered."""
    time = age = None
    if copy.time:
        time, age = copy.time.isoformat(), max(0, round((loss.now - copy.time).total_seconds()))
    return {
        "name": copy.name,
        "kind": copy.origin.value,
        "revision": copy.revision,
        "time": time,
        "age_seconds": 0 if copy.runs else age,
        "keys": copy.keys,
        "use": command_document(loss.offers.get(copy.name), cluster),
    }


def comparison_document(keys: KeyLoss, cluster: Selection) -> dict[str, Any]:
    """Return the JSON of how many keys are lost if one copy is used instead of another."""
    return {
        "given_up": keys.given_up.name,
        "used": keys.used.name,
        "counts": keys.counts.document() if keys.counts else None,
        "not_counted": keys.why_not or None,
        "compare": command_document(keys.command, cluster),
    }


def command_document(command: Command | None, cluster: Selection) -> Any:
    """Return the JSON of a command as it is typed for this cluster, or None without a command."""
    return remedy_fields(Remedy(command), cluster)["commands"][0] if command else None
