"""Writes the users and roles of the cluster file into a snapshot, and checks the result."""

from collections.abc import Iterable
from pathlib import Path

from etcdpilot.applying.context import StepContext
from etcdpilot.libs.etcd_messages import MESSAGES
from etcdpilot.libs.replay.auth_requests import (
    AUTH,
    READ,
    READ_AND_WRITE,
    ROLES,
    ROOT,
    USERS,
    WRITE,
    AuthTables,
    Buckets,
)
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.continuation import buckets_with
from etcdpilot.libs.snapshot.writer import write_snapshot
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import Access
from etcdpilot.model.spec.users import RoleSpec
from etcdpilot.model.state.restore_record import NO_PASSWORD_HASH, Restore, RestoredAuth
from etcdpilot.observing.members.etcd_users import ask_whether_enabled

KINDS = {Access.READ: READ, Access.WRITE: WRITE, Access.READWRITE: READ_AND_WRITE}


def write_with_auth(base: Path, target: Path, auth: RestoredAuth) -> None:
    """Copy a verified snapshot, with these users and roles in place of its own."""
    target.unlink(missing_ok=True)
    with BoltFile.open(base) as database:
        tables = auth_tables(database, auth)
        in_order = {name: sorted(table.items()) for name, table in tables.items()}
        write_snapshot(target, {**buckets_with(database, ()), **in_order})


def auth_tables(database: BoltFile, auth: RestoredAuth) -> Buckets:
    """Return the three tables of etcd's authentication that take the place of the snapshot's."""
    stored_users, hashes = database.table(USERS), dict(auth.hashes)
    users = {}
    for name, roles in auth.users:
        key = name.encode()
        users[key] = user_record(key, roles, stored_users.get(key, b""), hashes.get(name))
    roles_by_name = {role.name.encode(): role_record(role) for role in auth.roles}
    if root_role := database.table(ROLES).get(ROOT):
        roles_by_name[ROOT] = root_role
    buckets = {AUTH: dict(database.table(AUTH)), USERS: users, ROLES: roles_by_name}
    tables = AuthTables(buckets)
    tables.switch(on=auth.enabled)
    tables.revision += 1
    return buckets


def user_record(name: bytes, roles: Iterable[str], stored: bytes, new_hash: str | None) -> bytes:
    """Encode a user. Without a `new_hash`, it keeps the password of its `stored` record."""
    user = MESSAGES["User"].FromString(stored)
    user.name = name
    user.roles[:] = sorted(role.encode() for role in roles)  # etcd searches them by bisection
    if new_hash is not None:
        user.password = new_hash.encode()
        user.options.SetInParent()
        user.options.no_password = new_hash == NO_PASSWORD_HASH
    encoded: bytes = user.SerializeToString()
    return encoded


def role_record(role: RoleSpec) -> bytes:
    """Encode a role, with its permissions in etcd's order."""
    permissions = []
    for grant in role.grants:
        key, end = (part.encode(errors="surrogateescape") for part in grant.keys)
        permissions.append(MESSAGES["Permission"](kind=KINDS[grant.access], key=key, range_end=end))
    permissions.sort(key=lambda permission: permission.key)
    record = MESSAGES["Role"](name=role.name.encode(), permissions=permissions)
    encoded: bytes = record.SerializeToString()
    return encoded


async def require_enabled(restore: Restore, context: StepContext) -> None:
    """Raise ClusterFailed if the restored members serve without the authentication of the file."""
    wanted = context.wanted.auth
    if not (restore.auth and restore.auth.enabled and wanted and wanted.enabled):
        return
    if await ask_whether_enabled(context.connection) is False:
        raise ClusterFailed(
            "The restored cluster runs without authentication, so every client can read all keys.",
            remedy=Remedy(
                "Enable it, then finish:", Command("apply"), Command.recorded(restore.verb)
            ),
        )
