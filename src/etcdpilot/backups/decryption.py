"""Decrypts a backup, or any other file of age, into a temporary file."""

import hashlib
import os
import tempfile
import threading
from asyncio import CancelledError
from collections.abc import Iterator, Sequence
from pathlib import Path

from etcdpilot.libs.archives.extractor import require_room
from etcdpilot.libs.envelope.age_keys import AgeIdentity
from etcdpilot.libs.envelope.sealed_streams import PIECE, NotOpened, WrongKey, decrypt, unseal
from etcdpilot.libs.snapshot.snapshot_values import Manifest

PASSPHRASE = b"age-encryption.org/v1\n-> scrypt "


class NeedsPassphrase(NotOpened):
    pass


def decrypt_file(
    path: Path,
    out: Path,
    manifest: Manifest | None,
    identities: Sequence[AgeIdentity],
    ended: threading.Event,
) -> None:
    """Blocks until `ended` is set. Raises NotOpened and OSError. A backup is also decompressed.
    `out` is an empty file in $TMPDIR.

    Anybody can encrypt something else for the same public key. So a backup is first compared with
    its manifest, which also tells a changed file from a wrong key.
    """
    encryption = manifest.encryption if manifest else None
    with path.open("rb") as file:

        def pieces() -> Iterator[bytes]:
            file.seek(0)
            while piece := file.read(PIECE):
                if ended.is_set():
                    raise CancelledError
                yield piece

        size = os.fstat(file.fileno()).st_size
        if manifest and encryption:
            _require_as_saved(pieces(), size, manifest)
        elif file.read(len(PASSPHRASE)) == PASSPHRASE:
            raise NeedsPassphrase("it has a passphrase: decrypt it with `age -d` first")
        if not identities:
            raise WrongKey("no key was given")
        require_room(Path(tempfile.gettempdir()), manifest.size if manifest else size)
        with out.open("r+b") as plain:
            (unseal if encryption else decrypt)(pieces(), plain.write, identities)


def _require_as_saved(pieces: Iterator[bytes], size: int, manifest: Manifest) -> None:
    if size != manifest.stored_size:
        raise NotOpened(f"it has {size} bytes, but its manifest says {manifest.stored_size}")
    digest = hashlib.sha256()
    for piece in pieces:
        digest.update(piece)
    if digest.hexdigest() != manifest.stored_sha256:
        raise NotOpened("its SHA-256 is not the one in its manifest, so it was changed or replaced")
