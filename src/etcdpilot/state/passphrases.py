"""Reads the passphrase for CA keys from the environment, a file or the terminal. Not from the
command line, which every user of the machine can read."""

import os
import sys
from pathlib import Path

from etcdpilot.files.user_files import UnreadableFile, read_secret
from etcdpilot.model.errors import SpecError

PASSPHRASE, FILE = "ETCDPILOT_CA_PASSPHRASE", "ETCDPILOT_CA_PASSPHRASE_FILE"
ENCRYPTED_MARK = "ENCRYPTED"  # in the header of an encrypted key in PEM
SHORTEST = 8
_ENTERED: list[bytes] = []  # the passphrase of this run, asked for only once


def is_sealed(key: str) -> bool:
    return ENCRYPTED_MARK in key


def has_ca_passphrase() -> bool:
    """Tell whether this run was given the passphrase, so that it need not ask for it."""
    return bool(os.environ.get(PASSPHRASE) or os.environ.get(FILE))


def ca_passphrase(*, new: bool = False) -> bytes:
    """The passphrase for the CA keys. The user types a new one twice. Raises SpecError if there is
    neither a passphrase nor a terminal."""
    if _ENTERED:
        return _ENTERED[0]
    passphrase = os.environb.get(PASSPHRASE.encode()) or from_file() or from_terminal(twice=new)
    if not passphrase:
        raise SpecError(
            "The keys of the CAs are encrypted, and no passphrase was given.",
            why="It cannot be asked for, because there is no terminal.",
            remedy=f"Set ${PASSPHRASE}, or ${FILE} to the path of a file that contains it.",
        )
    if new and len(passphrase) < SHORTEST:
        raise SpecError(
            f"The passphrase has fewer than {SHORTEST} characters.",
            remedy="Choose a longer passphrase.",
        )
    _ENTERED.append(passphrase)
    return passphrase


def from_file() -> bytes:
    name = os.environ.get(FILE)
    if not name:
        return b""
    try:
        return read_secret(Path(name))
    except UnreadableFile as error:
        error.why = f"{error.why[:-1]}; ${FILE} names it."
        raise


def from_terminal(*, twice: bool) -> bytes:
    if not sys.stdin.isatty():
        return b""
    from getpass import getpass

    passphrase = getpass("Passphrase of the CAs' keys: ")
    if twice and getpass("Repeat the passphrase: ") != passphrase:
        raise SpecError("The two passphrases differ.", remedy="Run the same command again.")
    return passphrase.encode()
