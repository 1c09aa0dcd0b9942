"""Shows what a question about a loss rests on, as text and as JSON."""

from typing import Any

from etcdpilot.console.text import clean, columns, indented, wrapped
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.advice_json import remedy_fields
from etcdpilot.model.key_counts import KeyCounts
from etcdpilot.model.losses import COPY_COLUMNS, KeyLoss, ListedCopy, LossReport
from etcdpilot.model.selection import Selection
from etcdpilot.model.units import plural


def cause_lines(loss: LossReport) -> list[str]:
    return [wrapped("! ", Remedy(each.sentence)) for each in loss.causes]


def loss_text(loss: LossReport, cluster: Selection | None = None) -> str:
    blocks = []
    if not loss.follows_table:
        blocks.append("\n".join(cause_lines(loss)))
        if loss.copies:
            blocks.append(columns(COPY_COLUMNS, map(loss.row_of, loss.shown_copies)))
    lines = []
    for paragraph in loss.consequences():
        first, *others = Remedy(paragraph).lines()
        lines += indented("! ", Remedy(first), cluster=cluster)
        lines += indented("  ", Remedy(*others), cluster=cluster)
    blocks.append("\n".join(lines))
    return "\n".join(f"{each}\n" for each in blocks if each)


def summary_text(counts: KeyCounts, first: str, second: str) -> str:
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
    def of_command(command: Command | None) -> Any:
        return remedy_fields(Remedy(command), cluster)["commands"][0] if command else None

    def of_copy(copy: ListedCopy) -> dict[str, Any]:
        age = max(0, round((loss.now - copy.time).total_seconds())) if copy.time else None
        return {
            "name": copy.name,
            "kind": copy.origin.value,
            "revision": copy.revision,
            "time": copy.time.isoformat() if copy.time else None,
            "age_seconds": 0 if copy.runs else age,
            "keys": copy.keys,
            "use": of_command(loss.offers.get(copy.name)),
        }

    def of_keys(keys: KeyLoss) -> dict[str, Any]:
        return {
            "given_up": keys.given_up.name,
            "used": keys.used.name,
            "counts": keys.counts.document() if keys.counts else None,
            "not_counted": keys.why_not or None,
            "compare": of_command(keys.command),
        }

    causes = [
        {
            "member": each.member,
            "data": each.trouble.value,
            "host": each.host or None,
            "path": each.path or None,
            "detail": each.detail or None,
        }
        for each in loss.causes
    ]
    return {
        "causes": causes,
        "copies": [of_copy(each) for each in loss.copies],
        "unexamined": dict(loss.unexamined),
        "used": loss.used or None,
        "comparisons": [of_keys(each) for each in loss.keys],
        "accepting_writes": list(loss.open_ended),
    }
