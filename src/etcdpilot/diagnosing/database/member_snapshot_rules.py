"""Judges the snapshots that members take on their hosts, and whether any copy is elsewhere."""

from collections.abc import Iterator
from datetime import timedelta

from etcdpilot.diagnosing.cluster_state import CLUSTER, quorum_of
from etcdpilot.diagnosing.thresholds import OLDEST_BACKUP
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import (
    HOST_BACKUP_FAILED,
    NO_COPY_OFF_HOSTS,
    NO_RECENT_BACKUP,
    NO_USABLE_SNAPSHOT,
    SNAPSHOT_SKIPPED,
)
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.member_snapshots import (
    MemberSnapshot,
    RunOutcome,
    SnapshotFolder,
    SnapshotOrigin,
)
from etcdpilot.model.units import roughly, time_text

SET_UP_STORE = Remedy(
    "Take regular backups to a store, encrypted for a new key that this writes to FILE:",
    Command("upkeep install --store URL --recovery-key FILE"),
)


def folders_of(evidence: ClusterEvidence) -> list[SnapshotFolder]:
    """List the folders that were read, of the members that are meant to take snapshots."""
    folders = evidence.snapshots.folders if evidence.snapshots else ()
    return [each for each in folders if each.every and not each.unread]


def age_of(snapshot: MemberSnapshot, evidence: ClusterEvidence) -> timedelta:
    return max(evidence.now - snapshot.taken_at, timedelta(0))


def is_overdue(snapshot: MemberSnapshot, evidence: ClusterEvidence) -> bool:
    """Tell whether it is older than twice the interval of the timers. Without any, a week."""
    limits = [2 * each.every for each in folders_of(evidence) if each.every]
    return age_of(snapshot, evidence) > max(limits, default=OLDEST_BACKUP)


def has_ended(folder: SnapshotFolder, outcome: RunOutcome) -> bool:
    return folder.last_run is not None and folder.last_run.outcome is outcome


def only_on_hosts(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Warn if nothing takes backups to a store, unless somebody has saved one lately."""
    backups = evidence.backups
    if not (backups and backups.stay_on_hosts and evidence.snapshots):
        return
    if backups.age is None:
        what = "No copy of the data is off the members' hosts."
    elif backups.age > OLDEST_BACKUP:
        what = f"The newest copy off the members' hosts is {roughly(backups.age)} old."
    else:
        return
    why = "The members take no snapshots either."
    if any(each.every for each in evidence.snapshots.folders):
        why = "The members' own snapshots are lost together with their hosts."
    yield Finding.warning(NO_COPY_OFF_HOSTS, CLUSTER, what, why, SET_UP_STORE)


def no_recent_copy(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report that the members' snapshots are all old, if the cluster relies on them alone."""
    backups = evidence.backups
    if not (backups and backups.stay_on_hosts and evidence.snapshots):
        return
    snapshots = [each for folder in folders_of(evidence) for each in folder.snapshots]
    if evidence.snapshots.unread or not snapshots or not quorum_of(evidence).is_complete:
        return
    age = min(age_of(each, evidence) for each in snapshots)
    has_newer_backup = backups.age is not None and backups.age < min(age, OLDEST_BACKUP)
    if all(is_overdue(each, evidence) for each in snapshots) and not has_newer_backup:
        what = f"The members' newest snapshot is {roughly(age)} old."
        why = "What was written after it cannot be restored."
        save = "Take a backup now: " + Command("backup save")
        yield Finding.error(NO_RECENT_BACKUP, CLUSTER, what, why, save)


def skipped_snapshots(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report each member whose timer found no room at its last run."""
    for folder in folders_of(evidence):
        if (run := folder.last_run) and run.outcome is RunOutcome.SKIPPED:
            yield Finding.warning(
                SNAPSHOT_SKIPPED,
                folder.member,
                "Its last snapshot was skipped for lack of disk space.",
                f"At {time_text(run.at)}, in {folder.place}: {run.text}",
                Remedy(
                    "Free some space, or name a larger disk in `backup.on-members.directory`. "
                    "Then, on the host:",
                    Command.shell("systemctl start {}", folder.unit),
                ),
            )


def failed_snapshots(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report each member whose last run has failed.

    For systemd a skipped run has failed too. So it is an error only if the host says otherwise.
    """
    folders = {each.member: each for each in folders_of(evidence)}
    units = {name: x.failed_backup for name, x in evidence.reached_hosts.items()}
    if not evidence.managed and quorum_of(evidence).holds:
        units = {name: x.unit for name, x in folders.items() if has_ended(x, RunOutcome.FAILED)}
    for name, unit in units.items():
        folder = folders.get(name)
        if not unit or (folder and has_ended(folder, RunOutcome.SKIPPED)):
            continue
        why = "This host has only older backups."
        cure = Remedy(
            "On the host, this shows the reason: " + Command.shell("journalctl -u {}", unit)
        )
        if evidence.desired and (missing := evidence.desired.missing_snapshots):
            why, cure = f"{why} {missing.what}", Remedy(missing.command)
        elif folder and folder.last_run and has_ended(folder, RunOutcome.FAILED):
            why += f" At {time_text(folder.last_run.at)}: {folder.last_run.text}"
        again = "When that is corrected, this takes a new one there: " + Command.shell(
            "systemctl start {}", unit
        )
        yield Finding(
            HOST_BACKUP_FAILED,
            Severity.ERROR if folder else Severity.WARNING,
            name,
            "The last backup that the member took on its host failed.",
            why,
            Remedy(cure, again),
        )


def unusable_snapshots(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report each member whose newest snapshot is damaged, or old without a known reason.

    The timer of a member rests while that is down.
    """
    found = evidence.snapshots
    for folder in folders_of(evidence):
        if not (found and folder.snapshots):
            continue
        newest = folder.snapshots[0]
        has_reason = has_ended(folder, RunOutcome.SKIPPED) or has_ended(folder, RunOutcome.FAILED)
        is_late = is_overdue(newest, evidence) and quorum_of(evidence).is_complete
        if newest.is_damaged:
            what = f"Its newest snapshot, {newest.name}, is damaged."
            why = f"Its SHA-256 has changed since it was saved in {folder.place}. Check that disk."
        elif is_late and not has_reason and found.origin(newest) is not SnapshotOrigin.UNKNOWN:
            what = f"Its newest snapshot is {roughly(age_of(newest, evidence))} old."
            why = f"Its timer, {folder.unit}.timer, has not saved one since."
        else:
            continue
        again = Command.shell("systemctl start {}", folder.unit)
        remedy = "On the host, this takes a new one: " + again
        yield Finding.warning(NO_USABLE_SNAPSHOT, folder.member, what, why, remedy)


RULES = (no_recent_copy, failed_snapshots, skipped_snapshots, unusable_snapshots, only_on_hosts)
