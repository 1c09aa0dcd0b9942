"""Writes the real files of a cluster with the members `old` and `new`."""

import os

from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.libs.salvage.new_member import framed, member_json, message
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.libs.snapshot.trailer import DIGEST
from etcdpilot.libs.snapshot.writer import write_snapshot
from etcdpilot.libs.varint import varint
from etcdpilot.libs.wal.frames import CHECKSUM, ENTRY, METADATA, SNAPSHOT, STATE
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.state.installed import LogSource

MEMBERS = {
    name: StoredMember(number, name, (f"http://{name}:2380",), (), False)
    for number, name in enumerate(("old", "new"), 1)
}


def request(field, *values):
    """Encode etcd's InternalRaftRequest."""
    content = message(*values)
    return message(1) + varint(field << 3 | 2) + varint(len(content)) + content


def stopped_member(folder, name, term, requests, cluster_id=1):
    """Write the files of a founder, whose requests are only in its WAL."""
    data = folder / name
    for each in ("snap", "wal"):
        (data / "member" / each).mkdir(parents=True, exist_ok=True)
    database = data / "member/snap/db"
    buckets = {
        b"cluster": [(b"clusterVersion", b"3.5.0")],
        b"members": [(b"%x" % each.id, member_json(each)) for each in MEMBERS.values()],
        b"meta": [(b"consistent_index", (2).to_bytes(8)), (b"term", (1).to_bytes(8))],
    }
    empty = b"alarm auth authRoles authUsers key lease members_removed".split()
    write_snapshot(database, buckets | dict.fromkeys(empty, ()))
    os.truncate(database, database.stat().st_size - DIGEST)
    entries = [message(1, 1, x.id, message(0, 0, x.id, member_json(x))) for x in MEMBERS.values()]
    entries += [message(0, term, index, each) for index, each in enumerate([b"", *requests], 3)]
    wal = framed(
        (CHECKSUM, b""),
        (METADATA, message(MEMBERS[name].id, cluster_id)),
        (SNAPSHOT, message(0, 0)),
        *((ENTRY, each) for each in entries),
        (STATE, message(term, 1, len(entries))),
    )
    (data / f"member/wal/{0:016x}-{0:016x}.wal").write_bytes(wal + bytes(4096))
    return MemberData(LocalMachine().run, MemberLocation(name, {}, str(data), LogSource()))
