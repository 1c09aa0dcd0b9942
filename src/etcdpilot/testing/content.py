"""What fixtures have written to a cluster, and how to return to it after a test."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from msgspec import Struct, field

from etcdpilot.etcd.call_errors import NotFound

if TYPE_CHECKING:
    from etcdpilot.etcd.asyncio_client import Client


class Content(Struct, frozen=True):
    keys: Mapping[bytes, tuple[bytes, int]] = field(default_factory=dict)  # value and lease
    leases: frozenset[int] = frozenset()
    users: frozenset[str] = frozenset()
    roles: frozenset[str] = frozenset()
    stopped: frozenset[str] = frozenset()  # members

    @property
    def is_empty(self) -> bool:
        return self == Content()

    def since(self, before: Content) -> Content:
        return Content(
            dict(self.keys.items() - before.keys.items()),
            self.leases - before.leases,
            self.users - before.users,
            self.roles - before.roles,
            self.stopped - before.stopped,
        )


def together(parts: Sequence[Content]) -> Content:
    return Content(
        {key: value for part in parts for key, value in part.keys.items()},
        frozenset(lease for part in parts for lease in part.leases),
        frozenset(user for part in parts for user in part.users),
        frozenset(role for part in parts for role in part.roles),
        frozenset(member for part in parts for member in part.stopped),
    )


async def read_content(client: Client, stopped: frozenset[str]) -> Content:
    keys = await read_keys(client)
    leases, users, roles = await asyncio.gather(
        client.leases.list(), client.auth.users(), client.auth.roles()
    )
    return Content(keys, frozenset(leases), frozenset(users), frozenset(roles), stopped)


async def read_keys(client: Client) -> dict[bytes, tuple[bytes, int]]:
    return {each.key: (each.value, each.lease) async for each in client.scan()}


async def restore_keys(client: Client, kept: Content, timeout: float) -> None:
    """Keys that a test has not changed keep their revisions."""
    if not kept.keys:
        await client.delete(b"", prefix=True, timeout=timeout, repeat=True)
        return
    present = await read_keys(client)
    for key in present.keys() - kept.keys.keys():
        await client.delete(key, timeout=timeout, repeat=True)
    for key, (value, lease) in kept.keys.items() - present.items():
        with suppress(NotFound):  # its lease has ended
            await client.put(key, value, lease=lease, timeout=timeout, repeat=True)


async def remove_the_rest(client: Client, kept: Content) -> None:
    """Delete all other leases, users and roles, and disable auth."""
    leases, users, roles, _ = await asyncio.gather(
        client.leases.list(), client.auth.users(), client.auth.roles(), client.auth.disable()
    )
    await asyncio.gather(
        *(client.auth.delete_user(user) for user in users if user not in kept.users),
        *(client.auth.delete_role(role) for role in roles if role not in kept.roles),
    )
    ended = (client.leases.revoke(lease) for lease in leases if lease not in kept.leases)
    await asyncio.gather(*ended, return_exceptions=True)  # some end by themselves
