"""The keys that `kv undo` has replaced, in a file that outlasts etcd's compaction.

The file is JSON. With `backup.encrypt-to`, it is compressed and encrypted like a backup. A key
without `value` did not exist.

    {"etcdpilot": "replaced keys", "version": 1,
     "keys": [{"key": "L2E=", "value": "MQ==", "lease": 0}, {"key": "L2I="}]}
"""

import json
from base64 import b64decode, b64encode
from collections.abc import Mapping
from datetime import datetime
from pathlib import Path

from etcdpilot.backups.keyring import Keyring
from etcdpilot.files.atomic_writes import write_private
from etcdpilot.files.permissions import make_private_directory
from etcdpilot.files.user_files import read_bytes
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import REPLACED_KEYS

FORMAT, VERSION = "replaced keys", 1
FOLDER, ENDING = "replaced-keys", ".keys"
ENCRYPTED = b"age-encryption.org/"
ReplacedKeys = Mapping[bytes, KeyValue | None]


def save_replaced(keys: ReplacedKeys, root: Path, keyring: Keyring, now: datetime) -> Path:
    """Write them below a state directory, for this user alone. Raise OSError or SpecError."""
    rows = []
    for key, stored in keys.items():
        row: dict[str, object] = {"key": b64encode(key).decode()}
        if stored is not None:
            row |= {"value": b64encode(stored.value).decode(), "lease": stored.lease}
        rows.append(row)
    content = json.dumps({"etcdpilot": FORMAT, "version": VERSION, "keys": rows}).encode()
    if len(content) > REPLACED_KEYS.largest:
        raise SpecError(f"They need more than {REPLACED_KEYS.largest_text}.")
    if keyring.settings.encrypt_to:
        from etcdpilot.libs.envelope.streams import sealed

        content = sealed(content, keyring.sealing().recipients)
    path = root / FOLDER / f"{now:%Y%m%dT%H%M%S.%f}Z{ENDING}"
    make_private_directory(path.parent, "The folder for replaced keys")
    write_private(path, content)
    return path


def read_replaced(path: Path, keyring: Keyring) -> ReplacedKeys:
    """Raise SpecError if the file cannot be read or decrypted, or is not whole."""
    content = read_bytes(path, REPLACED_KEYS)
    if content.startswith(ENCRYPTED):
        content = decrypted(content, path, keyring)
    try:
        document = json.loads(content)
        if (document["etcdpilot"], document["version"]) != (FORMAT, VERSION):
            raise ValueError(f"this etcdpilot reads only version {VERSION} of that format")
        return dict(map(parse_row, document["keys"]))
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        why = f"{error} is missing" if isinstance(error, KeyError) else str(error)
        raise SpecError(f"{path} is not a file of replaced keys.", why=why) from None


def decrypted(content: bytes, path: Path, keyring: Keyring) -> bytes:
    """Open it with the key of the state directory, or those of --decrypt-with."""
    from etcdpilot.libs.envelope.streams import NotOpened, unsealed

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
