"""The exported state directory: who can open it, what it restores, and which files it cannot
overwrite."""

from __future__ import annotations

from copy import replace
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.state.locks import Controller
from etcdpilot.state import sealed_copy
from etcdpilot.state.directory import KeptPair, StateFolder
from etcdpilot.state.export import (
    derived_key,
    export_state,
    files_of,
    import_state,
    opened_export,
    payload_of,
)
from etcdpilot.state.format_versions import OLD_EXPORT
from etcdpilot.state.records import ADDRESSES, AUTHORITIES, CONTROLLER, IDENTITY, ISSUED, Identity
from etcdpilot.state.restores import note_former
from etcdpilot.workflows.state.stored_states import newest_of_cluster, stored_copies
from tests.support.states import writing

PROD = Identity("prod", "token", "ab", (("a", "01"),), formed=True)


@pytest.fixture
def state(tmp_path: Path) -> StateFolder:
    made = writing(tmp_path / "one")
    made.write(IDENTITY, PROD)
    made.write_pair(AUTHORITIES.pair("peer-ca"), KeptPair("certificate", "key of the CA"))
    made.write_operator(KeptPair("own", "own key"), "trusted")
    made.write(ISSUED, (*made.read(ISSUED), ("fingerprint", "hash")))
    made.write(ADDRESSES, {"a": ("eth0", "10.0.0.1")})
    (made.root / "lock").touch()
    (made.root / "members").mkdir()
    (made.root / "members" / "data").write_text("not part of it")
    return made


def contents(root: Path) -> dict[str, bytes]:
    return {
        str(path.relative_to(root)): path.read_bytes() for path in root.rglob("*") if path.is_file()
    }


def exported_files(state: StateFolder) -> dict[str, bytes]:
    """Leave out the encryption, for which age spends a second in each direction."""
    return files_of(payload_of(state), "file")


def test_what_is_exported_is_there_again_after_the_import(
    state: StateFolder, tmp_path: Path
) -> None:
    sealed = export_state(state, "pässphrase")
    assert b"key of the CA" not in sealed and b"prod" not in sealed
    other = writing(tmp_path / "two")
    import_state(other, "prod", opened_export(sealed, "pässphrase", "file"), "file")
    there = contents(state.root)
    del there["lock"], there["members/data"]
    assert contents(other.root) == there
    assert other.identity() == PROD and other.authority("peer-ca") == state.authority("peer-ca")
    assert all(path.stat().st_mode & 0o077 == 0 for path in other.root.rglob("*.key"))


def test_an_export_is_a_file_of_age_with_a_salt_of_its_own(state: StateFolder) -> None:
    one, two = export_state(state, "p"), export_state(state, "p")
    assert one.startswith(b"age-encryption.org/v1\n-> scrypt ") and one[:60] != two[:60]


def test_a_changed_byte_anywhere_is_noticed(state: StateFolder) -> None:
    whole = export_state(state, "p")
    for place in (0, 25, 40, len(whole) - 1):
        with pytest.raises(SpecError):
            opened_export(whole[:place] + bytes([whole[place] ^ 1]) + whole[place + 1 :], "p", "x")


def test_another_passphrase_does_not_open_it(state: StateFolder) -> None:
    with pytest.raises(SpecError, match="passphrase"):
        opened_export(export_state(state, "p"), "q", "file")


@pytest.mark.parametrize(
    "name", ["../../etc/passwd", "/etc/passwd", "authorities/../../x.key", "cluster.yaml"]
)
def test_an_import_writes_nothing_but_a_state(name: str) -> None:
    head, nonce = OLD_EXPORT + bytes(16), bytes(12)
    payload = b'{"identity.json": "e30=", "%s": "e30="}' % name.encode()
    with pytest.raises(SpecError, match="does not belong in a state directory"):
        opened_export(
            head
            + nonce
            + AESGCM(derived_key("p", head[len(OLD_EXPORT) :])).encrypt(nonce, payload, head),
            "p",
            "file",
        )


def test_an_empty_state_directory_cannot_be_exported(tmp_path: Path) -> None:
    with pytest.raises(SpecError, match="There is no state of a cluster"):
        export_state(writing(tmp_path), "p")


def test_the_state_of_another_cluster_is_never_written_over(
    state: StateFolder, tmp_path: Path
) -> None:
    found = exported_files(state)
    with pytest.raises(SpecError, match="prod"):
        import_state(writing(writing(tmp_path / "two")), "dev", found, "file")
    other = writing(tmp_path / "two")
    other.write(IDENTITY, Identity("prod", "another token", "cd", (), formed=False))
    import_state(other, "prod", found, "file")  # this cluster was never created, so nothing is lost
    assert other.identity() == PROD
    third = writing(tmp_path / "three")
    third.write(IDENTITY, Identity("prod", "another token", "cd", (), formed=True))
    with pytest.raises(Refused):
        import_state(third, "prod", found, "file")


def test_an_import_keeps_newer_keys_and_removes_files_that_are_not_in_the_copy(
    state: StateFolder,
) -> None:
    """Messages about damaged files recommend an import, and the copy may be from before a rotation
    of the authorities."""
    found = exported_files(state)
    for number in (1, 2):
        new = KeptPair("certificate", f"key {number}")
        state.write_pair(AUTHORITIES.pair("peer-ca"), new)
        (state.root / "rotation.json").write_text("damaged")
        before = import_state(state, "prod", found, "file")
        assert state.rotation() is None
        assert before is not None and (before / "authorities/peer-ca.key").read_text() == new.key
    assert import_state(state, "prod", found, "file") is None


def test_the_state_from_after_a_restore_replaces_the_one_from_before(
    state: StateFolder, tmp_path: Path
) -> None:
    """Another machine has restored the cluster."""
    note_former(state, PROD, "2030-01-01")
    state.write(IDENTITY, replace(PROD, token="new"))
    found = exported_files(state)
    other = writing(tmp_path / "two")
    other.write(IDENTITY, PROD)
    import_state(other, "prod", found, "file")
    assert other.identity() == state.identity()


async def test_an_older_copy_of_the_state_directory_is_used_if_the_newest_is_damaged(
    tmp_path: Path,
) -> None:
    state, store = writing(tmp_path / "state"), DirectoryStore(tmp_path / "store")
    state.store.make()
    state.write(IDENTITY, Identity("prod", "t", "c", (), formed=True))
    private, public = sealed_copy.new_key()
    whole = sealed_copy.seal_state(state, public)
    await store.put("prod/1.state", whole)
    await store.put("prod/2.state", whole[:-1])
    await store.put("prod/3.state", sealed_copy.MAGIC + b"9" * 5000 + b"\n")
    (tmp_path / "store" / "prod" / "4 \n.state").write_bytes(whole)
    name, files = newest_of_cluster(await stored_copies(store, "prod"), private)
    assert name == "prod/1.state" and "identity.json" in files


def test_the_copy_of_the_last_machine_wins_with_keys_of_age_and_with_earlier_ones(
    tmp_path: Path,
) -> None:
    state = writing(tmp_path / "state")
    state.store.make()
    state.write(IDENTITY, Identity("prod", "t", "c", (), formed=True))
    earlier = X25519PrivateKey.generate()
    raw = (earlier.private_bytes_raw(), earlier.public_key().public_bytes_raw())
    for private, public in (sealed_copy.new_key(), tuple(map(sealed_copy.text_of, raw))):
        copies = []
        for name, generation in (("1", 2), ("2", 1)):
            state.write(CONTROLLER, Controller(generation=generation))
            copies.append((name, sealed_copy.seal_state(state, public)))
        assert newest_of_cluster(copies, (sealed_copy.new_key()[0], private))[0] == "1"
        with pytest.raises(SpecError):
            newest_of_cluster(copies, (sealed_copy.new_key()[0],))
