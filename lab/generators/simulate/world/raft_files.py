"""Takes the place of the readers of a member's database and WAL."""

from contextlib import asynccontextmanager, suppress
from contextvars import ContextVar
from copy import replace
from weakref import WeakValueDictionary

from etcdpilot.hosts.data_directory.copy_scripts import LIST
from etcdpilot.hosts.scripts.failed_start_scripts import BLOCK, READ_BLOCKS
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.bbolt import Corrupt
from etcdpilot.libs.snapshot.samples import SAMPLES, digested
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.libs.wal.summary import LAST_ENTRIES, EntryMark
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.raft_logs import NO_LOG, RaftLog
from etcdpilot.model.reports.starts import Damage, DataReport, StartFault
from etcdpilot.model.steps.steps import KEPT_COPY
from etcdpilot.observing.starts.data_copies import copy_of_data
from etcdpilot.observing.starts.data_damage import BoltPieces
from etcdpilot.observing.starts.data_files import head_in
from etcdpilot.observing.starts.kept_copy_search import DataOwner
from etcdpilot.observing.starts.last_revision import RevisionInFiles
from lab.generators.simulate.world.salvage import DAMAGED

LISTED = {}  # what the script LIST has just found, by the number that it printed
INODES = WeakValueDictionary()  # what a search has found, by the inode of its database
COPIED = {}  # the data that was copied to each folder
WALS = []  # the data for which each WAL file stands, as it was when that was read
DESTINATION = ContextVar("destination", default=None)  # of the copy that this task makes


def listing(data):
    LISTED[id(data)] = data
    return b"%d" % id(data)


def inode_of(data):
    INODES[f"1:{id(data)}"] = data
    return f"1:{id(data)}"


def read_owner(files, _read):
    if files.database is None:
        return DataOwner()
    data = INODES[files.database.inode]
    members = tuple(StoredMember(**each._asdict()) for each in data.store.members.values())
    return DataOwner(f"{data.member_id:x}", f"{data.cluster_id:x}", members)


def read_revision(files, _read):
    if files.database is None:
        raise ValueError("it has no database")
    data = INODES[files.database.inode]
    if data.is_damaged:
        raise ValueError("its database is damaged")
    return RevisionInFiles(data.store.revision, True, data.store.auth_revision, data.store.has_auth)


async def fetch_kept(world, _run, _member, files, into):
    if files.database:
        write_directory(world, INODES[files.database.inode], into)


def write_directory(world, data, into):
    """The database contains the whole log."""
    for name in ("snap", "wal"):
        (into / "member" / name).mkdir(parents=True, mode=0o700)
    (into / "member/snap/db").write_bytes(world.database(data.store, "survivor"))
    if data.is_damaged:
        (into / "member/snap" / DAMAGED).touch()


def keep_copy(places, path):
    """Return the name of the copy, as the script prints it."""
    data = places.get(path)
    if not data:
        return b""
    name = f"{KEPT_COPY}{data.store.index}"
    places.setdefault(f"{path}/{name}", replace(data))
    return name.encode()


async def data_in(run, place):
    return LISTED.pop(int(await run("reading", LIST, place.data, place.wal)), None)


def log_of(data, indexes):
    """A member that was filled has only the snapshot record of the entry before its first."""
    store = data.store
    indexes = [at for at in indexes if max(1, data.first_index - 1) <= at <= store.index]
    digests = {at: store.digests[at - 1] for at in indexes if at >= data.first_index}
    marks = {at: EntryMark(store.term_at(at), digests.get(at)) for at in indexes}
    written = store.digests.index(store.digests[store.index - 1]) + 1 if store.index else 0
    return RaftLog(store.term, store.index, store.index, marks, written=written)


async def data_at(run, place, *, runs, turn=None):
    data = await data_in(run, place)
    if data and data.is_slow:
        return Unknown("reading took too long")
    return Known(report_of(data) if data else DataReport())


def report_of(data):
    store = data.store
    newest = sorted(store.keys.values(), key=lambda each: -each.mod_revision)[:SAMPLES]
    database = {
        "applied": store.index,
        "revision": store.revision,
        "keys": len(store.keys),
        "writes": tuple(digested(KeyValue(**each._asdict())) for each in newest),
        "has_auth": store.has_auth,
        "ends_with_keys": not (
            store.has_auth or store.auth_index > max(0, store.index - LAST_ENTRIES)
        ),
    }
    if data.is_damaged:
        database = {"damage": (Damage(StartFault.DATABASE, "its database is damaged"),)}
    members = store.members.values()
    return DataReport(
        has_wal=True,
        member_id=f"{data.member_id:x}",
        cluster_id=f"{data.cluster_id:x}",
        stored=tuple(
            MemberEntry(x.id, x.name, x.peer_urls, x.client_urls, x.is_learner) for x in members
        ),
        logged=store.index,
        log=log_of(data, range(store.index - LAST_ENTRIES, store.index + 1)),
        **database,
    )


def report_with_members(data):
    """Add what takes the place of a cluster file: the members, and the release."""
    store, report = data.store, report_of(data)
    if not store.index:  # it has only a WAL with its IDs
        return DataReport(has_wal=True, member_id=report.member_id, cluster_id=report.cluster_id)
    if data.is_damaged:
        return replace(report, voters=len(store.voters))
    return replace(
        report,
        members=tuple((f"{x.id:x}", x.name, x.peer_urls) for x in store.members.values()),
        removed_ids=tuple(f"{each:x}" for each in store.removed),
        learner_ids=tuple(f"{x.id:x}" for x in store.members.values() if x.is_learner),
        voters=len(store.voters),
        is_full=store.is_full,
        version="{}.{}".format(*store.line) if store.line > (3, 0) else "",
    )


async def read_data(run, examined):
    try:
        data = await data_in(run, examined.location)
    except HostFailed:
        return Unknown("its files could not be read")
    return Known(report_with_members(data) if data else DataReport())


async def entries_at(run, place, owner_id, indexes):
    try:
        data = await data_in(run, place)
    except HostFailed:
        return NO_LOG
    if data is None or owner_id not in (f"{data.member_id:x}", f"{data.cluster_id:x}"):
        return NO_LOG
    return log_of(data, indexes or ())


@asynccontextmanager
async def noted_copy_of_data(driver, folder, **options):
    DESTINATION.set(folder / "data")
    async with copy_of_data(driver, folder, **options) as data:
        yield data


def note_copy(data):
    COPIED[DESTINATION.get()] = replace(data)


def wal_of(data):
    """Return the content of its WAL file, for a copy that is made file by file."""
    WALS.append(replace(data))
    return b"%d" % (len(WALS) - 1)


def copied_by_files(folder):
    return next((WALS[int(each.read_bytes())] for each in folder.glob("member/wal/*.wal")), None)


def report_of_copy(folder):
    if data := copied_by_files(folder):
        return report_with_members(data)
    return report_of(COPIED[folder]) if (folder / "member").exists() else DataReport()


def entries_of_copy(folder, member_id, indexes):
    return log_of(copied_by_files(folder) or COPIED[folder], indexes)


async def head_at(run, file):
    """Pieces are read in a thread, so the whole file is fetched instead."""
    with suppress(Corrupt, HostFailed):
        content = await run("reading a snapshot", READ_BLOCKS, file.path, "0", str(file.size))
        return head_in(BoltPieces(file, lambda _, at, length: content[at : at + length], BLOCK))
    return None
