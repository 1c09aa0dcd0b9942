"""The temporary files of a new backup. An encrypted one is verified as a plain file on this
machine, and only its encrypted form gets near the store."""

import errno
import hashlib
import os
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from copy import replace
from dataclasses import dataclass
from itertools import count
from pathlib import Path

from msgspec import Struct

from etcdpilot.backups.keyring import Sealing, signed
from etcdpilot.files.scratch import is_in_tmpdir, scratch_folder, unnamed_file
from etcdpilot.files.write_behind import FlushedFile
from etcdpilot.libs.snapshot.arrival import Arrival
from etcdpilot.libs.snapshot.snapshot_values import ENCRYPTED_FORMAT, Encryption, Manifest
from etcdpilot.model.advice import mention
from etcdpilot.model.errors import HostFailed

PIECE = 1 << 20


class Draft(Struct, frozen=True):
    """A file that is not a backup yet. It is written through the descriptor, because other users
    who can write to the directory could replace the file at its path."""

    path: Path
    descriptor: int


@dataclass(slots=True)
class Drafts:
    """`plain` gets the snapshot, and `stored` becomes the backup. They are the same file unless it
    is encrypted."""

    plain: Draft
    stored: Draft
    sealing: Sealing
    encryption: Encryption | None = None

    @property
    def is_encrypted(self) -> bool:
        return bool(self.sealing.recipients)

    def encrypt(self, arrival: Arrival | None = None) -> None:
        """Blocks. With `arrival`, it follows the snapshot while that is received."""
        if not self.is_encrypted:
            return
        from etcdpilot.libs.envelope.sealed_streams import seal

        digest, file = hashlib.sha256(), FlushedFile(self.stored.descriptor)

        def write(piece: bytes) -> None:
            digest.update(piece)
            file.write([piece])

        try:
            try:
                seal(self._pieces(arrival), write, self.sealing.recipients)
            finally:
                file.finish()
        except OSError as error:
            raise not_written(self.stored.path, error) from None
        self.encryption = Encryption(file.size, digest.hexdigest(), self.sealing.recipients)

    def _pieces(self, arrival: Arrival | None) -> Iterator[bytes]:
        for start in count(0, PIECE):
            if arrival is not None:
                arrival.wait_for(start + PIECE)
            piece = os.pread(self.plain.descriptor, PIECE, start)
            yield piece
            if len(piece) < PIECE:
                return

    def finished(self, manifest: Manifest, v2: bytes = b"") -> tuple[Manifest, bytes]:
        """The manifest and the export of the v2 keys, as they are stored."""
        if self.is_encrypted:
            from etcdpilot.libs.envelope.sealed_streams import sealed

            assert self.encryption is not None
            manifest = replace(manifest, encryption=self.encryption, format=ENCRYPTED_FORMAT)
            v2 = v2 and sealed(v2, self.sealing.recipients)
        return signed(manifest, self.sealing), v2


@contextmanager
def drafts_in(folder: Path | None, sealing: Sealing) -> Iterator[Drafts]:
    with ExitStack() as stack:
        stored = stack.enter_context(draft_in(folder))
        plain = stack.enter_context(unnamed_draft()) if sealing.recipients else stored
        yield Drafts(plain, stored, sealing)


@contextmanager
def draft_in(folder: Path | None) -> Iterator[Draft]:
    """Create a temporary file that only its owner can read, by default in a scratch folder."""
    with ExitStack() as stack:
        try:
            folder = folder or stack.enter_context(scratch_folder())
            descriptor, name = tempfile.mkstemp(prefix=".etcdpilot-", suffix=".part", dir=folder)
        except OSError as error:
            raise not_written((folder or Path(tempfile.gettempdir())) / "draft", error) from None
        stack.callback(Path(name).unlink, missing_ok=True)
        stack.callback(os.close, descriptor)
        yield Draft(Path(name), descriptor)


@contextmanager
def unnamed_draft() -> Iterator[Draft]:
    with ExitStack() as stack:
        try:
            path = stack.enter_context(unnamed_file())
            descriptor = stack.enter_context(path.open("r+b", buffering=0)).fileno()
        except OSError as error:
            raise not_written(Path(tempfile.gettempdir()) / "draft", error) from None
        yield Draft(path, descriptor)


def not_written(draft: Path, error: OSError) -> HostFailed:
    full = error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
    what_helps = "Free some space there" if full else "Check this directory"
    folder, temporary = draft.parent, Path(tempfile.gettempdir())
    if temporary == folder or is_in_tmpdir(draft):
        folder, what_helps = temporary, f"{what_helps} or set TMPDIR to another one"
    elif full:
        what_helps += f", such as with {mention('backup prune')}"
    return HostFailed(
        "this machine",
        f"The snapshot could not be written to {folder}.",
        why=error.strerror or str(error),
        remedy=f"{what_helps}, and run this again. Incomplete files are removed.",
    )
