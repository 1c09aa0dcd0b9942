"""`state`: exports the state directory as one encrypted file, and imports it."""

from __future__ import annotations

import asyncio
import os
import sys
from datetime import UTC, datetime
from pathlib import Path

import click

from etcdpilot.console.backup_stores import find_where, with_store
from etcdpilot.console.groups import Verbs
from etcdpilot.console.selecting import need_credentials, select_cluster, with_file
from etcdpilot.console.suggestions import say
from etcdpilot.console.text import clean
from etcdpilot.files.writing import write_private
from etcdpilot.model.errors import SpecError
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.export import export_state, import_state, opened_export
from etcdpilot.state.lock import locked

PASSPHRASE = "ETCDPILOT_PASSPHRASE"
SHORTEST = 16


@click.group(cls=Verbs)
def state() -> None:
    """Export the state directory encrypted, import it, or replace a lost machine on which etcdpilot
    ran.

    The state directory contains the CA keys, the certificate of etcdpilot and the cluster token."""


@state.command(name="export")
@with_file
@click.argument("target", metavar="FILE")
def export(file: str | None, state: str | None, target: str) -> None:
    """Write the state directory of this cluster to FILE, encrypted with a passphrase.

    The passphrase is asked for, or read from $ETCDPILOT_PASSPHRASE.
    """
    chosen = select_cluster(file, state)
    path = Path(target)
    if path.exists():
        raise SpecError(
            f"{path} is already there.",
            remedy="Choose another file name. Exports are never overwritten.",
        )
    need_credentials(chosen, "state export")
    folder = StateFolder(chosen.state)
    sealed = export_state(folder, passphrase(confirm=True))
    try:
        write_private(path, sealed)
    except OSError as error:
        raise SpecError(f"{path} cannot be written.", why=f"{error.strerror}.") from error
    click.echo(
        f"{path} holds the keys of {chosen.wanted.name}'s authorities. Keep its passphrase apart from it."
    )


@state.command(name="import")
@with_file
@click.argument("source", metavar="FILE")
def import_(file: str | None, state: str | None, source: str) -> None:
    """Import a file that `state export` wrote, to manage the cluster from this machine."""
    chosen = select_cluster(file, state)
    try:
        sealed = Path(source).read_bytes()
    except OSError as error:
        raise SpecError(f"{source} cannot be read.", why=f"{error.strerror}.") from error
    found = opened_export(sealed, passphrase(confirm=False), source)
    with locked(StateFolder(chosen.state), "state import", datetime.now(UTC)) as held:
        before = import_state(held, chosen.wanted.name, found, source)
    if before is not None:
        click.echo(f"The earlier files are in {before}.", err=True)
    say(
        f"{chosen.state} holds the state of {chosen.wanted.name} now. To see it:\n    etcdpilot status"
    )


@state.command(name="new-key")
@click.argument("target", metavar="[FILE]", required=False)
def new_key(target: str | None) -> None:
    """Create a recovery key, and print its public key. Write this key into `backup.recovery-key` of
    the cluster file. Every backup then includes an encrypted copy of the state directory.

    The private key is written to FILE. Without FILE, the key is derived from a passphrase. The
    passphrase is asked for, or read from $ETCDPILOT_PASSPHRASE.
    """
    from etcdpilot.state import sealed_copy

    if target is None:
        _, public = sealed_copy.key_of_passphrase(long_enough(passphrase(confirm=True)))
        kept = "Keep the passphrase in a place that you can still reach if this machine is lost."
    else:
        path = Path(target)
        if path.exists():
            raise SpecError(f"{path} is already there.", remedy="Choose another file name.")
        private, public = sealed_copy.new_key()
        write_private(path, f"{private}\n".encode())
        kept = f"{path} is the private key. Move it to a safe place, apart from this machine and from the backups."
    click.echo(
        f"Add this public key to the cluster file. Backups then include the state directory, encrypted:\n"
        f"    backup: {{recovery-key: {public}}}\n{kept}"
    )


def long_enough(said: str) -> str:
    """The public key lets others test guesses."""
    if len(said) < SHORTEST:
        raise SpecError(
            f"The passphrase has fewer than {SHORTEST} characters.",
            remedy="Choose a longer one, such as five random words.",
        )
    return said


@state.command(name="take-over")
@with_file
@with_store
@click.option("--key", metavar="FILE", default=None, help="The private recovery key.")
def take_over(file: str | None, state: str | None, url: str | None, key: str | None) -> None:
    """Manage the cluster from this machine, because the old machine is lost.

    Needs the cluster file, the backup store, and the recovery key or its passphrase. Gets the state
    directory, with the CA keys, from the newest backup. If the old machine returns, the hosts
    refuse its changes.
    """
    from etcdpilot.state.sealed_copy import needs_passphrase
    from etcdpilot.workflows import take_over as workflow

    where = find_where(file, state, url, needs_hosts=True)
    chosen = where.chosen

    def secret(public: str) -> str:
        if needs_passphrase(public):
            return passphrase(confirm=False)
        if key is None:
            raise SpecError(
                "The private recovery key is missing.",
                remedy="Name its file:\n    etcdpilot state take-over --key FILE",
            )
        try:
            return Path(key).read_text().strip()
        except (OSError, UnicodeDecodeError) as error:
            raise SpecError(f"{key} cannot be read.", why=f"{error}.") from None

    name = asyncio.run(workflow.take_over(chosen.wanted, chosen.state, where.store, secret))
    click.echo(f"This machine manages {chosen.wanted.name} now, with the state from {clean(name)}.")
    asyncio.run(workflow.claim_hosts(chosen.wanted, chosen.state, where.store, name))
    say(
        "The hosts now refuse changes from the previous machine. Check the cluster, and set up its maintenance here:\n"
        "    etcdpilot status\n    etcdpilot upkeep install"
    )


def passphrase(*, confirm: bool) -> str:
    """The passphrase, from the environment or the terminal. It is not an option, because other
    users can read command lines."""
    entered = os.environ.get(PASSPHRASE)
    if entered is None and sys.stdin.isatty():
        question = "New passphrase" if confirm else "Passphrase"
        entered = str(click.prompt(question, hide_input=True, confirmation_prompt=confirm))
    if not entered:
        raise SpecError(
            "No passphrase was given.",
            why="It cannot be asked for, because there is no terminal.",
            remedy=f"Set ${PASSPHRASE}.",
        )
    return entered
