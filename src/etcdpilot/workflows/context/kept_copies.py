"""Lists the kept copies of a cluster, and opens one by its name. No copy is ever changed."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Collection, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from copy import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.backups.plain_snapshot import BackupInput, private_folder, readable
from etcdpilot.backups.verification import manifest_beside, snapshot_at
from etcdpilot.hosts.data_directory.copy_scripts import download
from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.mvcc import read_revisions
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError, HostFailed, SpecError
from etcdpilot.model.reports.copies import UNREAD, CopyContent, DataCopy
from etcdpilot.model.reports.unused_data import (
    SET_ASIDE,
    KeptPlace,
    is_kept_name,
    kept_name,
    split_name,
)
from etcdpilot.observing.starts.kept_copy_search import (
    described,
    fetch_kept,
    kept_files,
    layout_at,
    owner_of,
)
from etcdpilot.observing.starts.kept_layout import (
    BY_DESTROY,
    OF_EARLIER_CLUSTER,
    KeptFiles,
    time_in_name,
)
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.journal import entries
from etcdpilot.workflows.context.backup_stores import keyring_of
from etcdpilot.workflows.context.copy_sites import CopySite, impatient_shell, sites_of
from etcdpilot.workflows.context.inventory import Inventory

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext

SET_ASIDE_FOLDER = "set-aside"  # in a state directory
IN_STATE = {
    f"{SET_ASIDE_FOLDER}/*.db": "given up by a recovery",
    "before-repair-*.db": "snapshot before a repair",
}
LARGEST_FETCHED = 128 << 20  # while a person waits
LARGEST_REPLAYED = 2 << 20  # of the database, and of the WAL


async def kept_copies(
    context: ClusterContext,
    *,
    reads_volumes: bool = True,
    silent: Collection[str] = (),
) -> Inventory:
    """List them all. The hosts of `silent` members are named, and not asked again.

    Those of former members are searched too. `reads_volumes`: temporary pods may be created.
    """
    try:
        sites = await sites_of(context)
    except EtcdpilotError as error:
        return only_in_state(context.state.root, dict.fromkeys(context.wanted.names, error.summary))
    sites = [each for each in sites if each.place.name not in silent]
    kept = await copies_at(sites, context.state, reads_volumes=reads_volumes)
    kept.unexamined |= dict.fromkeys(silent, "Its host is unreachable.")
    return kept


def only_in_state(root: Path, unexamined: Mapping[str, str]) -> Inventory:
    """List the copies in a state directory, if no host can be searched for the given reasons."""
    kept = Inventory(unexamined=dict(sorted(unexamined.items())))
    kept.add_kept(copies_in_state(root))
    return kept


async def copies_at(
    sites: Sequence[CopySite], state: StateFolder | None = None, *, reads_volumes: bool = True
) -> Inventory:
    """Search all sites at the same time, and the state directory."""
    unexamined: dict[str, str] = {}

    async def search(site: CopySite) -> list[DataCopy]:
        why = "Its volume was not read."
        try:
            if reads_volumes or site.access.is_free:
                return await copies_of(site)
        except EtcdpilotError as error:
            why = error.summary
        if site.claim:
            return [as_claim(UNREAD.with_storage(problem=why.removesuffix(".")), site)]
        unexamined[site.place.name] = why
        return []

    copies: dict[tuple[str, str], DataCopy] = {}
    for site, listed in zip(sites, await asyncio.gather(*map(search, sites)), strict=True):
        for copy in listed:  # members on one host may have the same surroundings
            owner = copy.kept.host if site.access.sees_machine else copy.kept.member
            copies.setdefault((owner, copy.kept.path), copy)
    everything = list(copies.values())
    if state is not None:
        everything = [*with_earlier_clusters(everything, state)]
        everything = [*with_commands(everything, state), *copies_in_state(state.root)]
    kept = Inventory(unexamined=dict(sorted(unexamined.items())))
    kept.add_kept(everything)
    return kept


async def copies_of(site: CopySite) -> list[DataCopy]:
    copies = []
    async with impatient_shell(site) as run:
        layout = await layout_at(run, site.place, site.others)
        whole = [(layout.live, await owner_of(run, layout.live))] if site.claim else []
        for files, whose in (*whole, *await kept_files(run, layout)):
            copy = await described(run, site.place, files, whose)
            copy = copy.kept_at(replace(copy.kept, path=site.path_of(files.path)))
            copies.append(as_claim(copy, site) if files.path == site.place.data else copy)
    return copies


async def present_copy(site: CopySite) -> DataCopy | None:
    """Describe the data with which the member of a site would start, if there is any."""
    async with impatient_shell(site) as run:
        files = (await layout_at(run, site.place)).live
        if not (files.database or files.logs):
            return None
        return await described(run, site.place, files, await owner_of(run, files))


async def files_at_site(run: RunScript, site: CopySite, path: str) -> dict[str, KeptFiles]:
    """Return the copies by the paths in their names, or the present data if `path` is that."""
    layout = await layout_at(run, site.place, site.others)
    live = layout.live
    if path == site.place.data and (live.database or live.logs):
        return {path: live}
    whole = [live] if site.claim else []
    kept = (files for files, _ in await kept_files(run, layout))
    return {site.path_of(files.path): files for files in (*whole, *kept)}


def as_claim(copy: DataCopy, site: CopySite) -> DataCopy:
    path = site.path_of(site.place.data)
    place = replace(copy.kept, member=site.place.name, path=path, reason=SET_ASIDE)
    return copy.kept_at(place).with_storage(time=time_in_name(site.stamp), size=site.capacity)


def with_earlier_clusters(copies: Sequence[DataCopy], state: StateFolder) -> Iterator[DataCopy]:
    """Mark the data that `destroy` has left, if its cluster ID was never that of this cluster."""
    own_ids: set[str] = set()
    with suppress(EtcdpilotError):
        if identity := state.identity():
            own_ids = {identity.cluster_id, *(each.cluster_id for each in state.former())}
    for copy in copies:
        is_foreign = own_ids and copy.cluster_id and copy.cluster_id not in own_ids
        if copy.kept.reason == BY_DESTROY and is_foreign:
            yield copy.kept_at(replace(copy.kept, reason=OF_EARLIER_CLUSTER))
        else:
            yield copy


def with_commands(copies: Sequence[DataCopy], state: StateFolder) -> Iterator[DataCopy]:
    """Give as the reason the command that the journal has for the time in a copy's name.

    That is the time of the step, or of the plan before it. Only one change runs at a time.
    """
    steps, commands = [], dict[str, str]()
    with suppress(EtcdpilotError, ValueError):
        for entry in entries(state) if copies else ():
            commands[entry.run] = entry.command or commands.get(entry.run, "")
            steps.append((datetime.fromisoformat(entry.at), commands[entry.run]))
    for copy in copies:
        command = ""
        if (
            copy.kept.reason == SET_ASIDE
            and copy.storage.time
            and steps
            and steps[0][0] <= copy.storage.time
        ):
            limit = copy.storage.time + timedelta(hours=1)
            command = next((each for at, each in steps if copy.storage.time <= at < limit), "")
        yield copy.kept_at(replace(copy.kept, reason=command or copy.kept.reason))


def copies_in_state(root: Path) -> Iterator[DataCopy]:
    for pattern, reason in IN_STATE.items():
        for path in root.glob(pattern):
            with suppress(FileNotFoundError):
                yield copy_in_file(path.absolute(), reason)


def is_kept(name: str, root: Path) -> bool:
    """Tell whether this names a kept copy. After a split brain, it may have another cluster ID."""
    is_set_aside = Path(name).resolve().parent == (root / SET_ASIDE_FOLDER).resolve()
    return is_set_aside or split_name(name) is not None


def names_kept_copy(name: str) -> bool:
    """Tell whether this names data that was set aside, on a host or in any state directory."""
    path = Path(name)
    is_in_state = any(path.match(each) or path.match(f"{each}.age") for each in IN_STATE)
    return is_in_state or is_kept_name(name)


def copy_in_file(path: Path, reason: str) -> DataCopy:
    status = path.stat()
    time = time_in_name(path.name) or datetime.fromtimestamp(int(status.st_mtime), UTC)
    place = KeptPlace("", str(path), reason=reason, parts=(str(path),))
    copy = UNREAD.kept_at(place).with_storage(time=time, size=status.st_size)
    try:
        if manifest := manifest_beside(path):
            cluster_id = as_hex(manifest.cluster_id) if manifest.cluster_id else ""
            return replace(copy, content=CopyContent(manifest.revision), cluster_id=cluster_id)
        with BoltFile.open(path) as database:
            return copy.with_content(revision=read_revisions(database).current)
    except (OSError, Corrupt, SpecError) as error:
        return copy.with_storage(problem=f"it cannot be read: {error}")


@asynccontextmanager
async def opened_copy(context: ClusterContext, name: str) -> AsyncIterator[BackupInput]:
    """Yield a copy as a temporary snapshot, with all writes of its WAL."""
    if split_name(name) is None:
        keyring = partial(keyring_of, context.wanted, context.state.root)
        opening = snapshot_at(Path(name), name, keyring)
    else:
        opening = opened_at(await sites_of(context), name)
    async with opening as snapshot:
        yield snapshot


@asynccontextmanager
async def opened_at(sites: Sequence[CopySite], name: str) -> AsyncIterator[BackupInput]:
    async with fetched_copy(sites, name) as data, readable(data) as snapshot:
        yield snapshot


@asynccontextmanager
async def fetched_copy(sites: Sequence[CopySite], name: str) -> AsyncIterator[BackupInput]:
    """Yield a copy as a temporary data directory. Raise SpecError if there is no such copy."""
    with private_folder(name) as folder:
        await fetch_named(sites, name, folder)
        yield BackupInput(folder, name, is_temporary=True)


async def fetch_named(sites: Sequence[CopySite], name: str, into: Path) -> None:
    member, path = split_name(name) or ("", name)
    failures, there = [], []
    possible = (each for each in sites if each.may_have(member, path))
    for site in sorted(possible, key=lambda each: (not each.claim, each.stamp), reverse=True):
        async with AsyncExitStack() as stack:
            try:
                run = await stack.enter_async_context(site.shell())
                copies = await files_at_site(run, site, path)
            except HostFailed as error:  # a former host of the member may have it
                failures.append(error)
                continue
            files = copies.get(path) or copies.get(path.removesuffix("/member"))
            files = files or moved_along(path, copies, site)
            if files := files or await behind_link(run, path, copies, site):
                if files.problem:
                    raise SpecError(f"{name} cannot be read: {files.problem}.")
                return await fetch_kept(run, member, files, into)
            there += [kept_name(site.place.name, each) for each in copies]
    if failures and not there:
        raise failures[0]
    raise no_such_copy(name, sites, there, failures)


def moved_along(path: str, copies: dict[str, KeptFiles], site: CopySite) -> KeptFiles | None:
    """Find a copy that was inside the data directory when that was set aside, if only one fits."""
    data = site.place.data
    if not path.startswith(f"{data}/"):
        return None
    if site.claim:
        return copies.get(site.path_of(path))
    inner = path.removeprefix(data)
    fitting = [x for x in copies if x.startswith(f"{data}.aside-") and x.endswith(inner)]
    return copies[fitting[0]] if len(fitting) == 1 else None


async def behind_link(
    run: RunScript, path: str, copies: dict[str, KeptFiles], site: CopySite
) -> KeptFiles | None:
    """Find a copy that is listed under another path to the same directory."""
    if not (site.access.sees_machine and copies):
        return None
    folder = (await layout_at(run, replace(site.place, data=path))).folders.get(path)
    parts = {f"{folder.real}/snap", f"{folder.real}/member/snap"} if folder else set()
    return next((each for each in copies.values() if parts.intersection(each.parts)), None)


def no_such_copy(
    name: str, sites: Sequence[CopySite], there: Sequence[str], failures: Sequence[HostFailed]
) -> SpecError:
    member, path = split_name(name) or ("", name)
    members = sorted({each.place.name for each in sites})
    own = [each.place for each in sites if each.may_have(member, path)]
    if not sites:
        why = "The hosts of this cluster are not known. Select it with --host or --pods."
    elif not own and member not in members:
        why = f"There is no member {member}. The members are {', '.join(members)}."
    else:
        why = "\n    ".join((f"{member} has these:", *there)) if there else ""
    why = "\n".join((why, *(each.summary for each in failures))).strip()
    remedy = Remedy("To see all kept copies:", Command("backup list"))
    return SpecError(f"There is no kept copy {name}.", why=why, remedy=remedy)


@asynccontextmanager
async def opened_quickly(site: CopySite, copy: DataCopy) -> AsyncIterator[BackupInput]:
    """Yield a database with all writes of a copy while a person waits, or raise TimeoutError.

    A download can be given up at any moment, but the replay of a WAL cannot. Most databases have
    all writes of their WAL. So the database is tried alone, and only a short WAL is replayed.
    """
    with private_folder(copy.name) as folder:
        async with site.shell() as run:
            files = (await files_at_site(run, site, copy.kept.path)).get(copy.kept.path)
            if files is None or (database := files.database) is None:
                raise HostFailed(copy.kept.member, f"{copy.name} has no database.")
            if database.size > LARGEST_FETCHED:
                raise TimeoutError
            await download(run, database.path, database.size, folder / "db")
            revision, size = extent_of(folder / "db")
            is_complete = revision == copy.revision and not copy.content.is_estimate
            if not is_complete:
                if size > LARGEST_REPLAYED or len(files.logs) > 1:
                    raise TimeoutError
                await fetch_kept(run, copy.kept.member, files, folder / "data")
        if is_complete:
            yield BackupInput(folder / "db", copy.name, is_temporary=True)
            return
        if any(map(is_long, folder.glob("data/member/wal/*.wal"))):
            raise TimeoutError
        async with readable(BackupInput(folder / "data", copy.name, is_temporary=True)) as snapshot:
            yield snapshot


def extent_of(path: Path) -> tuple[int, int]:
    """Return the revision of a database, or 0 if it is damaged, and the bytes that it uses."""
    with suppress(Corrupt), BoltFile.open(path) as database:
        return read_revisions(database).current, database.meta.size
    return 0, path.stat().st_size


def is_long(log: Path) -> bool:
    """etcd fills the unused part of a WAL file with zeros."""
    with log.open("rb") as file:
        file.seek(LARGEST_REPLAYED)
        return bool(file.read(LARGEST_REPLAYED).strip(b"\0"))
