"""What a generation says about the records of a state, and which cluster files a clone has had."""

import hashlib
import json
import os
from contextlib import suppress
from pathlib import Path

from etcdpilot.files.atomic_writes import write_private
from etcdpilot.model.state import generations
from etcdpilot.model.state.generations import AppliedFile
from etcdpilot.state import records
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.record_types import file_record

# Any other record is part of `OTHERS`.
PARTS = {
    records.FORMER: generations.CLUSTER_ID,
    records.AUTHORITIES: generations.CAS,
    records.NEXT_AUTHORITIES: generations.CAS,
    records.CLIENT_CA: generations.CAS,
    records.LOGINS: generations.LOGINS,
    records.ROOT_PASSWORDS: generations.LOGINS,
    records.IDENTITY: generations.MEMBERS,
}
# These change without a change of the cluster.
LEFT_OUT = (
    *(records.JOURNAL, records.GENERATION, records.CONTROLLER, records.PASSWORDS),
    *(records.CLIENTS, records.REQUESTS, records.BACKUP_SIGNING, records.BACKUP_KEY),
    *(records.LINEAGE_SUFFIX, records.LOST_HOSTS, records.FORMAT_NUMBER),
)
# Not a record: each clone has its own, also if the state is shared.
HAD_HERE = "applied-here.json"
# No record either: it names commands, which must come neither from a host nor from an import.
KEPT_FILE = "file-applied-here.json"


def digests_of_parts(state: StateFolder) -> dict[str, str]:
    sums = {part: hashlib.sha256() for part in (*PARTS.values(), generations.OTHERS)}
    for each in records.EXPORTED:
        if each in LEFT_OUT:
            continue
        for record in state.records_of(each):
            if content := state.read(file_record(record.name)):
                sums[PARTS.get(each, generations.OTHERS)].update(record.name.encode() + content)
    return {part: each.hexdigest()[:16] for part, each in sums.items()}


def has_had(state: StateFolder, file: str, applied: AppliedFile) -> bool:
    """Whether a command has run with these settings in the cluster file at this path."""
    return files_had(state).get(key_of(state, file)) == applied.made.at.isoformat()


def note_had(state: StateFolder, file: str, applied: AppliedFile | None) -> None:
    """With None, no earlier file counts as had."""
    before = files_had(state)
    had = before | {key_of(state, file): applied.made.at.isoformat() if applied else ""}
    if had != before:
        write_private(state.root / HAD_HERE, json.dumps(had).encode())


def files_had(state: StateFolder) -> dict[str, str]:
    with suppress(OSError, ValueError, TypeError):
        return dict(json.loads((state.root / HAD_HERE).read_bytes()))
    return {}


def key_of(state: StateFolder, file: str) -> str:
    """It stays the same if the whole clone is moved."""
    return os.path.relpath(Path(file).resolve(), state.root.resolve())


def kept_file(state: StateFolder, applied: AppliedFile) -> str | None:
    """Return what this clone has kept of the applied cluster file, unless that is outdated."""
    with suppress(OSError, ValueError, TypeError, KeyError):
        kept = json.loads((state.root / KEPT_FILE).read_bytes())
        if kept["digest"] == applied.digest:
            return str(kept["text"])
    return None


def keep_file(state: StateFolder, applied: AppliedFile, text: str) -> None:
    content = json.dumps({"digest": applied.digest, "text": text})
    with suppress(OSError):  # most of it can be rebuilt from the generation
        write_private(state.root / KEPT_FILE, content.encode())
