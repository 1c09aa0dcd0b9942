"""Copying data and files from a host to this machine."""

from __future__ import annotations

import asyncio
import errno
import subprocess
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from etcdpilot.hosts.connection.shell import Shell
from etcdpilot.hosts.connection.ssh_login import SshLogin
from etcdpilot.hosts.data_directory.data_download import COPY, Unpacking
from etcdpilot.hosts.data_directory.local_copy import copy_here
from etcdpilot.libs.wal.frames import ENTRY, SNAPSHOT
from etcdpilot.libs.wal.summary import read_log
from etcdpilot.model.errors import HostFailed
from lab.support.samples.sample_wal import log_of

SEGMENT = f"member/wal/{0:016x}-{0:016x}.wal"


def sent_from(data: Path, unpacking: Unpacking, files: dict[str, bytes]) -> bytes:
    for name, content in files.items():
        (data / name).parent.mkdir(parents=True, exist_ok=True)
        (data / name).write_bytes(content)
    words = ["sh", "-c", COPY, "sh", unpacking.mark, str(data)]
    return subprocess.run(words, capture_output=True, check=True).stdout


def files_in(folder: Path) -> dict[str, bytes]:
    found = (each for each in folder.rglob("*") if each.is_file())
    return {each.relative_to(folder).as_posix(): each.read_bytes() for each in found}


@pytest.mark.parametrize("size", [1, 31, 4129, 1 << 20])
def test_the_files_of_etcd_arrive_however_the_stream_is_cut(tmp_path: Path, size: int) -> None:
    kept = {"member/snap/db": bytes(range(256)) * 40, SEGMENT: b""}
    unpacking = Unpacking(tmp_path / "copy")
    sent = sent_from(tmp_path, unpacking, kept | {"member/wal/x.wal": b"x" * 9000})
    for start in range(0, len(sent), size):
        unpacking.feed(sent[start : start + size])
    unpacking.end()
    assert files_in(unpacking.into) == kept


def test_a_stream_that_ends_early_is_an_error(tmp_path: Path) -> None:
    with closing(Unpacking(tmp_path / "copy")) as unpacking:
        unpacking.feed(sent_from(tmp_path, unpacking, {"member/snap/db": b"database"})[:-1])
        with pytest.raises(OSError, match="did not send all"):
            unpacking.end()


def test_data_that_cannot_be_written_to_this_machine_ends_with_the_reason(tmp_path: Path) -> None:
    (tmp_path / "member").touch()  # where the directory should be
    unpacking = Unpacking(tmp_path)
    with pytest.raises(NotADirectoryError):
        unpacking.feed(sent_from(tmp_path / "data", unpacking, {"member/snap/db": b"database"}))


def test_a_database_is_copied_although_its_wal_is_missing(tmp_path: Path) -> None:
    unpacking = Unpacking(tmp_path / "copy")
    unpacking.feed(sent_from(tmp_path, unpacking, {"member/snap/db": b"database"}))
    unpacking.end()
    assert files_in(unpacking.into) == {"member/snap/db": b"database"}


def test_a_full_disk_of_this_machine_is_not_reported_as_a_lost_connection(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def read(size: int = 0) -> bytes:
        return b"piece"

    def full(piece: bytes) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    async def begin(script: str) -> Any:
        return SimpleNamespace(end_input=lambda: None, read=read, close=lambda: None)

    shell = Shell("etcd-1", SshLogin("10.0.0.1"))
    monkeypatch.setattr(shell, "_begin", begin)
    with pytest.raises(HostFailed) as failed:
        asyncio.run(shell.pour("copying its data", "", into=full))
    assert failed.value.host == "this machine"
    assert failed.value.why == "No space left on device."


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
        unpacking = Unpacking(into)
        unpacking.feed(sent_from(data, unpacking, {}))
        unpacking.end()
    else:
        copy_here(data, into)
    assert (into / "member/wal" / segment).read_bytes() == b"log"
    assert (into / "member/snap/db").read_bytes() == b"database"
