"""Keeps an edit of `keep` from deleting backups before a person has agreed to it.

A backup goes only if both the cluster file and the applied retention let it go. So an edit that
keeps more counts at once, and one that keeps less counts when it is applied.

The applied retention is part of the applied cluster file. Where none is recorded, a note stands in:
for an external cluster, an `EtcdCluster`, and an adopted or old state before its first change. That
note begins with the retention that the first pruning finds.
"""

from contextlib import suppress
from copy import replace

from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.spec.backup_settings import BackupSpec, OnMembers
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.generations import AppliedFile, Generation, Settings
from etcdpilot.model.state.retention_settings import (
    MEMBERS_KEEP,
    Retention,
    count_in,
    with_member_retention,
)
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import GENERATION, RETENTION, SCHEDULES
from etcdpilot.workflows.change.outdated_copies import is_tracked


def recorded_file(
    wanted: ClusterSpec, state: StateFolder, newest: Generation | None = None
) -> AppliedFile | None:
    """Return the applied cluster file. `newest` is given if the hosts were asked for it."""
    generation = newest or state.read(GENERATION)
    return generation.file if generation and is_tracked(wanted) else None


def agreed_settings(state: StateFolder, applied: AppliedFile | None) -> Settings | None:
    """Return settings with the applied retention, or None if nothing is known about it."""
    return applied.settings if applied else state.read(RETENTION)


def retention_in_force(
    wanted: ClusterSpec, state: StateFolder, newest: Generation | None = None, *, notes: bool
) -> Retention:
    """Return the retention to prune by. Only if it `notes` may the state be written."""
    retention, applied = Retention.of(wanted.backup), recorded_file(wanted, state, newest)
    agreed = agreed_settings(state, applied)
    if agreed is not None:
        retention = retention.union(Retention.parse(agreed))
    if notes and applied is None:
        with suppress(OSError, EtcdpilotError):  # a full disk must still be pruned
            note_retention(state, retention)
    return retention


def note_retention(state: StateFolder, retention: Retention) -> None:
    """Note the applied retention of a cluster that has no record of an applied file."""
    if state.read(RETENTION) != retention.settings:
        state.note(RETENTION, retention.settings)


def cuts_of(wanted: ClusterSpec, state: StateFolder, agreed: Settings | None) -> list[str]:
    """Describe each setting by which the cluster file keeps less than was `agreed`."""
    if agreed is None:
        return []
    cuts = Retention.of(wanted.backup).cuts(Retention.parse(agreed))
    before, after = member_retentions(wanted, state, agreed)
    if after.keep < before.keep:
        cuts.append(f"snapshots on each member's host: {before.keep} → {after.keep}")
    if after.months < before.months:
        cuts.append(f"monthly snapshots on each member's host: {before.months} → {after.months}")
    return cuts


def member_retentions(
    wanted: ClusterSpec, state: StateFolder, agreed: Settings
) -> tuple[OnMembers, OnMembers]:
    """Return which snapshots a member keeps as agreed, and as the cluster file says."""
    written = (wanted.backup or BackupSpec("")).on_members
    were_asked_for = any(key.startswith("backup.on-members") for key in agreed)
    has_timers = were_asked_for or state.read(SCHEDULES).members or wanted.has_snapshots_by_default
    if not has_timers or wanted.declines_snapshots:
        return written, written
    own, keep = count_in(agreed, MEMBERS_KEEP), Retention.parse(agreed).keep
    return with_member_retention(written, own, keep), written


def with_agreed_timers(wanted: ClusterSpec, state: StateFolder) -> ClusterSpec:
    """Return the cluster with members whose timers keep no fewer snapshots than was agreed."""
    agreed = agreed_settings(state, recorded_file(wanted, state))
    if agreed is None:
        return wanted
    before, after = member_retentions(wanted, state, agreed)
    if before.keep <= after.keep and before.months <= after.months:
        return wanted
    return replace(wanted, backup=replace(wanted.backup or BackupSpec(""), on_members=before))
