"""Compression, encryption and signatures, and the files of keys as people have them."""

from __future__ import annotations

import errno
import os
import random
from copy import replace
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization as pem
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from etcdpilot.backups.keyring import KEY_FILES, Keyring, authenticity_of, read_identities
from etcdpilot.files import write_behind
from etcdpilot.libs.envelope.age_keys import (
    identities_in,
    new_identity,
    plain_recipient,
    public_key_of,
)
from etcdpilot.libs.envelope.sealed_streams import (
    NotOpened,
    WrongKey,
    seal,
    sealed,
    unseal,
    unsealed,
)
from etcdpilot.libs.envelope.signatures import is_signed_by, new_signing_key, sign
from etcdpilot.libs.snapshot.snapshot_values import (
    ENCRYPTED_FORMAT,
    Encryption,
    Manifest,
    Signature,
)
from etcdpilot.model.spec.backup_settings import BackupKeys
from tests.unit.backups.sample_manifest import MANIFEST

KEY = new_identity()
PUBLIC, IDENTITIES = [public_key_of(KEY)], identities_in(KEY)


@pytest.mark.parametrize("size", [0, 1, 1 << 16, (3 << 20) + 5])
def test_what_is_sealed_in_pieces_comes_back(size: int) -> None:
    content, stored, opened = random.Random(size).randbytes(size) + bytes(size * 3), [], []
    seal(
        (content[at : at + 70_000] for at in range(0, len(content), 70_000)), stored.append, PUBLIC
    )
    unseal(stored, opened.append, IDENTITIES)
    assert b"".join(opened) == content and sum(map(len, stored)) < size * 1.01 + 10_000
    assert max(map(len, opened)) <= 1 << 20


def test_text_after_random_values_is_compressed_well_again() -> None:
    text = b"".join(b'{"name": "pod-%d", "phase": "Running"}' % each for each in range(2000))
    noise, stored = random.Random(1).randbytes(1000), []
    seal([noise, *[text] * 80], stored.append, PUBLIC)
    assert sum(map(len, stored)) < 80 * len(text) / 4


def test_a_flush_that_fails_in_the_background_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def failing(descriptor: int) -> None:
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(write_behind, "FLUSH_EVERY", 1)
    monkeypatch.setattr(write_behind.os, "fsync", failing)
    with (tmp_path / "file").open("wb") as opened:
        file = write_behind.FlushedFile(opened.fileno())
        file.write([b"x"])
        with pytest.raises(OSError, match="Input/output"):
            file.finish()


def test_every_changed_or_missing_byte_is_noticed() -> None:
    stored = sealed(b"a secret", PUBLIC)
    for at in range(len(stored)):
        changed = stored[:at] + bytes([stored[at] ^ 1]) + stored[at + 1 :]
        for wrong in (changed, stored[:at]):
            with pytest.raises(NotOpened):
                unsealed(wrong, IDENTITIES, 100)


def test_a_wrong_key_and_too_much_content_are_told_apart_from_damage() -> None:
    with pytest.raises(WrongKey):
        unsealed(sealed(b"x", PUBLIC), identities_in(new_identity()), 100)
    with pytest.raises(NotOpened, match="more than 100 bytes"):
        unsealed(sealed(bytes(10 << 20), PUBLIC), IDENTITIES, 100)


@pytest.mark.parametrize("size", [1000, 3 << 20])
def test_a_full_disk_is_never_overlooked(size: int) -> None:
    def full(piece: bytes) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    content = random.Random(1).randbytes(size)
    with pytest.raises(OSError, match="No space"):
        seal([content], full, PUBLIC)
    with pytest.raises(OSError, match="No space"):
        unseal([sealed(content, PUBLIC)], full, IDENTITIES)


def test_a_source_that_fails_gives_no_shorter_file() -> None:
    def failing():
        yield b"the beginning"
        raise OSError(errno.EIO, "Input/output error")

    with pytest.raises(OSError, match="Input/output"):
        seal(failing(), lambda piece: None, PUBLIC)


def as_ssh(key, password: bytes = b"") -> tuple[str, str]:
    lock = pem.BestAvailableEncryption(password) if password else pem.NoEncryption()
    private = key.private_bytes(pem.Encoding.PEM, pem.PrivateFormat.OpenSSH, lock)
    public = key.public_key().public_bytes(pem.Encoding.OpenSSH, pem.PublicFormat.OpenSSH)
    return private.decode(), f"{public.decode()} me@laptop"


@pytest.mark.parametrize("kind", ["age", "ed25519", "rsa"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_keys_of_age_and_ssh_work_as_editors_save_them(
    tmp_path: Path, kind: str, encoding: str
) -> None:
    private, public = {
        "age": lambda: (KEY, PUBLIC[0]),
        "ed25519": lambda: as_ssh(ed25519.Ed25519PrivateKey.generate()),
        "rsa": lambda: as_ssh(rsa.generate_private_key(65537, 2048)),
    }[kind]()
    indented = "".join(f"  {line} \n" for line in f"# ours\n\n{private}".splitlines())
    (tmp_path / "key").write_text(indented, encoding, newline="\r\n")
    before = KEY_FILES.set((str(tmp_path / "key"),))
    try:
        identities = Keyring().identities()
    finally:
        KEY_FILES.reset(before)
    assert unsealed(sealed(b"x", [plain_recipient(public)]), identities, 1) == b"x"


def test_a_file_without_a_usable_key_is_refused_with_the_cause() -> None:
    for text, cause in (
        (PUBLIC[0], "has a public key"),
        (KEY[:-3], "line 2 is incomplete"),
        ("AGE-PLUGIN-YUBIKEY-1QQ", "needs a plugin"),
        (as_ssh(ed25519.Ed25519PrivateKey.generate(), b"words")[0], "has a passphrase"),
        (as_ssh(ec.generate_private_key(ec.SECP256R1()))[0], "ed25519 and rsa"),
        ("", "has no line"),
    ):
        with pytest.raises(ValueError, match=cause):
            identities_in(text)


def test_a_private_key_in_place_of_a_public_one_is_not_repeated() -> None:
    secret = KEY.split()[-1]
    with pytest.raises(ValueError, match="this is a private key") as refused:
        plain_recipient(secret)
    assert secret[20:30] not in str(refused.value)


def test_a_signature_holds_for_one_purpose_document_and_key() -> None:
    (private, public), (_, other) = new_signing_key(), new_signing_key()
    signature = sign(private, "one", {"a": 1, "b": 2})
    assert is_signed_by(public, signature, "one", {"b": 2, "a": 1})
    assert not is_signed_by(public, signature, "two", {"a": 1, "b": 2})
    assert not is_signed_by(public, signature, "one", {"a": 1, "b": 3})
    assert not is_signed_by(other, signature, "one", {"a": 1, "b": 2})
    assert isinstance(pem.load_ssh_public_key(public.encode()), ed25519.Ed25519PublicKey)


def test_a_manifest_that_the_first_signing_release_wrote_stays_valid() -> None:
    """It fails if `Manifest.to_json` gets a field that old manifests do not have."""
    signature = Signature(
        "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIF97js52dpj6YFhApS+/orxuOoNLUt5nnaHvnFg5zTUb",
        "yUxqNbQQDjtaUyuoUxoP/dsjku8h4k25trt7aQ15+/gY0yd5okAenyBcc2YWzOSqKDt5W9jBSl4IhYRT274ZAw==",
    )
    sealing = Encryption(5, "ab" * 32, ("age1",))
    manifest = replace(MANIFEST, encryption=sealing, format=ENCRYPTED_FORMAT, signature=signature)
    read = Manifest.from_json(manifest.proved(manifest.taken_at).to_json())
    assert authenticity_of(read, Keyring(BackupKeys(signed_by=(signature.key,)))).is_proven


def test_a_key_in_a_pipe_opens_several_backups() -> None:
    reading, writing = os.pipe()
    os.write(writing, KEY.encode())
    os.close(writing)
    assert [len(read_identities((f"/dev/fd/{reading}",))) for _ in range(2)] == [1, 1]
    os.close(reading)


def test_an_rsa_key_in_pkcs8_is_read_unless_it_is_too_large(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    key = rsa.generate_private_key(65537, 2048)
    text = key.private_bytes(pem.Encoding.PEM, pem.PrivateFormat.PKCS8, pem.NoEncryption()).decode()
    public = key.public_key().public_bytes(pem.Encoding.OpenSSH, pem.PublicFormat.OpenSSH)
    assert unsealed(sealed(b"x", [public.decode()]), identities_in(text), 1) == b"x"
    monkeypatch.setattr("etcdpilot.libs.envelope.age_keys.LARGEST_RSA", 1024)
    with pytest.raises(ValueError, match=r"does not support RSA keys.*age -d"):
        identities_in(text)


def test_post_quantum_keys_are_named_as_unsupported_and_never_repeated() -> None:
    private = "AGE-SECRET-KEY-PQ-1" + "Q" * 58
    with pytest.raises(ValueError, match=r"post-quantum.*age -d"):
        identities_in(f"# created\n{private}\n")
    with pytest.raises(ValueError, match="post-quantum"):
        plain_recipient("age1pq1" + "q" * 1950)
    with pytest.raises(ValueError, match=r"^this is a private key"):
        plain_recipient(private)
