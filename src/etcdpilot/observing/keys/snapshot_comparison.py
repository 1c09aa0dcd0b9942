"""Compares a snapshot with a running cluster, key by key, to verify a restore.

Revisions of keys, their versions and leases are compared too: a restore keeps them, even if it
bumps the revision of the store.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from hashlib import blake2b
from math import inf
from pathlib import Path

from msgspec import Struct

from etcdpilot.etcd.client import CoreClient
from etcdpilot.etcd.errors import NotFound, Unsupported
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.mvcc import live_keys
from etcdpilot.libs.snapshot.table_values import StoredRole, Tables
from etcdpilot.libs.snapshot.tables import read_tables

MOST = 20  # differences that are listed; the others are only counted
LEASES_AT_ONCE = 64
LEASE_BYTES = 8  # of its ID, at the end of a digest
ROOT = "root"
OWN = b"/etcdpilot/"  # keys that a health check writes and deletes


class Comparison(Struct, frozen=True):
    keys: int
    leases: int
    users: int
    differences: tuple[str, ...]


async def compared(path: Path, client: CoreClient, began: float = inf) -> Comparison:
    """Needs about 150 bytes of memory for each key. The cluster is read at one revision.

    `began`: when the restore began, in the time of the event loop. Leases that may have ended since
    then, and their keys, are not reported as missing.
    """
    wanted, tables = await asyncio.to_thread(read_snapshot, path)
    lifetimes = {lease.id: lease.remaining or lease.ttl for lease in tables.leases}

    def may_have_ended(lease: int) -> bool:
        elapsed = asyncio.get_running_loop().time() - began
        return lifetimes.get(lease, inf) <= elapsed

    found = [each async for each in key_differences(dict(wanted), client, may_have_ended)]
    found += [each async for each in lease_differences(tables, client, may_have_ended)]
    found += [each async for each in auth_differences(tables, client)]
    named = found[:MOST] + ([f"and {len(found) - MOST} more"] if len(found) > MOST else [])
    return Comparison(len(wanted), len(tables.leases), len(tables.users), tuple(named))


def read_snapshot(path: Path) -> tuple[dict[bytes, bytes], Tables]:
    with BoltFile.open(path) as database:
        return {pair.key: digest(pair) for pair in live_keys(database) if pair.key}, read_tables(
            database
        )


def digest(pair: KeyValue) -> bytes:
    made = blake2b(pair.value, digest_size=16)
    made.update(f"{pair.create_revision} {pair.mod_revision} {pair.version}".encode())
    return made.digest() + pair.lease.to_bytes(LEASE_BYTES, signed=True)


async def key_differences(
    left: dict[bytes, bytes], client: CoreClient, may_have_ended: Callable[[int], bool]
) -> AsyncIterator[str]:
    async for pair in client.kv.scan():
        before = left.pop(pair.key, None)
        if before is None and not pair.key.startswith(OWN):
            yield f"{pair.key!r} is not in the snapshot"
        elif before is not None and before != digest(pair):
            yield f"{pair.key!r} has another value, revision, version or lease"
    for key, before in left.items():
        if not may_have_ended(int.from_bytes(before[-LEASE_BYTES:], signed=True)):
            yield f"{key!r} is missing"


async def lease_differences(
    tables: Tables, client: CoreClient, may_have_ended: Callable[[int], bool]
) -> AsyncIterator[str]:
    granted = {lease.id: lease.ttl for lease in tables.leases}
    try:
        alive = set(await client.leases.list())
    except Unsupported:  # before 3.3, each lease must be asked for
        alive = {each for each in granted if await is_alive(each, client)}
    for lease in sorted(granted.keys() - alive):
        if not may_have_ended(lease):
            yield f"the lease {lease:x} is missing"
    both = sorted(granted.keys() & alive)
    for start in range(0, len(both), LEASES_AT_ONCE):
        some = both[start : start + LEASES_AT_ONCE]
        times = await asyncio.gather(*map(client.leases.time_to_live, some))
        for lease, lease_seen in zip(some, times, strict=True):
            if lease_seen.ttl < 0 and may_have_ended(lease):
                continue
            if lease_seen.granted_ttl != granted[lease]:
                yield (
                    f"the lease {lease:x} has a TTL of {lease_seen.granted_ttl} s, but in the snapshot its TTL is "
                    f"{granted[lease]} s"
                )


async def is_alive(lease: int, client: CoreClient) -> bool:
    try:
        return (await client.leases.time_to_live(lease)).ttl >= 0
    except NotFound:
        return False


async def auth_differences(tables: Tables, client: CoreClient) -> AsyncIterator[str]:
    users = {user.name: tuple(sorted(user.roles)) for user in tables.users}
    there = {
        name: tuple(sorted(await client.auth.roles_of(name))) for name in await client.auth.users()
    }
    for line in named_differences("user", users, there):
        yield line
    # The permissions of root are not stored, although newer releases return some.
    roles = {role.name: stored(role) for role in tables.roles if role.name != ROOT}
    held = {
        name: await permissions(client, name) for name in await client.auth.roles() if name != ROOT
    }
    for line in named_differences("role", roles, held):
        yield line


def stored(role: StoredRole) -> tuple[tuple[str, bytes, bytes], ...]:
    return tuple(sorted((each.kind, each.key, each.range_end) for each in role.permissions))


async def permissions(client: CoreClient, role: str) -> tuple[tuple[str, bytes, bytes], ...]:
    found = await client.auth.permissions_of(role)
    return tuple(sorted((each.access.value, each.key, each.range_end) for each in found))


def named_differences(
    what: str, wanted: Mapping[str, object], found: Mapping[str, object]
) -> Iterator[str]:
    for name in sorted(wanted.keys() | found.keys()):
        if name not in found:
            yield f"the {what} {name} is missing"
        elif name not in wanted:
            yield f"the {what} {name} is not in the snapshot"
        elif wanted[name] != found[name]:
            yield f"the {what} {name} differs"
