"""Writes the files of a new cluster's member from a snapshot, as `etcdutl snapshot restore` does.

k3s, k0s and many images have no etcdutl. The formats are the same from etcd 3.4 to 3.7.
"""

from collections.abc import Mapping, Sequence
from itertools import chain
from pathlib import Path

from google_crc32c import extend

from etcdpilot.libs.identifiers import cluster_id, member_id
from etcdpilot.libs.replay.machine import ALARMS
from etcdpilot.libs.replay.member_requests import CLUSTER, MEMBERS, REMOVED, as_json
from etcdpilot.libs.salvage.database import SalvagedState
from etcdpilot.libs.salvage.other_buckets import set_progress
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.event_records import record_name
from etcdpilot.libs.snapshot.mvcc import KEYS, META, SCHEDULED, live_names, records
from etcdpilot.libs.snapshot.patches import PatchedFile, patched
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.libs.snapshot.writer import write_snapshot
from etcdpilot.libs.varint import varint
from etcdpilot.libs.wal.frames import CHECKSUM, ENTRY, METADATA, SNAPSHOT, STATE

TERM = 1
CONF_CHANGE = 1


def write_raised_snapshot(
    snapshot: Path, out: Path, revision: int, *, with_checksum: bool = True
) -> None:
    """Write a snapshot that begins at `revision`, without earlier revisions, members and alarms."""
    with BoltFile.open(snapshot) as old:
        tables = {x.name: dict(old.items(x)) for x in old.buckets() if x.name != KEYS}
        tables |= {MEMBERS: {}, REMOVED: {}, ALARMS: {}}
        set_progress(tables, SalvagedState(index=0, term=TERM, scheduled=revision - 1))
        live = set(live_names(old).values())
        kept = ((name, value) for name, value in records(old) if name in live)
        buckets = {name: sorted(table.items()) for name, table in tables.items()}
        keys = chain(kept, [(record_name(revision, 0), b"")])
        write_snapshot(out, {**buckets, KEYS: keys}, with_checksum=with_checksum)


def founders_of(peer_urls: Mapping[str, tuple[str, ...]], token: str) -> list[StoredMember]:
    """Return the members of a new cluster, in the order of their IDs."""
    founders = (
        StoredMember(member_id(urls, token), name, urls, (), False)
        for name, urls in peer_urls.items()
    )
    return sorted(founders, key=lambda each: each.id)


def member_database(
    snapshot: Path, members: Sequence[StoredMember], revision: int, compacted: int, sha256: str = ""
) -> PatchedFile:
    """Return the database of these members, with the history and the alarms of the snapshot.

    Unless `revision` is 0, it begins there, and etcd compacts it up to `compacted` at its start.
    """
    with BoltFile.open(snapshot) as old:
        tables = {name: old.table(name) for name in (META, CLUSTER)}
    tables |= {MEMBERS: {b"%x" % x.id: member_json(x) for x in members}, REMOVED: {}}
    set_progress(tables, SalvagedState(index=len(members), term=TERM))
    if not revision:
        return patched(snapshot, tables, None, sha256)
    tables[META][SCHEDULED] = record_name(compacted, 0)
    return patched(snapshot, tables, (record_name(revision, 0), b""), sha256)


def raft_files(own: StoredMember, members: Sequence[StoredMember]) -> dict[str, bytes]:
    """Return the WAL and the raft snapshot by name. The latter makes a leader send the database
    to members that join later."""
    index = len(members)
    voters = b"".join(message(each.id) for each in members)
    changes = (message(0, 0, each.id, member_json(each)) for each in members)
    wal = framed(
        (CHECKSUM, b""),
        (METADATA, message(own.id, cluster_id(each.id for each in members))),
        (SNAPSHOT, message(0, 0)),
        *((ENTRY, message(CONF_CHANGE, TERM, at, x)) for at, x in enumerate(changes, 1)),
        (STATE, message(TERM, members[0].id, index)),
        (SNAPSHOT, message(index, TERM, voters)),
    )
    snapshot = message(v2_store(members), message(voters, index, TERM))
    return {
        f"{0:016x}-{0:016x}.wal": wal,
        f"{TERM:016x}-{index:016x}.snap": message(extend(0, snapshot), snapshot),
    }


def empty_wal(member: int, cluster: int) -> bytes:
    """Return the WAL of a member that has just joined. The leader sends it all the rest."""
    return framed((CHECKSUM, b""), (METADATA, message(member, cluster)), (SNAPSHOT, message(0, 0)))


def member_json(member: StoredMember) -> bytes:
    return as_json({"id": member.id, "peerURLs": member.peer_urls, "name": member.name})


def v2_store(members: Sequence[StoredMember]) -> bytes:
    """Return the v2 keys from which releases before 3.6 read the members."""

    def node(path: str, content: object) -> dict[str, object]:
        if not isinstance(content, dict):
            return {"Path": path, "Value": content}
        children = {name: node(f"{path}/{name}", each) for name, each in content.items()}
        return {"Path": path or "/", "Children": children}

    urls = {f"{x.id:x}": as_json({"peerURLs": x.peer_urls}).decode() for x in members}
    entries = {name: {"raftAttributes": text} for name, text in urls.items()}
    return as_json({"Root": node("", {"0": {"members": entries}, "1": {}}), "CurrentVersion": 2})


def message(*fields: int | bytes) -> bytes:
    """Encode a protobuf message whose fields are numbered from 1."""
    encoded = b""
    for number, value in enumerate(fields, 1):
        if isinstance(value, int):
            encoded += varint(number << 3) + varint(value)
        else:
            encoded += varint(number << 3 | 2) + varint(len(value)) + value
    return encoded


def framed(*wal_records: tuple[int, bytes]) -> bytes:
    content, checksum = b"", 0
    for kind, data in wal_records:
        checksum = extend(checksum, data)
        record = message(kind, checksum, data)
        padding = -len(record) % 8
        frame = len(record).to_bytes(7, "little") + bytes([0x80 | padding if padding else 0])
        content += frame + record + bytes(padding)
    return content
