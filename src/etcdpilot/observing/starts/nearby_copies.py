"""Reads how the data of a working member began, and the same of the copies beside it."""

from collections.abc import Sequence
from copy import replace
from functools import partial

from etcdpilot.hosts.scripts.failed_start_scripts import BLOCK, READ_BLOCKS, RunScript
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.bbolt import Corrupt
from etcdpilot.libs.snapshot.samples import has_other_change
from etcdpilot.libs.wal.summary import FIRST_FILE, LogOrigin, first_request_time, read_origin
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.reports.past_data import DataStart, Descent
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.observing.starts.data_damage import BoltPieces, ReadPiece
from etcdpilot.observing.starts.data_files import in_pieces
from etcdpilot.observing.starts.kept_copies import (
    DEFAULT_PEER_URL,
    DataOwner,
    described,
    kept_files,
    layout_at,
    owner_of,
)
from etcdpilot.observing.starts.kept_layout import KeptFiles, has_our_name


async def with_nearby_copies(
    start: DataStart,
    run: RunScript,
    place: MemberLocation,
    others: Sequence[str],
    unused: Sequence[str],
    project: str,
) -> DataStart:
    """Add the copies, unless the member has joined later.

    `unused`: data directories elsewhere that no etcd uses. `project`: the directory of its
    Compose file, if it has one. Raises HostFailed.
    """
    layout = await layout_at(run, place, others)
    if layout.live.database is None:
        return replace(start, problem="its own database was not listed")
    folder = layout.folders.get(f"{place.data}/member")
    start = replace(start, created=folder.changed if folder else 0)
    if start.restored_at:
        return await with_copies_since_restore(start, run, place, others, layout.live)
    origin = await origin_of(run, layout.live)
    start = replace(start, origin=origin)
    if origin and origin.member_id not in origin.founders:
        return replace(start, has_rejoined=True)
    copies, descents = [], {}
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
        if files.database is None:
            continue
        copy = await described(run, place, files, whose)
        first = await origin_of(run, files)
        if origin and first and first.began == origin.began:
            if not copy.revision or has_our_name(files.path):
                continue
            descents[copy.name] = await descent_of(layout.live, copy, files, run, place)
        copies.append(copy.with_storage(origin=first))
    return replace(start, copies=tuple(copies), descents=descents, elsewhere=tuple(elsewhere))


async def with_copies_since_restore(
    start: DataStart, run: RunScript, place: MemberLocation, others: Sequence[str], live: KeptFiles
) -> DataStart:
    """Add the copies of the restored data. The restore has given up only what was before it."""
    first_run = first_request_time(*await head_of(run, live))
    if first_run is None or start.restored_at is None:
        return start
    copies, descents = [], {}
    for files, whose in await kept_files(run, place, others):
        if files.database is None or has_our_name(files.path):
            continue
        if first_request_time(*await head_of(run, files)) == first_run:
            copies.append(copy := await described(run, place, files, whose))
            descents[copy.name] = await descent_of(live, copy, files, run, place)
    restored_at = min(start.restored_at, int(first_run))
    return replace(start, restored_at=restored_at, copies=tuple(copies), descents=descents)


async def descent_of(
    live: KeptFiles, copy: DataCopy, files: KeptFiles, run: RunScript, place: MemberLocation
) -> Descent:
    """Tell whether a copy of the same origin has writes that the files in use lack.

    Those are read after the copy, which may be growing. etcd changes them meanwhile, so a
    difference counts only if it shows twice.
    """
    revision = (await described(run, place, live, DataOwner())).revision
    if revision and copy.revision and revision < copy.revision and not copy.content.is_estimate:
        return Descent.AHEAD
    for _ in range(2):
        if await in_pieces(run, partial(have_forked, live, files)) != Known(True):
            return Descent.SAME
    return Descent.FORKED


def have_forked(live: KeptFiles, copy: KeptFiles, read: ReadPiece) -> bool:
    assert live.database and copy.database
    try:
        own, theirs = (BoltPieces(x.listed, read, BLOCK) for x in (live.database, copy.database))
        return has_other_change(own, theirs)
    except Corrupt:
        return False


async def with_same_ids(
    run: RunScript, place: MemberLocation, folders: Sequence[str], origin: LogOrigin | None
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
