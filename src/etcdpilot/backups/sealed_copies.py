"""Keeps a snapshot that was made on this machine, encrypted if the cluster's backups are."""

from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.backups.catalogue import manifest_bytes, manifest_path
from etcdpilot.backups.keyring import Sealing
from etcdpilot.backups.saving import count_offline, new_manifest
from etcdpilot.backups.staged_backup import Draft, Drafts, draft_in
from etcdpilot.files.atomic_writes import write_private
from etcdpilot.files.permissions import make_directory
from etcdpilot.libs.durable_files import rename_durably
from etcdpilot.libs.snapshot.snapshot_values import Expected
from etcdpilot.libs.snapshot.verify import verify


def keep_snapshot(plain: Path, place: Path, sealing: Sealing, cluster: str, member: str) -> None:
    """Move a sound snapshot to its place. An encrypted one gets a manifest, for its revision."""
    make_directory(place.parent)
    if not sealing.recipients:
        rename_durably(plain, place)
        return
    verdict, keys = verify(plain, Expected()), count_offline(plain)
    manifest = new_manifest(verdict, cluster, member, keys, datetime.now(UTC))
    with plain.open("rb") as source, draft_in(place.parent) as stored:
        drafts = Drafts(Draft(plain, source.fileno()), stored, sealing)
        drafts.encrypt()
        write_private(manifest_path(place), manifest_bytes(drafts.finished(manifest)[0]))
        rename_durably(stored.path, place)
    plain.unlink()
