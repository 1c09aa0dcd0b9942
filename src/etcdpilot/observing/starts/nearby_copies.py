"""Reads how the data of a working member began, and the same of the copies beside it."""

from collections.abc import Sequence
from dataclasses import replace

from etcdpilot.hosts.failed_start_scripts import READ_BLOCKS, RunScript
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.wal.origin import FIRST_FILE, LogOrigin, read_origin
from etcdpilot.model.reports.past_data import DataStart, NearbyCopy
from etcdpilot.model.reports.starts import StartQuestion
from etcdpilot.observing.starts.kept_copies import (
    DEFAULT_PEER_URL,
    DataOwner,
    described,
    kept_files,
    layout_at,
    owner_of,
)
from etcdpilot.observing.starts.kept_layout import KeptFiles, time_in_name


async def with_nearby_copies(
    start: DataStart,
    run: RunScript,
    place: StartQuestion,
    others: Sequence[str],
    unused: Sequence[str],
) -> DataStart:
    """Leave out copies of the present history, and those of a member that has joined later.

    `unused`: data directories on volumes that no container has. Raises HostFailed.
    """
    layout = await layout_at(run, place, others)
    if layout.live.database is None:
        return replace(start, problem="its own database was not listed")
    origin, folder = await origin_of(run, layout.live), layout.folders.get(f"{place.data}/member")
    start = replace(start, origin=origin, created=folder.changed if folder else 0)
    if origin and origin.member_id not in origin.founders:
        return replace(start, has_rejoined=True)
    copies = []
    beside = await kept_files(run, place, others)
    elsewhere = [each for each in unused if all(each != files.path for files, _ in beside)]
    for files, whose in (*beside, *await with_same_ids(run, place, elsewhere, origin)):
        theirs = await origin_of(run, files)
        if files.database is None or (origin and theirs and theirs.began == origin.began):
            continue
        written = max(each.written for each in (files.database, *files.logs))
        members = tuple((each.id, each.name) for each in whose.members)
        is_ours = "aside-" in files.path or time_in_name(files.path) is not None
        copy = await described(run, place, files, whose)
        copies.append(NearbyCopy(copy, theirs, written, members, is_ours, files.path in elsewhere))
    return replace(start, copies=tuple(copies))


async def with_same_ids(
    run: RunScript, place: StartQuestion, folders: Sequence[str], origin: LogOrigin | None
) -> list[tuple[KeptFiles, DataOwner]]:
    """Keep the data of this very member. With etcd's default peer URL, all have the same IDs."""
    if origin is None:
        return []
    ids, own = (as_hex(origin.member_id), as_hex(origin.cluster_id)), []
    for folder in folders:
        files = (await layout_at(run, replace(place, data=folder, options={}))).live
        whose = await owner_of(run, files)
        is_default = any(DEFAULT_PEER_URL in each.peer_urls for each in whose.members)
        if (whose.member_id, whose.cluster_id) == ids and not is_default:
            own.append((files, whose))
    return own


async def origin_of(run: RunScript, files: KeptFiles) -> LogOrigin | None:
    first = files.wal.files.get(FIRST_FILE) if files.wal else None
    if first is None:
        return None
    head = await run("reading the beginning of a WAL", READ_BLOCKS, first.path, "0", "1")
    return read_origin(head, first.written)
