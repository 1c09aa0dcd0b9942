"""Gives a cluster a backup store and a recovery key, and writes both into its cluster file.

The order lets the same command finish the job after an interruption. The private key is written
first, and a later run takes it from its file. So the cluster file never names a key that the user
was not handed.
"""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from msgspec import Struct, field

from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.store_interface import files_in
from etcdpilot.clusterfile.edit import set_backup, set_value
from etcdpilot.clusterfile.loaded import FilePlace
from etcdpilot.files.sudo import existing_part
from etcdpilot.files.user_files import folder_of
from etcdpilot.libs.yaml_text import read_document
from etcdpilot.libs.yaml_words import Setting
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.backup_settings import BackupSpec
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.observing.clock import SystemClock
from etcdpilot.planning.checks.general_checks import NOTHING_TO_DO, plan_of
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.lock import locked
from etcdpilot.workflows.backup.backup_schedule import edit_file
from etcdpilot.workflows.change import planning_input
from etcdpilot.workflows.change.change_interface import Change, CurrentFile, Dialog, Goal
from etcdpilot.workflows.change.execute import execute, preview
from etcdpilot.workflows.change.plan_loop import require_no_refusals
from etcdpilot.workflows.context.backup_stores import single_store
from etcdpilot.workflows.context.cluster import Cluster, require_records
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.cluster_file import interpret
from etcdpilot.workflows.upkeep.recovery_key import RecoveryKey, choose_key, require_safe_place
from etcdpilot.workflows.upkeep.run_access import write_to_stores

COMMAND = "upkeep install"
FILE_KEYS = ("credentials-file", "ca-file")
ACCESS_KEYS = ("endpoint", "region", "account", "secret", *FILE_KEYS)


class ProtectionRequest(Struct, frozen=True):
    """Holds the options as they were typed. `access` has keys of the section `backup`."""

    store: str = ""
    key_file: Path | None = None
    access: Mapping[str, str] = field(default_factory=dict)

    @property
    def is_empty(self) -> bool:
        return not (self.store or self.key_file or self.access)

    def added_to(self, command: Command) -> Command:
        command = command.option("--store", self.store).option("--recovery-key", self.key_file)
        for name, value in self.access.items():
            command = command.option(f"--{name}", value)
        return command


class BackupSetup(Struct, frozen=True):
    """Holds a request that has passed the checks, and the cluster as it will be."""

    key: RecoveryKey
    store: Mapping[str, Setting | None]  # keys of the section `backup`; None removes one
    wanted: ClusterSpec
    changed: tuple[str, ...]  # the keys of that section that get another value
    former_store: str  # where earlier backups stay; empty if that is the same store

    @property
    def backup(self) -> BackupSpec:
        assert self.wanted.backup is not None
        return self.wanted.backup


def prepare(chosen: Cluster, request: ProtectionRequest) -> BackupSetup:
    """Check all that needs neither the hosts nor the store. Writes nothing."""
    require_records(chosen, "No backups can be taken yet.")
    before = chosen.wanted.backup or BackupSpec("")
    if not request.store and not before.store:
        raise SpecError(
            "The backups have no store that outlives this machine.",
            remedy=Remedy(
                "Name a bucket, or a directory that is mounted from another machine:",
                request.added_to(Command("upkeep install --store URL", again=True)),
            ),
        )
    key = choose_key(request.key_file, before, chosen.file)
    store = store_settings(request, before.store, folder_of(chosen.file))
    assert chosen.wanted.file is not None
    place = FilePlace(str(chosen.file), str(folder_of(chosen.file)))
    text = with_protection(chosen.wanted.file.text, place, before, store, key.public, "")
    wanted, _ = interpret(text, chosen.file)
    require_safe_place(key, wanted, chosen.state)
    new_url = single_store(wanted, chosen.state).url  # this reads its credentials
    former = before.store.rstrip("/") or default_store(chosen.state)
    changed = changed_keys(chosen.wanted.file.text, text)
    signer = Keyring.of(wanted, StateFolder(chosen.state)).signing_key()
    if signer is None or signer.public not in before.keys.signed_by:
        changed += ("signed-by",)
    return BackupSetup(key, store, wanted, changed, "" if former == new_url else former)


def changed_keys(text: str, edited: str) -> tuple[str, ...]:
    before, after = backup_section(text), backup_section(edited)
    return tuple(key for key in after | before if before.get(key) != after.get(key))


def backup_section(text: str) -> dict[str, Any]:
    return read_document(text).get("backup") or {}


def require_writable_store(protection: BackupSetup, *, root_creates: bool) -> None:
    """Raise SpecError if the store is a directory that this user can neither use nor create."""
    store = protection.backup.stores[0]
    if store.is_remote:
        return
    folder = Path(store.store.removeprefix("file://"))
    there = existing_part(folder)
    if not there.is_dir():
        raise SpecError(f"{folder} cannot be a store: {there} is not a directory.")
    if os.access(there, os.W_OK | os.X_OK) or (root_creates and there != folder):
        return
    creating = Command.shell("sudo install -d -m 700 -o {} {}", os.geteuid(), folder)
    raise SpecError(
        f"This user cannot write to {there}.",
        remedy=Remedy("Choose another store, or give this one to the user:", creating),
    )


def default_store(root: Path) -> str:
    """Return the directory for backups in the state directory, if it has any."""
    folder = StateFolder(root).backups
    return str(folder) if any(folder.glob("*/*")) else ""


def store_settings(
    request: ProtectionRequest, present: str, folder: Path
) -> dict[str, Setting | None]:
    """Translate the options for a cluster file in `folder`.

    The endpoint and the credentials of the `present` store are not used for another one.
    """
    settings: dict[str, Setting | None] = {}
    if store := request.store:
        if "://" not in store:
            store = os.path.abspath(Path(store).expanduser())  # noqa: PTH100  # keeps links
        if present.removeprefix("file://").rstrip("/") != store.removeprefix("file://").rstrip("/"):
            settings = {"store": store} | dict.fromkeys(ACCESS_KEYS if present else ())
    for name, value in request.access.items():
        settings[name] = path_from(folder, value) if name in FILE_KEYS else value
    return settings


def path_from(folder: Path, typed: str) -> str:
    """Spell a path so that it works in every clone of the cluster file's `folder`."""
    path = Path(typed).expanduser()
    path = folder_of(path) / path.name
    return str(path.relative_to(folder) if path.is_relative_to(folder) else path)


def with_protection(
    text: str,
    place: FilePlace,
    before: BackupSpec,
    store: Mapping[str, Setting | None],
    recovery_key: str,
    signer: str,
) -> str:
    """Return the cluster file with the store and the keys. Keys that it lists already stay."""
    for name, value in store.items():
        if value is None and name in backup_section(text):
            text = set_value(text, ("backup", name), None, place)
    settings = {name: value for name, value in store.items() if value is not None}
    if before.recovery_key != recovery_key:
        settings["recovery-key"] = recovery_key
    if recovery_key not in before.keys.encrypt_to:
        settings["encrypt-to"] = (*listed_keys(text, "encrypt-to"), recovery_key)
    if signer and signer not in before.keys.signed_by:
        settings["signed-by"] = (*listed_keys(text, "signed-by"), signer)
    return set_backup(text, settings, place) if settings else text


def listed_keys(text: str, name: str) -> tuple[str, ...]:
    """Return public keys as the file has them, with the comments that say whose they are."""
    keys = backup_section(text).get(name) or ()
    return (keys,) if isinstance(keys, str) else tuple(keys)


async def check_remotely(chosen: Cluster, protection: BackupSetup) -> None:
    """Raise what the edit would be refused for, or why the store cannot be read. Writes nothing."""
    await files_in(single_store(protection.wanted, chosen.state), f"{chosen.wanted.name}/")
    if chosen.wanted.has_hosts:
        require_no_refusals(await preview(chosen, editing(protection, "")))


async def protect(chosen: Cluster, protection: BackupSetup, dialog: Dialog) -> None:
    """Try the store, and then write the key and the cluster file.

    The hosts record the edit, so that an older cluster file cannot take the encryption back.
    """
    await write_to_stores(protection.wanted, chosen.state)
    protection.key.write()
    signer = Keyring.of(protection.wanted, StateFolder(chosen.state)).sealing().signer
    assert signer is not None
    change = editing(protection, signer.public)
    if chosen.wanted.has_hosts:
        await execute(chosen, change, dialog)
        return
    assert change.edit is not None
    with locked(StateFolder(chosen.state), COMMAND, SystemClock().now()) as state:
        await edit_file(chosen.file, state, change.edit)


def editing(protection: BackupSetup, signer: str) -> Change:
    """Describe the edit of the cluster file. It needs no step, and applies no pending edit."""

    async def edit(file: CurrentFile) -> str:
        before = file.wanted.backup or BackupSpec("")
        public = protection.key.public
        return with_protection(file.text, file.place, before, protection.store, public, signer)

    return Change(COMMAND, no_steps, edit, goal=Goal.RECORD_FILE)


async def no_steps(context: ClusterContext) -> Plan:
    return plan_of(await planning_input.look(context), without=NOTHING_TO_DO)
