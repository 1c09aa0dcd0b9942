"""What this machine keeps of a shared state: the file as it last was in the store, still encrypted,
and plain copies of the few records that other programs read."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from etcdpilot.files.atomic_writes import write_private
from etcdpilot.files.permissions import make_directory
from etcdpilot.files.user_files import read_bytes
from etcdpilot.libs.durable_files import rename_durably
from etcdpilot.libs.envelope.age_keys import AgeIdentity
from etcdpilot.libs.envelope.sealed_streams import NotOpened, sealed, unsealed
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import STATE_EXPORT
from etcdpilot.model.spec.shared_state_settings import KEYS_VARIABLE
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.export import exported_records, is_exported
from etcdpilot.state.records import IDENTITY, PASSWORDS
from etcdpilot.state.shared_document import SharedDocument
from etcdpilot.state.store import (
    LAST_COPY_FILE,
    RecordCopies,
    RecordDirectory,
    alone_in,
    unused_folder,
)

OF_A_USER = re.compile(r"[^.~#]+")  # not a file of an editor

# While the records of the state directory are set aside, only this file has all of them.
FIRST_COPY_FILE = f"first-{LAST_COPY_FILE}"

SET_ASIDE_FOLDERS = ("before-sharing-*", "before-import-*", "before-take-over-*")
ENDING = ".zst.age"


class LocalCopy:
    """`tell` gets a line for the user if files were moved."""

    def __init__(
        self,
        copies: RecordCopies,
        opened: Callable[[bytes], SharedDocument],
        tell: Callable[[str], None],
    ) -> None:
        self.copies, self.folder, self._opened, self._tell = copies, copies.folder, opened, tell
        self.path = self.folder.root / LAST_COPY_FILE

    def read(self) -> SharedDocument | None:
        """None also if it is damaged, or for another key: the store replaces it then."""
        content = self.folder.read(LAST_COPY_FILE) or self.folder.read(FIRST_COPY_FILE)
        with suppress(NotOpened):
            return None if content is None else self._opened(content)
        return None

    def keep(self, content: bytes, document: SharedDocument) -> None:
        """Unless another process has kept a later one."""
        self.folder.make()
        with alone_in(self.folder.root):
            before = self.read()
            if before and before.follows(document) and not document.follows(before):
                return
            if not self.path.exists():
                self.folder.write(FIRST_COPY_FILE, content)
                self._set_aside(document)
            elif before and not document.has_had(before.signer):
                self._keep_replaced(before)
            earlier = before.contents if before else {}
            edited = self.edited_passwords(earlier) if before else {}
            for name in {*earlier, *document.contents}:
                now = document.contents.get(name)
                is_waiting = name in edited and now == earlier.get(name)
                if self.copies.has(name) and not is_waiting:
                    self.copies.write(name, now)
            if self.folder.read(LAST_COPY_FILE) != content:
                self.folder.write(LAST_COPY_FILE, content)
                self.folder.write(FIRST_COPY_FILE, None)
            with suppress(OSError):  # a full disk must not stop `status`; the next look repeats it
                encrypt_set_aside(self.folder.root, document.recipients)

    def edited_passwords(self, contents: Mapping[str, bytes]) -> dict[str, bytes]:
        """As in a state directory, people change a password by editing its file."""
        own = filter(OF_A_USER.fullmatch, self.folder.names(PASSWORDS.folder))
        found = {name: self.folder.read(name) for name in (PASSWORDS[x].name for x in own)}
        return {name: x for name, x in found.items() if x is not None and x != contents.get(name)}

    def _keep_replaced(self, before: SharedDocument) -> None:
        """Somebody has begun a new state. This may be the only copy of the earlier CA keys."""
        name = f"{LAST_COPY_FILE}.{before.version.number}-{before.version.run}"
        self.folder.write(name, self.folder.read(LAST_COPY_FILE))
        self._tell(
            "! The cluster file names a state that does not continue the last copy on this machine.\n"
            f"  That copy is now {self.folder.root / name}."
        )

    def _set_aside(self, document: SharedDocument) -> None:
        """The records of the state directory that this was."""
        root = self.folder.root
        names = {*exported_records(StateFolder(root, self.folder)), *document.contents}
        present = sorted(name for name in names if self.copies.exists(name))
        if not present:
            return
        aside = unused_folder(root, "before-sharing")
        for name in present:
            make_directory((aside / name).parent)
            rename_durably(root / name, aside / name)
        self._tell(
            f"The earlier files of the state directory are in {aside}, encrypted like the state."
        )


def waiting_notes(root: Path) -> RecordDirectory:
    """Notes that were made while the store could not be used. They count only until it is back."""
    return RecordDirectory(root / "while-unreachable")


# Encrypts the records that were set aside on this machine, once the state is shared.
#
# They may have the only copy of a key, so they are not deleted. Each file is encrypted by itself,
# so an interruption, or a command that sets more aside meanwhile, loses none.


def files_below(folder: Path) -> Iterator[Path]:
    """Yield the regular files, without those that are still being written, which are hidden."""
    for path in sorted(folder.rglob("*")):
        if path.is_file() and not path.is_symlink() and not path.name.startswith("."):
            yield path


def encrypt_set_aside(root: Path, recipients: Sequence[str]) -> None:
    """Replace each plain file in these folders of a state directory by an encrypted one."""
    folders = (
        each
        for pattern in SET_ASIDE_FOLDERS
        for each in root.glob(pattern)
        if not each.is_symlink()
    )
    for folder in folders:
        for path in files_below(folder):
            if not path.name.endswith(ENDING):
                encrypted = sealed(path.read_bytes(), recipients)
                write_private(path.with_name(path.name + ENDING), encrypted)
                path.unlink()


def read_set_aside(folder: Path, identities: Sequence[AgeIdentity]) -> dict[str, bytes]:
    """Return the records of such a folder by name. Raise SpecError unless it has a whole state."""
    records = {}
    for path in files_below(folder):
        name = path.relative_to(folder).as_posix().removesuffix(ENDING)
        if is_exported(name):
            records[name] = content_of(path, identities)
    # The other folders have only the records that differed.
    if IDENTITY.name not in records or not folder.resolve().match(SET_ASIDE_FOLDERS[0]):
        raise SpecError(
            f"{folder} is a directory, and not an exported state.",
            why="The only directory that can be imported is a `before-sharing-N` with a whole state.",
        )
    return records


def content_of(path: Path, identities: Sequence[AgeIdentity]) -> bytes:
    content = read_bytes(path, STATE_EXPORT)
    if not path.name.endswith(ENDING):
        return content
    try:
        return unsealed(content, identities, STATE_EXPORT.largest)
    except NotOpened as error:
        raise SpecError(
            f"{path} cannot be decrypted.",
            why=f"{str(error).capitalize()}.",
            remedy=f"Name a private key of the shared state in ${KEYS_VARIABLE}.",
        ) from None
