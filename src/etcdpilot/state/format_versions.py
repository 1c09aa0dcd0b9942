"""The format number of a state, and the readers of all its old forms.

`format.json` has the number. It is a record, so it is in a directory, a Secret, a shared store, an
export and a sealed copy alike. A state without it has format 1, as all releases up to commit
85df6a4c7 wrote it. So has one where it is damaged, and the next change writes it again.

Readers convert in memory. The holder of the lock stores the result before its first write, and the
number last. So each conversion must leave a record alone that has the present form already.

To change the stored form of a record, raise `FORMAT`, and add a function to `CONVERSIONS`. A new
field with a default needs neither, nor does a deleted one.

Format 1 may lack some things that nothing can supply, so their types allow that: the generation,
the `auth` of a restore's source, the `command` of a journal entry and of a given-up copy, the
`machine` of a client, the time of a notice, and the serial numbers of certificates.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from copy import replace
from datetime import datetime
from typing import Any

from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.etcd.revisions import UNSEEN_BUMP
from etcdpilot.model.state.rotation import RotationPhase
from etcdpilot.model.state.unfinished_operations import (
    OpenOperation,
    OperationKind,
    ReplacedMember,
    operation_about,
)
from etcdpilot.state.record_types import Note, Record, Stored, file_record
from etcdpilot.state.records import (
    CLIENTS,
    FORMAT_NUMBER,
    FORMER,
    OPERATIONS,
    RESTORE,
    REVISION,
    ROTATION,
    StateFormat,
)
from etcdpilot.state.store import RecordPlaces

FORMAT = 2

# Format 1 may have unfinished work in these, and also in `RESTORE` and `ROTATION`.
BEING_DESTROYED = file_record("being-destroyed")
PAUSED = Record("paused.json", tuple[str, ...], (), if_damaged=None)
REPLACED = Record[Mapping[str, str]]("replaced-members.json", dict[str, str], {}, if_damaged=None)
OLD_RECORDS = (BEING_DESTROYED, PAUSED, REPLACED)
UPKEEP = "upkeep.json"

OLD_EXPORT = b"etcdpilot state 1\n"
SALT, NONCE = 16, 12

Read = Callable[[str], bytes | None]
Contents = dict[str, bytes | None]  # by name, in the order in which to write; None deletes


def known_format(read: Read, places: RecordPlaces) -> int:
    """Return the format number of a state. Raises Refused if it is higher than ours."""
    stored = FORMAT_NUMBER.value_of(read(FORMAT_NUMBER.name), places)
    number = stored.format if stored else 1
    if number > FORMAT:
        raise Refused(
            f"A newer etcdpilot has written the state in {places.whole}.",
            why=f"It has format {number}, and this etcdpilot reads formats up to {FORMAT}.",
            remedy="Upgrade etcdpilot on this machine.",
            code="REF-075",
        )
    return number


def migrate(records: Mapping[str, bytes], places: RecordPlaces) -> dict[str, bytes]:
    """Return the records of a copy in the present format. Raises Refused for a higher one."""
    migrated = {**records, **pending_writes(records.get, places)}
    return {name: content for name, content in migrated.items() if content is not None}


def pending_writes(read: Read, places: RecordPlaces) -> Contents:
    """Return the writes that bring a state to the present format.

    There are none while a record is damaged that may have unfinished work. The state then keeps
    its number, so that readers go on reporting that record.
    """
    if known_format(read, places) == FORMAT:
        return {}
    converted: Contents = {}
    try:
        for convert in dict.fromkeys(CONVERSIONS.values()):
            converted |= convert(read, places)
    except SpecError:
        return {}
    writes = {name: content for name, content in converted.items() if content != read(name)}
    return writes | {FORMAT_NUMBER.name: FORMAT_NUMBER.content_of(StateFormat(FORMAT))}


def present_content(record: Stored[Any], read: Read, places: RecordPlaces) -> bytes | None:
    """Read one record in the present format. Raises Refused for a higher one.

    A `file_record` is read as it is stored, which is what copies and digests need.
    """
    is_old = known_format(read, places) < FORMAT
    if isinstance(record, Note):
        return present_note(record.name, read(record.name), places)
    if is_old and record.kind is not bytes and record.name in CONVERSIONS:
        return CONVERSIONS[record.name](read, places)[record.name]
    return read(record.name)


def present_note(name: str, content: bytes | None, places: RecordPlaces) -> bytes | None:
    """Convert a note, whatever the number is: notes do not move with the records."""
    if name == UPKEEP and content is not None:
        return with_open_problems(content, places)
    return content


def edited(content: bytes | None, edit: Callable[[Any], None]) -> bytes | None:
    """Edit a JSON document. It keeps its bytes if nothing changes, or if it is damaged."""
    if content is not None:
        with suppress(ValueError, TypeError, LookupError, AttributeError, RecursionError):
            document = json.loads(content)
            edit(document)
            if document != json.loads(content):
                return json.dumps(document, indent=1).encode()
    return content


# ---- from format 1 ----


def gather_operations(read: Read, places: RecordPlaces) -> Contents:
    """Move all unfinished work to `OPERATIONS`. That is written first, so a crash loses none."""
    contents = {each.name: read(each.name) for each in (OPERATIONS, RESTORE, ROTATION)}

    def value_of(record: Record[Any]) -> Any:
        return record.value_of(read(record.name), places)

    operations = value_of(OPERATIONS)
    for record, operation in unfinished_work(value_of):
        if not operation_about(operation.kind, operations):
            operations = (*operations, operation)
            contents[OPERATIONS.name] = OPERATIONS.content_of(operations)
        contents[record.name] = None
    return contents | dict.fromkeys(each.name for each in OLD_RECORDS)


def unfinished_work(
    value_of: Callable[[Record[Any]], Any],
) -> Iterator[tuple[Record[Any], OpenOperation]]:
    """Yield each operation that has a record of its own, with that record."""
    if (restore := value_of(RESTORE)) and not restore.done:
        yield RESTORE, OpenOperation.of_restore(restore)
    if (rotation := value_of(ROTATION)) and rotation.phase is not RotationPhase.DONE:
        yield ROTATION, OpenOperation.of_rotation(rotation)
    if value_of(BEING_DESTROYED) is not None:
        yield BEING_DESTROYED, OpenOperation(OperationKind.DESTROY, ("destroy",))
    if paused := value_of(PAUSED):
        yield PAUSED, OpenOperation(OperationKind.PAUSE, ("apply",), to_resume=paused)
    if urls := value_of(REPLACED):
        members = tuple(ReplacedMember(name, peer_url=url) for name, url in urls.items())
        arguments = ("member", "replace", members[-1].name)
        yield REPLACED, OpenOperation(OperationKind.REPLACEMENT, arguments, members=members)


def judge_former_clusters(read: Read, places: RecordPlaces) -> Contents:
    """Add `may_run` to the identities before restores.

    It was not recorded whether a restore had seen the old cluster, but the revision shows one that
    has not.
    """
    revision = REVISION.value_of(read(REVISION.name), places)
    was_unseen = revision is not None and revision.highest > UNSEEN_BUMP

    def judge(identities: Any) -> None:
        for each in identities:
            if each.get("may_run") is None:
                each["may_run"] = was_unseen

    return {FORMER.name: edited(read(FORMER.name), judge)}


def estimate_replaced_certificates(read: Read, places: RecordPlaces) -> Contents:
    """Give dates to a client's former certificate, of which `replaces` has only the fingerprint.

    The timer replaced a certificate when a third of its lifetime was left.
    """

    def estimate(clients: Any) -> None:
        for client in (each for each in clients if each.get("replaces")):
            renewed = datetime.fromisoformat(client["not_before"])
            lifetime = datetime.fromisoformat(client["not_after"]) - renewed
            ends = renewed + lifetime / 3
            former = {
                "fingerprint": client.pop("replaces"),
                "authority_key_id": client["authority_key_id"],
                "not_before": (ends - lifetime).isoformat(),
                "not_after": ends.isoformat(),
                "is_estimate": True,
            }
            client["former"] = [former]

    return {CLIENTS.name: edited(read(CLIENTS.name), estimate)}


# By the names of the records that each of them returns.
CONVERSIONS: dict[str, Callable[[Read, RecordPlaces], Contents]] = {
    OPERATIONS.name: gather_operations,
    RESTORE.name: gather_operations,
    ROTATION.name: gather_operations,
    FORMER.name: judge_former_clusters,
    CLIENTS.name: estimate_replaced_certificates,
}


def with_open_problems(content: bytes, places: RecordPlaces) -> bytes | None:
    """Derive the list of open problems from the last results of the tasks, if it is missing."""
    from etcdpilot.model.reports.upkeep_tasks import (  # not for `status`
        UpkeepRecord,
        problems_after,
    )

    try:
        document = json.loads(content)
        if document.pop("problems", None) is not None:
            return content
    except ValueError, TypeError, AttributeError, RecursionError:
        return content
    note = Note(UPKEEP, UpkeepRecord, UpkeepRecord(), if_damaged=None)
    record = note.value_of(json.dumps(document).encode(), places)
    for task in record.tasks:
        record = replace(record, problems=problems_after(record.problems, task.result, task.ended))
    return note.content_of(record)


def is_old_export(data: bytes) -> bool:
    """Tell whether this is an export from before they were files of age."""
    return data.startswith(OLD_EXPORT) and len(data) > len(OLD_EXPORT) + SALT + NONCE


def decrypt_old_export(data: bytes, key_for_salt: Callable[[bytes], bytes]) -> bytes | None:
    """Return the content of such an export, or None if the key is wrong or the file was changed.

    It has a line that names the format, a salt, a nonce, and AES-256-GCM over the content. The
    first line and the salt are authenticated too.
    """
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    begin = len(OLD_EXPORT) + SALT
    head, nonce, sealed = data[:begin], data[begin : begin + NONCE], data[begin + NONCE :]
    try:
        return AESGCM(key_for_salt(head[-SALT:])).decrypt(nonce, sealed, head)
    except InvalidTag:
        return None
