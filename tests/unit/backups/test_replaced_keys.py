"""The file in which `kv undo` keeps what it replaces."""

from datetime import UTC, datetime

import pytest

from etcdpilot.backups.keyring import KEY_FILES, Keyring
from etcdpilot.backups.replaced_keys import collecting_replaced, read_replaced
from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.backup_settings import BackupKeys

NOW = datetime(2027, 1, 1, tzinfo=UTC)
KEYS = {b"/a\xff": KeyValue(b"/a\xff", b"\0hush", 0, 0, 0, -7), b"/absent": None}


def save_replaced(keys, root, keyring, now):
    with collecting_replaced() as replaced:
        for key, stored in keys.items():
            replaced.add(key, stored)
        return replaced.save(root, keyring, now)


def test_it_is_private_and_keeps_values_leases_and_absent_keys(tmp_path):
    path = save_replaced(KEYS, tmp_path, Keyring(), NOW)
    assert path.stat().st_mode & 0o077 == 0
    assert read_replaced(path, Keyring()) == KEYS
    path.write_bytes(path.read_bytes()[:-9])
    with pytest.raises(SpecError, match="not a file of replaced keys"):
        read_replaced(path, Keyring())


def test_it_is_encrypted_if_backups_are(tmp_path):
    (key := tmp_path / "key").write_text(new_identity())
    keyring = Keyring(BackupKeys(encrypt_to=(public_key_of(key.read_text()),)))
    path = save_replaced(KEYS, tmp_path, keyring, NOW)
    with pytest.raises(SpecError, match="cannot be decrypted"):
        read_replaced(path, keyring)
    before = KEY_FILES.set((str(key),))
    try:
        assert read_replaced(path, keyring) == KEYS
    finally:
        KEY_FILES.reset(before)
