"""Exports a state directory to one encrypted file, for another machine or as a backup.

The file is a line that names the format, a salt, a nonce, and AES-256-GCM over a JSON object of
names and contents. The key is scrypt's of the passphrase (2^17 rounds of 1 KiB blocks: 128 MiB,
so that guessing is expensive). The first line and the salt are authenticated, too.
"""

from __future__ import annotations

import base64
import json
import os
import re
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.files.permissions import make_directory
from etcdpilot.files.writing import write_private
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.state.certificate_requests import KEPT as REQUESTS
from etcdpilot.state.clients import CLIENTS
from etcdpilot.state.directory import (
    ADDRESSES,
    BOOTSTRAP,
    CONTROLLER,
    FORMER,
    IDENTITY,
    ISSUED,
    LAST_RUNS,
    LEFT,
    MACHINES,
    StateFolder,
)
from etcdpilot.state.restores import REVISION, former_in, token_hash
from etcdpilot.state.rotation import ROTATION
from etcdpilot.state.users import LOGINS, PASSWORDS

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

MAGIC = b"etcdpilot state 1\n"
SALT, NONCE = 16, 12
ROUNDS, BLOCKS = 1 << 17, 8
LARGEST = 64 * 1024 * 1024
# The only files that an import writes.
KEPT = re.compile(
    rf"{IDENTITY}|{ISSUED}|{ADDRESSES}|{BOOTSTRAP}|{LAST_RUNS}|{LEFT}|{MACHINES}|{CONTROLLER}|{FORMER}|{REVISION}|ca\.crt|client\.(crt|key)|journal\.jsonl"
    rf"|authorities/(next/|retired/)?[\w.-]+\.(crt|key)|{ROTATION}|{CLIENTS}|{REQUESTS}|{LOGINS}|{PASSWORDS}/[^/]+"
)


def export_state(state: StateFolder, passphrase: str) -> bytes:
    """The encrypted state directory. Raises SpecError if there is nothing to export."""
    payload = payload_of(state)
    head = MAGIC + os.urandom(SALT)
    nonce = os.urandom(NONCE)
    return head + nonce + cipher(passphrase, head).encrypt(nonce, payload, head)


def payload_of(state: StateFolder) -> bytes:
    """Names and contents of the files, as JSON. Raises SpecError if there is no cluster."""
    found = {name: path.read_bytes() for name, path in kept_files(state.root)}
    if IDENTITY not in found:
        raise SpecError(
            f"{state.root} does not contain the state of a cluster.",
            why="No cluster was created from here yet, or its state is in another directory.",
            remedy="Pass the right directory with --state DIR.",
        )
    return json.dumps(
        {name: base64.b64encode(data).decode() for name, data in found.items()}
    ).encode()


def kept_files(root: Path) -> list[tuple[str, Path]]:
    names = (
        (path.relative_to(root).as_posix(), path)
        for path in sorted(root.rglob("*"))
        if path.is_file()
    )
    return [(name, path) for name, path in names if KEPT.fullmatch(name)]


def opened_export(data: bytes, passphrase: str, where: str) -> dict[str, bytes]:
    """Decrypt an export. Returns contents by name. Raises SpecError if it is not an export, or the
    passphrase is wrong."""
    from cryptography.exceptions import InvalidTag

    begin = len(MAGIC) + SALT
    if not data.startswith(MAGIC) or len(data) <= begin + NONCE or len(data) > LARGEST:
        raise SpecError(
            f"{where} is not an exported state directory.",
            remedy="Use a file that `etcdpilot state export FILE` wrote.",
        )
    head, nonce, sealed = data[:begin], data[begin : begin + NONCE], data[begin + NONCE :]
    try:
        payload = json.loads(cipher(passphrase, head).decrypt(nonce, sealed, head))
    except InvalidTag:
        raise SpecError(
            f"The passphrase does not decrypt {where}.",
            why="The passphrase is wrong, or the file was changed.",
        ) from None
    return files_of(payload, where)


def files_of(payload: dict[str, str], where: str) -> dict[str, bytes]:
    """SpecError for files that do not belong in a state directory."""
    found = {name: base64.b64decode(text) for name, text in payload.items()}
    if odd := [name for name in found if not KEPT.fullmatch(name)]:
        raise SpecError(
            f"{where} contains {odd[0]}, which does not belong in a state directory.",
            remedy="Use the version of etcdpilot that wrote it.",
        )
    return found


def cipher(passphrase: str, head: bytes) -> AESGCM:
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM
    from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

    key = Scrypt(salt=head[-SALT:], length=32, n=ROUNDS, r=BLOCKS, p=1).derive(passphrase.encode())
    return AESGCM(key)


def import_state(
    state: StateFolder, cluster: str, found: dict[str, bytes], where: str
) -> Path | None:
    """Write the files, the identity last. Refused if the state of another cluster exists.

    Earlier files that differ, or that the copy does not have, are moved to another folder: they may
    be the only copy of a newer key. Returns this folder, or None.
    """
    theirs = json.loads(found[IDENTITY])
    if theirs["cluster"] != cluster:
        raise SpecError(
            f"{where} is the state of the cluster {theirs['cluster']}, but the cluster file is for {cluster}.",
            remedy="Pass the cluster file that belongs to it with -f FILE.",
        )
    try:
        own = state.identity()
    except SpecError:  # damaged, perhaps the reason for this import
        own = None
    if own is not None and own.token != theirs["token"]:
        # A restore gives a cluster a new token.
        before = {each.token_hash for each in former_in(found.get(FORMER, b""))}
        if token_hash(own.token) not in before and (own.formed or state.authorities()):
            raise Refused(
                f"{state.root} contains the state of another cluster named {cluster}.",
                why="Its keys would be lost.",
                remedy="Rename that directory, then run the same command again.",
            )
    state.make()
    aside = set_aside(state.root, found)
    for name in found:
        make_directory((state.root / name).parent)
    for name in sorted(found, key=lambda name: (name == IDENTITY, name.endswith(".crt"), name)):
        write_private(state.root / name, found[name])
    return aside


def set_aside(root: Path, found: dict[str, bytes]) -> Path | None:
    """Move the files that an import would overwrite, or that do not belong to the imported ones."""
    folders = (root / f"before-import-{number}" for number in count(1))
    folder = next(each for each in folders if not each.exists())
    for name, path in kept_files(root):
        # Hosts refuse a machine that forgets its generation.
        if name != CONTROLLER and found.get(name) != path.read_bytes():
            make_directory((folder / name).parent)
            path.rename(folder / name)
    return folder if folder.exists() else None
