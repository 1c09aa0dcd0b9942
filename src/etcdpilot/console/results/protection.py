"""Says what `upkeep install` does for the store, the recovery key and the first backup."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.console.text import clean, mark
from etcdpilot.model.advice import Advice, Remedy
from etcdpilot.model.units import plural

if TYPE_CHECKING:
    from etcdpilot.workflows.upkeep.first_backup import FirstBackup
    from etcdpilot.workflows.upkeep.protection import BackupSetup


def dry_run_text(protection: BackupSetup, file: Path) -> Advice:
    key, keys = protection.key, protection.changed
    lines = []
    if key.file is not None:
        making = "write a new recovery key to" if key.is_new else "use the recovery key in"
        lines.append(f"Would {making} {key.file}.")
    if keys:
        lines.append(f"Would set {', '.join(keys)} below `backup` in {file}.")
    lines.append(f"Would save an encrypted backup to {protection.backup.store}, and test it.")
    return Remedy(*lines)


def key_text(protection: BackupSetup, file: Path) -> Advice:
    key, keys = protection.key, protection.changed
    lines = []
    if key.file is not None:
        made = "has the new recovery key" if key.is_new else "has a key already, which is used"
        lines.append(f"{mark(True)} {key.file} {made}")
    if keys:
        lines.append(f"{mark(True)} {file} has new settings below `backup`: {', '.join(keys)}")
    if protection.former_store:
        lines.append(f"  Earlier backups stay as they are in {protection.former_store}")
    return Remedy(*lines)


def backup_text(first: FirstBackup) -> Advice:
    manifest = first.saved.manifest
    contents = plural(manifest.keys, "key") + (" and the state" if first.has_state else "")
    lines = [f"{mark(True)} {clean(first.saved.where)}", f"  {contents}, encrypted and signed"]
    if first.drilled is None:
        lines.append("! It was not restored as a test: no key on this machine decrypts it.")
    else:
        etcd = first.drilled.etcd
        lines.append(f"{mark(True)} It was restored as a test with etcd {etcd}, with all its keys")
    return Remedy(*lines)


def backup_document(protection: BackupSetup, first: FirstBackup) -> dict[str, object]:
    return {
        "store": protection.backup.store,
        "public_key": protection.key.public,
        "private_key_file": protection.key.file,
        "backup": first.saved.manifest.name,
        "drilled": first.drilled is not None,
    }


def closing_text(key_file: Path | None, file: Path) -> Advice:
    """Say what only the user can do."""
    if key_file is None:
        return f"Commit {file}."
    return Remedy(
        f"Commit {file}. Move {key_file} to a safe place, apart from this machine, the members and the store.",
        "Whoever has it can read the backups and the CA keys. Without it, they are lost with this machine.",
    )
