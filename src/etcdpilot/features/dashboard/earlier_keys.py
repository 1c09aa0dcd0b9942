"""Plans that give keys their earlier values: from a backup, a revision or a time. They are those of
`kv undo`."""

from __future__ import annotations

import asyncio
import secrets
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from copy import replace
from datetime import UTC, datetime
from enum import Enum
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import Struct, field

from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.backups.replaced_keys import (
    FOLDER,
    collecting_replaced,
    fingerprint,
    read_with_successors,
)
from etcdpilot.backups.verification import snapshot_named
from etcdpilot.console.recovery.store_selection import opened_snapshot
from etcdpilot.etcd.call_errors import Compacted
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.features.dashboard.charts import time_of
from etcdpilot.features.dashboard.pieces import local, some_keys
from etcdpilot.libs.spooled_list import SpooledList
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import SpecError
from etcdpilot.model.moments import LATEST, PastMoment
from etcdpilot.model.units import time_text
from etcdpilot.observing.probes.served_records import RecordPages, as_records, served_records
from etcdpilot.workflows.context.backup_stores import keyring_of
from etcdpilot.workflows.keys.backup_keys import sorted_keys
from etcdpilot.workflows.keys.undo_writes import Reversal, UndoPlan, header_for, plan_undo

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster


class KeyScope(Enum):
    """Says which of the keys that begin with a prefix are meant."""

    BELOW = ""
    FOLDER = "folder"  # those that are in no further folder
    KEY = "key"  # the prefix is the whole key


class ChosenKeys(Struct, frozen=True):
    """The keys of a scope, for `in`."""

    prefix: bytes
    scope: KeyScope

    def __contains__(self, key: object) -> bool:
        assert isinstance(key, bytes)
        rest = key.removeprefix(self.prefix)
        match self.scope:
            case KeyScope.BELOW:
                return True
            case KeyScope.FOLDER:
                return b"/" not in rest.lstrip(b"/") and not rest.endswith(b"/")
            case KeyScope.KEY:
                return not rest


class UndoWish(Struct, frozen=True):
    """One of `backup`, `revision` and `at` says when. Or `change` names a file of replaced keys."""

    prefix: bytes
    backup: str = ""
    revision: int = 0
    at: str = ""
    only_missing: bool = True
    drop_leases: bool = False
    scope: KeyScope = KeyScope.BELOW
    change: str = ""

    @property
    def has_source(self) -> bool:
        return bool(self.backup or self.revision or self.at or self.change)


class EarlierKeys(Struct, frozen=True):
    """Holds the keys to go back to. `revision`: theirs, unless they are from a backup."""

    records: RecordPages
    notes: tuple[str, ...]
    revision: int = 0


class UndoOffer(Struct, frozen=True):
    """`token` names it in the approval. `command` is None if `kv undo` would change more keys."""

    plan: UndoPlan
    notes: tuple[str, ...]
    command: Command | None
    token: str = field(default_factory=lambda: secrets.token_hex(16))


async def offer_for(wish: UndoWish, cluster: WatchedCluster, client: CoreClient) -> UndoOffer:
    if wish.change:
        return await offer_to_take_back(wish, cluster, client)
    async with AsyncExitStack() as files:
        if wish.backup:
            earlier = await keys_of_backup(wish, cluster, files)
        elif wish.revision:
            earlier = await keys_at_revision(wish.prefix, wish.revision, cluster, client, files)
        else:
            earlier = await keys_at_time(wish, cluster, client, files)
        plan = await plan_undo(
            client,
            wish.prefix,
            earlier.records,
            only_missing=wish.only_missing,
            drop_leases=wish.drop_leases,
            only_keys=ChosenKeys(wish.prefix, wish.scope),
        )
    if wish.scope is not KeyScope.BELOW:
        return UndoOffer(plan, earlier.notes, None)
    command = Command("kv undo {}", wish.prefix)
    command = command.option("--backup", wish.backup).option("--revision", earlier.revision or None)
    command = command.plus("--only-missing") if wish.only_missing else command
    return UndoOffer(
        plan, earlier.notes, command.plus("--drop-leases") if wish.drop_leases else command
    )


async def offer_to_take_back(
    wish: UndoWish, cluster: WatchedCluster, client: CoreClient
) -> UndoOffer:
    """Offer to take back the writes of one undo, and none of another client."""
    path = cluster.connected().state.root / FOLDER / Path(wish.change).name
    saved, successors = await asyncio.to_thread(read_with_successors, path, keyring_for(cluster))
    earlier = as_records(kv for _, kv in sorted(saved.items()) if kv is not None)
    plan = await plan_undo(
        client,
        wish.prefix,
        earlier,
        only_missing=False,
        drop_leases=False,
        include_leased=True,
        only_keys=saved,
    )
    own, of_others = SpooledList(Reversal), []
    for each in plan.reversals:
        if fingerprint(each.now) == successors.get(each.key):
            own.append(each)
        else:
            of_others.append(each.key)
    notes = ["Only the keys that you have changed."]
    if of_others:
        notes.append(f"Left alone, because others have changed them since: {some_keys(of_others)}.")
    return UndoOffer(replace(plan, reversals=own), tuple(notes), None)


def save_replaced(plan: UndoPlan, cluster: WatchedCluster) -> Path:
    """Save the keys that a plan replaces, in the file that `kv undo` writes too."""
    with collecting_replaced() as replaced:
        for each in plan.reversals:
            replaced.add(each.key, each.now, fingerprint(each.earlier))
        root = cluster.connected().state.root
        return replaced.save(root, keyring_for(cluster), datetime.now(UTC))


def keyring_for(cluster: WatchedCluster) -> Keyring:
    context = cluster.connected()
    return keyring_of(context.wanted, context.state.root)


async def keys_of_backup(
    wish: UndoWish, cluster: WatchedCluster, files: AsyncExitStack
) -> EarlierKeys:
    named = snapshot_named(wish.backup, cluster.store(), cluster.name)
    snapshot, records = await records_of(named, wish.prefix, files)
    taken = f", taken at {time_text(snapshot.manifest.taken_at)}" if snapshot.manifest else ""
    return EarlierKeys(records, (f"From the backup {snapshot.name}{taken}.", *snapshot.notes))


async def keys_at_revision(
    prefix: bytes, revision: int, cluster: WatchedCluster, client: CoreClient, files: AsyncExitStack
) -> EarlierKeys:
    """From etcd, or from the recorded changes if it has compacted this revision."""
    from etcdpilot.backups.stream.recorded_moments import NotRecorded

    present = (await header_for(client, prefix)).revision
    if revision > present:
        raise SpecError(f"There is no revision {revision:,} yet: the cluster is at {present:,}.")
    try:
        await client.kv.range(b"\0", revision=revision, count_only=True)
    except Compacted:
        try:
            return await recorded_keys(prefix, PastMoment(revision=revision), cluster, files)
        except NotRecorded as error:
            raise SpecError(
                f"etcd has compacted revision {revision}.",
                why=f"{error.what}\n{error.why}".strip(),
                remedy="Choose a backup, or a later moment.",
            ) from None
    note = f"From etcd's own history, at revision {revision:,}."
    return EarlierKeys(served_records(client, prefix, revision), (note,), revision)


async def keys_at_time(
    wish: UndoWish, cluster: WatchedCluster, client: CoreClient, files: AsyncExitStack
) -> EarlierKeys:
    """etcd knows no times. The recorded changes do, and less exactly the dashboard's history."""
    from etcdpilot.backups.stream.recorded_moments import NotRecorded

    time = None if wish.at.lower() == LATEST else time_of(wish.at)
    if time is not None and time > datetime.now(UTC):
        raise SpecError(f"{time_text(time)} is in the future.")
    try:
        return await recorded_keys(wish.prefix, PastMoment(time), cluster, files)
    except NotRecorded:
        history = cluster.writer.history
        seen = await asyncio.to_thread(history.revision_before, time.timestamp()) if time else None
        if seen is None:
            raise
    found = await keys_at_revision(wish.prefix, seen[1], cluster, client, files)
    note = f"The dashboard saw this revision last before {time_text(local(seen[0]), local=True)}."
    return EarlierKeys(found.records, (*found.notes, note), found.revision)


async def recorded_keys(
    prefix: bytes, moment: PastMoment, cluster: WatchedCluster, files: AsyncExitStack
) -> EarlierKeys:
    from etcdpilot.backups.stream.point_in_time import rebuilt
    from etcdpilot.backups.stream.recorded_moments import locate
    from etcdpilot.workflows.context.recorded_changes import chains_in

    chains = chains_in(cluster.store(), cluster.name, cluster.root)
    located = await locate(chains, moment)
    snapshot, records = await records_of(rebuilt(chains, located), prefix, files)
    note = f"From the recorded changes, at revision {located.revision:,}."
    return EarlierKeys(records, (note, *snapshot.notes), located.revision)


async def records_of(
    snapshot: AbstractAsyncContextManager[BackupInput], prefix: bytes, files: AsyncExitStack
) -> tuple[BackupInput, RecordPages]:
    """Open a snapshot for as long as `files` is open, and return it with its keys."""
    opened = await files.enter_async_context(snapshot)
    database = files.enter_context(opened_snapshot(opened))
    keys = await sorted_keys(database, prefix)
    return opened, keys.pages()
