"""The passwords of etcd's users, and records about their logins.

etcd never returns a password. So a digest of the password that was last set is recorded, together
with the ID of the cluster: a restored cluster has a new ID, and the passwords of its backup.
"""

import hashlib
import os
from collections.abc import Iterator
from contextlib import suppress
from copy import replace
from pathlib import Path

from etcdpilot.files.permissions import require_private, require_trusted
from etcdpilot.files.user_files import read_password
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.users import (
    ROOT,
    AuthSpec,
    Login,
    UnusablePassword,
    UserSpec,
    operator_user,
    password_file_name,
)
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.record_types import Record
from etcdpilot.state.records import LOGINS, PASSWORDS, ROOT_PASSWORDS

NO_PASSWORD = ""
MOST_KEPT = 10  # etcd needs a tenth of a second to refuse each


def password_record(user: str) -> Record[bytes | None]:
    return PASSWORDS[password_file_name(user)]


def password_path(root: Path, user: UserSpec) -> Path:
    return Path(user.password_file or root / password_record(user.name).name)


def password_of(state: StateFolder, user: UserSpec) -> str | None:
    """None if there is no file yet. SpecError if it cannot be read or is empty."""
    if user.login is Login.CERTIFICATE and user.name != ROOT:
        return NO_PASSWORD
    path = password_path(state.root, user)
    if user.password_file and not os.path.exists(path):  # noqa: PTH110  # never raises with the path
        return None
    try:
        with suppress(FileNotFoundError):
            require_private(path, f"the password of {user.name}")
        if user.password_file:
            found = read_password(path)
        elif (text := state.read(password_record(user.name))) is not None:
            found = text.decode().rstrip("\r\n")
        else:
            return None
    except (OSError, UnicodeDecodeError) as error:
        raise SpecError(f"The password of {user.name} cannot be read.", why=f"{error}.") from None
    if not found:
        raise SpecError(
            f"The password of {user.name} is empty.", remedy=f"Write one into {path}, in one line."
        )
    return found


def usable_password(state: StateFolder, user: UserSpec) -> str | None:
    """Return the user's password, or None if its file is missing or cannot be used.

    For code that can do without it: an existing user then keeps its password.
    """
    try:
        return password_of(state, user)
    except SpecError:
        return None


def unusable_passwords(state: StateFolder, auth: AuthSpec) -> Iterator[UnusablePassword]:
    """Yield the users whose password can neither be read nor be made up."""
    for user in (operator_user(encrypted=True), *auth.users):
        try:
            require_password_file(state, user)
        except SpecError as error:
            yield UnusablePassword(user.name, error.summary, error.advice)


def require_password_file(state: StateFolder, user: UserSpec) -> None:
    """Raise SpecError if the user's file cannot be used, or its `password-file` is missing."""
    if password_of(state, user) is None and user.password_file:
        raise SpecError(
            f"The password of {user.name} is missing.",
            remedy="Write it into the file that its `password-file` names, in one line.",
        )


def provide_password(state: LockedState, user: UserSpec) -> str:
    """Its password, which is created if etcdpilot keeps it and there is none."""
    require_password_file(state, user)
    found = password_of(state, user)
    if found is not None:
        return found
    created = new_password(state, user)
    state.write(password_record(user.name), f"{created}\n".encode())
    return created


def new_password(state: StateFolder, user: UserSpec) -> str:
    import secrets  # `status` does not need it

    require_trusted(password_path(state.root, user).parent, "The directory of passwords")
    return secrets.token_urlsafe(24)


def root_passwords(state: StateFolder) -> tuple[str, ...]:
    """Those that root may have in the cluster: the last one that worked, the one in its file, which
    the user may have edited, and earlier ones, which a restore brings back. Empty before etcdpilot
    has enabled authentication."""
    kept = state.read(ROOT_PASSWORDS)
    return tuple(filter(None, dict.fromkeys((*kept[:1], kept_password(state, ROOT), *kept[1:]))))


def kept_password(state: StateFolder, user: str) -> str:
    return (state.read(password_record(user)) or b"").decode(errors="replace").rstrip("\r\n")


def keep_root_password(state: LockedState, password: str, *, works: bool) -> None:
    """Without `works`, it is about to be set, and the present one stays the first."""
    before = state.read(ROOT_PASSWORDS)
    kept = tuple(dict.fromkeys((*before[: 0 if works else 1], password, *before)))[:MOST_KEPT]
    if password and kept != before:
        state.write(ROOT_PASSWORDS, kept)


def digest_of(cluster_id: str, password: str) -> str:
    return hashlib.sha256(f"{cluster_id}\n{password}".encode()).hexdigest()


def note_login(state: LockedState, user: str, digest: str) -> None:
    """An empty digest removes the record."""
    logins = state.read(LOGINS)
    digests = {name: each for name, each in (logins.digests | {user: digest}).items() if each}
    state.write(LOGINS, replace(logins, digests=digests))


def note_checked(state: LockedState, *, checked: bool) -> None:
    """Whether the access of all programs was checked after authentication was enabled."""
    state.write(LOGINS, replace(state.read(LOGINS), checks={"due": not checked}))
