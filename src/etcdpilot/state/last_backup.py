"""Records the newest verified backup and known damage, so that `status` need not ask the store."""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from copy import replace

from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.spec.backup_settings import BackupMark, LastBackup
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import BACKUP_MARKS, DAMAGED_COPIES, FORMER, LAST_BACKUP

MOST_DAMAGED = 500  # a store that stays away adds one with each backup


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

    last = state.read(LAST_BACKUP)
    is_ahead = last and last.cluster_id == proved.cluster_id and last.revision > proved.revision
    if last and is_ahead and newest(last) == proved:  # a member lags, or writes are lost
        add_mark(state, BackupMark(last))
    state.amend(LAST_BACKUP, newest)


def marks_of(state: StateFolder, addresses: Collection[str] | None = None) -> list[BackupMark]:
    """List the backups to compare the cluster with.

    Without a cluster file, pass its `addresses`: unrelated clusters can have the same ID.
    """
    try:
        marks, last = list(state.read(BACKUP_MARKS)), state.read(LAST_BACKUP)
    except EtcdpilotError, OSError:
        return []
    if addresses is not None:
        return [each for each in marks if not set(each.addresses).isdisjoint(addresses)]
    if last and all(each.backup.name != last.name for each in marks):
        marks.append(BackupMark(last))
    former = {each.cluster_id for each in state.read(FORMER)}
    return [each for each in marks if each.backup.cluster_id not in former]


def add_mark(state: StateFolder, new: BackupMark) -> None:
    """Let a backup replace the earlier ones, except those with writes that it may lack."""

    def stays(mark: BackupMark) -> bool:
        is_ahead = mark.backup.revision > new.backup.revision
        is_needed = mark.missed_at is not None or is_ahead
        return is_needed and mark.backup.cluster_id == new.backup.cluster_id

    def with_new(marks: tuple[BackupMark, ...]) -> tuple[BackupMark, ...]:
        if any(each.backup.name == new.backup.name for each in marks):
            return marks
        return (*filter(stays, marks), new)

    with suppress(EtcdpilotError, OSError):  # that must not fail a backup
        state.amend(BACKUP_MARKS, with_new)


def note_marks(state: StateFolder, judged: Sequence[BackupMark]) -> None:
    """Note the results of a comparison, if this user may write the state."""
    with suppress(EtcdpilotError, OSError):
        known = marks_of(state)
        replace_marks(state, [each for each in judged if each not in known])


def accept_marks(state: StateFolder, missed: Sequence[BackupMark], revision: int) -> None:
    replace_marks(state, [replace(each, is_accepted=True, accepted_at=revision) for each in missed])


def replace_marks(state: StateFolder, changed: Sequence[BackupMark]) -> None:
    """A consent that was given meanwhile stays."""
    seen = {(each.backup.name, each.accepted_at) for each in changed}

    def merged(marks: tuple[BackupMark, ...]) -> tuple[BackupMark, ...]:
        accepted = (
            x for x in marks if x.is_accepted and (x.backup.name, x.accepted_at) not in seen
        )
        given = (each for each in changed if each.is_accepted)
        return tuple({x.backup.name: x for x in (*marks, *changed, *accepted, *given)}.values())

    if changed:
        state.amend(BACKUP_MARKS, merged)


def predates_restore(state: StateFolder) -> bool:
    """Tell whether the cluster was restored or recovered since its last backup."""
    last = state.read(LAST_BACKUP)
    return last is not None and any(x.cluster_id == last.cluster_id for x in state.read(FORMER))


def forget_backup(state: StateFolder, name: str) -> None:
    """Remove the record of a backup that is damaged or was deleted."""
    state.amend(LAST_BACKUP, lambda before: None if before and before.name == name else before)


def note_damage(state: StateFolder, findings: dict[str, str]) -> None:
    """Note what is wrong with the copies at these URLs. An empty text removes the entry."""

    def merged(before: Mapping[str, str]) -> Mapping[str, str]:
        damaged = [(url, fault) for url, fault in {**before, **findings}.items() if fault]
        # The first stays: a new store is filled from that backup on.
        return dict(damaged[:1] + damaged[1:][-MOST_DAMAGED:])

    if any(findings.values()) or state.read(DAMAGED_COPIES):
        state.amend(DAMAGED_COPIES, merged)


def noted_backups(state: StateFolder, url: str, prefix: str) -> set[str]:
    """Name what this machine expects in the store at `url`."""
    places = [each for each in state.read(DAMAGED_COPIES) if not each.endswith(".state")]
    if newest := state.read(LAST_BACKUP):
        places.append(newest.where.rpartition(".db")[0])
    return {x.removeprefix(f"{url}/") for x in places if x.startswith(f"{url}/{prefix}")}
