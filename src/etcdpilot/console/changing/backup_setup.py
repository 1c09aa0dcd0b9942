"""The first half of `upkeep install --store`: the key, the cluster file, and the first backup."""

import asyncio
import json
from pathlib import Path

from etcdpilot.console.changing.as_root import is_root_for_another, run_as_owner
from etcdpilot.console.changing.dialog import Terminal, confirm_steps
from etcdpilot.console.selecting.cluster_selection import selected_again
from etcdpilot.console.selecting.endpoint_selection import opened
from etcdpilot.console.selecting.invocation import Format, Invocation
from etcdpilot.console.shown_advice import say, warn
from etcdpilot.console.text import clean, mark
from etcdpilot.model.advice import Advice, Remedy
from etcdpilot.model.units import plural
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.upkeep.first_backup import FirstBackup, take_first_backup
from etcdpilot.workflows.upkeep.protection import (
    BackupSetup,
    ProtectionRequest,
    check_remotely,
    prepare,
    protect,
)
from etcdpilot.workflows.upkeep.recovery_key import RecoveryKey, members_with_access


def preview_backups(chosen: Cluster, protection: BackupSetup) -> Advice:
    asyncio.run(check_remotely(chosen, protection))
    return dry_run_text(protection, chosen.file)


def set_up_backups_as_owner(
    call: Invocation, chosen: Cluster, request: ProtectionRequest
) -> object:
    """Return the JSON document. After `sudo`, root has neither the SSH keys nor the user's home."""
    if not is_root_for_another(chosen.state):
        return set_up_backups(call, chosen, request)
    output = run_as_owner(chosen.state, "--only-backups", captures=not call.prints_text)
    return json.loads(output) if output else None


def set_up_backups(
    call: Invocation, chosen: Cluster, request: ProtectionRequest
) -> dict[str, object]:
    protection = prepare(chosen, request)
    asyncio.run(check_remotely(chosen, protection))
    asyncio.run(protect(chosen, protection, Terminal(confirm_steps(yes=True), Format.NOTHING)))
    if text := key_text(protection, chosen.file):
        say(text, err=not call.prints_text)
    warn(*members_with_access(chosen.wanted))

    first = asyncio.run(back_up(chosen, protection.key))
    say(backup_text(first), err=not call.prints_text)
    warn(*first.saved.warnings)
    return backup_document(protection, first)


async def back_up(chosen: Cluster, key: RecoveryKey) -> FirstBackup:
    """Read the cluster file again, so that the backup is made as the timer will make it."""
    cluster = selected_again(chosen)
    async with opened(cluster) as context:
        return await take_first_backup(context, cluster.wanted, key)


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
        f"Commit {file}. Move {key_file} to a safe place, apart from this machine, the members and the backup store.",
        "Whoever has it can read the backups and the CA keys. Without it, they are lost with this machine.",
    )
