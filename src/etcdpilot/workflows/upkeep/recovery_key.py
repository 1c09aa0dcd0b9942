"""Chooses the recovery key for `upkeep install`, and checks the place of its private half."""

import os
import socket
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.files.misplaced_secrets import require_path
from etcdpilot.files.permissions import require_private, user_name
from etcdpilot.files.secret_files import keep_out_of_git
from etcdpilot.files.user_files import read_text
from etcdpilot.libs.envelope.age_keys import public_key_of
from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import DECRYPTION_KEY
from etcdpilot.model.spec.backup_settings import BackupSpec
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.state.sealed_copy import new_key
from etcdpilot.workflows.context.timer_folders import store_folders
from etcdpilot.workflows.state.state_copies import write_for_user, writing_for_user

OTHER_PLACE = "Choose another file for --recovery-key."


@dataclass(frozen=True, slots=True)
class RecoveryKey:
    """Without a `file`, it is the key of the cluster file, whose private half is elsewhere."""

    public: str
    file: Path | None = None
    private: str = field(default="", repr=False)
    is_new: bool = False  # it is only in memory so far

    def write(self) -> None:
        if self.file is None:
            return
        if self.is_new:
            write_for_user(self.file, self.private.encode())
        else:
            with writing_for_user(self.file):
                keep_out_of_git(self.file)


def choose_key(file: Path | None, backup: BackupSpec, cluster_file: Path) -> RecoveryKey:
    """Take the key that is in `file`, or make one in memory.

    Raises SpecError if that would replace the recovery key of the cluster file.
    """
    is_in_use = backup.recovery_key in backup.keys.encrypt_to
    if file is None and is_in_use:
        return RecoveryKey(backup.recovery_key)
    if file is None:
        raise SpecError(
            "--recovery-key is missing.",
            why="Backups are encrypted only for a key that you were handed.",
            remedy="Add --recovery-key FILE. "
            + (
                "Name the file with the private half of `backup.recovery-key`."
                if backup.recovery_key
                else "A new private key is written to that file."
            ),
        )
    require_path(str(file), "--recovery-key")
    key = existing_key(file) if os.path.lexists(file) else key_for(file)
    if backup.recovery_key not in ("", key.public):
        keeping = "leave out --recovery-key" if is_in_use else "name the file with its private half"
        raise SpecError(
            f"{cluster_file} has a recovery key already, and {file} does not hold it.",
            remedy=f"To keep that key, {keeping}.\n"
            "To replace it, delete it from `backup.recovery-key` and `backup.encrypt-to`, and run this again. "
            "Earlier backups still need the old private key.",
        )
    return key


def key_for(file: Path) -> RecoveryKey:
    if not file.parent.is_dir():
        creating = Command.shell("mkdir -p {}", file.parent)
        raise SpecError(
            f"{file} cannot be written: there is no directory {file.parent}.",
            remedy=Remedy("Create it:", creating, THEN_AGAIN),
        )
    if not os.access(file.parent, os.W_OK | os.X_OK):
        raise SpecError(
            f"{file} cannot be written.",
            why=f"This user may not write to {file.parent.absolute()}.",
            remedy=OTHER_PLACE,
        )
    private, public = new_key()
    return RecoveryKey(public, file, private, is_new=True)


def existing_key(file: Path) -> RecoveryKey:
    """Read the key of an interrupted run, or of `state new-key`."""
    try:
        private = read_text(file, DECRYPTION_KEY) if file.is_file() else ""
        public = public_key_of(private)
    except ValueError, SpecError:
        raise SpecError(
            f"{file} is already there, and no private key of age can be read from it.",
            why="It is never overwritten.",
            remedy=OTHER_PLACE,
        ) from None
    require_private(file, "the recovery key")
    return RecoveryKey(public, file, private)


def require_safe_place(key: RecoveryKey, wanted: ClusterSpec, root: Path) -> None:
    """Raise SpecError if the private key would lie beside what it decrypts, or what it replaces."""
    if key.file is None:
        return
    place = key.file.resolve()
    if place.is_relative_to(root.resolve()):
        why = "The key is for the day when that directory is lost."
        raise SpecError(f"{key.file} is in the state directory.", why=why, remedy=OTHER_PLACE)
    for folder in store_folders(wanted, root):
        if place.is_relative_to(Path(folder).resolve()):
            why = "Whoever can read the store could then decrypt the backups, and the CA keys."
            raise SpecError(f"{key.file} is in the store {folder}.", why=why, remedy=OTHER_PLACE)


def members_with_access(wanted: ClusterSpec) -> Iterator[str]:
    """Warn of each member on this machine whose user can read the private files of this user.

    By default, a member has a user of its own. Local clusters and kubeadm have no such separation.
    """
    if not wanted.abilities.installs_as_root or wanted.abilities.follows_manager:
        return
    for member in wanted.members:
        user = member.service.user
        if user in ("root", user_name(os.geteuid())) and is_this_machine(member.host):
            yield (
                f"{member.name} runs on this machine as {user}, so it can read the recovery key and the state "
                "directory. Manage the cluster from another machine, or give the member a user of its own."
            )


def is_this_machine(host: str) -> bool:
    """Tell whether a name or an address is one of this machine. It sends nothing there."""
    with suppress(OSError):
        for family, kind, _, _, address in socket.getaddrinfo(host, 0, type=socket.SOCK_DGRAM):
            with suppress(OSError), socket.socket(family, kind) as trial:
                trial.bind(address)
                return True
    return False
