"""`pki renew`: replaces the certificates of a cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from etcdpilot.console.advice import shown
from etcdpilot.console.dialog import (
    Terminal,
    confirm_steps,
    format_of,
)
from etcdpilot.console.options import DIFF, EVENTS, YES
from etcdpilot.console.selecting import SelectedCluster, select_cluster, with_file, with_output
from etcdpilot.console.suggestions import say
from etcdpilot.console.text import wrapped
from etcdpilot.state.directory import StateFolder

if TYPE_CHECKING:
    from etcdpilot.model.recorded_state import IssuedClient


@click.command()
@with_file
@with_output
@YES
@EVENTS
@DIFF
def renew(file: str | None, state: str | None, output: str, yes: bool, events: bool) -> None:
    """Renew the certificates of all members, and etcdpilot's own client certificate, even if they
    do not expire soon. Restarts no member.

    `apply` renews certificates by itself once less than a third of their lifetime is left. `pki
    renew` also renews the certificates of programs in the cluster file, and those that `pki client`
    wrote to this machine.
    """
    from etcdpilot.state.clients import issued_clients
    from etcdpilot.workflows import certificates
    from etcdpilot.workflows.execute import Change, Goal, execute

    chosen, events = select_cluster(file, state), events or output == "json"
    before = issued_clients(StateFolder(chosen.state))
    change = Change("pki renew", plan=certificates.renew, goal=Goal.KEEP_HEALTHY)
    terminal = Terminal(confirm_steps(yes=yes), format_of("", events=events))
    asyncio.run(execute(chosen.file, chosen.state, change, terminal))
    if not events:
        say(renewed_text(chosen, before))


def renewed_since(
    before: Sequence[IssuedClient], chosen: SelectedCluster
) -> tuple[IssuedClient, ...]:
    """Clients that have another certificate than `before`."""
    from etcdpilot.state.clients import issued_clients

    old = {client.fingerprint for client in before}
    return tuple(
        each for each in issued_clients(StateFolder(chosen.state)) if each.fingerprint not in old
    )


def renewed_text(chosen: SelectedCluster, before: Sequence[IssuedClient]) -> str:
    """How long the new certificates are valid, which programs must load theirs again, and which
    were not renewed because their files are not here."""
    from etcdpilot.observing.recorded_state import operator
    from etcdpilot.state.directory import StateFolder
    from etcdpilot.workflows.certificates import RESTART, with_new_certificates

    lines = []
    if (own := operator(StateFolder(chosen.state))) is not None:
        lines.append(f"The new certificates are valid until {own.not_after:%Y-%m-%d}.")
    if renewed := renewed_since(before, chosen):
        lines += [*with_new_certificates(renewed), *RESTART]
    places = {(client.name, client.directory) for client in renewed}
    if others := [each for each in before if (each.name, each.directory) not in places]:
        lines += [
            "These certificates were not renewed, because their files are not where etcdpilot wrote them. To renew "
            "them:",
            *(f"    {shown(client.renewal)}" for client in others),
        ]
    return "\n".join(["", *(wrapped("", line) for line in lines)])
