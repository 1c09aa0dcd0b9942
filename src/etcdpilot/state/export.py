"""Exports a state directory to one encrypted file, for another machine or as a backup.

The file is a JSON object of names and contents, encrypted with age and a passphrase.
"""

import base64
import hashlib
import json
import re
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path

from etcdpilot.files.atomic_writes import write_private
from etcdpilot.files.permissions import make_directory
from etcdpilot.libs.archives.formats import is_age
from etcdpilot.model.advice import mention
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.state.restore_record import token_hash
from etcdpilot.model.state.unfinished_operations import OpenOperation, OperationKind
from etcdpilot.state.consumer_records import note_paused, paused_programs
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.format_versions import OLD_RECORDS, decrypt_old_export, is_old_export, migrate
from etcdpilot.state.issued_certificates import with_own_serials
from etcdpilot.state.record_types import Family, file_record
from etcdpilot.state.records import (
    BACKUP_KEY,
    CONTROLLER,
    EXPORTED,
    FORMAT_NUMBER,
    FORMER,
    FRESH_IMPORT,
    GENERATION,
    IDENTITY,
    IMPORTING,
    KNOWN_STORES,
    REVOKED,
    SERIALS,
)
from etcdpilot.state.restores import unfinished
from etcdpilot.state.store import RecordPlaces, unused_folder

ROUNDS, BLOCKS = 1 << 17, 8  # of scrypt
COPIED = (*EXPORTED, *OLD_RECORDS)
SIGNATURE = "signature"  # beside the records, in a copy that is stored with backups
AGE_KEY = re.compile(rb"AGE-SECRET-KEY-1[0-9A-Z]{58}")
WRONG = "The passphrase is wrong, or the file was changed."


def export_state(state: StateFolder, passphrase: str) -> bytes:
    """The encrypted state directory. Raises SpecError if there is nothing to export."""
    from etcdpilot.libs.envelope.sealed_streams import with_passphrase

    return with_passphrase(payload_of(state), passphrase)


def payload_of(state: StateFolder) -> bytes:
    """Names and contents of the files, as JSON. Raises SpecError if there is no cluster."""
    found = exported_records(state)
    if IDENTITY.name not in found:
        raise SpecError(
            f"There is no state of a cluster in {state.places.whole}.",
            why="No cluster was created from here yet, or its state is in another directory.",
            remedy="Pass the right directory with --state DIR.",
        )
    return json.dumps(
        {name: base64.b64encode(data).decode() for name, data in found.items()}
    ).encode()


def exported_records(state: StateFolder) -> dict[str, bytes]:
    """Their contents by name, as they are stored: also damaged, or in an older format."""
    names = sorted(record.name for each in COPIED for record in state.records_of(each))
    contents = {name: state.read(file_record(name)) for name in names}
    return {name: content for name, content in contents.items() if content is not None}


def is_exported(name: str) -> bool:
    folder, _, own = name.rpartition("/")
    return any(
        each.folder == folder and each.has(own) if isinstance(each, Family) else each.name == name
        for each in COPIED
    )


def opened_export(data: bytes, passphrase: str, where: str) -> dict[str, bytes]:
    """Decrypt an export. Returns contents by name. Raises SpecError if it is not an export, or the
    passphrase is wrong."""
    if is_age(data):
        return files_of(_decrypted(data, passphrase, where), where)
    if not is_old_export(data):
        raise SpecError(
            f"{where} is not an exported state directory.",
            remedy=f"Use a file that {mention('state export FILE')} wrote.",
        )
    payload = decrypt_old_export(data, partial(derived_key, passphrase))
    if payload is None:
        raise SpecError(f"The passphrase does not decrypt {where}.", why=WRONG)
    return files_of(payload, where)


def _decrypted(data: bytes, passphrase: str, where: str) -> bytes:
    from etcdpilot.libs.envelope.sealed_streams import NotOpened, without_passphrase

    try:
        return without_passphrase(data, passphrase)
    except NotOpened as error:
        why = f"{str(error).capitalize()}."
        raise SpecError(f"The passphrase does not decrypt {where}.", why=why) from None


def files_of(payload: bytes, where: str) -> dict[str, bytes]:
    """Return the records in the present format. Raises Refused for a newer one, and SpecError for
    files that do not belong in a state directory."""
    try:
        found = {name: base64.b64decode(text) for name, text in json.loads(payload).items()}
    except ValueError, TypeError, AttributeError, RecursionError:
        raise SpecError(f"{where} does not contain a state directory.") from None
    found.pop(SIGNATURE, None)
    found = migrate(found, RecordPlaces(Path(where)))
    if odd := [name for name in found if not is_exported(name)]:
        raise SpecError(
            f"{where} contains {odd[0]}, which does not belong in a state directory.",
            remedy="Use the version of etcdpilot that wrote it.",
        )
    return found


def derived_key(passphrase: str, salt: bytes) -> bytes:
    from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

    return Scrypt(salt=salt, length=32, n=ROUNDS, r=BLOCKS, p=1).derive(passphrase.encode())


def import_state(
    state: LockedState,
    cluster: str,
    found: dict[str, bytes],
    where: str,
    arguments: tuple[str, ...] = (),
    then: OpenOperation | None = None,
) -> Path | None:
    """Write the files, the identity last. Refused if the state of another cluster exists.

    Earlier files that differ, or that the copy does not have, are moved to another folder: they may
    be the only copy of a newer key. Returns this folder, or None.
    `arguments`: of the command that repeats the import. `then` is open after it.
    """
    theirs = IDENTITY.value_of(found.get(IDENTITY.name, b""), RecordPlaces(Path(where)))
    assert theirs is not None
    if theirs.cluster != cluster:
        raise SpecError(
            f"{where} is the state of the cluster {theirs.cluster}, but the cluster file is for {cluster}.",
            remedy="Pass the cluster file that belongs to it with -f FILE.",
        )
    try:
        own = state.identity()
    except SpecError:  # damaged, perhaps the reason for this import
        own = None
    if own is not None and own.token != theirs.token:
        # A restore gives a cluster a new token.
        before = {
            each.token_hash
            for each in FORMER.value_of(found.get(FORMER.name), RecordPlaces(Path(where)))
        }
        if token_hash(own.token) not in before and (own.formed or state.authorities()):
            raise Refused(
                f"The state of another cluster named {cluster} is in {state.places.whole}.",
                why="Its keys would be lost.",
                remedy="Destroy that cluster, or choose another namespace."
                if state.places.is_shared
                else "Rename that directory, then run the same command again.",
                code="I1",
            )
    paused: tuple[str, ...] = ()
    with suppress(SpecError):
        paused = paused_programs(state)
    arguments = arguments or ("state", "import", str(Path(where).absolute()))
    state.note(IMPORTING, OpenOperation(OperationKind.IMPORT, arguments))
    found = with_own_backup_keys(migrate(found, RecordPlaces(Path(where))), state)
    found = with_own_serials(found, exported_records(state), state.places)
    aside = set_aside(state, found)
    state.write(file_record(FORMAT_NUMBER.name), found.get(FORMAT_NUMBER.name))
    for name in sorted(
        found, key=lambda name: (name == IDENTITY.name, name.endswith(".crt"), name)
    ):
        state.write(file_record(name), found[name])
    for program in paused:  # the copy may be older than the pause
        note_paused(state, program)
    state.note(IMPORTING, then)
    return aside


def with_own_backup_keys(found: dict[str, bytes], state: StateFolder) -> dict[str, bytes]:
    """Add this state's keys for backups after those of the copy, which new backups use. An outdated
    machine may have saved a backup that no other key decrypts."""
    theirs = found.get(BACKUP_KEY.name, b"").splitlines()
    own = (state.read(BACKUP_KEY) or b"").splitlines()
    missing = [line for line in own if AGE_KEY.fullmatch(line) and line not in theirs]
    if not missing:
        return found
    return found | {BACKUP_KEY.name: b"\n".join((*theirs, *missing)) + b"\n"}


def version_digest(records: dict[str, bytes]) -> str:
    """Return a digest that differs after each change of the cluster."""
    versioned = (records.get(each.name, b"") for each in (IDENTITY, GENERATION, CONTROLLER))
    return hashlib.sha256(b"".join(versioned)).hexdigest()


def is_unused_import(state: StateFolder) -> bool:
    """Tell whether this is only a copy of an export, with which nothing was changed or saved.

    Such a state may become that of a rehearsal. The one that manages production must not.
    """
    has_saved = bool(state.read(KNOWN_STORES)) or any(state.backups.glob("*"))
    if has_saved or unfinished(state):
        return False
    return state.read(FRESH_IMPORT) == version_digest(exported_records(state))


def set_aside(state: LockedState, found: dict[str, bytes]) -> Path | None:
    """Move the records that an import would overwrite, or that do not belong to the imported ones,
    to a folder of this machine."""
    # Hosts refuse a machine that forgets that it has taken over.
    # The imported serial numbers include ours, which an interruption must not lose.
    staying = (CONTROLLER.name, SERIALS.name, REVOKED.name, FORMAT_NUMBER.name)
    own = exported_records(state).items()
    names = [name for name, content in own if name not in staying and found.get(name) != content]
    return move_records(state, names, "before-import")


def move_records(state: LockedState, names: Iterable[str], title: str) -> Path | None:
    """To a new folder of this machine, which is returned. None if there are none."""
    folder = unused_folder(state.root, title)
    for name in names:
        if (content := state.read(file_record(name))) is not None:
            make_directory((folder / name).parent)
            write_private(folder / name, content)
            state.write(file_record(name), None)
    return folder if folder.exists() else None
