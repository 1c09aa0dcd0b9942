"""Keeps the cluster file that `adopt` has printed, until a change records it as applied.

`adopt` cannot know where that file and its state will be. So the copy is in the user's own folder.
"""

import os
from contextlib import suppress
from pathlib import Path

from etcdpilot.files.atomic_writes import write_private
from etcdpilot.files.permissions import make_directory
from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.spec.users import ROOT
from etcdpilot.state.directory import StateFolder, state_home
from etcdpilot.state.user_passwords import kept_password, password_record, root_passwords

VARIABLES = ("ETCDPILOT_PASSWORD", "ETCDCTL_PASSWORD")


def path_of(name: str, cluster_id: str) -> Path:
    """Return the place of the copy for this cluster."""
    return state_home() / "adopted" / f"{name}-{cluster_id}.yaml"


def keep_adopted(name: str, cluster_id: str, text: str) -> None:
    """Keep the text that describes a cluster as it was found. Raise OSError if that fails."""
    path = path_of(name, cluster_id)
    make_directory(path.parent)
    write_private(path, text.encode())


def adopted_text(name: str, cluster_id: str) -> str | None:
    """Return what `adopt` has printed on this machine, or None."""
    with suppress(OSError, UnicodeDecodeError):
        return path_of(name, cluster_id).read_text()
    return None


def forget_adopted(name: str, cluster_id: str) -> None:
    """Delete the copy, because it no longer describes the cluster."""
    with suppress(OSError):
        path_of(name, cluster_id).unlink()


# The password with which etcdpilot logs in to an adopted cluster. `adopt` writes no state, so the
# first command takes it from the environment.


def given_password() -> str:
    return next(filter(None, map(os.environ.get, VARIABLES)), "")


def assume_password(state: StateFolder, user: str) -> None:
    """One that is kept stays: for root, `apply` would set the new one in the cluster."""
    if given_password() and not kept_password(state, user):
        state.assume(password_record(user), f"{given_password()}\n".encode())


def passwords_of(state: StateFolder, user: str) -> tuple[str, ...]:
    """Those to try, in this order."""
    kept = root_passwords(state) if user == ROOT else (kept_password(state, user),)
    return tuple(filter(None, dict.fromkeys((*kept, given_password()))))


def how_to_give_password(state: StateFolder, user: str) -> Remedy:
    if kept_password(state, user):
        file = state.root / password_record(user).name
        return Remedy(
            f"Write the password that {user} has in the cluster into {file}.", if_lost(user)
        )
    return Remedy(
        f"Export the password of {user}:",
        Command.shell("export ETCDPILOT_PASSWORD=…"),
        THEN_AGAIN,
        if_lost(user),
    )


def if_lost(user: str) -> Remedy:
    new = Remedy("If the password is lost, set a new one:", Command("recover password"))
    return new if user == ROOT else Remedy()
