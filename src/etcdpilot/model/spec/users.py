"""Users and roles of etcd's access control: as the cluster file lists them under `auth`, and as the
cluster has them."""

import hashlib
from enum import Enum
from urllib.parse import quote

from msgspec import Struct

from etcdpilot.model.advice import Advice
from etcdpilot.model.etcd.answers import Access
from etcdpilot.model.sentences import quoted

ROOT = "root"  # the user and the role that may do everything; etcdpilot itself uses it
OPEN_END = b"\0"  # as the end of a range: all keys from its beginning on
UNKNOWN_PASSWORD = "(not created yet)"  # differs from what any program has in its settings


class Login(Enum):
    """How a user proves who it is: with a certificate whose common name is its name, or with a
    password."""

    CERTIFICATE = "certificate"
    PASSWORD = "password"


class Grant(Struct, frozen=True):
    """Access to `key`, or to the keys from `key` up to `end`, as in `Permission`."""

    access: Access
    key: str
    end: str = ""

    @property
    def keys(self) -> tuple[str, str]:
        return self.key, self.end

    def covers(self, other: Grant) -> bool:
        """Tell whether this grant permits all that the other one does."""
        if self.access not in (Access.READWRITE, other.access):
            return False
        if not self.end:
            return self.keys == other.keys
        key, end, other_key, other_end = (
            part.encode(errors="surrogateescape") for part in (*self.keys, *other.keys)
        )
        if end == OPEN_END:
            return key <= other_key
        return key <= other_key < end and other_end != OPEN_END and other_end <= end

    @property
    def where(self) -> str:
        if not self.end:
            return quoted(self.key)
        if self.keys == ("\0", "\0"):
            return "all keys"
        if self.end == self.key[:-1] + chr(ord(self.key[-1:] or "\0") + 1):
            return quoted(f"{self.key}*")
        if self.end == "\0":
            return f"{quoted(self.key)} …"
        return f"{quoted(self.key)} … {quoted(self.end)}"

    def __str__(self) -> str:
        does = "read and write" if self.access is Access.READWRITE else self.access.value
        return f"{does} {self.where}"


class RoleSpec(Struct, frozen=True):
    name: str
    grants: tuple[Grant, ...]


class UserSpec(Struct, frozen=True):
    """`password_file`: on this machine. If it is empty, etcdpilot creates a password and keeps it
    in the state directory."""

    name: str
    roles: tuple[str, ...]
    login: Login
    password_file: str = ""


class UnusablePassword(Struct, frozen=True):
    """Says why the file with a user's password cannot be used on this machine."""

    user: str
    problem: str
    remedy: Advice


def password_file_name(user: str) -> str:
    """Names of users may contain a slash. On macOS, `Root` and `root` are the same file, so names
    with capital letters end with their digest."""
    own = quote(user, safe=" ,+@:").replace(".", "%2E")
    return own if own == own.lower() else f"{own}-{hashlib.sha256(user.encode()).hexdigest()[:8]}"


def operator_user(encrypted: bool) -> UserSpec:
    """The user of etcdpilot itself. It has a password too, in case a certificate is not enough."""
    return UserSpec(ROOT, (ROOT,), Login.CERTIFICATE if encrypted else Login.PASSWORD)


class AuthSpec(Struct, frozen=True):
    """All users and roles except `root`."""

    enabled: bool
    roles: tuple[RoleSpec, ...]
    users: tuple[UserSpec, ...]

    def user(self, name: str) -> UserSpec | None:
        return next((user for user in self.users if user.name == name), None)


class AuthObservation(Struct, frozen=True):
    """Users and roles of the cluster.

    `known`: whether etcdpilot has changed them before.

    `checked`: whether the access of programs was checked after authentication was enabled.

    `logins_due`: users whose login must be set again, because the password has changed or the
    cluster was restored. `programs`: those that used each user after the last change.

    `unknown_passwords`: users that exist, and whose password this machine does not have. It stays.

    `old_passwords`: those of `logins_due` that may have another password now.
    """

    enabled: bool = False
    roles: tuple[RoleSpec, ...] = ()
    users: tuple[tuple[str, tuple[str, ...]], ...] = ()  # name, roles
    logins_due: tuple[str, ...] = ()
    programs: tuple[tuple[str, tuple[str, ...]], ...] = ()
    checked: bool = True
    known: bool = True
    unknown_passwords: tuple[str, ...] = ()
    old_passwords: tuple[str, ...] = ()
