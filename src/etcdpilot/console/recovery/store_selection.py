"""Finds the backup store and the snapshots that a command needs."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import (
    AbstractAsyncContextManager,
    AsyncExitStack,
    asynccontextmanager,
    contextmanager,
    suppress,
)
from contextvars import ContextVar
from copy import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
from msgspec import Struct

from etcdpilot.console.groups import OPENED_COPY
from etcdpilot.console.selecting.cluster_selection import NoClusterFile, select_cluster
from etcdpilot.console.selecting.endpoint_selection import ClusterOptions
from etcdpilot.console.selecting.invocation import Callback, Invocation
from etcdpilot.console.text import clean
from etcdpilot.files.atomic_writes import NO_ROOM
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError, Refused, SpecError
from etcdpilot.model.reports.unused_data import split_name
from etcdpilot.model.spec.cluster_spec import ClientAccess
from etcdpilot.workflows.context.backup_stores import LOCAL_STORE, keyring_of, store_of
from etcdpilot.workflows.context.cluster import Cluster

if TYPE_CHECKING:
    from etcdpilot.backups.keyring import Keyring
    from etcdpilot.backups.plain_snapshot import BackupInput
    from etcdpilot.backups.store_interface import SnapshotStore, StoredFile
    from etcdpilot.libs.snapshot.bbolt import BoltFile
    from etcdpilot.model.reports.member_snapshots import MemberSnapshot


with_store = click.option(
    "--store",
    "url",
    envvar="ETCDPILOT_BACKUPS",
    metavar="PLACE",
    help="Where backups are: a directory, or a URL with s3://, gs:// or az://.  [default: the store in the cluster "
    "file, or the state directory]",
)


def remember_for_reading(ctx: click.Context, option: click.Parameter, value: Any) -> None:
    """Until the command ends."""
    if value and not ctx.resilient_parsing:
        from etcdpilot.backups.keyring import KEY_FILES, WITHOUT_SIGNATURE
        from etcdpilot.backups.lineage import REQUESTED

        settings: dict[str | None, ContextVar[Any]] = {
            "decrypt_with": KEY_FILES,
            "without_signature": WITHOUT_SIGNATURE,
            "lineage": REQUESTED,
        }
        setting = settings[option.name]
        ctx.call_on_close(partial(setting.reset, setting.set(value)))


reading_option = partial(click.option, expose_value=False, callback=remember_for_reading)
without_signature = reading_option(
    "--without-signature",
    is_flag=True,
    help="Accept backups whose signature is missing, wrong, or of an unknown key.",
)
with_lineage = reading_option(
    "--lineage",
    metavar="ID",
    help="Use the backups of another cluster with this name. `backup list` shows the ID.",
)
with_cluster = click.option(
    "--cluster",
    metavar="NAME",
    expose_value=False,
    callback=lambda context, _, name: context.meta.update(cluster=name),
    help="Without a cluster file: whose backups to read from --store.",
)
decrypt_with = reading_option(
    "--decrypt-with",
    multiple=True,
    type=click.Path(exists=True, dir_okay=False),
    envvar="ETCDPILOT_DECRYPT_WITH",
    help="Private key (age or SSH) for encrypted backups.  [default: the key in the state directory]",
)


def key_options() -> list[str]:
    """Those of this command, for advice that reads the same backup."""
    from etcdpilot.backups.keyring import KEY_FILES, WITHOUT_SIGNATURE
    from etcdpilot.backups.lineage import REQUESTED

    words = [word for file in KEY_FILES.get() for word in ("--decrypt-with", file)]
    words += ["--lineage", REQUESTED.get()] if REQUESTED.get() else []
    return [*words, *(["--without-signature"] if WITHOUT_SIGNATURE.get() else [])]


def with_keys(command: Callback) -> Callback:
    """For every command that reads a backup."""
    return decrypt_with(without_signature(with_lineage(with_cluster(command))))


class BackupLocation(Struct, frozen=True):
    """A backup store, and the cluster's name in it."""

    store: SnapshotStore
    cluster: str
    chosen: Cluster


def find_where(
    file: str | None, state: str | None, url: str | None, *, needs_hosts: bool = False
) -> BackupLocation:
    chosen = select_cluster(file, state, needs_hosts=needs_hosts)
    return BackupLocation(store_of(chosen.wanted, chosen.state, url), chosen.wanted.name, chosen)


def select_for_reading(file: str | None, state: str | None, url: str | None) -> Cluster:
    """Select the cluster. Stand-ins replace a missing cluster file, and an unusable state."""
    from etcdpilot.model.spec.external_cluster import external_cluster

    try:
        cluster = select_cluster(file, state, needs_hosts=False)
    except NoClusterFile:
        if url is None:
            raise
        wanted = external_cluster(only_name_in(url), ClientAccess(()))
        return Cluster(Path(), wanted, empty_state(""), ())
    try:
        keyring_of(cluster.wanted, cluster.state).signing_key()
    except EtcdpilotError as error:
        if not url and not (cluster.wanted.backup and cluster.wanted.backup.store):
            raise
        return replace(cluster, root=empty_state(f"! {error.what} Reading without the state."))
    return cluster


def empty_state(notice: str) -> Path:
    """Return a directory that lasts until the command ends. The notice is printed once."""
    from tempfile import TemporaryDirectory

    context = click.get_current_context()
    if "empty state" not in context.meta:
        context.meta["empty state"] = context.with_resource(TemporaryDirectory(prefix="etcdpilot-"))
        click.echo(clean(notice), err=True, nl=bool(notice))
    return Path(context.meta["empty state"])


def names_in(store: SnapshotStore) -> list[str]:
    """List the clusters that have backups there. The caller may be in an event loop."""
    from etcdpilot.backups.store_interface import NAME, NotThere

    files: tuple[StoredFile, ...] = ()
    with ThreadPoolExecutor(1) as thread, suppress(NotThere):
        files = thread.submit(asyncio.run, store.list()).result()
    manifests = (x.name for x in files if x.name.endswith(".json") and x.name.count("/") == 1)
    return sorted({name.partition("/")[0] for name in manifests if NAME.fullmatch(name)})


def only_name_in(url: str) -> str:
    from etcdpilot.backups.store_urls import open_store

    given = click.get_current_context().meta
    names = [given["cluster"]] if given.get("cluster") else names_in(open_store(url))
    if len(names) != 1:
        raise SpecError(
            f"{url} has backups of {', '.join(names) or 'no cluster'}.",
            remedy="Choose one with --cluster NAME." if names else "Check --store.",
        )
    given["cluster"] = names[0]
    return names[0]


def other_folder(where: BackupLocation) -> Path | None:
    """The folder for backups in the state directory, if it exists and the store is another
    place."""
    from etcdpilot.backups.store_urls import open_store

    folder = where.chosen.state / LOCAL_STORE
    return folder if folder.is_dir() and open_store(str(folder)).url != where.store.url else None


def is_on_member(word: str) -> bool:
    """Tell whether this is the name of a kept copy on a host or a volume."""
    return split_name(word) is not None and not Path(word).exists()


def is_member_snapshot(word: str) -> bool:
    """Tell whether this is the name of a snapshot that a member has saved on its host."""
    from etcdpilot.model.reports.member_snapshots import is_snapshot_name

    return is_snapshot_name(word) and not Path(word).exists()


def is_path(word: str) -> bool:
    """Whether this names a file or a directory, here or on a host, and no backup in the store."""
    if is_on_member(word) or is_member_snapshot(word):
        return True
    path = Path(word)
    is_file_name = path.exists() or (path.suffix in (".db", ".age") and "/" not in word)
    is_file_name |= path.suffix in (".gz", ".tgz", ".xz", ".zst", ".bz2", ".zip", ".tar")
    return word != "latest" and (is_file_name or word.startswith(("/", "./", "../")))


def opened_by_undo(name: str) -> BackupInput | None:
    """Return the snapshot of this kept copy, if `undo` has fetched and compared it."""
    ctx = click.get_current_context(silent=True)
    opened: BackupInput | None = ctx.meta.get(OPENED_COPY) if ctx else None
    return opened if opened is not None and opened.name == name else None


class Finder(Struct, frozen=True):
    """Finds a snapshot by its path, its name or `latest`. Reads the cluster file only if it needs
    the store."""

    file: str | None
    state: str | None
    url: str | None
    # The rest says where kept copies are, if there is no cluster file.
    external: ClusterOptions = ClusterOptions()
    data_dir: str | None = None
    wal_dir: str | None = None
    tools_image: str = ""

    @property
    def where(self) -> BackupLocation:
        chosen = select_for_reading(self.file, self.state, self.url)
        store = store_of(chosen.wanted, chosen.state, self.url)
        return BackupLocation(store, chosen.wanted.name, chosen)

    @property
    def call(self) -> Invocation:
        return Invocation(self.file, self.state, self.external)

    def keyring(self) -> Keyring:
        """That of the cluster. A file can also be read where there is no cluster file."""
        from etcdpilot.backups.keyring import Keyring

        try:
            chosen = select_for_reading(self.file, self.state, None)
        except SpecError:
            if self.file is not None:
                raise
            return Keyring()
        return keyring_of(chosen.wanted, chosen.state)

    def kept_data(self, name: str) -> AbstractAsyncContextManager[BackupInput]:
        """Fetch a kept copy into a temporary data directory."""
        from etcdpilot.console.recovery.kept_copy_output import selected_copy

        return selected_copy(self.call, name, self.data_dir, self.wal_dir, self.tools_image)

    async def latest_on_members(self, restore: Command | None = None) -> MemberSnapshot | None:
        """Return the member's snapshot that `latest` means, or None if it is in the store.

        With --store, only that store counts. `restore` is given if that is the user's command.
        """
        from etcdpilot.console.recovery.member_snapshot_output import latest_on_members
        from etcdpilot.workflows.context.recorded_changes import chains_in

        if self.url is not None or self.data_dir:
            return None
        try:
            where = self.where
        except NoClusterFile:
            return await latest_on_members(self.call, None, restore)
        chains = chains_in(where.store, where.cluster, where.chosen.state)
        return await latest_on_members(self.call, chains, restore)

    @asynccontextmanager
    async def snapshot(
        self, word: str, *, quiet: bool = False, in_store: bool = False
    ) -> AsyncIterator[BackupInput]:
        """As a plain file. Unless `quiet`, says on standard error how that was made.

        With `in_store`, `latest` means none of the members' own snapshots.
        """
        from etcdpilot.backups.plain_snapshot import WAL_APPLIED, readable
        from etcdpilot.backups.verification import snapshot_at, snapshot_named
        from etcdpilot.console.recovery.member_snapshot_output import latest_text, selected_snapshot

        if word == "latest" and not in_store and (newest := await self.latest_on_members()):
            click.echo(latest_text(newest), err=True)
            word = newest.name
        async with AsyncExitStack() as stack:
            if opened := opened_by_undo(word):
                found = opened
            elif is_member_snapshot(word):
                found = await stack.enter_async_context(selected_snapshot(self.call, word))
            elif is_on_member(word):
                data = await stack.enter_async_context(self.kept_data(word))
                found = await stack.enter_async_context(readable(data))
            elif is_path(word):
                found = await stack.enter_async_context(snapshot_at(Path(word), word, self.keyring))
            else:
                where = self.where
                opening = snapshot_named(word, where.store, where.cluster)
                found = await stack.enter_async_context(opening)
            for note in () if quiet else found.notes:
                mark = "! " if note.startswith("! ") else ""
                if is_on_member(word) and note.startswith(WAL_APPLIED):
                    continue  # as for every kept copy
                name = "" if is_on_member(word) else f"{found.name}: "
                click.echo(clean(f"{mark}{name}{note.removeprefix(mark)}"), err=True)
            yield found

    async def v2_export(self, word: str, manifest: Manifest | None) -> bytes:
        """The v2 keys of that backup. SpecError if it has none, or if they are damaged."""
        from etcdpilot.backups.v2_backups import stored_v2_export

        if manifest is None or manifest.v2 is None:
            raise SpecError(
                f"{word} has no keys of the v2 API.",
                why="They are not in etcd's snapshots. etcdpilot keeps them in a file beside its own backups, if the "
                "cluster serves that API.",
            )
        place = Path(word) if is_path(word) else self.where.store
        return await stored_v2_export(manifest, place, self.keyring())


@contextmanager
def opened_snapshot(snapshot: BackupInput) -> Iterator[BoltFile]:
    """Open the database in a snapshot. Raises Refused if there is none, or if it is damaged, even
    if this is noticed later."""
    from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt

    name = snapshot.name
    try:
        with BoltFile.open(snapshot.path) as database:
            database.require_whole()
            yield database
    except OSError as error:
        if error.errno in NO_ROOM:  # for the sorted keys
            raise
        raise SpecError(f"{name} cannot be read.", why=error.strerror or str(error)) from None
    except Corrupt as error:
        remedy = Remedy(
            "To see everything that is wrong with it, run:",
            Command(
                "backup verify {}", name, selects=is_member_snapshot(name) or not is_path(name)
            ),
        )
        raise Refused(
            f"{name} is not a snapshot of etcd, or it is damaged.",
            why=str(error),
            remedy=remedy,
            code="REF-038",
        ) from None
