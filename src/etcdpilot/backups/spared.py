"""Marks in a store the backups that have deleted keys. So every machine spares them, also one whose
state comes from an export."""

import json
from collections.abc import Iterable
from contextlib import suppress
from copy import replace

from etcdpilot.backups.catalogue import SPARED, StoredBackups, is_foreign
from etcdpilot.backups.store_interface import read_all
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.json_values import from_json, to_json
from etcdpilot.model.spec.backup_settings import FullerBackup


async def read_spared(stored: StoredBackups) -> list[FullerBackup]:
    """Read the marks of this cluster's backups. A damaged one still asks for a decision."""
    spared = []
    for store, alone in stored.by_store.items():
        for backup in alone.backups:
            if backup.name + SPARED not in alone.files or is_foreign(store, backup):
                continue
            fuller = FullerBackup(backup.name, backup.keys, "", 0)
            with suppress(ValueError, RecursionError, EtcdpilotError):
                mark = from_json(
                    FullerBackup, json.loads(await read_all(store, backup.name + SPARED))
                )
                fuller = replace(fuller, timeline=mark.timeline, emptied_at=mark.emptied_at)
            spared.append(fuller)
    return spared


async def mark_spared(stored: StoredBackups, deletions: Iterable[FullerBackup]) -> None:
    """Mark the backups of the open deletions, and no others. The next run repeats what fails."""
    undecided = {each.name: each for each in deletions if not each.is_accepted}
    for store, alone in stored.by_store.items():
        for backup in alone.backups:
            mark, fuller = backup.name + SPARED, undecided.get(backup.name)
            with suppress(EtcdpilotError):
                if fuller and mark not in alone.files:
                    await store.put(mark, json.dumps(to_json(fuller)).encode())
                elif not fuller and mark in alone.files and not is_foreign(store, backup):
                    await store.delete(mark)
