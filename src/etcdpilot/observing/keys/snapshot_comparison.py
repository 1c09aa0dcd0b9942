"""Compares a snapshot with a running cluster, key by key, to verify a restore.

Revisions of keys, their versions and leases are compared too: a restore keeps them, even if it
bumps the revision of the store.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from math import inf
from pathlib import Path

from msgspec import Struct

from etcdpilot.etcd.call_errors import NotFound, Unsupported
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.key_records import key_of, key_value
from etcdpilot.libs.snapshot.key_table import KeyTable, key_table
from etcdpilot.libs.snapshot.table_values import StoredRole, Tables
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.libs.sorted_pages import unequal
from etcdpilot.observing.probes.served_records import served_records

MOST = 20  # differences that are listed; the others are only counted
LEASES_AT_ONCE = 64
ROOT = "root"
OWN = b"/etcdpilot/"  # keys that a health check writes and deletes


class Comparison(Struct, frozen=True):
    keys: int
    leases: int
    users: int
    differences: tuple[str, ...]


async def compared(path: Path, client: CoreClient, began: float = inf) -> Comparison:
    """Compare the keys, leases, users and roles. The cluster's keys are read at one revision.

    `began`: when the restore began, in the time of the event loop. Leases that may have ended since
    then, and their keys, are not reported as missing.
    """

    def may_have_ended(lease: int) -> bool:
        elapsed = asyncio.get_running_loop().time() - began
        return lifetimes.get(lease, inf) <= elapsed

    named, count = [], 0
    with BoltFile.open(path) as database:
        tables = read_tables(database)
        lifetimes = {lease.id: lease.remaining or lease.ttl for lease in tables.leases}
        keys = await key_table(database)
        for differences in (
            key_differences(keys, client, may_have_ended),
            lease_differences(tables, client, may_have_ended),
            auth_differences(tables, client),
        ):
            async for each in differences:
                count += 1
                if count <= MOST:
                    named.append(each)
        if count > MOST:
            named.append(f"and {count - MOST} more")
        return Comparison(len(keys), len(tables.leases), len(tables.users), tuple(named))


async def key_differences(
    keys: KeyTable, client: CoreClient, may_have_ended: Callable[[int], bool]
) -> AsyncIterator[str]:
    async for key, stored, served in unequal(keys.pages(), served_records(client), key_of):
        if stored is None:
            if not key.startswith(OWN):
                yield f"{key!r} is not in the snapshot"
        elif served is None:
            if not may_have_ended(key_value(stored).lease):
                yield f"{key!r} is missing"
        elif key_value(stored) != key_value(served):
            yield f"{key!r} has another value, revision, version or lease"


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
