"""Asks for what opens a copy of the state, and whether to believe one."""

import os
import sys
from pathlib import Path

import click

from etcdpilot.backups.keyring import key_text
from etcdpilot.console.changing.dialog import ask
from etcdpilot.console.groups import flag
from etcdpilot.console.text import wrapped
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.state.sealed_copy import needs_passphrase, private_key_for

PASSPHRASE = "ETCDPILOT_PASSPHRASE"
TRUST_STATE_COPY = flag(
    "--trust-state-copy",
    help="Accept a copy of the state that no key in `backup.signed-by` has signed. --yes does not.",
)


def believes(doubt: str, *, is_trusted: bool) -> bool:
    if is_trusted or not sys.stdin.isatty():
        return is_trusted
    click.echo(wrapped("", doubt, err=True), err=True)
    return ask("Use its CAs and passwords anyway?")


def given_keys(wanted: ClusterSpec) -> tuple[str, ...]:
    """Return all private keys that the user has given. A copy may be for a former recovery key."""
    from etcdpilot.workflows.context.shared_places import key_files

    keys = tuple(key_text(Path(each)) for each in key_files())
    public = wanted.backup.recovery_key if wanted.backup else ""
    if public and needs_passphrase(public) and (PASSPHRASE in os.environ or sys.stdin.isatty()):
        keys += (private_key_for(public, passphrase()),)
    return keys


def passphrase(*, confirm: bool = False) -> str:
    """The passphrase, from the environment or the terminal. It is not an option, because other
    users can read command lines."""
    entered = os.environ.get(PASSPHRASE)
    if entered is None and sys.stdin.isatty():
        question = "New passphrase" if confirm else "Passphrase"
        entered = str(
            click.prompt(question, hide_input=True, confirmation_prompt=confirm, err=True)
        )
    if not entered:
        raise SpecError(
            "No passphrase was given.",
            why="It cannot be asked for, because there is no terminal.",
            remedy=f"Set ${PASSPHRASE}.",
        )
    return entered
