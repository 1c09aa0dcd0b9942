"""`recover quorum`: rebuilds a cluster whose majority is lost for good."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

import click

from etcdpilot.console.advice import say
from etcdpilot.console.dialog import Terminal
from etcdpilot.console.invocation import (
    DIFF,
    EVENTS,
    FILE,
    Invocation,
    shared,
)
from etcdpilot.console.restores import (
    CONFIRMED,
    KEEP_REVISIONS,
    LOST,
    MEANT,
    after_text,
    confirm_restore,
)
from etcdpilot.console.text import columns
from etcdpilot.model.reports.survivors import Survivor, most_advanced


@click.command()
@shared(FILE)
@LOST
@click.option(
    "--member",
    default=None,
    help="Remaining member whose data is used.  [default: the one with the newest data]",
)
@click.option(
    "--accept-data-loss",
    is_flag=True,
    help="Continue although the WAL of a remaining member has writes that cannot be recovered.",
)
@KEEP_REVISIONS
@CONFIRMED
@MEANT
@shared(EVENTS, DIFF)
def quorum(
    call: Invocation,
    lost: tuple[str, ...],
    member: str | None,
    accept_data_loss: bool,
    keep_revisions: bool,
    meant: str | None,
) -> None:
    """Rebuild the cluster if a majority of its members is lost for good. Compares the data of all
    remaining members, and uses the newest.

    Do not restart running members before this. If members are only stopped, start them with `apply`
    instead.
    """
    from etcdpilot.workflows.recovering import RestoreOptions
    from etcdpilot.workflows.restore import (
        RECOVER_QUORUM,
        QuorumRecovery,
        completed_restore,
        recover_quorum,
    )

    def report(doing: str) -> None:
        if call.prints_text:
            click.echo(f"… {doing}")

    def show(survivors: list[Survivor], newest: Survivor, failed: list[str]) -> None:
        if call.prints_text:
            click.echo(survivors_text(survivors, newest, failed))

    chosen = call.select_cluster()
    options = RestoreOptions(RECOVER_QUORUM, lost, keep_revisions, accept_data_loss)
    terminal = Terminal(confirm_restore(meant, yes=call.yes), call.format)
    asyncio.run(recover_quorum(chosen, QuorumRecovery(options, member, report, show), terminal))
    if call.prints_text:
        say(after_text(chosen.wanted, completed_restore(chosen.state)))


def compared(other: Survivor, chosen: Survivor) -> str:
    behind = chosen.source.revision - other.source.revision
    if behind >= 0:
        return f"{behind} revisions behind"
    if most_advanced((other, chosen)) is chosen:
        return "its newest writes were never acknowledged"
    return f"{-behind} revisions ahead"  # the user has chosen with --member


def survivors_text(found: Iterable[Survivor], chosen: Survivor, failed: Iterable[str]) -> str:
    """The survivors with the state of their data, and a warning about writes that may be lost."""
    rows = [
        (
            each.name,
            "runs" if each.running else "is down",
            str(each.index),
            str(each.source.revision),
            "used" if each is chosen else compared(each, chosen),
        )
        for each in found
    ]
    lines = ["", columns(("member", "", "raft index", "revision", ""), rows), ""]
    lines += [f"! {each.name}: {each.note}" for each in found if each.note]
    lines += [f"! {each}" for each in failed]
    lines.append(
        f"Writes that were acknowledged after raft index {chosen.index} but did not reach {chosen.name} are lost. "
        f"It is not possible to find out how many. If you have a backup with a revision above {chosen.source.revision}, "
        "restore it instead."
    )
    return "\n".join([*lines, ""])
