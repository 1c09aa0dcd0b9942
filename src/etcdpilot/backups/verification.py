"""Finds and checks backups."""

import asyncio
import os
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from copy import replace
from difflib import get_close_matches
from itertools import product
from pathlib import Path

from etcdpilot.backups.catalogue import (
    ARCHIVED,
    INCOMPLETE,
    StoredBackups,
    fetched,
    is_foreign,
    manifest_path,
    stem_of,
)
from etcdpilot.backups.catalogue import backups as backups
from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.keyring import Keyring, authenticity_of
from etcdpilot.backups.lineage import timeline_of
from etcdpilot.backups.member_comparison import compared_with
from etcdpilot.backups.plain_snapshot import (
    BackupInput,
    NoSnapshot,
    damaged_backup,
    head_of,
    no_key,
    readable,
)
from etcdpilot.backups.source_member import ANSWER_SECONDS, choose_source
from etcdpilot.backups.store_interface import (
    REHYDRATE,
    FileArchived,
    NotThere,
    SnapshotStore,
    StoreFailed,
    StorePair,
    require_name,
)
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.files.user_files import UnreadableFile, digest_of, parse_json, read_text
from etcdpilot.libs.archives.formats import is_age
from etcdpilot.libs.snapshot.bbolt import PAGE_SIZES
from etcdpilot.libs.snapshot.snapshot_values import Expected, Fault, FaultKind, Manifest, Verdict
from etcdpilot.libs.snapshot.verify import verify
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError, NamedRefusal, SpecError
from etcdpilot.model.inputs import BACKUP_MANIFEST
from etcdpilot.model.sentences import quoted
from etcdpilot.model.units import plural, time_text

ABANDONED = (
    "It is older than a restore or rebuild: it lacks all later writes, and may have "
    "writes that were discarded then."
)
WITHOUT_CHECKSUM = (
    "It has no checksum, like a copy of member/snap/db. Damage inside a value cannot be seen, and the newest writes "
    "may be only in the WAL."
)


async def judge(snapshot: BackupInput, expected: Expected) -> Verdict:
    """Check a snapshot, also against its manifest. A copy of member/snap/db never had a checksum,
    so that is no fault if it ends with a whole page."""
    verdict = await asyncio.to_thread(
        verify, snapshot.path, replace(expected, manifest=snapshot.manifest)
    )
    faults, notes = verdict.faults, (*snapshot.notes, *verdict.notes)
    if snapshot.manifest is None and verdict.snapshot and verdict.size % min(PAGE_SIZES) == 0:
        faults = tuple(each for each in faults if each.kind is not FaultKind.NO_CHECKSUM)
        notes = (*notes, WITHOUT_CHECKSUM)
    is_denied = not os.access(snapshot.path, os.R_OK)
    return replace(
        verdict, faults=faults, notes=notes, was_read=snapshot.path.is_file() and not is_denied
    )


async def judge_against_cluster(
    snapshot: BackupInput, connection: ClusterConnection, expected: Expected
) -> Verdict:
    """The same, and compare its keys with those of a member, if that still has the revision."""
    name = await choose_source(connection)
    member = connection.client().at(connection.endpoints[name])
    status = await member.maintenance.status(timeout=ANSWER_SECONDS)
    verdict = await judge(snapshot, replace(expected, cluster_id=status.cluster_id))
    return await compared_with(member, verdict, snapshot.path, completely=True)


def manifest_beside(path: Path) -> Manifest | None:
    """None if it is missing; SpecError if the file is not a manifest."""
    beside = manifest_path(path)
    try:
        return Manifest.from_json(parse_json(read_text(beside, BACKUP_MANIFEST), BACKUP_MANIFEST))
    except UnreadableFile:
        return None
    except ValueError as error:
        raise SpecError(f"{beside} is not a manifest.", why=str(error)) from None


@asynccontextmanager
async def snapshot_at(
    path: Path, name: str, find_keyring: Callable[[], Keyring] = Keyring
) -> AsyncIterator[BackupInput]:
    """A file or a directory that the user has named, as a plain snapshot. The user vouches for it,
    unless it claims a signature."""
    manifest = None if path.is_dir() else manifest_beside(path)
    given = BackupInput(path, name, manifest)
    if manifest is not None and (manifest.signature or manifest.encryption):
        keyring = find_keyring()
        given = replace(given, keyring=keyring, notes=require_authentic(manifest, name, keyring))
        await _require_as_saved(path, name, manifest, manifest.sha256)  # perhaps decrypted by hand
    elif is_age(head_of(path) or b""):
        given = replace(given, keyring=find_keyring())
    async with readable(given) as found:
        yield found


@asynccontextmanager
async def snapshot_named(
    word: str, store: SnapshotStore, cluster: str, *, is_latest: bool = False
) -> AsyncIterator[BackupInput]:
    """A backup in the store, as a plain file on this machine. `word`: its name, or `latest`.
    `is_latest`: it was chosen as the newest, and not by the user."""
    name, stored = await backup_named(word, store, cluster)
    pair, is_named = StorePair.of(store), word != "latest" and not is_latest
    async with AsyncExitStack() as stack:
        try:
            found = await _open_sound_copy(name, stored, pair, stack, is_named=is_named)
        except NoSnapshot as error:
            if error.verdict.was_read:
                others = [each.name for each in stored.sound if each.name != name]
                instead = f"another backup, such as {others[-1]}" if others else "another backup"
                error.advice = Remedy(f"Name {instead}. To check all:", Command("backup verify"))
            raise
        warnings = list(pair.warnings)
        if not is_named and found.manifest and stored.is_abandoned(timeline_of(found.manifest)):
            warnings.append(ABANDONED)
        if word == "latest" and stored.attribution.rivals:
            warnings.append(
                "The backup store also has a separate history, which may have newer data."
            )
        newer = (each for each in stored.without_manifest if stem_of(each) > name)
        warnings += [f"{each} is newer, but has no manifest." for each in newer]
        yield replace(found, notes=(*found.notes, *(f"! {each}" for each in warnings)))


async def _open_sound_copy(
    name: str, stored: StoredBackups, pair: StorePair, stack: AsyncExitStack, *, is_named: bool
) -> BackupInput:
    """Try each copy of the manifest with each copy of the snapshot, until two fit."""
    best, errors = stored.manifest(name), list[EtcdpilotError]()
    if name in stored.archived:
        raise archived_backup(name)
    if best is None:
        raise damaged_backup(name, stored.damage[name])
    first, *others = (each.manifest(name) for each in stored.by_store.values())
    rivals = [x for x in others if x and x.signed_fields() != best.signed_fields()]
    for manifest, source in product((best, *rivals), stored.by_store):
        try:
            opening = opened_backup(manifest, source, is_named=is_named)
            found = await stack.enter_async_context(opening)
            if rivals and (faults := (await judge(found, Expected())).faults):
                raise damaged_backup(name, faults[0])
        except NotThere:
            errors.append(damaged_backup(name, INCOMPLETE))
        except FileArchived:
            errors.append(archived_backup(name))
        except (NoSnapshot, StoreFailed) as error:
            if isinstance(error, NoSnapshot) and error.fault.kind is FaultKind.NO_KEY:
                raise
            errors.append(error)
        else:
            if errors or manifest != first:
                pair.note_detour(f"{name} is missing or damaged.")
            return found
    raise errors[0]


def archived_backup(name: str) -> NoSnapshot:
    remedy = Remedy(f"{REHYDRATE} Or name another backup. To list all:", Command("backup list"))
    return NoSnapshot(f"{name} is archived.", ARCHIVED, remedy)


@asynccontextmanager
async def opened_backup(
    manifest: Manifest, store: SnapshotStore, *, is_named: bool, is_judged: bool = False
) -> AsyncIterator[BackupInput]:
    """Open the copy in this store. `is_judged`: the caller verifies it."""
    keyring = store.keyring
    notes = require_authentic(manifest, manifest.name, keyring, is_named=is_named)
    if is_foreign(store, manifest):
        notes += ("It is a backup of another cluster.",)
    if manifest.encryption is not None and not is_judged and not keyring.identities():
        raise no_key(manifest.name, manifest, has_keys=False)  # before a long download
    async with stored_file(store, manifest) as (path, is_copy):
        if manifest.signature is not None or not is_judged:
            await _require_as_saved(path, manifest.name, manifest, manifest.stored_sha256)
        stored = BackupInput(path, manifest.name, manifest, notes, is_copy, keyring)
        async with readable(stored) as found:
            yield found


@asynccontextmanager
async def stored_file(store: SnapshotStore, manifest: Manifest) -> AsyncIterator[tuple[Path, bool]]:
    """The file of a backup on this machine, and whether that is a temporary copy.

    It is read where it is if possible: its disk may be full, and a copy of gigabytes slows down the
    members that share the disk.
    """
    if isinstance(store, DirectoryStore):
        with store.in_place(manifest.snapshot_name) as path:
            if path is not None:
                yield path, False
                return
    async with fetched(store, manifest.snapshot_name, manifest.stored_size) as copy:
        yield copy, True


def require_authentic(
    manifest: Manifest, name: str, keyring: Keyring, *, is_named: bool = True
) -> tuple[str, ...]:
    """Returns a note if it is accepted without proof."""
    found = authenticity_of(manifest, keyring, is_named=is_named)
    if found.is_accepted:
        return (f"Its origin is not proven: {found.doubt}.",) if found.doubt else ()
    remedy = "Somebody who can write to the store may have forged it. Name another backup."
    if found.unknown_signer:
        remedy = "If that key is yours, add it to `signed-by` in the cluster file. Otherwise name another backup."
    raise NoSnapshot(
        f"{name} is not trusted.",
        Fault(FaultKind.NOT_AUTHENTIC, found.doubt),
        f"{remedy} To use this one anyway, add --without-signature.",
    )


async def _require_as_saved(path: Path, name: str, manifest: Manifest, sha256: str) -> None:
    """Not every command verifies what it reads. A file of age is compared when it is decrypted, and
    the readers report one that cannot be read."""
    head = head_of(path)
    if head is None or (manifest.encryption is not None and is_age(head)):
        return
    if await asyncio.to_thread(digest_of, path) != sha256:
        raise damaged_backup(
            name, Fault(FaultKind.CHANGED, "its SHA-256 is not the one in its manifest")
        )


async def is_as_saved(store: SnapshotStore, manifest: Manifest) -> bool | None:
    """Compare a stored snapshot with its SHA-256, which needs no key. None if it cannot be read."""
    try:
        async with stored_file(store, manifest) as (path, _):
            return await asyncio.to_thread(digest_of, path) == manifest.stored_sha256
    except StoreFailed, OSError:
        return None


class NoBackup(SpecError):
    """The store has none of this cluster."""


async def _no_such_backup(name: str, store: SnapshotStore, cluster: str) -> SpecError:
    names = [each.name for each in (await backups(store, cluster)).manifests]
    near = get_close_matches(name, names, n=3, cutoff=0.8)
    shown = ", ".join(map(quoted, near or names[-3:]))
    return SpecError(
        f"There is no backup {quoted(name)} in {store.url}.",
        why=shown and f"The {'nearest names' if near else 'newest ones'}: {shown}.",
        remedy=Remedy("To list all:", Command("backup list")),
    )


async def backup_named(word: str, store: SnapshotStore, cluster: str) -> tuple[str, StoredBackups]:
    """Return the whole name of a backup or of `latest`, and a judgement that includes it."""
    if word != "latest":
        name = stem_of(without_url(word, store)).removesuffix(".json")
        name = require_name(name if "/" in name else f"{cluster}/{name}")
        stored = await backups(store, cluster, name)
        if not stored.manifest(name) and name not in stored.damage:
            raise await _no_such_backup(name, store, cluster)
        return name, stored
    stored = await backups(store, cluster)
    require_clear_order(stored)
    if stored.latest is None:
        raise NoBackup(
            f"There is no backup of {cluster} in {store.url}.",
            why=" ".join(StorePair.of(store).warnings),
            remedy=Remedy("To create one:", Command("backup save")),
        )
    return stored.latest, stored


def without_url(word: str, store: SnapshotStore) -> str:
    """Return the name in the URL that `backup save` prints. Raise SpecError for another store."""
    if "://" not in word:
        return word
    for each in StorePair.of(store).stores:
        if word.startswith(f"{each.url}/"):
            return word.removeprefix(f"{each.url}/")
    raise SpecError(
        f"{word} is not in the backup store {store.url}.",
        remedy="Name its store with --store. That is the URL without its last two parts.",
    )


class UnclearLatest(NamedRefusal):
    """`latest` would pass over data that is newer, or may be."""

    code = "BAK-017"
    promise = code


def require_clear_order(stored: StoredBackups, restore: Command | None = None) -> None:
    """Refuse unless one backup is the newest. `restore` is given if that is the user's command."""
    require_own(stored)
    stored.attribution.require_newest_timeline(stored.manifests)
    stored.attribution.require_one_history(stored.attribution.heads, restore)
    if other := stored.dated_after_latest:
        choices = (
            Remedy(snapshot_text(x), restore.plus("{}", x.name) if restore else f"    {x.name}")
            for x in (stored.own[-1], other)
        )
        raise unclear_order(Remedy(*choices))


def unclear_order(choices: Remedy) -> UnclearLatest:
    return UnclearLatest(
        "Dates and revisions do not agree on the newest backup. Nothing was changed.",
        why="A clock may be wrong. A higher revision is newer, unless the cluster had lost its data in between.",
        remedy=choices,
    ).with_facts(topic="history")


def snapshot_text(manifest: Manifest) -> str:
    keys, when = plural(manifest.keys, "key"), time_text(manifest.taken_at)
    return f"The snapshot with {keys} at revision {manifest.revision}, of {when}:"


def require_own(stored: StoredBackups) -> None:
    own = set(map(timeline_of, stored.own))
    stored.attribution.require_one(own, map(timeline_of, stored.manifests))
