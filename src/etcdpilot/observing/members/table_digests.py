"""Compares the users, roles and leases of members that answer. No hash of keys covers them.

etcd puts each request for users and roles into the Raft log, and the member that was asked answers
from its own tables when it applies that entry. So each reading is at least as new as its request.
Passwords cannot be compared: etcd does not tell their hashes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING
from zlib import crc32

from etcdpilot.etcd.errors import NotFound
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.capabilities import Capability
from etcdpilot.model.etcd.comparison import HashOfTables
from etcdpilot.model.knowledge import Known

if TYPE_CHECKING:
    from etcdpilot.etcd.client import CoreClient
    from etcdpilot.model.etcd.answers import MemberStatus

READINGS = 3
AT_ONCE = 16  # requests to one member

Entry = tuple[str, str]  # a title such as `user alice`, and what that user or role is granted
Reading = frozenset[Entry]


async def differing_tables(
    members: Mapping[str, tuple[CoreClient, MemberStatus]], within: float
) -> Mapping[str, Known[HashOfTables] | ClusterFailed]:
    """Return a hash for each member if they differ, or else the errors of those that failed.

    The tables have no revisions, and may change all the time. But an entry that one member has in
    its first and its third reading must be in the second reading of every other member.
    """
    statuses = [status for _, status in members.values()]
    has_leases = not any(Capability.LIST_LEASES.is_missing_in(each.version) for each in statuses)
    readings: dict[str, list[Reading]] = {name: [] for name in members}
    failed: dict[str, ClusterFailed] = {}

    async def read(name: str) -> None:
        try:
            readings[name].append(
                await read_tables(members[name][0], within, has_leases=has_leases)
            )
        except ClusterFailed as error:
            failed[name] = error
            del readings[name]

    for _ in range(READINGS):
        await asyncio.gather(*map(read, list(readings)))
        disputed = disputed_entries(list(readings.values()))
        if not disputed:
            return failed

    titles = tuple(sorted({title for title, _ in disputed}))
    revision = min(each.revision for each in statuses)
    hashes = {}
    for name, own in readings.items():
        value = crc32(repr(sorted(disputed & own[-1])).encode())
        hashes[name] = Known(HashOfTables(value, revision, titles))
    return {**failed, **hashes}


def disputed_entries(readings: Sequence[Sequence[Reading]]) -> Reading:
    """Return the entries that one member has in all its readings, and another in none."""
    lasting = frozenset[Entry]().union(*(frozenset.intersection(*own) for own in readings))
    seen = [frozenset[Entry]().union(*own) for own in readings]
    return frozenset(entry for entry in lasting if any(entry not in each for each in seen))


async def read_tables(client: CoreClient, within: float, *, has_leases: bool) -> Reading:
    """Read the entries of one member. Leases come last, because their list needs no Raft entry."""
    auth, entries, gate = client.auth, set[Entry](), asyncio.Semaphore(AT_ONCE)

    async def read_user(user: str) -> None:
        async with gate:
            with suppress(NotFound):  # it was just deleted
                roles = await auth.roles_of(user, timeout=within)
                entries.add((f"user {user}", repr(sorted(roles))))

    async def read_role(role: str) -> None:
        async with gate:
            with suppress(NotFound):
                permissions = await auth.permissions_of(role, timeout=within)
                entries.add((f"role {role}", repr(sorted(map(repr, permissions)))))

    users, roles = await gather_all(auth.users(timeout=within), auth.roles(timeout=within))
    await gather_all(*map(read_user, users), *map(read_role, roles))
    if has_leases:
        leases = await client.leases.list(timeout=within)
        entries.update((f"lease {as_hex(lease)}", "") for lease in leases)
    return frozenset(entries)
