"""Makes a snapshot from the data of a stopped member.

After a crash, the last changes are only in the member's log. So etcd starts once with a copy of the
data, as the only member of its own cluster, and applies the log. It listens on Unix sockets in a
private directory, because it requires no certificates. If etcd does not start with the copy, the
result is the database without the log, which a recovery uses only if the user accepts the loss.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import shutil
import signal
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from etcdpilot.files.writing import writing
from etcdpilot.hosts.data import indexes
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.tables import read_progress
from etcdpilot.libs.wal.editing import commit_all, forget_snapshots_after
from etcdpilot.libs.wal.summary import has_all_entries_after
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.deadlines import seconds_for
from etcdpilot.observing.causes import words_of

READY_SECONDS = 120.0
STOP_SECONDS = 60.0
PIECE = 1 << 20
# The copy contains its old peers. An invalid proxy keeps etcd from connecting to them.
CLIENTS, PEERS = (
    "copy:1",
    "copy:2",
)  # the sockets; etcd wants their names to look like a host and a port
ALONE = {"PATH": os.defpath, **dict.fromkeys(("HTTP_PROXY", "HTTPS_PROXY"), "http://127.0.0.1:9")}


async def as_snapshot(copy: Path, etcd: Path | None, snapshot: Path) -> tuple[str, tuple[int, int]]:
    """Make `snapshot` from the copied data directory `copy`.

    Returns what is missing, or an empty text; and the term and the index of the last entry in its
    log, or zeros if the log could not be applied.
    """
    note = ""
    database = copy / "member" / "snap" / "db"
    before = copy.with_name("db.before")
    await asyncio.to_thread(shutil.copyfile, database, before)
    try:
        position = await apply_log(copy, etcd)
    except ClusterFailed as error:
        position = (0, 0)
        note = f"{error.what} {error.why} Changes that are only in the write-ahead log of this member are missing."
        await asyncio.to_thread(shutil.copyfile, before, database)
    await asyncio.to_thread(seal, database, snapshot)
    before.unlink()
    return note, position


async def apply_log(copy: Path, etcd: Path | None) -> tuple[int, int]:
    """The term and the index up to which the database goes afterwards. ClusterFailed if etcd has
    not applied all that it can read of the log."""
    database = copy / "member" / "snap" / "db"
    _, applied = progress_of(database)
    # Read before etcd starts, because that adds entries of its own.
    term, index = await asyncio.to_thread(commit_all, copy / "member" / "wal")
    if not index or index < applied:
        raise ClusterFailed("The write-ahead log is missing, or ends before the database does.")
    await asyncio.to_thread(drop_later_snapshots, copy, applied)
    await play_out(copy, etcd)
    stored_term, reached = progress_of(database)
    # etcd 3.4 stores no term, and its index moves only with entries that change keys.
    if stored_term and reached < index:
        raise ClusterFailed(f"etcd has applied the write-ahead log only up to index {reached}.")
    return term, index


def progress_of(database: Path) -> tuple[int, int]:
    """The term and the index of the last entry that it contains; zeros if it does not tell."""
    try:
        with BoltFile.open(database) as opened:
            progress = read_progress(opened)
    except Corrupt:
        return 0, 0
    return progress.term, progress.consistent_index


def drop_later_snapshots(copy: Path, applied: int) -> None:
    """etcd does not start with a database that is older than its last .snap file. Without the file,
    it reads the log from an earlier entry, and skips those that the database has.

    That is complete only if the log has all others, and if there is a database: the keys of a
    restored cluster were never in its log.
    """
    later = [
        path
        for path in (copy / "member" / "snap").glob("*.snap")
        if max(indexes((path.name,)), default=0) > applied
    ]
    if later and applied and has_all_entries_after(copy / "member" / "wal", applied):
        for path in later:
            path.unlink()
        forget_snapshots_after(copy / "member" / "wal", applied)  # etcd 3.7 goes by these


def seal(database: Path, snapshot: Path) -> None:
    """A snapshot is a database with its SHA-256 at the end."""
    digest = hashlib.sha256()
    with (
        writing(snapshot),
        database.open("rb") as source,
        os.fdopen(os.open(snapshot, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file,
    ):
        while piece := source.read(PIECE):
            digest.update(piece)
            file.write(piece)
        file.write(digest.digest())


async def play_out(copy: Path, etcd: Path | None) -> None:
    if etcd is None:
        raise ClusterFailed("This machine has no etcd that can apply the write-ahead log.", why="")
    words = [
        f"--data-dir={copy.absolute()}",
        "--name=copy",
        "--force-new-cluster",
        "--quota-backend-bytes=-1",  # otherwise, a large database gets the alarm NOSPACE
        f"--listen-client-urls=unix://{CLIENTS}",
        f"--advertise-client-urls=unix://{CLIENTS}",
        f"--listen-peer-urls=unix://{PEERS}",
    ]
    log = copy.with_name("etcd.log")
    for_data = seconds_for(sum(path.stat().st_size for path in copy.rglob("*")))
    with own_process(log) as output, tempfile.TemporaryDirectory(prefix="etcdpilot-") as private:
        process = await asyncio.create_subprocess_exec(
            str(etcd.absolute()),
            *words,
            stdin=asyncio.subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            env=ALONE | {"ETCD_LOGGER": "zap"},  # etcd before 3.4 would refuse the flag
            cwd=private,
        )
        try:
            async with asyncio.timeout(READY_SECONDS + for_data):
                await until_it_answers(process, Path(private) / CLIENTS, log)
            process.send_signal(signal.SIGTERM)
            await asyncio.wait_for(process.wait(), STOP_SECONDS + for_data)
        except TimeoutError:
            raise ClusterFailed(
                "etcd did not apply the write-ahead log in time.", why=last_words(log)
            ) from None
        finally:
            with suppress(ProcessLookupError):
                process.kill()
            await process.wait()


@contextmanager
def own_process(log: Path) -> Iterator[int]:
    handle = os.open(log, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    try:
        yield handle
    finally:
        os.close(handle)


async def until_it_answers(process: asyncio.subprocess.Process, place: Path, log: Path) -> None:
    """It answers clients only after it has applied its log and leads."""
    while not await says_version(place):
        if process.returncode is not None:
            raise ClusterFailed("etcd does not start with a copy of the data.", why=last_words(log))
        await asyncio.sleep(0.05)


async def says_version(place: Path) -> bool:
    try:
        async with asyncio.timeout(1.0):
            reader, writer = await asyncio.open_unix_connection(place)
            try:
                writer.write(b"GET /version HTTP/1.0\r\n\r\n")
                return b" 200 " in await reader.readline()
            finally:
                writer.close()
    except (OSError, TimeoutError):
        return False


def last_words(log: Path) -> str:
    lines = log.read_text(errors="replace").splitlines()
    reasons = [line for line in lines if line.startswith("panic: ")] or lines[-1:]
    return f"{words_of(reasons[0])[:500].rstrip('.')}." if lines else "etcd printed no reason."
