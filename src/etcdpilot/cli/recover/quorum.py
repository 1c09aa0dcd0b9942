"""`recover quorum`: rebuilds a cluster whose majority is lost for good."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import TYPE_CHECKING

import click

from etcdpilot.cli.restore import (
    CONFIRMED,
    KEEP_REVISIONS,
    LOST,
    MEANT,
    Consent,
    after_text,
    carry_out,
)
from etcdpilot.console.options import DIFF, EVENTS
from etcdpilot.console.selecting import SelectedCluster, select_cluster, with_file
from etcdpilot.console.suggestions import say
from etcdpilot.console.text import columns
from etcdpilot.model.survivors import Survivor, most_advanced

if TYPE_CHECKING:
    from etcdpilot.workflows.recovering import RestoreOptions


@click.command()
@with_file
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
@EVENTS
@DIFF
def quorum(
    file: str | None,
    state: str | None,
    lost: tuple[str, ...],
    member: str | None,
    accept_data_loss: bool,
    keep_revisions: bool,
    yes: bool,
    meant: str | None,
    events: bool,
) -> None:
    """Rebuild the cluster if a majority of its members is lost for good. Compares the data of all
    remaining members, and uses the newest.

    Do not restart running members before this. If members are only stopped, start them with `apply`
    instead.
    """
    from etcdpilot.workflows.recovering import RestoreOptions
    from etcdpilot.workflows.restore import RECOVER_QUORUM

    options = RestoreOptions(RECOVER_QUORUM, lost, keep_revisions, accept_data_loss)
    asyncio.run(
        recover(select_cluster(file, state), options, Consent(yes, meant), member, events=events)
    )


async def recover(
    chosen: SelectedCluster,
    options: RestoreOptions,
    consent: Consent,
    member: str | None,
    *,
    events: bool,
) -> None:
    from etcdpilot.state.directory import StateFolder
    from etcdpilot.state.restores import begun
    from etcdpilot.workflows.restore import QuorumRecovery, continued

    def report(text: str) -> None:
        if not events:
            click.echo(text)

    def show(found: list[Survivor], newest: Survivor, failed: list[str]) -> None:
        report(survivors_text(found, newest, failed))

    state = StateFolder(chosen.state)
    if begun(state):
        options = continued(options, state)
    recovery = QuorumRecovery(options, member, lambda doing: report(f"… {doing}"), show)
    try:
        await carry_out(chosen, recovery.change, consent, events=events)
    finally:
        recovery.discard_copies()
    if not events:
        say(after_text(chosen))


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
