"""Opens the data on a host for a comparison while a person waits, or says that it takes too long.

A download can be given up at any moment, but the replay of a WAL cannot. Most databases have all
writes of their WAL. So the database is tried alone, and only a short WAL is replayed.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

from etcdpilot.backups.plain_snapshot import BackupInput, private_folder, readable
from etcdpilot.hosts.data_directory.data_files import download
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.mvcc import read_revisions
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.observing.starts.kept_copies import fetch_kept
from etcdpilot.workflows.context.copy_sites import CopySite
from etcdpilot.workflows.context.kept_copies import files_at_site

LARGEST_FETCHED = 128 << 20
LARGEST_REPLAYED = 2 << 20  # of the database, and of the WAL


@asynccontextmanager
async def opened_quickly(site: CopySite, copy: DataCopy) -> AsyncIterator[BackupInput]:
    """Yield a database with all writes of a copy, or of the present data. Raise TimeoutError."""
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
