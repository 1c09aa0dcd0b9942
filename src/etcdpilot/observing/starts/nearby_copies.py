"""Reads how the data of a working member began, and the same of the copies beside it."""

from collections.abc import Sequence
from dataclasses import replace

from etcdpilot.hosts.failed_start_scripts import READ_BLOCKS, RunScript
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.wal.origin import FIRST_FILE, LogOrigin, first_request_time, read_origin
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
    project: str,
) -> DataStart:
    """Add the copies, unless the member was restored or has joined later.

    `unused`: data directories on volumes that no container has. `project`: the directory of its
    Compose file, if it has one. Raises HostFailed.
    """
    layout = await layout_at(run, place, others)
    if layout.live.database is None:
        return replace(start, problem="its own database was not listed")
    if start.restored_at:
        first_run = first_request_time(*await head_of(run, layout.live))
        return replace(
            start, restored_at=min(start.restored_at, int(first_run or start.restored_at))
        )
    origin, folder = await origin_of(run, layout.live), layout.folders.get(f"{place.data}/member")
    start = replace(start, origin=origin, created=folder.changed if folder else 0)
    if origin and origin.member_id not in origin.founders:
        return replace(start, has_rejoined=True)
    copies = []
    beside = await kept_files(run, place, others)
    elsewhere = [each for each in unused if all(each != files.path for files, _ in beside)]
    for files, whose in await with_same_ids(run, place, elsewhere, origin):
        # With etcd's default peer URL, unrelated members have the same IDs.
        is_default = any(DEFAULT_PEER_URL in each.peer_urls for each in whose.members)
        if is_default and not (project and files.path.startswith(f"{project}/")):
            start = replace(start, of_unknown_owner=files.path)
        else:
            beside = [*beside, (files, whose)]
    for files, whose in beside:
        theirs = await origin_of(run, files)
        if files.database is None:
            continue
        written = max(each.written for each in (files.database, *files.logs))
        members = tuple((each.id, each.name) for each in whose.members)
        is_ours = "aside-" in files.path or time_in_name(files.path) is not None
        copy = await described(run, place, files, whose)
        nearby = NearbyCopy(copy, theirs, written, members, is_ours, files.path in elsewhere)
        if not (origin and theirs and theirs.began == origin.began):
            copies.append(nearby)
        elif copy.revision and not (is_ours or copy.is_estimate):
            live = await described(run, place, layout.live, whose)  # later: a copy may be growing
            is_ahead = live.revision is not None and live.revision < copy.revision
            copies.append(replace(nearby, has_same_origin=True, is_ahead=is_ahead))
    return replace(start, copies=tuple(copies))


async def with_same_ids(
    run: RunScript, place: StartQuestion, folders: Sequence[str], origin: LogOrigin | None
) -> list[tuple[KeptFiles, DataOwner]]:
    """Keep the data that has the IDs of this member and its cluster."""
    if origin is None:
        return []
    ids, own = (as_hex(origin.member_id), as_hex(origin.cluster_id)), []
    for folder in folders:
        files = (await layout_at(run, replace(place, data=folder, options={}))).live
        whose = await owner_of(run, files)
        if (whose.member_id, whose.cluster_id) == ids:
            own.append((files, whose))
    return own


async def origin_of(run: RunScript, files: KeptFiles) -> LogOrigin | None:
    return read_origin(*await head_of(run, files))


async def head_of(run: RunScript, files: KeptFiles) -> tuple[bytes, int]:
    """Return the beginning of the first WAL file and its mtime, or nothing if that is deleted."""
    first = files.wal.files.get(FIRST_FILE) if files.wal else None
    if first is None:
        return b"", 0
    head = await run("reading the beginning of a WAL", READ_BLOCKS, first.path, "0", "1")
    return head, first.written
