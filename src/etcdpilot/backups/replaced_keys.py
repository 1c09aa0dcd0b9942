"""The keys that `kv undo` or `kv import` has replaced, in a file that outlasts etcd's compaction.

The file is JSON. With `backup.encrypt-to`, it is compressed and encrypted like a backup. A key
without `value` did not exist. The dashboard adds `successor`, the `fingerprint` of what it writes.

    {"etcdpilot": "replaced keys", "version": 1,
     "keys": [{"key": "L2E=", "value": "MQ==", "lease": 0}, {"key": "L2I="}]}
"""

import hashlib
import json
import tempfile
from base64 import b64decode, b64encode
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import BinaryIO, cast

from etcdpilot.backups.keyring import Keyring
from etcdpilot.files.atomic_writes import PIECE, write_private
from etcdpilot.files.permissions import make_private_directory
from etcdpilot.files.user_files import read_bytes
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import REPLACED_KEYS

FORMAT, VERSION = "replaced keys", 1
FOLDER, ENDING = "replaced-keys", ".keys"
ENCRYPTED = b"age-encryption.org/"
ReplacedKeys = Mapping[bytes, KeyValue | None]


def fingerprint(stored: KeyValue | None) -> str:
    """Return a word that is the same for the same value."""
    return "deleted" if stored is None else hashlib.sha256(stored.value).hexdigest()


class ReplacedKeysWriter:
    """Collects replaced keys in a file without a name, so that they need not fit in memory."""

    def __init__(self, spool: BinaryIO) -> None:
        self._spool, self._separator, self._size = spool, b"", 0
        self._failure: OSError | None = None
        self.has_values = False  # a key that exists is among them
        self._write(b'{"etcdpilot": "%s", "version": %d, "keys": [' % (FORMAT.encode(), VERSION))

    def add(self, key: bytes, stored: KeyValue | None, successor: str = "") -> None:
        """Add a key with its present value, or None if it does not exist."""
        row = b'{"key": "%s"' % b64encode(key)
        if stored is not None:
            self.has_values = True
            row += b', "value": "%s", "lease": %d' % (b64encode(stored.value), stored.lease)
        if successor:
            row += b', "successor": "%s"' % successor.encode()
        self._add_rows(row + b"}")

    def add_missing(self, keys: Sequence[bytes]) -> None:
        """Add keys that do not exist. That is much faster than one by one."""
        if keys:
            self._add_rows(b'{"key": "%s"}' % b'"}, {"key": "'.join(map(b64encode, keys)))

    def _add_rows(self, rows: bytes) -> None:
        self._write(self._separator + rows)
        self._separator = b", "

    def _write(self, text: bytes) -> None:
        """Append to the spool. `save` reports a failure, and a spool that is too large."""
        try:
            if self._failure is None and self._size <= REPLACED_KEYS.largest:
                self._size += self._spool.write(text)
        except OSError as error:
            self._failure = error

    def save(self, root: Path, keyring: Keyring, now: datetime) -> Path:
        """Write them below a state directory, for this user alone. Raise OSError or SpecError."""
        self._write(b"]}")
        if self._failure is not None:
            raise self._failure
        if self._size > REPLACED_KEYS.largest:
            raise SpecError(f"They need more than {REPLACED_KEYS.largest_text}.")
        path = root / FOLDER / f"{now:%Y%m%dT%H%M%S.%f}Z{ENDING}"
        make_private_directory(path.parent, "The folder for replaced keys")
        self._spool.seek(0)
        if not keyring.settings.encrypt_to:
            write_private(path, self._spool)
            return path
        from etcdpilot.libs.envelope.sealed_streams import seal

        with tempfile.TemporaryFile() as encrypted:
            pieces = iter(partial(self._spool.read, PIECE), b"")
            seal(pieces, encrypted.write, keyring.sealing().recipients)
            encrypted.seek(0)
            write_private(path, encrypted)
        return path


@contextmanager
def collecting_replaced() -> Iterator[ReplacedKeysWriter]:
    """Yield a writer. Unless it is saved, nothing is left of its keys."""
    with tempfile.SpooledTemporaryFile(PIECE) as spool:
        yield ReplacedKeysWriter(cast(BinaryIO, spool))


def read_replaced(path: Path, keyring: Keyring) -> ReplacedKeys:
    """Return the saved keys of `read_with_successors`."""
    return read_with_successors(path, keyring)[0]


def read_with_successors(path: Path, keyring: Keyring) -> tuple[ReplacedKeys, Mapping[bytes, str]]:
    """Raise SpecError if the file cannot be read or decrypted, or is not whole."""
    content = read_bytes(path, REPLACED_KEYS)
    if content.startswith(ENCRYPTED):
        content = decrypted(content, path, keyring)
    try:
        document = json.loads(content)
        if (document["etcdpilot"], document["version"]) != (FORMAT, VERSION):
            raise ValueError(f"this etcdpilot reads only version {VERSION} of that format")
        rows = document["keys"]
        successors = {b64decode(x["key"]): x["successor"] for x in rows if "successor" in x}
        return dict(map(parse_row, rows)), successors
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        why = f"{error} is missing" if isinstance(error, KeyError) else str(error)
        raise SpecError(f"{path} is not a file of replaced keys.", why=why) from None


def decrypted(content: bytes, path: Path, keyring: Keyring) -> bytes:
    """Open it with the key of the state directory, or those of --decrypt-with."""
    from etcdpilot.libs.envelope.sealed_streams import NotOpened, unsealed

    try:
        return unsealed(content, keyring.identities(), REPLACED_KEYS.largest)
    except NotOpened as error:
        remedy = "Name a private key of `backup.encrypt-to` with --decrypt-with."
        raise SpecError(f"{path} cannot be decrypted.", why=str(error), remedy=remedy) from None


def parse_row(row: Mapping[str, str]) -> tuple[bytes, KeyValue | None]:
    """Return a key, and its value and lease unless it did not exist."""
    key = b64decode(row["key"], validate=True)
    if "value" not in row:
        return key, None
    return key, KeyValue(key, b64decode(row["value"], validate=True), 0, 0, 0, int(row["lease"]))
