"""Records the newest verified backup, so that `status` does not need to ask the store."""

from __future__ import annotations

from etcdpilot.model.spec.backups import LastBackup
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import LAST_BACKUP


def note_backup(state: StateFolder, proved: LastBackup) -> None:
    """Note a verified backup, unless a newer one is noted. A date in the future, from a wrong
    clock, does not count."""

    def newest(before: LastBackup | None) -> LastBackup:
        if before is None or before.name == proved.name:
            return proved
        return before if proved.taken_at < before.taken_at <= proved.proved_at else proved

    state.amend(LAST_BACKUP, newest)


def forget_backup(state: StateFolder, name: str) -> None:
    """Remove the record of a backup that is damaged or was deleted."""
    state.amend(LAST_BACKUP, lambda before: None if before and before.name == name else before)
