"""Writes a store as a bbolt database, which etcdpilot verifies and reads like any other."""

import hashlib
import json
import os
import struct
import tempfile
from copy import replace
from functools import lru_cache

from etcdpilot.libs.etcd_messages import MESSAGES
from etcdpilot.libs.snapshot import bbolt
from etcdpilot.libs.snapshot.hashes import hash_of_keys
from etcdpilot.libs.snapshot.tables import read_tables
from lab.generators.simulate.world.store import User, record_name

HASHED = b"hash of "  # and the password: see `replacements.py`
ACCESS = ("read", "write", "readwrite")
PAGE_BYTES = 4096
META_PAGE, NO_FREELIST = 4, (1 << 64) - 1


def database_of(store):
    members = {
        b"%x" % each.id: json.dumps(
            {
                "name": each.name,
                "peerURLs": each.peer_urls,
                "clientURLs": each.client_urls,
                "isLearner": each.is_learner,
            }
        ).encode()
        for each in store.members.values()
    }
    progress = {b"consistent_index": store.index.to_bytes(8), b"term": store.term.to_bytes(8)}
    return file_of(
        {
            b"alarm": {b"\x08\x01\x10\x01": b""} if store.is_full else {},
            b"auth": {
                b"authEnabled": bytes([store.has_auth]),
                b"authRevision": store.auth_revision.to_bytes(8),
            },
            b"authRoles": {name.encode(): grants_of(role) for name, role in store.roles.items()},
            b"authUsers": {name.encode(): user_record(user) for name, user in store.users.items()},
            b"cluster": {b"clusterVersion": b"%d.%d.0" % store.line},
            b"key": dict(store.history),
            b"members": members,
            b"members_removed": {b"%x" % each: b"removed" for each in store.removed},
            b"meta": progress | compaction(store.compacted),
        }
    )


def sealed(database):
    """A snapshot is a database with its SHA-256 at the end."""
    return database + hashlib.sha256(database).digest()


def user_record(user):
    hashed = b"" if user.password is None else short_field(2, HASHED + user.password.encode())
    return hashed + b"".join(short_field(3, role.encode()) for role in sorted(user.roles))


def with_other_auth(known, snapshot):
    """Return the store and the source of a snapshot whose users and roles etcdpilot has replaced.

    `known` has those of all snapshots that the members have written.
    """
    start = snapshot.index(struct.pack("<I", bbolt.MAGIC)) - bbolt.PAGE.size  # of an upload too
    with opened(snapshot[start:]) as database:
        tables, history = read_tables(database), tuple(database.table(b"key").items())
        auth = auth_in(database)
    alike = [each for each in known if each[0].history == history]
    store, source = max(
        reversed(alike), key=lambda each: each[0].index == tables.progress.consistent_index
    )
    return replace(store, **auth), source


def auth_in(database):
    """Return the fields of a store that have its users and roles."""
    tables = read_tables(database)
    records = {name.decode(): each for name, each in database.table(b"authUsers").items()}
    users = {}
    for name, record in records.items():
        user = MESSAGES["User"].FromString(record)
        password = user.password.removeprefix(HASHED).decode() or None
        users[name] = User(password, frozenset(role.decode() for role in user.roles))
    roles = {
        role.name: frozenset((ACCESS.index(x.kind), x.key, x.range_end) for x in role.permissions)
        for role in tables.roles
    }
    auth = {"has_auth": tables.auth_enabled, "auth_revision": tables.auth_revision}
    return auth | {"users": users, "roles": roles}


def grants_of(role):
    return b"".join(
        short_field(2, bytes([8, access]) + short_field(2, key) + short_field(3, end))
        for access, key, end in sorted(role)
    )


def short_field(number, content):
    return bytes([number << 3 | 2, len(content)]) + content


def compaction(revision):
    names = (b"scheduledCompactRev", b"finishedCompactRev") if revision >= 0 else ()
    return {name: record_name(revision) for name in names}


def file_of(buckets):
    """Two meta pages, and one long leaf that contains all buckets."""
    inline = {name: bbolt.BUCKET.pack(0, 0) + leaf(table) for name, table in buckets.items()}
    root = leaf(inline, page=2, flag=bbolt.BUCKET_FLAG)
    pages = -(-len(root) // PAGE_BYTES)
    return meta(0, 2 + pages) + meta(1, 2 + pages) + root.ljust(pages * PAGE_BYTES, b"\0")


def leaf(table, page=0, flag=0):
    elements, contents, offset = [], [], 16 * len(table)
    for key, value in sorted(table.items()):
        elements.append(struct.pack("<4I", flag, offset, len(key), len(value)))
        contents += (key, value)
        offset += len(key) + len(value) - 16
    body = b"".join((*elements, *contents))
    overflow = (15 + len(body)) // PAGE_BYTES if page else 0
    return bbolt.PAGE.pack(page, bbolt.LEAF, len(table), overflow) + body


@lru_cache
def meta(page, pages):
    fields = (bbolt.MAGIC, bbolt.VERSION, PAGE_BYTES, 0, 2, 0, NO_FREELIST, pages, page)
    checksum = 0xCBF29CE484222325  # FNV-1a
    for byte in bbolt.META.pack(*fields, 0)[:-8]:
        checksum = (checksum ^ byte) * 0x100000001B3 % (1 << 64)
    head = bbolt.PAGE.pack(page, META_PAGE, 0, 0)
    return (head + bbolt.META.pack(*fields, checksum)).ljust(PAGE_BYTES, b"\0")


@lru_cache(16)
def hash_of(history, compacted, revision):
    """The answer to HashKV. Tests with real members show that `hash_of_keys` agrees with etcd."""
    with opened(file_of({b"key": dict(history), b"meta": compaction(compacted)})) as database:
        return hash_of_keys(database, revision=revision).hash


def opened(content):
    with tempfile.TemporaryFile(buffering=0) as file:
        file.write(content)
        return bbolt.BoltFile(os.dup(file.fileno()))
