"""Collects the snapshots that timers on the hosts have taken, verifies them, and stores them."""

import asyncio
import re
from collections.abc import Sequence
from copy import replace
from datetime import UTC, datetime, timedelta
from functools import partial

from msgspec import Struct

from etcdpilot.backups.catalogue import keep_backup
from etcdpilot.backups.member_comparison import compared_with
from etcdpilot.backups.saving import Saved, count_offline, new_manifest
from etcdpilot.backups.source_member import ANSWER_SECONDS
from etcdpilot.backups.staged_backup import drafts_in
from etcdpilot.backups.state_labels import with_origin
from etcdpilot.backups.store_interface import SnapshotStore
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.hosts.host_interface import Host
from etcdpilot.hosts.scripts.timer_snapshots import Listed, Receiver
from etcdpilot.libs.snapshot.snapshot_values import Expected, Manifest
from etcdpilot.libs.snapshot.verify import verify
from etcdpilot.model.errors import ClusterFailed, HostFailed
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.state.generations import Outdatedness
from etcdpilot.model.state.restore_record import Former
from etcdpilot.model.units import time_text

STAMP = re.compile(r".*-(\d{8}T\d{6}Z)\.db")


class HostSnapshot(Struct, frozen=True):
    member: str
    directory: str
    name: str
    sha256: str
    size: int
    taken_at: datetime


class NotKept(Struct, frozen=True):
    """A snapshot that was damaged or could not be read. `name`: empty if the host does not answer,
    so that its other snapshots have to wait."""

    member: str
    name: str
    why: str


async def find(member: MemberSpec, host: Host, directory: str) -> tuple[HostSnapshot, ...]:
    """From old to new, without files that etcdpilot has not written."""
    every = (
        parse_host_snapshot(member.name, directory, entry)
        for entry in await host.snapshots(directory)
    )
    return tuple(sorted((each for each in every if each), key=lambda each: each.taken_at))


def why_overdue(found: Sequence[HostSnapshot], every: timedelta, now: datetime) -> str:
    """What is wrong if a member took no snapshot for twice the interval; empty if nothing is."""
    if not found or now - found[-1].taken_at <= 2 * every:
        return ""
    newest = time_text(found[-1].taken_at)
    return f"its newest snapshot is from {newest}, so its schedule does not work"


def parse_host_snapshot(member: str, directory: str, entry: Listed) -> HostSnapshot | None:
    sha256, size, name = entry
    stamp = STAMP.fullmatch(name)
    if stamp is None or name != f"{member}-{stamp[1]}.db":
        return None
    try:
        taken_at = datetime.strptime(stamp[1], "%Y%m%dT%H%M%SZ").replace(tzinfo=UTC)
    except ValueError:
        return None
    return HostSnapshot(member, directory, name, sha256, size, taken_at)


def former_at(taken_at: datetime, former: Sequence[Former]) -> int | None:
    """The ID that the cluster had at this time, if a restore has changed it since."""
    for each in former:
        if taken_at < datetime.fromisoformat(each.until):
            return int(each.cluster_id, 16)
    return None


def not_collected(
    found: Sequence[HostSnapshot], kept: Sequence[Manifest], now: datetime
) -> tuple[HostSnapshot, ...]:
    """Those that are newer than the newest collected one of their member, so that deleted backups
    are not fetched again. One with a date in the future, from a wrong clock, does not count.

    A snapshot with the same content as a stored one is fetched too, to show that nothing was
    written meanwhile. If both are also of the same second, two members have taken the same backup,
    and one is enough.
    """
    same = {(manifest.taken_at, manifest.sha256) for manifest in kept}
    collected = (each for each in kept if each.is_collected and each.taken_at <= now)
    newest = {x.member: x.taken_at for x in sorted(collected, key=lambda each: each.taken_at)}
    later = (
        each for each in found if each.member not in newest or each.taken_at > newest[each.member]
    )
    return tuple(each for each in later if (each.taken_at, each.sha256) not in same)


async def collect_one(
    found: HostSnapshot,
    host: Host,
    connection: ClusterConnection,
    cluster: str,
    cluster_id: int | None,
    store: SnapshotStore,
    *,
    is_present: bool = True,
    outdated: Outdatedness | None = None,
) -> Saved | NotKept:
    """Fetch a snapshot, check it, and store it. StoreFailed if the store does not accept it.

    Its keys are compared with those of the member, unless it is from before a restore
    (`is_present`).
    """
    not_kept = partial(NotKept, found.member, found.name)
    await store.require_usable()
    sealing = store.keyring.without_removed_keys(outdated).sealing()
    with drafts_in(store.drafts(), sealing) as drafts:
        draft = drafts.plain
        received = Receiver(draft.descriptor)
        try:
            await host.fetch(f"{found.directory}/{found.name}", received)
        except HostFailed as error:
            why = f"{found.name} could not be fetched: {error.why or error.what}"
            return NotKept(found.member, "", why)
        except FileNotFoundError:
            return not_kept("it was deleted before it was fetched")
        if received.sha256 != found.sha256:
            return not_kept(
                f"its SHA-256 is {received.sha256}, but its checksum file contains {found.sha256}"
            )
        verdict = await asyncio.to_thread(
            verify, draft.path, Expected(cluster_id=cluster_id), hash_keys=True
        )
        if is_present:
            member = connection.client().at(connection.endpoints[found.member])
            verdict = await compared_with(member, verdict, draft.path)
        if not verdict.sound:
            return not_kept("\n".join(map(str, verdict.faults)))
        keys = await asyncio.to_thread(count_offline, draft.path)
        manifest = replace(
            new_manifest(verdict, cluster, found.member, keys, found.taken_at),
            cluster_id=cluster_id,
            etcd_version=await version_of(connection, found.member),
            endpoint=f"{found.directory}/{found.name}",
            scheduled=True,
        )
        await asyncio.to_thread(drafts.encrypt)
        if cluster_id:
            later_ids = outdated.cluster_ids if outdated else None
            manifest = with_origin(manifest, store.keyring, later_ids)
        manifest, _ = drafts.finished(manifest)
        fresh = await keep_backup(store, manifest, drafts.stored.path)
    where = f"{store.url}/{manifest.snapshot_name}"
    return Saved(manifest, where, verdict.notes, fresh, keys_compared=verdict.keys_compared)


async def version_of(connection: ClusterConnection, member: str) -> str:
    """Its present release; empty if it does not answer."""
    try:
        client = connection.client().at(connection.endpoints[member])
        return (await client.maintenance.status(timeout=ANSWER_SECONDS)).version
    except ClusterFailed:
        return ""
