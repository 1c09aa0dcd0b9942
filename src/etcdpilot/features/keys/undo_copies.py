"""Keeps the keys that `kv undo` replaces, and plans the way back from that file."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.replaced_keys import read_replaced, save_replaced
from etcdpilot.console.advice import warn
from etcdpilot.etcd.client import CoreClient
from etcdpilot.features.keys.arguments import KeyCluster
from etcdpilot.features.keys.past import has_cluster_file
from etcdpilot.features.keys.queries import each_of
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.state.directory import root_without_file
from etcdpilot.workflows.keys.undo import UndoPlan, plan_undo


def keyring_for(where: KeyCluster) -> Keyring:
    """Return the cluster's keys. A cluster file that only lies here may be that of another."""
    return where.finder.keyring() if where.call.file or has_cluster_file(where) else Keyring()


async def keep_replaced(plan: UndoPlan, where: KeyCluster, client: CoreClient) -> Path | None:
    """Save the present keys of a plan. If that fails, warn, and return None."""
    header = (await client.kv.range(plan.prefix, prefix=True, count_only=True)).header
    try:
        keyring = keyring_for(where)
        state = keyring.state
        root = state.root if state else root_without_file(as_hex(header.cluster_id))
        keys = {each.key: each.now for each in plan.reversals}
        return save_replaced(keys, root, keyring, datetime.now(UTC))
    except (EtcdpilotError, OSError) as error:
        why = error.what if isinstance(error, EtcdpilotError) else f"{error}."
    warn(
        f"The present keys cannot be saved, so the way back ends with etcd's next compaction. {why}"
    )
    return None


async def plan_way_back(
    path: Path, prefix: bytes, where: KeyCluster, client: CoreClient, options: Mapping[str, bool]
) -> UndoPlan:
    """Plan to give the keys in such a file their saved values. No other key changes."""
    saved = read_replaced(path, keyring_for(where))
    below = (saved[key] for key in sorted(saved) if key.startswith(prefix))
    earlier = each_of(tuple(each for each in below if each is not None))
    return await plan_undo(client, prefix, earlier, only_keys=saved, **options)
