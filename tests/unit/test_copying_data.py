"""Copying data and files from a host to this machine."""

from __future__ import annotations

import asyncio
import errno
import io
import subprocess
import tarfile
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from google_crc32c import extend

from etcdpilot.hosts.copying import COPY, Unpacking, copy_here
from etcdpilot.hosts.login import SshLogin
from etcdpilot.hosts.shell import Shell
from etcdpilot.libs.wal.frames import ENTRY, SNAPSHOT, encoded
from etcdpilot.libs.wal.summary import read_log
from etcdpilot.model.errors import HostFailed


def test_data_that_cannot_be_written_to_this_machine_ends_with_the_reason(tmp_path: Path) -> None:
    stream = io.BytesIO()
    with tarfile.open(fileobj=stream, mode="w") as archive:
        entry = tarfile.TarInfo("member/snap/db")
        entry.size = 1 << 20
        archive.addfile(entry, io.BytesIO(bytes(entry.size)))
    (tmp_path / "member").touch()  # where the directory should be
    unpacking = Unpacking(tmp_path)
    with pytest.raises(NotADirectoryError):
        unpacking.feed(stream.getvalue())


@pytest.mark.parametrize(("code", "accepted"), [(1, True), (2, False)])
def test_a_log_may_change_while_it_is_copied(code: int, accepted: bool, tmp_path: Path) -> None:
    """A member that runs without a majority still writes its votes. tar then exits with 1."""
    (tmp_path / "tar").write_text(f"#!/bin/sh\nexit {code}\n")
    (tmp_path / "tar").chmod(0o755)
    command = ["/bin/sh", "-c", COPY, "sh", str(tmp_path)]
    ended = subprocess.run(command, env={"PATH": str(tmp_path)}, check=False)
    assert (ended.returncode == 0) is accepted


def test_a_database_is_copied_although_its_wal_is_missing(tmp_path: Path) -> None:
    (tmp_path / "member/snap").mkdir(parents=True)
    (tmp_path / "member/snap/db").touch()
    sent = subprocess.run(
        ["sh", "-c", COPY, "sh", tmp_path], capture_output=True, check=True
    ).stdout
    with tarfile.open(fileobj=io.BytesIO(sent)) as archive:
        assert "member/snap/db" in archive.getnames()


def test_a_full_disk_of_this_machine_is_not_reported_as_a_lost_connection(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def read(size: int = 0) -> bytes:
        return b"piece"

    def full(piece: bytes) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    async def begin(script: str) -> Any:
        stdin = SimpleNamespace(write_eof=lambda: None)
        return SimpleNamespace(stdin=stdin, stdout=SimpleNamespace(read=read), close=lambda: None)

    shell = Shell("etcd-1", SshLogin("10.0.0.1"))
    monkeypatch.setattr(shell, "_begin", begin)
    with pytest.raises(HostFailed) as failed:
        asyncio.run(shell.pour("copying its data", "", into=full))
    assert failed.value.host == "this machine"
    assert failed.value.why == "No space left on device."


def log_of(*records: tuple[int, bytes]) -> bytes:
    """A file of the write-ahead log with these types and data."""
    content, checksum = b"", 0
    for kind, data in records:
        checksum = extend(checksum, data)
        parts = (b"\x08", encoded(kind), b"\x10", encoded(checksum), b"\x1a", encoded(len(data)))
        record = b"".join((*parts, data))
        padding = -len(record) % 8
        frame = len(record) | ((0x80 | padding) << 56 if padding else 0)
        content += frame.to_bytes(8, "little") + record + bytes(padding)
    return content + bytes(64)


def test_a_log_goes_up_to_its_last_entry_or_to_a_later_snapshot_of_the_leader(
    tmp_path: Path,
) -> None:
    """The leader sends a snapshot instead of entries to a member that was down for long."""
    entry, own, received = b"\x10\x02\x18\x09", b"\x08\x05\x10\x02", b"\x08\x63\x10\x03"
    path = tmp_path / "0.wal"
    path.write_bytes(log_of((ENTRY, entry), (SNAPSHOT, own)))
    assert read_log(path.read_bytes()).position == (2, 9)
    path.write_bytes(log_of((ENTRY, entry), (SNAPSHOT, received)))
    assert read_log(path.read_bytes()).position == (3, 99)


@pytest.mark.parametrize("over_ssh", [False, True])
def test_a_wal_behind_a_link_is_copied(tmp_path, over_ssh):
    data, disk, into = tmp_path / "data", tmp_path / "disk", tmp_path / "copy"
    segment = f"{0:016x}-{0:016x}.wal"
    (data / "member/snap").mkdir(parents=True)
    (data / "member/snap/db").write_bytes(b"database")
    disk.mkdir()
    (disk / segment).write_bytes(b"log")
    (data / "member/wal").symlink_to(disk)
    if over_ssh:
        sent = subprocess.run(["sh", "-c", COPY, "sh", data], capture_output=True, check=True)
        unpacking = Unpacking(into)
        unpacking.feed(sent.stdout)
        unpacking.end()
    else:
        copy_here(data, into)
    assert (into / "member/wal" / segment).read_bytes() == b"log"
    assert (into / "member/snap/db").read_bytes() == b"database"
