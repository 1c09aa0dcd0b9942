"""Asks for what opens a copy of the state, and whether to believe one."""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from pathlib import Path

import click

from etcdpilot.console.dialog import ask
from etcdpilot.console.text import wrapped
from etcdpilot.files.user_files import read_text
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import DECRYPTION_KEY
from etcdpilot.model.spec.cluster import ClusterSpec

PASSPHRASE = "ETCDPILOT_PASSPHRASE"
TRUST_STATE_COPY = click.option(
    "--trust-state-copy",
    is_flag=True,
    help="Accept a copy of the state that no key in `backup.signed-by` has signed. --yes does not.",
)


def believes(doubt: str, *, is_trusted: bool) -> bool:
    if is_trusted or not sys.stdin.isatty():
        return is_trusted
    click.echo(wrapped("", doubt, err=True), err=True)
    return ask("Use its CAs and passwords anyway?")


def given_recovery_key(wanted: ClusterSpec) -> str:
    """Return the private key if the user has given it. The keys may be only for the backups."""
    from etcdpilot.state.sealed_copy import is_for_age, needs_passphrase
    from etcdpilot.workflows.context.shared_places import key_files
    from etcdpilot.workflows.state.state_copies import recovery_key

    if wanted.backup is None or not (public := wanted.backup.recovery_key):
        return ""
    if needs_passphrase(public) and (PASSPHRASE in os.environ or sys.stdin.isatty()):
        return recovery_key(public, None, passphrase)
    for file in key_files():
        with suppress(SpecError):
            private = recovery_key(public, file, passphrase)
            # The copies may be for an earlier recovery key.
            texts = (read_text(Path(each), DECRYPTION_KEY) for each in key_files())
            return "\n".join(texts) if is_for_age(public) else private
    if key_files() and not wanted.backup.keys.encrypt_to and wanted.state is None:
        recovery_key(public, key_files()[0], passphrase)  # it has no other use: raise its fault
    return ""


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
