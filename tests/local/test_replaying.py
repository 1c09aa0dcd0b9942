"""The log of a stopped member is applied to a copy of its data. Other programs cannot reach this
copy."""

from __future__ import annotations

import asyncio
import os
import subprocess
import time
from asyncio.subprocess import Process
from contextlib import suppress
from pathlib import Path

import pytest

from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.mvcc import live_count
from etcdpilot.libs.snapshot.tables import read_progress
from etcdpilot.workflows import replaying
from tests.local.raw_etcd import Binaries, usual_binaries

pytestmark = [pytest.mark.local, pytest.mark.timeout(120)]
SERVED = "unix://member:1"


def data_of_a_member_that_was_killed(folder: Path, binaries: Binaries) -> Path:
    """Returns its data directory. Three keys are in its log, but perhaps not in its database
    yet."""
    words = [
        f"--data-dir={folder}/data",
        f"--listen-client-urls={SERVED}",
        f"--advertise-client-urls={SERVED}",
    ]
    with (folder / "log").open("wb") as log:
        etcd = subprocess.Popen(
            [binaries.etcd, *words, "--listen-peer-urls=unix://member:2"],
            cwd=folder,
            stdout=log,
            stderr=log,
        )
    try:
        for key in ("a", "b", "c"):
            put = [str(binaries.etcdctl), f"--endpoints={SERVED}", "put", key, "1"]
            deadline = time.monotonic() + 30
            while subprocess.run(
                put, cwd=folder, env={"ETCDCTL_API": "3"}, capture_output=True
            ).returncode:
                assert time.monotonic() < deadline, (folder / "log").read_text()
                time.sleep(0.1)
    finally:
        etcd.kill()
        etcd.wait()
    return folder / "data"


def ports_of(process: int) -> list[str]:
    """The addresses where this process listens for TCP connections."""
    place = Path(f"/proc/{process}")
    own = set()
    for each in (place / "fd").iterdir():
        with suppress(FileNotFoundError):  # closed meanwhile
            own.add(os.readlink(each))
    rows = [
        line.split()
        for name in ("tcp", "tcp6")
        for line in (place / "net" / name).read_text().splitlines()[1:]
    ]
    return [row[1] for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in own]


@pytest.mark.skipif(
    not Path("/proc/self/net/tcp").exists(), reason="needs Linux: reads /proc/net/tcp"
)
@pytest.mark.parametrize("binaries", usual_binaries(), ids=str)
async def test_no_other_user_reaches_the_copy_while_its_log_is_played_out(
    binaries: Binaries, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The etcd that applies the log requires no certificates, and its data is restored into the
    whole cluster."""
    copy = await asyncio.to_thread(data_of_a_member_that_was_killed, tmp_path, binaries)
    answers = replaying.until_it_answers
    modes: list[int] = []

    async def look(process: Process, place: Path, log: Path) -> None:
        await answers(process, place, log)
        assert ports_of(process.pid) == []
        modes.append(place.parent.stat().st_mode & 0o777)

    monkeypatch.setattr(replaying, "until_it_answers", look)
    note, (term, index) = await replaying.as_snapshot(copy, binaries.etcd, tmp_path / "snapshot.db")
    assert note == ""
    assert modes == [0o700]
    # With one, a large database gets the alarm NOSPACE, and the restored cluster refuses writes.
    assert "disabled backend quota" in (tmp_path / "etcd.log").read_text()
    with BoltFile.open(tmp_path / "snapshot.db") as database:
        assert live_count(database) == 3
        # etcd adds entries when it applies the log. With these, a member would seem to be newer.
        applied = read_progress(database).consistent_index
        assert term and 3 < index <= applied
        assert binaries.line == (3, 4) or index < applied


@pytest.mark.parametrize(
    "log", [None, bytes((7, 0, 0, 0, 0, 0, 0, 0x81, 8, 4, 18, 1, 65, 26, 0, 0))]
)
async def test_a_member_whose_log_is_gone_or_damaged_still_gives_its_database(
    log: bytes | None, tmp_path: Path
) -> None:
    """One such member must not prevent the recovery of the cluster."""
    for name in ("wal", "snap"):
        (tmp_path / "data" / "member" / name).mkdir(parents=True)
    (tmp_path / "data" / "member" / "snap" / "db").write_bytes(b"database")
    if log is not None:
        (tmp_path / "data" / "member" / "wal" / f"{0:016x}-{0:016x}.wal").write_bytes(log)
    note, last = await replaying.as_snapshot(tmp_path / "data", None, tmp_path / "snapshot.db")
    assert last == (0, 0)
    assert "only in the write-ahead log of this member are missing" in note and (
        tmp_path / "snapshot.db"
    ).read_bytes().startswith(b"database")
