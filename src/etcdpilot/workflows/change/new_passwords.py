"""Implements `apply --new-password`, the only way to give an existing user a random password."""

from collections.abc import Sequence
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.model.errors import SpecError
from etcdpilot.model.sentences import quoted
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.users import ROOT, Login, UserSpec, operator_user
from etcdpilot.state.user_passwords import new_password, password_record

if TYPE_CHECKING:
    from etcdpilot.workflows.change.change_interface import Change, CurrentFile


def with_new_passwords(change: Change, names: Sequence[str]) -> Change:
    """Extend a change so that it gives these users new random passwords.

    It is as if their password files had been edited. These are written when the user has agreed.
    """

    async def edit(file: CurrentFile) -> str:
        """Generate the new passwords in memory, and return the cluster file's text unchanged."""
        users = [user_named(name, file.wanted) for name in names]
        for user in users:
            password = new_password(file.state, user)
            file.state.assume(password_record(user.name), f"{password}\n".encode())
        return file.text

    return replace(change, edit=edit)


def user_named(name: str, wanted: ClusterSpec) -> UserSpec:
    """Return the user of this name. Raises SpecError unless etcdpilot manages its password."""
    if wanted.auth is not None and name == ROOT:
        return operator_user(wanted.encrypted)
    user = wanted.auth.user(name) if wanted.auth else None
    if user is None or user.login is not Login.PASSWORD:
        raise SpecError(
            f"The cluster file has no user {quoted(name)} that logs in with a password.",
            remedy="List it below `auth.users`, with `login: password`.",
        )
    if user.password_file:
        raise SpecError(
            f"The password of {quoted(name)} is in its `password-file`, which etcdpilot does not change.",
            remedy="Write a new one into that file, and leave out --new-password.",
        )
    return user
