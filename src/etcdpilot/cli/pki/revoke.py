"""`pki revoke`: locks a client or a former member out."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from etcdpilot.console.changing.dialog import Terminal, confirm_steps
from etcdpilot.console.changing.terminal_changes import format_for
from etcdpilot.console.documents import fields_of
from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.invocation import CHANGES, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.text import marked
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.recorded_state import how_to_end
from etcdpilot.model.units import plural

if TYPE_CHECKING:
    from etcdpilot.workflows.pki.revocation import Revocation


@click.command()
@click.argument("name")
@shared(FILE, OUTPUT, CHANGES)
@flag(
    "--replaced",
    help="Only the certificates that a renewal has replaced. NAME keeps its access, and may also be "
    "a present member, a consumer, or `operator` for etcdpilot's own certificate.",
)
def revoke(call: Invocation, name: str, replaced: bool) -> None:
    """Revoke all certificates of a client or a former member. Restarts the members one at a time,
    which ends its open connections.

    NAME is the one that `pki client` or the cluster file gave it, not its common name. This cannot
    be undone, but `pki client` can issue a new certificate for NAME.
    """
    from etcdpilot.workflows.commands import command_changes

    terminal = Terminal(confirm_steps(yes=call.yes), format_for(call), skip_empty=True)

    def show(revocation: Revocation) -> None:
        call.print_result(document_of(revocation), text_of(revocation))
        if shortfall := revocation.shortfall:
            terminal.conclude(shortfall)

    change = command_changes.pki_revoke(name, replaced=replaced, show=show)
    terminal.carry_out(call.select_cluster(), change)


def document_of(revocation: Revocation) -> dict[str, object]:
    selection, keys = revocation.selection, ("serial", "fingerprint", "not_after")
    return {
        "name": selection.name,
        "revoked": [fields_of(each, *keys) for each in selection.revoked],
        "in_use": [fields_of(each, *keys) for each in selection.kept],
        "without_serial": [fields_of(each, *keys[1:]) for each in selection.unknown],
        **fields_of(revocation, "refusing", "waiting", "connected", "unrecorded_before"),
    }


def text_of(revocation: Revocation) -> Remedy:
    """Say what is revoked, and each way in which the name may still have access."""
    selection, members = revocation.selection, (*revocation.refusing, *revocation.waiting)
    revoked = f"Revoked {plural(len(selection.revoked), 'certificate')} of {selection.name}."
    where = f"{len(revocation.refusing)} of {plural(len(members), 'member')}"
    lines: list[Advice | Command] = [
        marked(revocation.shortfall is None, f"{revoked} The list is on {where}.")
    ]
    if selection.kept:
        lines.append(f"Not revoked, because in use: {plural(len(selection.kept), 'certificate')}.")
    if revocation.connected:
        lines.append(
            f"Connections from before may still be open on {listed(revocation.connected)}."
        )
        lines.append(how_to_end(len(members)))
    if revocation.unrecorded_before and not selection.unknown:
        lines.append(
            f"Serial numbers are recorded only since {revocation.unrecorded_before:%Y-%m-%d}. A certificate "
            "that was replaced before then is not revoked. If its key may have leaked:"
        )
        lines.append(Command("pki rotate-ca"))
    return Remedy(*lines)
