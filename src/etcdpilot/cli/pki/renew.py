"""`pki renew`: replaces the certificates of a cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from etcdpilot.console.changing.dialog import Terminal, confirm_steps
from etcdpilot.console.selecting.invocation import CHANGES, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.shown_advice import say, shown
from etcdpilot.console.text import wrapped

if TYPE_CHECKING:
    from etcdpilot.workflows.pki.certificate_commands import Renewed


@click.command()
@shared(FILE, OUTPUT, CHANGES)
def renew(call: Invocation) -> None:
    """Renew the certificates of all members, and etcdpilot's own client certificate, even if they
    do not expire soon. Restarts no member.

    `apply` renews certificates by itself once less than a third of their lifetime is left. `pki
    renew` also renews the certificates of consumers in the cluster file, and those that
    `pki client` wrote to this machine.
    """
    from etcdpilot.workflows.commands import command_changes

    def show(renewed: Renewed) -> None:
        if call.prints_text:
            say(renewed_text(renewed))

    terminal = Terminal(confirm_steps(yes=call.yes), call.format)
    terminal.carry_out(call.select_cluster(), command_changes.pki_renew(show=show))


def renewed_text(renewed: Renewed) -> str:
    """How long the new certificates are valid, which programs must load theirs again, and which
    were not renewed because their files are not here."""
    from etcdpilot.workflows.pki.deliveries import RESTART, delivery_steps

    lines = []
    if renewed.valid_until is not None:
        lines.append(f"The new certificates are valid until {renewed.valid_until:%Y-%m-%d}.")
    if renewed.clients:
        lines += [*shown(delivery_steps(renewed.clients)).splitlines(), RESTART]
    lines += [
        f"{client.name} is a consumer, and has its new certificate on its hosts. Its files in "
        f"{client.directory} are no longer needed, and are not renewed."
        for client in renewed.superseded
    ]
    if others := renewed.left_out:
        lines += [
            "These certificates were not renewed, because their files are not where etcdpilot wrote them. To renew "
            "them:",
            *(f"    {shown(client.renewal)}" for client in others),
        ]
    return "\n".join(["", *(wrapped("", line) for line in lines)])
