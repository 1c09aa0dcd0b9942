"""What `recover quorum` and `recover data` share: options, and the table of the members' data."""

from __future__ import annotations

import asyncio
from contextlib import nullcontext
from typing import TYPE_CHECKING

import click

from etcdpilot.console.advice import say
from etcdpilot.console.backup_stores import Finder, with_keys
from etcdpilot.console.dialog import Terminal
from etcdpilot.console.groups import flag
from etcdpilot.console.invocation import together
from etcdpilot.console.losses import cause_lines
from etcdpilot.console.options import MEANT
from etcdpilot.console.restores import CONFIRMED, KEEP_REVISIONS, LOST, after_text, confirm_restore
from etcdpilot.console.salvage import UNCHECKED
from etcdpilot.console.text import clean, columns
from etcdpilot.model.losses import SHOWN_BACKUPS, CopyOrigin, LossReport
from etcdpilot.model.reports.survivors import Survivor, has_majority, loses_least, losses

if TYPE_CHECKING:
    from etcdpilot.console.invocation import Invocation
    from etcdpilot.workflows.backup.restore_plans import RestoreOptions
    from etcdpilot.workflows.backup.survivors import SurvivorCollector

MEMBER = click.option(
    "--member", help="Remaining member whose data is used.  [default: the copy that loses least]"
)
ACCEPT_DATA_LOSS = flag(
    "--accept-data-loss",
    help="Continue although the remaining members have writes that cannot be recovered.",
)


RECOVERY = together(LOST, MEMBER, ACCEPT_DATA_LOSS, KEEP_REVISIONS, CONFIRMED, MEANT, with_keys)


def recover_cluster(
    call: Invocation,
    options: RestoreOptions,
    member: str | None,
    meant: str | None,
    base: str | None = None,
) -> None:
    """`base`: a file, or the name of a backup."""
    from etcdpilot.workflows.backup.restore import QuorumRecovery, completed_restore, recover_quorum

    def report(doing: str) -> None:
        if call.prints_text:
            click.echo(clean(f"… {doing}"))

    def show(gathering: SurvivorCollector, best: Survivor | None) -> None:
        if call.prints_text:
            click.echo(survivors_text(gathering, best))

    async def recover() -> None:
        finder = Finder(call.file, call.state, None)
        async with finder.snapshot(base) if base else nullcontext() as backup:
            recovery = QuorumRecovery(options, member, report, show, backup)
            await recover_quorum(chosen, recovery, terminal)

    chosen = call.select_cluster()
    terminal = Terminal(confirm_restore(meant, yes=call.yes), call.format)
    asyncio.run(recover())
    if call.prints_text:
        say(after_text(chosen.wanted, completed_restore(chosen.state)))


def compared(other: Survivor, chosen: Survivor | None) -> str:
    if chosen is None or other is chosen:
        return "used" if chosen else ""
    if (
        not other.copy.may_share_lineage(chosen.copy)
        and chosen.copy.kind.has_log
        and other.copy.kind.has_log
    ):
        return "of another cluster"
    if not other.is_exact:
        return "has gaps"
    behind = chosen.source.revision - other.source.revision
    if behind >= 0:
        return f"{behind} revisions behind"
    if loses_least((other, chosen)) is chosen:
        return "its newest writes were never acknowledged"
    return f"{-behind} revisions ahead"  # the user has chosen with --member


def stored_rows(gathering: SurvivorCollector, chosen: Survivor | None) -> list[tuple[str, ...]]:
    """List the stored copies, the best first. Those at the end of a long list share a row."""
    stored, read = gathering.stored, {each.name: each for each in gathering.backups}
    own = stored.ranked(chosen.copy.cluster_id if chosen else gathering.old.id)
    copies = [*own, *(each for each in stored.ranked() if each not in own)]
    shown = [x for at, x in enumerate(copies) if at < SHOWN_BACKUPS or x.name in read]
    rows: list[tuple[str, ...]] = []
    for copy in shown:
        state = "sound" if copy.name in read else "not read"
        if copy not in own:
            verdict = "of another cluster ID"
        elif chosen is None or copy.name == chosen.name:
            verdict = "used" if chosen else ""
        else:
            behind = chosen.source.revision - (copy.revision or 0)
            verdict = f"{abs(behind)} revisions {'behind' if behind >= 0 else 'ahead'}"
        rows.append((clean(copy.name), "stored", state, "", str(copy.revision), "", "", verdict))
    if rest := [each.revision or 0 for each in copies if each not in shown]:
        rows.append((f"{len(rest)} more", "stored", "not read", "", f"≤ {max(rest)}", "", "", ""))
    return rows


def with_ages(rows: list[tuple[str, ...]], loss: LossReport) -> list[tuple[str, ...]]:
    """Add the age of each copy before its verdict, and rows for the kept copies."""
    ages = {each.name: loss.age_of(each) for each in loss.copies if each.time and not each.runs}
    listed = {row[0] for row in rows}
    kept = [
        (each.name, "kept", "not read", "", str(each.revision or "?"), "", "", each.note)
        for each in loss.shown_copies
        if each.origin is CopyOrigin.KEPT and each.name not in listed
    ]
    return [(*cells, ages.get(cells[0], ""), verdict) for *cells, verdict in (*rows, *kept)]


def survivors_text(gathering: SurvivorCollector, chosen: Survivor | None) -> str:
    """What is missing or damaged, what each copy would give, and which writes may be lost."""
    found = sorted(gathering.found, key=lambda each: each.name)
    loss = gathering.loss
    assert loss is not None
    head = ("copy", "", "data", "raft index", "revision", "certain keys", "doubtful", "age", "")
    rows: list[tuple[str, ...]] = [
        (
            each.name,
            "runs" if each.running else "no answer",
            "damaged" if each.name in gathering.damage else "sound",
            str(each.index),
            str(each.source.revision),
            "all" if each.certain is None else str(each.certain),
            str(each.doubtful),
            "set aside" if each in gathering.given_up.values() else compared(each, chosen),
        )
        for each in found
    ]
    rows += stored_rows(gathering, chosen)
    rows = with_ages(rows, loss)
    notes = [f"{each.name}: its log was applied to {each.base}." for each in found if each.base]
    notes += [f"{name}: {why}" for name, why in gathering.failed.items()]
    notes += [f"Not examined: {name}. {why}" for name, why in gathering.stored.unexamined.items()]
    for path, each in gathering.given_up.items():
        notes.append(f"{each.name}: its keys are not merged. They will be saved in {path}")
    if chosen is not None and chosen.note:
        notes.append(f"{chosen.name}: {chosen.note}")
    if chosen is not None and chosen.name in gathering.damage and not chosen.are_values_checked:
        notes.append(UNCHECKED)
    lines = ["", *cause_lines(loss)] if loss.causes else []
    lines += ["", columns(head, rows), ""] if rows else [""]
    lines += [clean(f"! {each}") for each in notes]
    logs, voters = gathering.written_logs() | gathering.logs_left_out, gathering.old.voters
    if chosen is not None and has_majority(logs, voters):
        if not any(losses(chosen, logs, voters)):
            lines.append(
                f"The data of {chosen.name} has every write that is in the WALs of the members."
            )
    elif chosen is not None and gathering.old.id:
        lines.append(
            f"Writes that were acknowledged after raft index {chosen.index} but did not reach {chosen.name} are lost. "
            "It is not possible to find out how many."
        )
    return "\n".join([*lines, ""])
