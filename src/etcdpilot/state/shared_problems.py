"""Why a shared state cannot be used, and what to do about it."""

from enum import Enum
from pathlib import Path

from etcdpilot.model.advice import Advice, Command, Remedy, mention
from etcdpilot.model.errors import EtcdpilotError, SpecError
from etcdpilot.model.reports.shared_state_results import StateVersion
from etcdpilot.model.spec.shared_state_settings import KEYS_VARIABLE
from etcdpilot.model.store_errors import StateUnavailable
from etcdpilot.model.units import time_text

PULL = "If the repository has a newer cluster file, pull it."
REVERT = Remedy(
    "Put the newest intact version back. Best run this on the machine that made the last change:",
    Command("state revert"),
)


class StateFault(Enum):
    UNREACHABLE = "unreachable"
    EMPTY = "empty"
    NO_SIGNER = "no-signer"  # in the cluster file
    OTHER_KEYS = "other-keys"
    NEWER_FORMAT = "newer-format"
    DAMAGED = "damaged"
    NOT_SIGNED = "not-signed"
    ROLLED_BACK = "rolled-back"


class StateProblem(StateUnavailable):
    def __init__(self, fault: StateFault, what: str, *, why: str = "", remedy: Advice = "") -> None:
        super().__init__(what, why=why, remedy=remedy)
        self.fault = fault


def described(version: StateVersion) -> str:
    return f"version {version.number} ({version.command}, by {version.by}, {time_text(version.at)})"


def unreachable(error: EtcdpilotError) -> StateProblem:
    return StateProblem(
        StateFault.UNREACHABLE,
        "The state store cannot be used.",
        why=f"{error.what} {error.why}".strip(),
        remedy=error.advice,
    )


def empty(url: str, *, has_copy: bool) -> StateProblem:
    here = Remedy("fill it from this machine:", Command("state share"))
    elsewhere = Remedy(
        f"run {mention('state share')} on the machine that made the last change.",
        f"Otherwise, {mention('state take-over')} reads it from a backup.",
    )
    return StateProblem(
        StateFault.EMPTY,
        f"There is no state in {url}.",
        why="The cluster file has `state.signed-by`, so a state was shared before.",
        remedy=Remedy(
            "Check `state.store` in the cluster file, and that a directory there is mounted.",
            "If the state store is new or was emptied, " + (here if has_copy else elsewhere),
        ),
    )


def not_shared_yet(url: str) -> StateProblem:
    return StateProblem(
        StateFault.NO_SIGNER,
        f"The cluster file names the store {url}, but has no `state.signed-by`.",
        why=f"{mention('state share')} writes that line.",
        remedy=Remedy(PULL, "Otherwise, move the state there:", Command("state share")),
    )


def other_keys(url: str) -> StateProblem:
    return StateProblem(
        StateFault.OTHER_KEYS,
        f"No key in ${KEYS_VARIABLE} decrypts the state in {url}.",
        why="It is encrypted for other keys.",
        remedy=Remedy(
            "Add your public key to `state.encrypt-to`. Then somebody whose key decrypts it must run:",
            Command("state share"),
            "If it decrypts for nobody, the file was replaced.",
            REVERT,
        ),
    )


def newer_format(url: str) -> StateProblem:
    return StateProblem(
        StateFault.NEWER_FORMAT,
        f"A newer etcdpilot has written the state in {url}.",
        remedy="Upgrade etcdpilot on this machine.",
    )


def damaged(url: str, clause: str) -> StateProblem:
    why = f"{clause[:1].upper()}{clause[1:]}."
    return StateProblem(
        StateFault.DAMAGED, f"The state in {url} is damaged.", why=why, remedy=REVERT
    )


def not_signed(url: str) -> StateProblem:
    return StateProblem(
        StateFault.NOT_SIGNED,
        f"The state in {url} is not signed by the key in `state.signed-by`.",
        why="Somebody who can write to the state store may have put it there. Or it is from before a key was removed.",
        remedy=Remedy(PULL, "Otherwise, find out who can write to the state store.", REVERT),
    )


def rolled_back(
    url: str, stored: StateVersion, newer: StateVersion, copy: Path | None
) -> StateProblem:
    """`copy`: the last copy, if that is what has the newer version."""
    seen = "This machine has seen" if copy else "The state store also keeps"
    lacks = "later changes of it" if stored.run == newer.run else described(newer)
    accept = Remedy(
        "If the state in the store is the right one, set the copy on this machine aside:",
        Command.shell("mv {} {}", copy or "", f"{copy}.{newer.number}"),
    )
    return StateProblem(
        StateFault.ROLLED_BACK,
        f"The state in {url} was rolled back.",
        why=f"It is at {described(stored)}. {seen} {lacks}.",
        remedy=Remedy(REVERT, accept if copy and stored.number >= newer.number else ""),
    )


def keys_differ(url: str, removed: int) -> StateUnavailable:
    keys = "a key" if removed == 1 else f"{removed} keys"
    return StateUnavailable(
        f"The state in {url} is encrypted for {keys} that `state.encrypt-to` does not list.",
        why="New secrets would be readable with it."
        if removed == 1
        else "New secrets would be readable with them.",
        remedy=Remedy(
            PULL, "If you have removed a key, encrypt the state again:", Command("state share")
        ),
    )


def no_key(url: str) -> SpecError:
    return SpecError(
        f"The state in {url} is encrypted, and ${KEYS_VARIABLE} is not set.",
        remedy=Remedy(
            "Name the file with your private key. Its public key must be in `state.encrypt-to`:",
            Command.shell("export ETCDPILOT_DECRYPT_WITH=FILE"),
        ),
    )
