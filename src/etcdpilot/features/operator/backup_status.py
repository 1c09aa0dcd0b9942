"""Shows the recent backups and the state of the recording in the status of a resource."""

import asyncio
from datetime import UTC, datetime, timedelta

from etcdpilot.backups.catalogue import StoredBackups, backups
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.features.operator.conditions import LONGEST, Document, ResourceCondition, timestamp
from etcdpilot.features.operator.status_writer import ResourceReport
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.reports.recording_notes import SILENT_AFTER, Recording
from etcdpilot.model.reports.status import Status
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import BACKUP_SIGNING, LAST_BACKUP
from etcdpilot.workflows.context.backup_stores import store_of
from etcdpilot.workflows.context.cluster import Cluster

MOST_BACKUPS = 50
LIST_SECONDS = 15.0
LIST_EVERY, RETRY_AFTER = timedelta(hours=1), timedelta(minutes=5)


async def list_backups_if_due(report: ResourceReport, cluster: Cluster) -> None:
    """List them after each backup and each edit of the spec, and otherwise hourly."""
    last = report.status.get("backupListing", {})
    lifetime = RETRY_AFTER if last.get("error") else LIST_EVERY
    is_old = last.get("time", "") < timestamp(datetime.now(UTC) - lifetime)
    if is_old or last.get("after") != listing_cause(report, cluster):
        await write_backup_list(report, cluster)


def listing_cause(report: ResourceReport, cluster: Cluster) -> Document:
    newest = StateFolder(cluster.state).read(LAST_BACKUP)
    return {"generation": report.generation, "backup": newest.name if newest else ""}


async def write_backup_list(report: ResourceReport, cluster: Cluster) -> None:
    """Write the newest backups of both stores. If neither can be read, the last list stays."""
    wanted = cluster.wanted
    if wanted.backup is None:
        report.write({"backups": None, "backupListing": None})
        return
    listing = {"time": timestamp(datetime.now(UTC)), "after": listing_cause(report, cluster)}
    try:
        async with asyncio.timeout(scaled(LIST_SECONDS)):
            stored = await backups(store_of(wanted, cluster.state), wanted.name)
    except (EtcdpilotError, TimeoutError) as error:
        why = (
            error.what if isinstance(error, EtcdpilotError) else "The backup store does not answer."
        )
        report.write({"backupListing": {**listing, "error": why[:LONGEST]}})
        return
    has_state = StateFolder(cluster.state).identity() is not None
    manifests = stored.own if has_state else stored.manifests
    rows = [backup_row(each, stored) for each in reversed(manifests[-MOST_BACKUPS:])]
    summary = {**listing, "total": len(manifests), "error": None}
    report.write({"backups": rows or None, "backupListing": summary})


def backup_row(manifest: Manifest, stored: StoredBackups) -> Document:
    state = "Tested" if manifest.proved_at else "Verified"
    if manifest.name in stored.damage:
        state = "Damaged"
    elif any(each.name == manifest.name for each, _ in stored.untrusted):
        state = "Untrusted"
    return {
        "name": manifest.name,
        "time": timestamp(manifest.taken_at),
        "revision": manifest.revision,
        "keys": manifest.keys,
        "bytes": manifest.stored_size,
        "scheduled": manifest.scheduled,
        "state": state,
    }


def write_protection(report: ResourceReport, state: StateFolder, status: Status) -> None:
    """Write the key that signs the backups, and the state of the recording."""
    signer, identity = state.read(BACKUP_SIGNING), state.identity()
    noted = status.backups.recording if status.backups else None
    cluster_id, before = identity.cluster_id if identity else "", report.condition("Recording")
    report.write(
        {"signer": signer.public if signer else None, "recording": recording_fields(noted)},
        recording_condition(noted, cluster_id, before, datetime.now(UTC)),
    )


def recording_condition(
    noted: Recording | None, cluster_id: str, before: Document, now: datetime
) -> ResourceCondition:
    """Judge the recorder by its note. A new one has two minutes to store its first changes."""
    if noted is None:
        message = "Changes between backups are not recorded, because `backup.stream` is not set."
        return ResourceCondition("Recording", False, "NotConfigured", message)
    is_current = noted.cluster_id == cluster_id
    if noted.trouble and (is_current or noted.is_silent(now)):
        return ResourceCondition("Recording", False, "Failing", noted.trouble[:LONGEST])
    if is_current and not noted.is_silent(now):
        return ResourceCondition("Recording", True, "Recording", f"Changes go to {noted.store}.")
    if is_current and noted.until:
        message = f"No changes were recorded since {timestamp(noted.until)}."
        return ResourceCondition("Recording", False, "Stopped", message)
    reason, message = before.get("reason"), "Nothing was recorded for this cluster ID yet."
    is_late = reason == "Starting" and before["lastTransitionTime"] < timestamp(now - SILENT_AFTER)
    if is_late or reason == "Stopped":
        return ResourceCondition("Recording", False, "Stopped", message)
    return ResourceCondition("Recording", None, "Starting", message)


def recording_fields(noted: Recording | None) -> Document | None:
    if noted is None or noted.until is None:
        return None
    gaps = [{"since": timestamp(x.since), "until": timestamp(x.until)} for x in noted.gaps]
    return {"revision": noted.revision, "until": timestamp(noted.until), "gaps": gaps}
