"""Records the newest verified backup and known damage, so that `status` need not ask the store."""

from __future__ import annotations

from etcdpilot.model.spec.backups import LastBackup
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import DAMAGED_COPIES, FORMER, LAST_BACKUP


def note_backup(state: StateFolder, proved: LastBackup) -> None:
    """Note a verified backup, unless a newer one is noted. A date in the future, from a wrong
    clock, does not count."""
    former = {each.cluster_id for each in state.read(FORMER)}

    def newest(before: LastBackup | None) -> LastBackup:
        if before is None or before.name == proved.name:
            return proved
        if (before.cluster_id in former) != (proved.cluster_id in former):
            return before if proved.cluster_id in former else proved
        return before if proved.taken_at < before.taken_at <= proved.proved_at else proved

    state.amend(LAST_BACKUP, newest)


def predates_restore(state: StateFolder) -> bool:
    """Tell whether the cluster was restored or recovered since its last backup."""
    last = state.read(LAST_BACKUP)
    return last is not None and any(x.cluster_id == last.cluster_id for x in state.read(FORMER))


def forget_backup(state: StateFolder, name: str) -> None:
    """Remove the record of a backup that is damaged or was deleted."""
    state.amend(LAST_BACKUP, lambda before: None if before and before.name == name else before)


def note_damage(state: StateFolder, findings: dict[str, str]) -> None:
    """Note what is wrong with the copies at these URLs. An empty text removes the entry."""
    if any(findings.values()) or state.read(DAMAGED_COPIES):
        state.amend(DAMAGED_COPIES, lambda old: {x: y for x, y in {**old, **findings}.items() if y})


def noted_backups(state: StateFolder, url: str, prefix: str) -> set[str]:
    """Name what this machine expects in the store at `url`."""
    places = [each for each in state.read(DAMAGED_COPIES) if not each.endswith(".state")]
    if newest := state.read(LAST_BACKUP):
        places.append(newest.where.rpartition(".db")[0])
    return {x.removeprefix(f"{url}/") for x in places if x.startswith(f"{url}/{prefix}")}
