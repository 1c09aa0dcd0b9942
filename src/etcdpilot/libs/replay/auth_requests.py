"""Users, roles and permissions, as etcd changes and checks them (server/auth/store.go)."""

import base64
import binascii
from collections.abc import Callable, Iterator

from etcdpilot.libs.etcd_messages import MESSAGES, Parsed

Buckets = dict[bytes, dict[bytes, bytes]]

AUTH, USERS, ROLES = b"auth", b"authUsers", b"authRoles"
ENABLED, AUTH_REVISION = b"authEnabled", b"authRevision"
ROOT = b"root"
READ, WRITE, READ_AND_WRITE = 0, 1, 2
FROM_KEY = b"\0"  # as the end of a range: every key from the first one on
BCRYPT_COST, BCRYPT_LONGEST = 10, 72


class AuthTables:
    """Works on the buckets themselves."""

    def __init__(self, buckets: Buckets) -> None:
        self._auth, self._users, self._roles = (
            buckets.setdefault(name, {}) for name in (AUTH, USERS, ROLES)
        )
        # Each returns whether it has changed something.
        self._changes: dict[str, Callable[[Parsed], bool]] = {
            "auth_enable": self._enable,
            "auth_disable": self._disable,
            "user_add": self._add_user,
            "user_delete": self._delete_user,
            "user_password": self._change_password,
            "user_grant": self._grant_role,
            "user_revoke": self._revoke_role,
            "role_add": self._add_role,
            "role_delete": self._delete_role,
            "role_grant": self._grant_permission,
            "role_revoke": self._revoke_permission,
        }

    @property
    def is_enabled(self) -> bool:
        return self._auth.get(ENABLED) == b"\x01"

    def switch(self, *, on: bool) -> None:
        self._auth[ENABLED] = bytes([on])

    @property
    def revision(self) -> int:
        """etcd counts from 1."""
        return int.from_bytes(self._auth.get(AUTH_REVISION, b""), "big") or 1

    @revision.setter
    def revision(self, revision: int) -> None:
        self._auth[AUTH_REVISION] = revision.to_bytes(8, "big")

    def has_user(self, name: bytes) -> bool:
        return name in self._users

    def roles_of(self, name: bytes) -> list[bytes]:
        user = self._user(name)
        return list(user.roles) if user else []

    def is_admin(self, header: Parsed) -> bool:
        return not self.is_enabled or ROOT in self.roles_of(header.user)

    def is_current(self, header: Parsed) -> bool:
        """etcd refuses a request that was signed before the last change of users and roles."""
        return not self.is_enabled or header.auth_revision >= self.revision

    def permits(self, name: bytes, kind: int, key: bytes, end: bytes = b"") -> bool:
        """Whether the permissions of a user cover the range without a gap."""
        roles = self.roles_of(name)
        if not self.is_enabled or ROOT in roles:
            return True
        reached, wanted = key, limit_of(key, end)
        for start, limit in sorted(self._ranges(roles, kind), key=lambda each: each[0]):
            if start > reached or (limit is not None and limit <= key):
                continue
            if limit is None or (wanted is not None and limit >= wanted):
                return True
            reached = max(reached, limit)
        return False

    def change(self, kind: str, request: Parsed) -> None:
        if self._changes[kind](request):
            self.revision += 1

    def take_back(self, kind: str, request: Parsed) -> None:
        """Undo a grant or a revocation, as far as the request tells what was before."""
        match kind:
            case "user_grant":
                self._take_role(request.name, request.role)
            case "user_revoke":
                self._grant_role(request)
            case "role_grant":
                keys = {"key": request.permission.key, "range_end": request.permission.range_end}
                self._revoke_permission(MESSAGES["RoleRevoke"](name=request.name, **keys))
            case "role_revoke":
                keys = {"kind": READ_AND_WRITE, "key": request.key, "range_end": request.range_end}
                self._grant_permission(MESSAGES["RoleGrant"](name=request.name, permission=keys))

    def _ranges(self, roles: list[bytes], kind: int) -> Iterator[tuple[bytes, bytes | None]]:
        for role in filter(None, map(self._role, roles)):
            for each in role.permissions:
                if each.kind in (kind, READ_AND_WRITE):
                    yield each.key, limit_of(each.key, each.range_end)

    def _user(self, name: bytes) -> Parsed | None:
        return MESSAGES["User"].FromString(self._users[name]) if name in self._users else None

    def _role(self, name: bytes) -> Parsed | None:
        return MESSAGES["Role"].FromString(self._roles[name]) if name in self._roles else None

    def _store_user(self, user: Parsed) -> bool:
        self._users[user.name] = user.SerializeToString()
        return True

    def _store_role(self, role: Parsed) -> bool:
        self._roles[role.name] = role.SerializeToString()
        return True

    def _enable(self, _: Parsed) -> bool:
        if ROOT in self.roles_of(ROOT):
            self.switch(on=True)
        return False  # the only change that keeps the revision

    def _disable(self, _: Parsed) -> bool:
        if not self.is_enabled:
            return False
        self.switch(on=False)
        return True

    def _add_user(self, request: Parsed) -> bool:
        if not request.name or request.name in self._users:
            return False
        user = MESSAGES["User"](name=request.name)
        user.options.CopyFrom(request.options)
        return self._set_password(user, request)

    def _change_password(self, request: Parsed) -> bool:
        user = self._user(request.name)
        return user is not None and self._set_password(user, request)

    def _set_password(self, user: Parsed, request: Parsed) -> bool:
        try:
            user.password = b"" if user.options.no_password else password_hash(request)
        except binascii.Error:
            return False
        return self._store_user(user)

    def _delete_user(self, request: Parsed) -> bool:
        if self.is_enabled and request.name == ROOT:
            return False
        return self._users.pop(request.name, None) is not None

    def _grant_role(self, request: Parsed) -> bool:
        user = self._user(request.name)
        if user is None or request.role in user.roles:
            return False
        if request.role != ROOT and request.role not in self._roles:
            return False
        user.roles[:] = sorted([*user.roles, request.role])
        return self._store_user(user)

    def _revoke_role(self, request: Parsed) -> bool:
        if self.is_enabled and request.name == request.role == ROOT:
            return False
        return self._take_role(request.name, request.role)

    def _take_role(self, name: bytes, role: bytes) -> bool:
        user = self._user(name)
        if user is None or role not in user.roles:
            return False
        user.roles.remove(role)
        return self._store_user(user)

    def _add_role(self, request: Parsed) -> bool:
        if not request.name or request.name in self._roles:
            return False
        return self._store_role(MESSAGES["Role"](name=request.name))

    def _delete_role(self, request: Parsed) -> bool:
        if (self.is_enabled and request.name == ROOT) or request.name not in self._roles:
            return False
        del self._roles[request.name]
        for name in list(self._users):
            self._take_role(name, request.name)
        return True

    def _grant_permission(self, request: Parsed) -> bool:
        role, new = self._role(request.name), request.permission
        limit = limit_of(new.key, new.range_end)
        if role is None or not new.key or (limit is not None and limit <= new.key):
            return False
        # etcd looks only at the first permission with this key.
        first = next((each for each in role.permissions if each.key >= new.key), None)
        if first is not None and (first.key, first.range_end) == (new.key, new.range_end):
            first.kind = new.kind
        else:
            role.permissions.append(new)
            role.permissions.sort(key=lambda each: each.key)
        return self._store_role(role)

    def _revoke_permission(self, request: Parsed) -> bool:
        role, revoked = self._role(request.name), (request.key, request.range_end)
        if role is None:
            return False
        kept = [each for each in role.permissions if (each.key, each.range_end) != revoked]
        if len(kept) == len(role.permissions):
            return False
        return self._store_role(MESSAGES["Role"](name=role.name, permissions=kept))


def limit_of(key: bytes, end: bytes) -> bytes | None:
    """The first key after a range of a request; None if there is none."""
    return None if end == FROM_KEY else end or key + b"\0"


def password_hash(request: Parsed) -> bytes:
    """Before 3.5, the WAL has the password itself, and each member hashes it."""
    if request.hashed or not request.password:
        return base64.b64decode(request.hashed, validate=True)
    return hash_password(request.password)


def hash_password(password: bytes, cost: int = BCRYPT_COST) -> bytes:
    """Return a hash of a password, as etcd stores it."""
    import bcrypt

    return bcrypt.hashpw(password[:BCRYPT_LONGEST], bcrypt.gensalt(cost, b"2a"))


def is_hash_of(password: bytes, stored: bytes) -> bool:
    """Tell whether etcd would accept this password for a user with the `stored` hash."""
    import bcrypt

    try:
        return bcrypt.checkpw(password[:BCRYPT_LONGEST], stored)
    except ValueError:  # the user has no password, or its record is damaged
        return False
