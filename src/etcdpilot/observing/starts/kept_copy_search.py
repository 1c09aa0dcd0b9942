"""Finds, describes and fetches the old data of one member, through a shell beside its data.

`layout_at` is the one search, and `kept_files` says which of its finds are the member's.
"""

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from copy import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from msgspec import Struct

from etcdpilot.hosts.data_directory.copy_scripts import download
from etcdpilot.hosts.data_directory.data_download import KEPT
from etcdpilot.hosts.data_directory.kept_folders import SEARCH_KEPT, parse_survey
from etcdpilot.hosts.scripts.failed_start_scripts import BLOCK, READ_BLOCKS, RunScript
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.bbolt import Corrupt
from etcdpilot.libs.snapshot.samples import has_other_change
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.libs.wal.head import HEAD, owner
from etcdpilot.libs.wal.origin import FIRST_FILE, first_request_time, read_origin
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.copies import CopyContent, CopyStorage, DataCopy
from etcdpilot.model.reports.past_data_signs import DataStart, Descent
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.reports.unused_data import KeptPlace
from etcdpilot.observing.starts.data_damage import BoltPieces, ReadPiece
from etcdpilot.observing.starts.data_files import in_pieces
from etcdpilot.observing.starts.kept_layout import (
    KeptFiles,
    KeptLayout,
    has_our_name,
    reason_in_name,
    time_in_name,
)
from etcdpilot.observing.starts.last_revision import RevisionInFiles, last_revision

DATABASE = re.compile(r"\.?db($|[._~-])")
DEFAULT_PEER_URL = "http://localhost:2380"


class DataOwner(Struct, frozen=True):
    """Whose data it is: the IDs in its WAL, and the members in its database."""

    member_id: str = ""
    cluster_id: str = ""
    members: tuple[StoredMember, ...] = ()

    @property
    def candidates(self) -> list[StoredMember]:
        """Without a WAL, the database may be that of any member."""
        return [each for each in self.members if self.member_id in ("", as_hex(each.id))]

    @property
    def entries(self) -> tuple[MemberEntry, ...]:
        return tuple(
            MemberEntry(x.id, x.name, x.peer_urls, x.client_urls, x.is_learner)
            for x in self.members
        )

    def lists(self, member_id: str) -> bool:
        return any(as_hex(each.id) == member_id for each in self.members)


UNKNOWN_OWNER = DataOwner()


async def kept_beside(run: RunScript, place: MemberLocation) -> list[DataCopy]:
    """List the copies in and beside this data directory. Raise HostFailed if that fails."""
    copies = await kept_files(run, await layout_at(run, place))
    return [await described(run, place, *each) for each in copies]


async def layout_at(
    run: RunScript, place: MemberLocation, others: Iterable[str] = ()
) -> KeptLayout:
    """Search in and beside this data directory. `others` are those of the other etcds there."""
    printed = await run("looking for kept copies", SEARCH_KEPT, place.data, place.wal, *others)
    return KeptLayout(parse_survey(printed), place)


async def places_set_aside(run: RunScript, place: MemberLocation) -> list[MemberLocation]:
    """Return the WALs that etcdpilot has set aside there, and not those that people have."""
    copies = (await layout_at(run, place)).copies()
    own = (each for each in copies if ".aside-" in Path(each.path).name)
    return [replace(place, data=x.path, options={"wal-dir": x.wal.path}) for x in own if x.wal]


async def kept_files(run: RunScript, layout: KeptLayout) -> list[tuple[KeptFiles, DataOwner]]:
    """Return the copies of this member, each with its WAL."""
    copies = [(each, await owner_of(run, each)) for each in layout.copies()]
    if all(each.logs and each.database and layout.is_own_by_place(each.path) for each, _ in copies):
        return copies
    live = await owner_of(run, layout.live)
    own = []
    copies = [each for each in copies if not may_be_neighbour(each[0], layout)]
    for files, whose in with_separate_logs(copies, layout):
        if not is_own(files, whose, layout, live):
            continue
        # Whoever renames only the database leaves its last writes in the member's WAL.
        if not (files.logs or live.members) and whose.lists(live.member_id):
            borrowing = replace(files, wal=layout.live.wal, borrows_wal=True)
            own.append((borrowing, replace(live, members=whose.members)))
        else:
            own.append((files, whose))
    return own


def may_be_neighbour(files: KeptFiles, layout: KeptLayout) -> bool:
    """Tell whether another member may use it, with a WAL elsewhere. All have the same database."""
    can_be_used = files.snap is not None and files.snap.path.endswith("/member/snap")
    return can_be_used and not (files.logs or layout.has_old_name(files.path))


def with_separate_logs(
    copies: list[tuple[KeptFiles, DataOwner]], layout: KeptLayout
) -> list[tuple[KeptFiles, DataOwner]]:
    """Give each single WAL of this member to a database that fits: the one written closest."""

    def fits(whose: DataOwner, log: KeptFiles, writer: DataOwner) -> bool:
        if layout.has_old_name(log.path):
            return whose.lists(writer.member_id) or not whose.members  # then it is damaged or new
        writers = (x for x in whose.members if as_hex(x.id) == writer.member_id)
        return any(set(each.peer_urls) == set(layout.place.peer_urls) for each in writers)

    joined = [each for each in copies if not each[0].is_only_wal]
    for log, writer in (each for each in copies if each[0].is_only_wal):
        fitting = [
            (abs(files.database.written - log.logs[-1].written), at)
            for at, (files, whose) in enumerate(joined)
            if files.snap and files.database and not files.logs and fits(whose, log, writer)
        ]
        if not fitting:
            joined.append((log, writer))
            continue
        _, at = min(fitting)
        files, whose = joined[at]
        files = replace(files, wal=log.wal, parts=(*files.parts, *log.parts))
        joined[at] = files, replace(writer, members=whose.members)
    return joined


def is_own(files: KeptFiles, whose: DataOwner, layout: KeptLayout, live: DataOwner) -> bool:
    """Tell a copy from the data of a stopped neighbour, by the member's peer URL and name."""
    place, file = layout.place, files.database
    if file and file.path == files.path and not whose.members and not DATABASE.match(file.name):
        return False  # some other file
    if layout.is_own_by_place(files.path):
        return True
    urls = {url for each in live.candidates if live.member_id for url in each.peer_urls}
    if "initial-advertise-peer-urls" in place.options:
        urls = set(place.peer_urls)
    has_old_name = layout.has_old_name(files.path)
    if urls == {DEFAULT_PEER_URL} and not has_old_name:  # unrelated etcds even have the same IDs
        return False
    if not (urls and whose.candidates):
        return has_old_name or (bool(live.member_id) and whose.member_id == live.member_id)
    names = {place.name.partition("@")[0], *(each.name for each in live.candidates)}
    if same := [each for each in whose.candidates if urls.intersection(each.peer_urls)]:
        return has_old_name or same[0].name in names
    # The member has got another address since, or TLS.
    ports = {url.rpartition(":")[2] for url in urls}
    former = (url for each in whose.candidates if each.name == place.name for url in each.peer_urls)
    return has_old_name and any(url.rpartition(":")[2] in ports for url in former)


async def with_older_data(
    start: DataStart, run: RunScript, layout: KeptLayout, unused: Sequence[str], project: str
) -> DataStart:
    """Add how the data of a working member began, and its copies, unless it has joined later.

    `unused`: data directories elsewhere that no etcd uses. `project`: the directory of its
    Compose file, if it has one. Raises HostFailed.
    """
    place, live = layout.place, layout.live
    if live.database is None:
        return replace(start, problem="its own database was not listed")
    folder = layout.folders.get(f"{place.data}/member")
    start = replace(start, created=folder.changed if folder else 0)
    head = await head_of(run, live)
    if start.restored_at:
        if (first_run := first_request_time(*head)) is None:
            return start
        start = replace(start, restored_at=min(start.restored_at, int(first_run)))
        return await with_descents(start, run, layout, await kept_files(run, layout), first_run)
    origin = read_origin(*head)
    start = replace(start, origin=origin)
    if origin and origin.member_id not in origin.founders:
        return replace(start, has_rejoined=True)

    beside = await kept_files(run, layout)
    elsewhere = [each for each in unused if all(each != files.path for files, _ in beside)]
    start = replace(start, elsewhere=tuple(elsewhere))
    if origin is None:
        return await with_descents(start, run, layout, beside, None)
    for path in elsewhere:
        files = (await layout_at(run, replace(place, data=path, options={}))).live
        whose = await owner_of(run, files)
        if (whose.member_id, whose.cluster_id) != (
            as_hex(origin.member_id),
            as_hex(origin.cluster_id),
        ):
            continue
        # With etcd's default peer URL, unrelated members have the same IDs.
        is_default = any(DEFAULT_PEER_URL in each.peer_urls for each in whose.members)
        if is_default and not (project and path.startswith(f"{project}/")):
            start = replace(start, of_unknown_owner=path)
        else:
            beside.append((files, whose))
    return await with_descents(start, run, layout, beside, origin.began)


async def with_descents(
    start: DataStart,
    run: RunScript,
    layout: KeptLayout,
    found: Iterable[tuple[KeptFiles, DataOwner]],
    began: float | None,
) -> DataStart:
    """Add these copies, and compare those that `began` with the data in use.

    Of restored data, only such copies count: the restore has given up what was before it.
    """
    copies, descents = [], {}
    for files, whose in found:
        if files.database is None or (start.restored_at and has_our_name(files.path)):
            continue
        head = await head_of(run, files)
        if start.restored_at:
            origin, is_related = None, first_request_time(*head) == began
        else:
            origin = read_origin(*head)
            is_related = origin is not None and origin.began == began
        if (is_related and has_our_name(files.path)) or (start.restored_at and not is_related):
            continue
        copy = await described(run, layout.place, files, whose)
        if is_related:
            if not (copy.revision or start.restored_at):
                continue
            descents[copy.name] = await descent_of(run, layout, copy, files)
        copies.append(copy.with_storage(origin=origin))
    return replace(start, copies=tuple(copies), descents=descents)


async def descent_of(
    run: RunScript, layout: KeptLayout, copy: DataCopy, files: KeptFiles
) -> Descent:
    """Tell whether a copy of the same origin has writes that the files in use lack.

    Those are read after the copy, which may be growing. etcd changes them meanwhile, so a
    difference counts only if it shows twice.
    """
    revision = (await described(run, layout.place, layout.live)).revision
    if revision and copy.revision and revision < copy.revision and not copy.content.is_estimate:
        return Descent.AHEAD
    for _ in range(2):
        if await in_pieces(run, partial(have_forked, layout.live, files)) != Known(True):
            return Descent.SAME
    return Descent.FORKED


def have_forked(live: KeptFiles, copy: KeptFiles, read: ReadPiece) -> bool:
    assert live.database and copy.database
    try:
        own, theirs = (BoltPieces(x.listed, read, BLOCK) for x in (live.database, copy.database))
        return has_other_change(own, theirs)
    except Corrupt:
        return False


async def head_of(run: RunScript, files: KeptFiles) -> tuple[bytes, int]:
    """Return the beginning of the first WAL file and its mtime, or nothing if that is deleted."""
    first = files.wal.files.get(FIRST_FILE) if files.wal else None
    if first is None:
        return b"", 0
    head = await run("reading the beginning of a WAL", READ_BLOCKS, first.path, "0", "1")
    return head, first.written


async def owner_of(run: RunScript, files: KeptFiles) -> DataOwner:
    result = await in_pieces(run, partial(read_owner, files))
    return result.value if isinstance(result, Known) else UNKNOWN_OWNER


def read_owner(files: KeptFiles, read: ReadPiece) -> DataOwner:
    ids = owner(read(files.logs[-1].path, 0, BLOCK)[:HEAD]) if files.logs else ("", "")
    with suppress(Corrupt):
        if files.database and files.database.size:
            database = BoltPieces(files.database.listed, read, BLOCK)
            return DataOwner(*ids, read_tables(database).members)
    return DataOwner(*ids)


async def described(
    run: RunScript, place: MemberLocation, files: KeptFiles, whose: DataOwner = UNKNOWN_OWNER
) -> DataCopy:
    wal = files.wal.path if files.wal and not files.borrows_wal else files.path
    separate_wal = "" if f"{wal}/".startswith(f"{files.path}/") else wal
    reason = reason_in_name(files.path)
    kept = KeptPlace(place.name, files.path, place.host, reason, separate_wal, files.parts)
    time = time_in_name(files.path) or datetime.fromtimestamp(files.changed, UTC)
    written = max((each.written for each in (files.database, *files.logs) if each), default=0)
    storage = CopyStorage(time, written=written, size=files.used or None, problem=files.problem)
    storage = replace(storage, has_our_name=has_our_name(files.path))
    copy = DataCopy("", whose.cluster_id, whose.member_id, whose.entries, storage=storage)
    copy = copy.kept_at(kept)
    if files.problem:
        return copy
    result = await in_pieces(run, partial(read_revision, files))
    if not isinstance(result, Known):
        return copy.with_storage(problem=result.why)
    revision, is_exact, of_auth, has_auth, last_request = result.value
    content = CopyContent(
        revision, has_auth=has_auth, auth_revision=of_auth, is_estimate=not is_exact
    )
    return replace(copy, content=replace(content, last_request=last_request))


def read_revision(files: KeptFiles, read: ReadPiece) -> RevisionInFiles:
    """Raise ValueError if only a salvage could tell."""
    if files.database is None or not files.database.size:
        raise ValueError("it has no database")
    try:
        database = BoltPieces(files.database.listed, read, BLOCK)
        database.require_whole()
        return last_revision(database, [each.listed for each in files.logs], read)
    except Corrupt as wrong:
        raise ValueError(f"its database is damaged: {wrong}") from None


async def fetch_kept(run: RunScript, member: str, files: KeptFiles, into: Path) -> None:
    """Write the copy as a data directory of this machine."""
    sources = {f"member/snap/{x.name}": x for x in files.snap.files.values()} if files.snap else {}
    sources |= {"member/snap/db": files.database} if files.database else {}
    sources |= {f"member/wal/{each.name}": each for each in files.logs}
    for name in filter(KEPT.fullmatch, sources):
        file = sources[name]
        await download(run, file.path, file.size, into / name)
        if (into / name).stat().st_size != file.size:
            what = f"{file.path} of {member} has changed while it was fetched."
            raise HostFailed(member, what, remedy="Run the same command again.")
