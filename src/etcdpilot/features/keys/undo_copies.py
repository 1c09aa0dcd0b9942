"""Keeps the keys that `kv undo` and `kv import` replace, and plans the way back from that file."""

from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.replaced_keys import ReplacedKeysWriter, collecting_replaced, read_replaced
from etcdpilot.console.shown_advice import warn
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.features.keys.arguments import KeyCluster
from etcdpilot.features.keys.past import has_cluster_file
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import WOULD_LOSE_WRITES
from etcdpilot.model.errors import EtcdpilotError, Refused
from etcdpilot.observing.probes.served_records import as_records
from etcdpilot.state.directory import root_without_file
from etcdpilot.workflows.keys.undo_writes import UndoPlan, header_for, plan_undo

NOT_SAVED = "The present keys cannot be saved, so the way back ends with etcd's next compaction."


def keyring_for(where: KeyCluster) -> Keyring:
    """Return the cluster's keys. A cluster file that only lies here may be that of another."""
    return where.finder.keyring() if where.call.file or has_cluster_file(where) else Keyring()


async def keep_replaced(
    plan: UndoPlan, where: KeyCluster, client: CoreClient, all_the_same: Command | None
) -> Path | None:
    """Save the present keys of a plan, as `save_replaced` does."""
    header = await header_for(client, plan.prefix)
    with collecting_replaced() as replaced:
        for reversal in plan.reversals:
            replaced.add(reversal.key, reversal.now)
        return save_replaced(replaced, where, header.cluster_id, all_the_same)


def save_replaced(
    replaced: ReplacedKeysWriter, where: KeyCluster, cluster_id: int, all_the_same: Command | None
) -> Path | None:
    """Save these keys in the cluster's state directory.

    A failure stops the command if values are at stake. Otherwise it returns None. `all_the_same`
    is the command that accepts their loss, or None if the user has done that.
    """
    try:
        keyring = keyring_for(where)
        root = keyring.state.root if keyring.state else root_without_file(as_hex(cluster_id))
        return replaced.save(root, keyring, datetime.now(UTC))
    except (EtcdpilotError, OSError) as error:
        why = error.summary if isinstance(error, EtcdpilotError) else f"{error}."
    report_unsaved(why, all_the_same if replaced.has_values else None)
    return None


def report_unsaved(why: str, all_the_same: Command | None) -> None:
    """Raise Refused, and advise that command. Without one, only warn."""
    if all_the_same is None:
        warn(f"{NOT_SAVED} {why}")
        return
    raise Refused(
        "The keys that this would replace cannot be saved, so nothing was written.",
        why=f"{why} Their values would be lost at etcd's next compaction.",
        remedy=Remedy(
            "Remove that cause, and try again. Or take a backup, and write without saving them:",
            all_the_same,
        ),
        code=WOULD_LOSE_WRITES,
    )


async def plan_way_back(
    path: Path, prefix: bytes, where: KeyCluster, client: CoreClient, options: Mapping[str, bool]
) -> UndoPlan:
    """Plan to give the keys in such a file their saved values. No other key changes."""
    saved = read_replaced(path, keyring_for(where))
    below = (saved[key] for key in sorted(saved) if key.startswith(prefix))
    earlier = as_records(each for each in below if each is not None)
    return await plan_undo(client, prefix, earlier, only_keys=saved, **options)
