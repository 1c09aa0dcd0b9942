"""Encrypts the records that were set aside on this machine, once the state is shared.

They may have the only copy of a key, so they are not deleted. Each file is encrypted by itself, so
an interruption, or a command that sets more aside meanwhile, loses none.
"""

from collections.abc import Iterator, Sequence
from pathlib import Path

from etcdpilot.files.atomic_writes import write_private
from etcdpilot.files.user_files import read_bytes
from etcdpilot.libs.envelope.keys import AgeIdentity
from etcdpilot.libs.envelope.streams import NotOpened, sealed, unsealed
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import STATE_EXPORT
from etcdpilot.model.spec.shared_state import KEYS_VARIABLE
from etcdpilot.state.export import is_exported
from etcdpilot.state.records import IDENTITY

FOLDERS = ("before-sharing-*", "before-import-*", "before-take-over-*")
ENDING = ".zst.age"


def files_below(folder: Path) -> Iterator[Path]:
    """Yield the regular files, without those that are still being written, which are hidden."""
    for path in sorted(folder.rglob("*")):
        if path.is_file() and not path.is_symlink() and not path.name.startswith("."):
            yield path


def encrypt_set_aside(root: Path, recipients: Sequence[str]) -> None:
    """Replace each plain file in these folders of a state directory by an encrypted one."""
    folders = (each for pattern in FOLDERS for each in root.glob(pattern) if not each.is_symlink())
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
    if IDENTITY.name not in records or not folder.resolve().match(FOLDERS[0]):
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
