"""What `recover quorum` and `recover data` share: options, and the table of the members' data."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import nullcontext
from typing import TYPE_CHECKING

import click

from etcdpilot.console.changing.dialog import Terminal
from etcdpilot.console.groups import flag
from etcdpilot.console.loss_output import cause_lines
from etcdpilot.console.recovery.copy_table import USED, CopyRow, copy_table
from etcdpilot.console.recovery.restore_dialog import (
    CONFIRMED,
    KEEP_REVISIONS,
    LOST,
    WITHOUT_AUTH,
    confirm_restore,
    print_ending,
)
from etcdpilot.console.recovery.store_selection import Finder, with_keys
from etcdpilot.console.selecting.invocation import Invocation, together
from etcdpilot.console.selecting.shared_options import MEANT
from etcdpilot.console.text import clean, columns
from etcdpilot.model.reports.copies import DataCopy

if TYPE_CHECKING:
    from etcdpilot.workflows.backup.restore_plans import RestoreOptions
    from etcdpilot.workflows.backup.source_choice import ChosenSource

MEMBER = click.option(
    "--member", help="Remaining member whose data is used.  [default: the copy that loses least]"
)
ACCEPT_DATA_LOSS = flag(
    "--accept-data-loss",
    help="Continue although the remaining members have writes that cannot be recovered.",
)

COLUMNS = (
    "copy",
    "state",
    "data",
    "raft index",
    "revision",
    "certain keys",
    "doubtful",
    "age",
    "note",
)
SALVAGE_COLUMNS = ("raft index", "certain keys", "doubtful")
RECOVERY = together(
    LOST, MEMBER, ACCEPT_DATA_LOSS, KEEP_REVISIONS, WITHOUT_AUTH, CONFIRMED, MEANT, with_keys
)


def recover_cluster(
    call: Invocation,
    options: RestoreOptions,
    member: str | None,
    meant: str | None,
    base: str | None = None,
) -> None:
    """Rebuild a cluster from the data that its members have left, and print the outcome.

    `member` names whose data is used, `meant` is the value of --yes-i-mean, and `base` is a file or
    a stored backup that fills gaps.
    """
    from etcdpilot.workflows.backup.recovery import QuorumRecovery, recover_quorum
    from etcdpilot.workflows.backup.snapshot_restore import completed_restore

    def report(doing: str) -> None:
        """Print what the recovery is doing, unless the output is JSON."""
        if call.prints_text:
            click.echo(clean(f"… {doing}"))

    def show(chosen: ChosenSource, best: DataCopy | None) -> None:
        """Print the table of the copies, unless the output is JSON."""
        if call.prints_text:
            click.echo(survivors_text(chosen, best))

    async def recover() -> None:
        """Open the backup if there is one, and run the recovery."""
        finder = Finder(call.file, call.state, None)
        async with finder.snapshot(base) if base else nullcontext() as backup:
            recovery = QuorumRecovery(options, member, report, show, backup)
            await recover_quorum(cluster, recovery, terminal)

    cluster = call.select_cluster()
    terminal = Terminal(confirm_restore(meant, yes=call.yes), call.format)
    asyncio.run(recover())
    if call.prints_text:
        from etcdpilot.workflows.state.lost_site import backup_task

        print_ending(cluster, completed_restore(cluster.state), backup_task(cluster))


def survivors_text(chosen: ChosenSource, used: DataCopy | None) -> str:
    """Say what is missing or damaged, what each copy would give, and which writes may be lost."""
    table = copy_table(chosen, used)
    lines = ["", *cause_lines(table.causes)] if table.causes else []
    lines += ["", comparison_text(table.rows), ""] if table.rows else [""]
    lines += [clean(f"! {each}") for each in table.warnings]
    if table.conclusion:
        lines.append(table.conclusion)
    return "\n".join([*lines, ""])


def comparison_text(rows: Iterable[CopyRow], *, is_brief: bool = False) -> str:
    """Return the table of the copies. A brief one lacks the raft index and the counts of keys."""
    table = [COLUMNS, *map(cells_of, rows)]
    if is_brief:
        shown = [at for at, title in enumerate(COLUMNS) if title not in SALVAGE_COLUMNS]
        table = [tuple(cells[at] for at in shown) for cells in table]
    return columns(table[0], table[1:])


def is_unremarkable(row: CopyRow) -> bool:
    """Tell whether a copy is undamaged, and differs from the used one only by its revision."""
    is_intact = row.data != "damaged" and not row.doubtful_keys
    return is_intact and (row.verdict in (USED, "") or row.verdict.endswith(" behind"))


def decisive_rows(rows: Sequence[CopyRow]) -> list[CopyRow]:
    """Leave out the unread backups and kept copies that go no further than the copy in use."""
    used = next((row for row in rows if row.verdict == USED), None)
    if used is None or used.revision is None:
        return list(rows)
    decisive = []
    for row in rows:
        is_behind = row.revision is not None and row.revision <= used.revision
        if row is used or row.data != "not read" or not is_behind:
            decisive.append(row)
    return decisive


def cells_of(row: CopyRow) -> tuple[str, ...]:
    """Return the cells of one copy for the table, in the order of COLUMNS."""
    revision = "?" if row.revision is None else str(row.revision)
    if row.is_summary:
        revision = f"≤ {revision}"
    index = certain = doubtful = ""
    if row.is_member:
        index, doubtful = str(row.raft_index), str(row.doubtful_keys)
        certain = "all" if row.certain_keys is None else str(row.certain_keys)
    name = clean(row.name)
    return name, row.state, row.data, index, revision, certain, doubtful, row.age, row.verdict
