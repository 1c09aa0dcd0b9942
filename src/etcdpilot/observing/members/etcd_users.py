"""Asks etcd for its users and roles, and compares their passwords with those on this machine."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from etcdpilot.etcd.call_errors import Denied, Rejected, Unsupported
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import Permission
from etcdpilot.model.etcd.capabilities import Capability
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.users import (
    ROOT,
    AuthObservation,
    AuthSpec,
    Grant,
    RoleSpec,
    operator_user,
)
from etcdpilot.observing.members.member_status import DECIDING_SECONDS, cause_of
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import LOGINS
from etcdpilot.state.user_passwords import NO_PASSWORD, digest_of, usable_password

if TYPE_CHECKING:
    from etcdpilot.etcd.api.auth import Auth


async def look_at_users(
    wanted: ClusterSpec,
    auth: AuthSpec,
    connection: ClusterConnection,
    state: StateFolder,
    cluster_id: str,
) -> Known[AuthObservation] | Unknown:
    client = connection.client().auth
    try:
        async with asyncio.timeout(2 * DECIDING_SECONDS):
            enabled, names, roles = await asyncio.gather(
                is_enabled(connection), client.users(), client.roles()
            )
            of_users = await asyncio.gather(*map(client.roles_of, names))
            of_roles = await asyncio.gather(*map(client.permissions_of, roles))
    except ClusterFailed as error:
        return Unknown(cause_of(error))
    except TimeoutError:
        return Unknown("etcd did not answer in time")
    expected = (operator_user(wanted.encrypted), *auth.users)
    recorded = state.read(LOGINS)
    passwords = {user.name: usable_password(state, user) for user in expected}
    had_none = digest_of(cluster_id, NO_PASSWORD)  # the cluster file asks for its first one
    unknown = tuple(
        name
        for name, password in passwords.items()
        if password is None and name in names and recorded.digests.get(name) != had_none
    )
    due = tuple(
        name
        for name, password in passwords.items()
        if name not in unknown
        if password is None or recorded.digests.get(name) != digest_of(cluster_id, password)
    )
    old_passwords = []
    for name in due:
        may_have_one = name in names and recorded.digests.get(name) != had_none
        if may_have_one and not (enabled and await is_accepted(name, passwords[name], client)):
            old_passwords.append(name)
    return Known(
        AuthObservation(
            enabled,
            tuple(
                RoleSpec(name, tuple(map(grant_of, permissions)))
                for name, permissions in zip(roles, of_roles, strict=True)
            ),
            tuple(zip(names, of_users, strict=True)),
            logins_due=due,
            programs=tuple(recorded.programs.items()),
            checked=not recorded.checks.get("due"),
            known=bool(recorded.digests),
            unknown_passwords=unknown,
            old_passwords=tuple(old_passwords),
        )
    )


async def is_accepted(user: str, password: str | None, client: Auth) -> bool:
    """Tell whether a login proves that the user has this password already."""
    if not password:
        return False
    try:
        await client.check_password(user, password)
    except ClusterFailed:
        return False
    return True


def grant_of(permission: Permission) -> Grant:
    key, end = (
        part.decode(errors="surrogateescape") for part in (permission.key, permission.range_end)
    )
    return Grant(permission.access, key, end)


async def ask_whether_enabled(connection: ClusterConnection) -> bool | None:
    """None if etcd does not say it."""
    if not await connection.listening():
        return None
    try:
        async with asyncio.timeout(DECIDING_SECONDS):
            return await is_enabled(connection)
    except Denied:
        return True
    except ClusterFailed, TimeoutError:
        return None


async def is_refused_as_root(connection: ClusterConnection) -> bool:
    """Some releases tell their status to everybody, so that shows nothing."""
    if not await connection.listening():
        return False
    try:
        async with asyncio.timeout(DECIDING_SECONDS):
            await connection.client().auth.users()
    except (ClusterFailed, TimeoutError) as error:
        return isinstance(error, Denied)
    return False


async def with_other_passwords(
    wanted: ClusterSpec, found: AuthObservation, connection: ClusterConnection, state: StateFolder
) -> tuple[str, ...]:
    """Users that cannot log in with the password in their file. Only those are tried whose password
    was not set in this cluster."""
    users = wanted.users
    due = set(found.logins_due) & dict(found.users).keys() if found.enabled else set()
    refused = []
    for user in users:
        password = usable_password(state, user) if user.name in due else None
        if password and await is_refused(user.name, password, connection.client().auth):
            refused.append(user.name)
    return tuple(refused)


async def is_refused(user: str, password: str, client: Auth, timeout: float | None = None) -> bool:
    """Tell whether etcd denies this login. Any other failure proves nothing."""
    try:
        await client.check_password(user, password, timeout=timeout)
    except ClusterFailed as error:
        return isinstance(error, Denied)
    return False


async def is_enabled(connection: ClusterConnection) -> bool:
    client = connection.client()
    try:
        return (await client.auth.status()).enabled
    except Unsupported:  # before etcd 3.5
        if not await refuses_wrong_password(client.auth):
            return False
    if not Capability.TELL_AUTH_AT_LOGIN.is_missing_in((await client.maintenance.status()).version):
        return True
    return await needs_login(connection)


async def needs_login(connection: ClusterConnection) -> bool:
    """For etcd 3.1, which takes no user from a certificate."""
    try:
        await connection.client().auth.users()
    except Denied:
        return True
    return bool(connection.accepted_password)


async def refuses_wrong_password(client: Auth) -> bool:
    """Without authentication, etcd does not look at passwords."""
    try:
        await client.check_password(ROOT, "-")
    except Denied:
        return True
    except Rejected as error:
        if "not enabled" in error.text:
            return False
        raise
    return True
