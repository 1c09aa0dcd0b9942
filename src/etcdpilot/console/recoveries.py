"""What `recover quorum` and `recover data` share: options, and the table of the members' data."""

from __future__ import annotations

import asyncio
from contextlib import nullcontext
from typing import TYPE_CHECKING

import click

from etcdpilot.console.advice import say
from etcdpilot.console.backup_stores import Finder, with_keys
from etcdpilot.console.copy_table import CopyRow, copy_table
from etcdpilot.console.dialog import Terminal
from etcdpilot.console.groups import flag
from etcdpilot.console.invocation import together
from etcdpilot.console.losses import cause_lines
from etcdpilot.console.options import MEANT
from etcdpilot.console.restores import CONFIRMED, KEEP_REVISIONS, LOST, after_text, confirm_restore
from etcdpilot.console.text import clean, columns
from etcdpilot.model.reports.survivors import Survivor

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


def survivors_text(collector: SurvivorCollector, used: Survivor | None) -> str:
    """Print what is missing or damaged, what each copy would give, and which writes may be lost."""
    table = copy_table(collector, used)
    assert collector.loss is not None
    head = ("copy", "", "data", "raft index", "revision", "certain keys", "doubtful", "age", "")
    lines = ["", *cause_lines(collector.loss)] if table.causes else []
    lines += ["", columns(head, map(cells_of, table.rows)), ""] if table.rows else [""]
    lines += [clean(f"! {each}") for each in table.warnings]
    if table.conclusion:
        lines.append(table.conclusion)
    return "\n".join([*lines, ""])


def cells_of(row: CopyRow) -> tuple[str, ...]:
    revision = "?" if row.revision is None else str(row.revision)
    if row.is_summary:
        revision = f"≤ {revision}"
    index = certain = doubtful = ""
    if row.is_member:
        index, doubtful = str(row.raft_index), str(row.doubtful_keys)
        certain = "all" if row.certain_keys is None else str(row.certain_keys)
    name = clean(row.name)
    return name, row.state, row.data, index, revision, certain, doubtful, row.age, row.verdict
