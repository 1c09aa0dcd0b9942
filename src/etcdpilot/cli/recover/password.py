"""`recover password`: sets a new password for etcd's user root."""

import asyncio

import click

from etcdpilot.console.changing.dialog import Terminal, confirm_steps
from etcdpilot.console.findings import status_output
from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.invocation import CHANGES, ENDPOINTS, FILE, Invocation, shared


@click.command()
@shared(FILE, ENDPOINTS)
@flag(
    "--allow-interruption",
    help="Restart a member although another one is down, and the quorum is lost meanwhile.",
)
@shared(CHANGES)
def password(call: Invocation, allow_interruption: bool) -> None:
    """Set a new password for etcd's user root, if the old one is lost. Restarts one member if
    necessary. Keys, users and roles stay as they are, and authentication stays enabled.

    root gets the password in the file passwords/root of the state directory, which is created if it
    is missing. If etcdpilot does not manage the hosts, it prints the commands to run there.
    """
    from etcdpilot.workflows.commands import command_changes
    from etcdpilot.workflows.doctor import password_recovery

    chosen = call.choose_cluster()
    if not chosen.owns_configuration:
        raise asyncio.run(password_recovery.steps_by_hand(chosen.without_login()))
    nothing = "Authentication is not enabled, so root needs no password."
    terminal = Terminal(confirm_steps(yes=call.yes), call.format, nothing)
    change = command_changes.recover_password(allow_interruption=allow_interruption)
    outcome = terminal.carry_out(chosen, change)
    file = password_recovery.place_of_new_password(outcome, chosen.state)
    if call.prints_text and outcome.status is not None and file is not None:
        click.echo(status_output.summary(outcome.status))
        click.echo(f"The password of root is now the one in {file}")
