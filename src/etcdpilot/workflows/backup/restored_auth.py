"""Settles the users, roles and passwords of a restored cluster, by its applied cluster file."""

import secrets
from collections.abc import Collection, Iterator
from contextlib import suppress
from copy import replace
from pathlib import Path

from etcdpilot.libs.etcd_messages import MESSAGES
from etcdpilot.libs.replay.auth_requests import BCRYPT_COST, USERS, hash_password, is_hash_of
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.losses import CopyOrigin
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.reports.unused_data import label_of
from etcdpilot.model.sentences import listed, quoted
from etcdpilot.model.spec.users import ROOT, AuthObservation, AuthSpec, UserSpec, operator_user
from etcdpilot.model.state.auth_differences import compared
from etcdpilot.model.state.restore_record import (
    NO_PASSWORD_HASH,
    Restore,
    RestoredAuth,
    RestoreSource,
)
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import FORMER, LOGINS, ROOT_PASSWORDS
from etcdpilot.state.restores import unfinished
from etcdpilot.state.user_passwords import (
    NO_PASSWORD,
    digest_of,
    new_password,
    password_of,
    password_record,
    usable_password,
)
from etcdpilot.workflows.change.applied_retention import recorded_file
from etcdpilot.workflows.context.cluster_context import ClusterContext


def auth_after_restore(context: ClusterContext, source: RestoreSource) -> RestoredAuth | None:
    """Return what the restored cluster starts with, or None if its applied file has no `auth`.

    A password that this machine does not have never stops a restore. That user keeps the one of
    the snapshot, or gets one that nobody knows.
    """
    auth, state = applied_auth(context, source), context.state
    if auth is None:
        return None
    users = (operator_user(context.wanted.encrypted), *auth.users)
    stored = stored_hashes(source)
    hashes, unset = {}, []
    for user in users:
        password = applied_password(state, user)
        # Without authentication, anybody may have set root's password, and we could not log in.
        is_doubtful = user.name == ROOT and auth.enabled and not source.auth_enabled
        is_doubtful |= user.name == ROOT and auth.enabled and has_no_login(context)
        if password is None and (user.name not in stored or is_doubtful):
            password = made_up_password(state, user)
        if password is None:
            unset.append(user.name)
            if user.name not in stored or is_doubtful:
                hashes[user.name] = hash_for(secrets.token_urlsafe(24), context)
        elif user.name not in stored or not fits(password, stored[user.name]):
            hashes[user.name] = hash_for(password, context)
    changes = differences(auth, users, source.auth or AuthObservation(), hashes.keys() & stored)
    return RestoredAuth(
        auth.enabled,
        auth.roles,
        tuple((user.name, user.roles) for user in users),
        tuple(hashes.items()),
        tuple(changes),
        tuple(unset),
    )


def unless_opened(
    plan: Plan, restore: Restore, context: ClusterContext, *, is_allowed: bool
) -> Plan:
    """Return the plan, with a refusal if it turns off authentication that the cluster file lacks.

    Nothing says then which users the cluster should have, so it cannot be turned on again. A
    restore that has begun has had this check.
    """
    recorded = unfinished(context.state)
    has_begun = recorded is not None and recorded.token == restore.token
    if is_allowed or has_begun or restore.auth is not None or restore.source.auth_enabled:
        return plan
    source, copies = restore.source, plan.loss.copies if plan.loss else ()
    in_files = any(copy.has_auth for copy in copies if copy.origin is CopyOrigin.MEMBER)
    if not (source.auth_was_enabled or in_files):
        return plan
    if context.repair_id:
        again = Command("repair", again=True)
    elif restore.verb == "restore" and not source.moment:
        again = Command("restore {}", source.name, again=True)
    else:
        again = replace(Command.recorded(restore.verb), again=True)
    refusal = Refusal(
        f"Authentication is enabled now, but not in {label_of(source.name)}.",
        "Every client that can connect could read and write all keys. The cluster file has no `auth` that "
        "would take its place.",
        Remedy(
            "Use data with authentication. Or keep the clients away, enable it again afterwards, and run:",
            again.option("--lost", *restore.lost).plus("--without-auth"),
        ),
        "REF-061",
    )
    return replace(plan, refusals=(*plan.refusals, refusal))


def has_no_login(context: ClusterContext) -> bool:
    """Tell whether this machine has no certificate, and no password of root that has worked."""
    return not (context.wanted.encrypted or context.state.read(ROOT_PASSWORDS))


def applied_auth(context: ClusterContext, source: RestoreSource) -> AuthSpec | None:
    """Return the `auth` of the applied cluster file.

    A resource, or the state of an early release, has no record of that file. Its `auth` counts
    once a login has been set from it, or if there is no cluster yet. It also counts if the snapshot
    has authentication anyway, and its own users would lock us out.
    """
    wanted, state = context.wanted, context.state
    if wanted.auth is None:
        return None
    is_applied = recorded_file(wanted, state) or state.read(LOGINS).digests
    if source.auth_enabled and wanted.auth.enabled and has_no_login(context):
        return wanted.auth
    return wanted.auth if is_applied or not context.identity.formed else None


def stored_hashes(source: RestoreSource) -> dict[str, bytes]:
    """Return the password hash of each user in the snapshot. It is empty if the user has none."""
    with BoltFile.open(Path(source.path)) as database:
        records = database.table(USERS)
    return {
        name.decode(errors="replace"): MESSAGES["User"].FromString(record).password
        for name, record in records.items()
    }


def applied_password(state: StateFolder, user: UserSpec) -> str | None:
    """Return the password that was last set for a user, or None if this machine does not have it.

    A file with another password than the recorded one is a pending edit.
    """
    if user.name == ROOT and (worked := state.read(ROOT_PASSWORDS)):
        return worked[0]
    password, digest = usable_password(state, user), state.read(LOGINS).digests.get(user.name)
    if not password or digest is None:
        return password
    identity, cluster_ids = state.identity(), [each.cluster_id for each in state.read(FORMER)]
    if identity is not None:
        cluster_ids.append(identity.cluster_id)
    is_applied = any(digest == digest_of(each, password) for each in cluster_ids)
    return password if is_applied else None


def made_up_password(state: StateFolder, user: UserSpec) -> str | None:
    """Return a new password for a user whose passwords the state keeps, if it has none yet.

    It is written before the first step.
    """
    with suppress(SpecError):
        if not user.password_file and password_of(state, user) is None:
            password = new_password(state, user)
            state.assume(password_record(user.name), f"{password}\n".encode())
            return password
    return None


def fits(password: str, stored: bytes) -> bool:
    """Tell whether the snapshot has this password, or with NO_PASSWORD, none."""
    return not stored if password == NO_PASSWORD else is_hash_of(password.encode(), stored)


def hash_for(password: str, context: ClusterContext) -> str:
    """Hash a password as the members would."""
    if password == NO_PASSWORD:
        return NO_PASSWORD_HASH
    cost = dict(context.wanted.members[0].options).get("bcrypt-cost", BCRYPT_COST)
    return hash_password(password.encode(), int(cost)).decode()


def differences(
    auth: AuthSpec, users: Collection[UserSpec], found: AuthObservation, logins: Collection[str]
) -> Iterator[str]:
    """Say how the snapshot differs from `auth`. `logins` names users with another password."""
    if found.enabled != auth.enabled:
        yield f"Authentication is {'enabled' if found.enabled else 'disabled'}."
    wanted_users = {user.name: set(user.roles) for user in users}
    yield from compared("user", wanted_users, {name: set(roles) for name, roles in found.users})
    wanted_roles = {role.name: set(role.grants) for role in auth.roles}
    yield from compared("role", wanted_roles, {role.name: set(role.grants) for role in found.roles})
    if logins:
        yield f"With another password: {listed(tuple(map(quoted, sorted(logins))))}."
