"""Judges, reads and writes the backups in a store. Each is a snapshot and a manifest, which is
written last: a snapshot without one is incomplete, and is ignored.

prod/20260131T235959Z-1234-0a1b2c3d.db
prod/20260131T235959Z-1234-0a1b2c3d.json
prod/20260131T235959Z-1234-0a1b2c3d.v0000-4e5f6a7b.LABEL.state   the state, for the recovery key;
    with a number, the start of its SHA-256 and its label, which earlier releases leave out
prod/20260131T235959Z-1234-0a1b2c3d.damaged   a check has found the backup damaged
prod/20260131T235959Z-1234-0a1b2c3d.lost   the user has accepted that
prod/20260131T235959Z-1234-0a1b2c3d.spared   it has deleted keys, and waits for a decision
prod/20260131T235959Z-1234-0a1b2c3d.v2.jsonl   an export of the v2 keys, if that API is on

If the backup is encrypted, the names of the snapshot and of the export also end with `.zst.age`.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from copy import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

from msgspec import Struct, field

from etcdpilot.backups.directory_store import looks_unmounted
from etcdpilot.backups.keyring import authenticity_of
from etcdpilot.backups.lineage import Attribution, Lineage, timeline_of
from etcdpilot.backups.staged_backup import draft_in
from etcdpilot.backups.store_interface import (
    AlreadyThere,
    FileArchived,
    FileLocked,
    FileUnreadable,
    NotThere,
    SnapshotStore,
    StoreFailed,
    StorePair,
    files_in,
    read_all,
)
from etcdpilot.files.atomic_writes import writing
from etcdpilot.libs.snapshot.origins import StateLabel
from etcdpilot.libs.snapshot.snapshot_values import (
    ENCRYPTED_FORMAT,
    SEALED,
    V2_ENDING,
    Fault,
    FaultKind,
    Manifest,
    stamp,
)
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.revisions import BUMP
from etcdpilot.model.sentences import quoted
from etcdpilot.state.last_backup import noted_backups
from etcdpilot.state.records import ACCEPTED_LOSSES

READ_AT_ONCE = 8
DAMAGED, GIVEN_UP, SPARED = ".damaged", ".lost", ".spared"
BACKUP_NAME = re.compile(r"[^/]+/(\d{8}T\d{6}Z)-(\d+)-[0-9a-f]{8}")
INCOMPLETE = Fault(FaultKind.TRUNCATED, "its snapshot is missing or incomplete")
ARCHIVED = Fault(FaultKind.ARCHIVED, "the backup store has moved it to a tier that is offline")
HOST_SKEW = timedelta(minutes=5)  # between the timers of members, which run at the same time
SNAPSHOT_ENDINGS = (".db", f".db{SEALED}")


class StoredBackups(Struct, frozen=True):
    """The judgement that all commands share. It rests on manifests, sizes and the marks of earlier
    checks. `backups` are complete, trusted and of this cluster, from old to new."""

    backups: tuple[Manifest, ...]
    without_manifest: tuple[str, ...]  # interrupted, or being saved now
    without_snapshot: tuple[str, ...]  # manifests whose snapshot is missing or incomplete
    unreadable: tuple[tuple[str, str], ...]  # manifests, and why they cannot be read
    untrusted: tuple[tuple[Manifest, str], ...] = ()  # and what is wrong with their signature
    foreign: tuple[Manifest, ...] = ()  # of other clusters with this name, and not in `backups`
    damage: Mapping[str, Fault] = field(default_factory=dict)  # by name, if no copy is usable
    manifests: tuple[Manifest, ...] = ()  # all that can be read, from old to new
    attribution: Attribution = field(default_factory=Attribution)
    files: frozenset[str] = frozenset()
    by_store: Mapping[SnapshotStore, StoredBackups] = field(default_factory=dict)
    given_up: frozenset[str] = frozenset()  # lost backups without a manifest

    @property
    def sound(self) -> list[Manifest]:
        return [each for each in self.backups if each.name not in self.damage]

    @property
    def archived(self) -> list[str]:
        return sorted(name for name, fault in self.damage.items() if fault == ARCHIVED)

    @property
    def own(self) -> list[Manifest]:
        """Return this cluster's manifests, also those of damaged and untrusted backups."""
        return list(filter(self.attribution.selects_backup, self.manifests))

    @property
    def names(self) -> set[str]:
        return {*self.damage, *(each.name for each in self.own)}

    @property
    def latest(self) -> str | None:
        """Name the newest backup, even if it is unusable: to pass it over would silently give older
        data."""
        own = self.own
        unknown = self.damage.keys() - {each.name for each in own} - self.given_up
        is_left = bool(unknown and own) and self.is_abandoned(timeline_of(own[-1]))
        newer = [each for each in unknown if may_be_newer(each, own, was_restored=is_left)]
        return max(newer, default=own[-1].name if own else None)

    @property
    def dated_after_latest(self) -> Manifest | None:
        for newest in self.own[-1:]:
            end = newest.taken_at + newest.duration
            return self.dated_after(timeline_of(newest), newest.revision, end, newest.hash)
        return None

    def dated_after(
        self, timeline: str, revision: int, at: datetime, content: int | None = None
    ) -> Manifest | None:
        """Return a backup that may be newer than this data, although its revision is not higher.
        Either a clock was wrong, or the cluster has lost data and kept its ID."""
        now = datetime.now(UTC)
        past = [x for x in self.own if timeline_of(x) == timeline and x.taken_at <= now]
        later = [
            each
            for each in past
            if each.revision < revision and each.taken_at > at
            if not each.is_collected or each.taken_at - at > HOST_SKEW
        ]
        if at > now + HOST_SKEW:  # users and leases change without a revision
            later = [x for x in past[-1:] if x.revision == revision and x.hash != content]
        return max(later, key=lambda each: each.taken_at, default=None)

    @property
    def state_copies(self) -> dict[str, StateLabel | None]:
        """Return the copies of the state beside this cluster's backups, from old to new. Those
        that a clone has put there are left out."""
        places = {each.name: at for at, each in enumerate(self.own)}
        places |= {name: -1 for name in self.damage if name not in places}
        names = (x for x in self.files if x.endswith(".state") and backup_of(x) in places)
        ordered = sorted(names, key=lambda name: (places[backup_of(name)], name))
        labels = {name: StateLabel.in_name(name) for name in ordered}
        return {x: y for x, y in labels.items() if not y or self.attribution.selects(y.timeline)}

    def manifest(self, name: str) -> Manifest | None:
        return next((each for each in self.manifests if each.name == name), None)

    def is_abandoned(self, timeline: str) -> bool:
        """Tell whether a restore has ended this timeline, by the state or else by later backups."""
        if timeline in (known := self.attribution.own.timelines):
            return known[timeline] is not None
        tree = self.attribution.tree
        return any(timeline in tree.replaced_by(each) for each in tree.reach)


def backup_of(file: str) -> str:
    named = BACKUP_NAME.match(file)
    return named[0] if named else ""


def may_be_newer(name: str, own: Sequence[Manifest], *, was_restored: bool = False) -> bool:
    """Judge a backup without a manifest by its name, which does not tell its timeline."""
    parts = BACKUP_NAME.fullmatch(name)
    if not parts or not own:
        return bool(parts)
    date, ahead = parts[1], int(parts[2]) - own[-1].revision
    is_later = (date, ahead) > (stamp(own[-1].taken_at), 0)
    is_past = date <= stamp(datetime.now(UTC))
    return (ahead > 0 and (was_restored or ahead < BUMP // 2)) or (
        is_later and (is_past or ahead > 0)
    )


class StoreListing(Struct, frozen=True):
    """`manifests` has, by the name of each backup, its manifest or why that cannot be read.
    `noted` names those that the state expects here, and `archived` those whose snapshot is known
    to be archived."""

    store: SnapshotStore
    sizes: Mapping[str, int]
    manifests: Mapping[str, Manifest | Fault]
    noted: set[str]
    archived: set[str]

    def has_snapshot(self, manifest: Manifest) -> bool:
        return self.sizes.get(manifest.snapshot_name) == manifest.stored_size

    def flaws(self, name: str) -> tuple[bool, ...]:
        """Rank this copy of a manifest against the other store's. The lower one is used."""
        manifest = self.manifests.get(name)
        if not isinstance(manifest, Manifest):
            return (True, manifest is None)
        is_trusted = authenticity_of(manifest, self.store.keyring).is_accepted
        is_sound = self.has_snapshot(manifest) and name + DAMAGED not in self.sizes
        return (False, not is_trusted, is_foreign(self.store, manifest), not is_sound)


async def backups(
    store: SnapshotStore, cluster: str, only: str = "", *, finds_archived: bool = False
) -> StoredBackups:
    """Judge a cluster's backups in this store and its second one, or `only` that with this name.

    An archived manifest is always noticed. `finds_archived` also asks for each snapshot: Amazon's
    lifecycle rules leave small files where they are."""
    prefix = f"{only}." if only else f"{cluster}/"
    listings = await StorePair.of(store).from_each(
        lambda each: _listing(each, prefix, finds_archived)
    )
    by_store = {each: _judged([listing]) for each, listing in listings.items()}
    stored = by_store.get(store) or _judged(list(listings.values()))
    return replace(stored, by_store=by_store)


async def list_backups(store: SnapshotStore, cluster: str) -> StoredBackups:
    """Judge this store alone. StoreFailed if it does not answer."""
    return await backups(StorePair.of(store).stores[0], cluster)


async def _listing(store: SnapshotStore, prefix: str, finds_archived: bool) -> StoreListing:
    state = store.keyring.state  # read first, because a backup may be saved meanwhile
    noted = noted_backups(state, store.url, prefix) if state else set()
    sizes = {entry.name: entry.size for entry in await files_in(store, prefix)}
    gate = asyncio.Semaphore(READ_AT_ONCE)
    names = [name.removesuffix(".json") for name in sizes if name.endswith(".json")]
    denials: list[FileUnreadable] = []
    archived: set[str] = set()

    async def read(name: str) -> Manifest | Fault:
        async with gate:
            try:
                manifest = await read_manifest(store, f"{name}.json")
            except FileArchived:
                return ARCHIVED
            except NotThere:
                return Fault(FaultKind.UNREADABLE, "it was deleted meanwhile")
            except (FileUnreadable, SpecError) as error:
                if isinstance(error, FileUnreadable):
                    denials.append(error)
                return Fault(FaultKind.UNREADABLE, error.why or error.what)
            if finds_archived and await store.is_archived(manifest.snapshot_name):
                archived.add(name)
            return manifest

    manifests = dict(zip(names, await asyncio.gather(*map(read, names)), strict=True))
    if denials and len(denials) == len(names):  # this login may list files, but read none
        raise denials[0]
    return StoreListing(store, sizes, manifests, noted, archived)


def _judged(listings: Sequence[StoreListing]) -> StoredBackups:
    first, last, keyring = listings[0], listings[-1], listings[0].store.keyring
    files, read = frozenset((*first.sizes, *last.sizes)), {**last.manifests, **first.manifests}
    for name, other in last.manifests.items():
        if other != read[name] and last.flaws(name) < first.flaws(name):
            read[name] = other
    faults = {name: fault for name, fault in read.items() if isinstance(fault, Fault)}
    unreadable = {name: fault.what for name, fault in faults.items() if fault != ARCHIVED}
    damage = {x: Fault(FaultKind.UNREADABLE, f"its manifest: {y}") for x, y in unreadable.items()}
    damage |= dict.fromkeys(faults.keys() - unreadable.keys(), ARCHIVED)
    manifests = [each for each in read.values() if isinstance(each, Manifest)]
    attribution = Attribution.of(Lineage.of(keyring.state), manifests)
    manifests.sort(key=attribution.tree.order)
    whole, halved, untrusted, foreign = [], [], [], []
    for manifest in manifests:
        holders = [each for each in listings if each.has_snapshot(manifest)]
        if not (found := authenticity_of(manifest, keyring)).is_accepted:
            untrusted.append((manifest, found.doubt))
        elif not holders:
            halved.append(manifest.manifest_name)
            if attribution.selects_backup(manifest):
                damage[manifest.name] = INCOMPLETE
        elif attribution.selects_backup(manifest):
            whole.append(manifest)
            if all(manifest.name + DAMAGED in each.sizes for each in holders):
                damage[manifest.name] = Fault(FaultKind.CHANGED, "it has failed a check")
            elif all(manifest.name in each.archived for each in holders):
                damage[manifest.name] = ARCHIVED
        else:
            foreign.append(manifest)
    bare = sorted(x for x in files if x.endswith(SNAPSHOT_ENDINGS) and stem_of(x) not in read)
    # Only the state can tell a lost backup from one that was interrupted, or never taken.
    for name in () if attribution.requested else (first.noted | last.noted) - read.keys():
        if may_be_newer(name, whole) or name in map(stem_of, bare):
            damage[name] = Fault(FaultKind.MISSING, "its manifest is not in the backup store")
    accepted = keyring.state.read(ACCEPTED_LOSSES) if keyring.state else ()
    return StoredBackups(
        tuple(whole),
        tuple(bare),
        tuple(halved),
        tuple((f"{name}.json", why) for name, why in unreadable.items()),
        tuple(untrusted),
        tuple(foreign),
        damage,
        tuple(manifests),
        attribution,
        files,
        given_up=frozenset(x for x in damage for url in accepted if url.endswith(f"/{x}")),
    )


async def read_manifest(store: SnapshotStore, name: str) -> Manifest:
    """StoreFailed if the file cannot be read; SpecError if it is not a manifest."""
    content = await read_all(store, name)
    try:
        manifest = Manifest.from_json(json.loads(content))
    except (ValueError, RecursionError) as error:
        raise SpecError(f"{name} in {store.url} is not a manifest.", why=str(error)) from None
    if manifest.format > ENCRYPTED_FORMAT:
        raise SpecError(
            f"{name} has format {manifest.format}, which this version of etcdpilot cannot read."
        )
    if manifest.manifest_name != name:
        raise SpecError(
            f"{name} in {store.url} is the manifest of another backup, {quoted(manifest.name)}."
        )
    return manifest


async def keep_backup(
    store: SnapshotStore, manifest: Manifest, file: Path, v2: bytes = b""
) -> bool:
    """Store a verified snapshot and the export of the `v2` keys, then the manifest. Returns False
    if the same backup already exists.

    `file` may be removed. An interruption leaves no backup, and the next try succeeds.
    """
    try:
        await store.put_file(manifest.snapshot_name, file)
    except AlreadyThere:
        await _require_same(store, manifest)
    if v2 and not await store.list(manifest.manifest_name):  # else it belongs to that manifest
        await store.replace(manifest.v2_name, v2)
    try:
        await store.put(manifest.manifest_name, manifest_bytes(manifest))
    except AlreadyThere:
        return False
    return True


async def mark_proved(store: SnapshotStore, manifest: Manifest) -> None:
    """Record in the store that the backup was restored as a test; `manifest` contains the time."""
    stored = await backups(store, manifest.cluster, manifest.name)
    holders = [each for each, alone in stored.by_store.items() if alone.backups]
    if holders and not is_foreign(store, manifest):
        await holders[0].replace(manifest.manifest_name, manifest_bytes(manifest))


def is_foreign(store: SnapshotStore, manifest: Manifest) -> bool:
    """Tell whether the state knows that this backup is not of its cluster."""
    own = Lineage.of(store.keyring.state)
    return bool(own.timelines) and not own.owns(manifest)


async def mark_verdict(store: SnapshotStore, name: str, *, is_damaged: bool) -> None:
    """Record the result of a check for all machines, if this one may write to the store."""
    with suppress(StoreFailed, AlreadyThere, SpecError):
        if is_damaged:
            await store.put(name + DAMAGED, b"This has failed a check.\n")
        for file in () if is_damaged else await store.list(f"{name}."):
            if file.name.endswith((DAMAGED, GIVEN_UP)):
                await store.delete(file.name)


async def state_copies_of(store: SnapshotStore, name: str) -> list[str]:
    """List the copies of the state beside a backup, from old to new."""
    return [each.name for each in await store.list(f"{name}.") if each.name.endswith(".state")]


async def discard_backup(store: SnapshotStore, name: str) -> None:
    """Delete the backup with this name. Its manifest goes last, so that the next `prune` finds it
    after an interruption."""
    others = [each.removeprefix(name) for each in await state_copies_of(store, name)]
    others += [DAMAGED, GIVEN_UP, SPARED, V2_ENDING, V2_ENDING + SEALED]
    for ending in (*SNAPSHOT_ENDINGS, *others, ".json"):
        try:
            await store.delete(name + ending)
        except NotThere:
            continue
        except FileLocked:
            if ending in SNAPSHOT_ENDINGS:
                raise
            return


@asynccontextmanager
async def fetched(store: SnapshotStore, name: str, size: int = 0) -> AsyncIterator[Path]:
    """A temporary copy of the file `name`, which has `size` bytes, on this machine."""
    with draft_in(_drafts_with_room(store, size)) as draft:
        with writing(draft.path), os.fdopen(draft.descriptor, "wb", closefd=False) as file:
            async for chunk in store.get(name):
                await asyncio.to_thread(file.write, chunk)
        yield draft.path


def manifest_path(snapshot: Path) -> Path:
    """Where the manifest of a snapshot file belongs."""
    return snapshot.with_name(stem_of(snapshot.name) + ".json")


def v2_path(snapshot: Path, *, is_encrypted: bool = False) -> Path:
    """Where the v2 keys of a snapshot file belong."""
    return snapshot.with_name(stem_of(snapshot.name) + V2_ENDING + (SEALED if is_encrypted else ""))


def stored_v2_size(manifest: Manifest) -> int:
    """At most. Each recipient adds up to a kilobyte."""
    assert manifest.v2 is not None
    return manifest.v2.size * 2 + (1 << 20) if manifest.encryption else manifest.v2.size


def stem_of(snapshot_name: str) -> str:
    return snapshot_name.removesuffix(SEALED).removesuffix(".db")


def manifest_bytes(manifest: Manifest) -> bytes:
    return json.dumps(manifest.to_json(), indent=2).encode() + b"\n"


def _drafts_with_room(store: SnapshotStore, size: int) -> Path | None:
    """In the store if possible, because /tmp is often too small for a snapshot."""
    with suppress(StoreFailed, OSError):  # this user may only be able to read the store
        store.guard.require_not_rehearsing(store)
        drafts = None if looks_unmounted(store) else store.drafts()
        if drafts and shutil.disk_usage(drafts).free > size:
            return drafts if os.access(drafts, os.W_OK) else None
    return None


async def _require_same(store: SnapshotStore, manifest: Manifest) -> None:
    """StoreFailed unless the existing snapshot, from an interrupted or a parallel save, has the
    same size."""
    found = {entry.name: entry.size for entry in await store.list(manifest.snapshot_name)}
    if found.get(manifest.snapshot_name) != manifest.stored_size:
        raise StoreFailed(
            store.url,
            f"{manifest.snapshot_name} already exists in {store.url}, but with other content.",
            why="It was probably left by an interrupted save.",
            remedy="Delete this file, which has no manifest and so is not a backup. Then run this again.",
        )
