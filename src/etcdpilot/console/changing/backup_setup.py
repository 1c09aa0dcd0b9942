"""The first half of `upkeep install --store`: the key, the cluster file, and the first backup."""

import asyncio
import json

from etcdpilot.console.advice import say, warn
from etcdpilot.console.changing.as_root import is_root_for_another, run_as_owner
from etcdpilot.console.changing.dialog import Terminal, confirm_steps
from etcdpilot.console.results import protection as texts
from etcdpilot.console.selecting.cluster_selection import selected_again
from etcdpilot.console.selecting.endpoints import opened
from etcdpilot.console.selecting.invocation import Format, Invocation
from etcdpilot.model.advice import Advice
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
    return texts.dry_run_text(protection, chosen.file)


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
    if text := texts.key_text(protection, chosen.file):
        say(text, err=not call.prints_text)
    warn(*members_with_access(chosen.wanted))

    first = asyncio.run(back_up(chosen, protection.key))
    say(texts.backup_text(first), err=not call.prints_text)
    warn(*first.saved.warnings)
    return texts.backup_document(protection, first)


async def back_up(chosen: Cluster, key: RecoveryKey) -> FirstBackup:
    """Read the cluster file again, so that the backup is made as the timer will make it."""
    cluster = selected_again(chosen)
    async with opened(cluster) as context:
        return await take_first_backup(context, cluster.wanted, key)
