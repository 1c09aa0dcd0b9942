"""Backups in a directory."""

from __future__ import annotations

import asyncio
import errno
import json
import os
import subprocess
from copy import replace
from pathlib import Path
from typing import Any

import pytest

from etcdpilot.backups import directory_store
from etcdpilot.backups.catalogue import fetched, list_backups, manifest_bytes
from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.keyring import Sealing
from etcdpilot.backups.staged_backup import drafts_in
from etcdpilot.backups.store_interface import AlreadyThere, StoreFailed, read_all
from etcdpilot.backups.verification import snapshot_named
from etcdpilot.files.write_behind import WriteBehind
from etcdpilot.hosts.scripts.timer_snapshots import Receiver
from etcdpilot.model.errors import EtcdpilotError
from tests.local.backup_stores.saving import save
from tests.unit.backups.sample_manifest import MANIFEST, TAKEN


async def test_a_directory_keeps_everything_from_other_users(tmp_path: Path) -> None:
    store = DirectoryStore(tmp_path / "store")
    previous = os.umask(0o000)
    try:
        await save(store, b"secret", tmp_path)
    finally:
        os.umask(previous)
    for path in [store.root, *store.root.rglob("*")]:
        wanted = 0o700 if path.is_dir() else 0o600
        if path.parent.name != ".drafts":
            assert path.stat().st_mode & 0o777 == wanted, path


async def test_unfinished_backups_of_a_crash_are_not_listed(tmp_path: Path) -> None:
    store = DirectoryStore(tmp_path / "store")
    drafts = store.drafts()
    assert drafts is not None
    (drafts / "half").write_bytes(b"half")
    await store.put("prod/a.db", b"x")
    (store.root / "prod" / ".b.db.new").write_bytes(b"half")
    assert [each.name for each in await store.list()] == ["prod/a.db"]


async def test_old_unfinished_backups_are_deleted(tmp_path: Path) -> None:
    store = DirectoryStore(tmp_path / "store")
    drafts = store.drafts()
    assert drafts is not None
    (drafts / "old").write_bytes(b"half")
    (drafts / "young").write_bytes(b"under way")
    long_ago = TAKEN.timestamp() - 10 * 365 * 86400
    os.utime(drafts / "old", (long_ago, long_ago))
    assert store.drafts() == drafts and [path.name for path in drafts.iterdir()] == ["young"]


def test_deleting_unfinished_backups_follows_no_link_of_another_user(tmp_path: Path) -> None:
    """Other users may have access to the backup directory, and root saves backups there too."""
    victim = tmp_path / "victim"
    victim.mkdir()
    (victim / "old").write_bytes(b"kept")
    os.utime(victim / "old", (0, 0))
    (tmp_path / "store").mkdir()
    (tmp_path / "store" / ".drafts").symlink_to(victim)
    with pytest.raises(StoreFailed):
        DirectoryStore(tmp_path / "store").drafts()
    assert (victim / "old").exists()


async def test_a_backup_is_written_through_no_link_that_somebody_else_has_made_meanwhile(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Root also saves to directories that other users can change. A user who can write keys decides
    what a snapshot contains. Through a link, that user could write an SSH key into a file of
    root."""
    victim, snapshot = tmp_path / "victim", tmp_path / "snapshot"
    victim.write_text("root's")
    snapshot.write_text("theirs")
    store = DirectoryStore(tmp_path / "store")
    with drafts_in(store.drafts(), Sealing()) as drafts:
        draft = drafts.stored
        received = Receiver(draft.descriptor)
        received(b"begun")
        draft.path.unlink()
        draft.path.symlink_to(victim)
        received(b"theirs")
        async with WriteBehind(draft.descriptor) as file:
            await file.write(b"theirs")
    assert victim.read_text() == "root's"

    make_draft = DirectoryStore._draft

    def replace_draft(store: DirectoryStore, content: Any) -> Path:
        draft = make_draft(store, content)
        draft.unlink()
        draft.symlink_to(victim)
        return draft

    with monkeypatch.context() as replaced:
        replaced.setattr(DirectoryStore, "_draft", replace_draft)
        with pytest.raises(StoreFailed):
            await store.put_file("prod/a.db", snapshot)

    def no_links(*_: Any, **__: Any) -> None:
        raise OSError(errno.EPERM, "as on a file system without hard links")

    monkeypatch.setattr(os, "link", no_links)
    await store.put_file("prod/b.db", snapshot)
    assert (store.root / "prod" / "b.db").read_text() == "theirs" and victim.read_text() == "root's"


async def test_backups_can_be_saved_and_listed_at_the_same_time(tmp_path: Path) -> None:
    store = DirectoryStore(tmp_path / "store")

    async def come_and_go(number: int) -> None:
        for turn in range(30):
            await asyncio.to_thread(store.drafts)
            await store.put(f"prod/{number}-{turn}.db", b"x")
            await store.list()
            await store.delete(f"prod/{number}-{turn}.db")

    await asyncio.gather(*(come_and_go(number) for number in range(6)))
    assert await store.list() == ()


async def test_links_in_a_backup_directory_are_ignored(tmp_path: Path) -> None:
    store = DirectoryStore(tmp_path / "store")
    await store.put("prod/a.db", b"x")
    secret = tmp_path / "secret"
    secret.write_bytes(b"secret")
    (store.root / "prod" / "link.db").symlink_to(secret)
    (store.root / "elsewhere").symlink_to(tmp_path)
    assert [each.name for each in await store.list()] == ["prod/a.db"]
    with pytest.raises(StoreFailed):
        await read_all(store, "prod/link.db")
    with pytest.raises(EtcdpilotError):
        await store.put("prod/link.db", b"over it")
    with pytest.raises(StoreFailed):
        await store.put("elsewhere/x.db", b"out")
    with pytest.raises(StoreFailed):
        await store.replace("elsewhere/x.db", b"out")
    assert secret.read_bytes() == b"secret" and not (tmp_path / "x.db").exists()


async def test_a_full_disk_leaves_nothing_that_is_taken_for_a_backup(
    tmp_path: Path, big: Path
) -> None:
    """Saves 40 MB to a tmpfs of 2 MB. Skipped if we may not mount one."""
    mount = tmp_path / "full"
    mount.mkdir()
    made = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", "size=2m", "none", str(mount)], capture_output=True
    )
    if made.returncode:
        pytest.skip("no right to mount a tmpfs; run as root")
    try:
        store = DirectoryStore(mount)
        with pytest.raises(StoreFailed, match="space"):
            await store.put_file("prod/big.db", big)
        assert await store.list() == () and big.exists()
        await store.put("prod/small.db", b"x")
    finally:
        subprocess.run(["umount", str(mount)], check=True)


async def test_a_file_system_without_hard_links_is_good_enough(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def no_links(*_: object, **__: object) -> None:
        raise OSError(95, "Operation not supported")

    monkeypatch.setattr(os, "link", no_links)
    store = DirectoryStore(tmp_path / "store")
    await store.put("prod/a.db", b"x" * 5000)
    with pytest.raises(AlreadyThere):
        await store.put("prod/a.db", b"y")
    assert await read_all(store, "prod/a.db") == b"x" * 5000
    finished = store.root / ".drafts" / "finished"
    finished.write_bytes(b"y")

    def no_room(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(DirectoryStore, "_draft", no_room)
    await store.put_file("prod/b.db", finished)
    assert await read_all(store, "prod/b.db") == b"y"


async def test_backups_can_be_read_from_a_directory_that_is_mounted_read_only(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = DirectoryStore(tmp_path / "store")
    await store.put("prod/a.db", b"x")

    def read_only(_: Path) -> None:
        raise OSError(errno.EROFS, "Read-only file system")

    monkeypatch.setattr(directory_store, "make_directory", read_only)
    async with fetched(store, "prod/a.db") as copy:
        assert copy.read_bytes() == b"x"


async def test_a_file_outside_the_store_is_not_taken_for_a_backup(tmp_path: Path) -> None:
    """The dashboard passes on the name that a browser sends."""
    secret = tmp_path / "secret.db"
    secret.write_bytes(b"secret")
    with pytest.raises(EtcdpilotError):
        async with snapshot_named(str(secret), DirectoryStore(tmp_path / "store"), "prod"):
            pass


async def test_a_crafted_manifest_does_not_hide_other_backups(tmp_path: Path) -> None:
    store = DirectoryStore(tmp_path)
    whole = replace(MANIFEST, size=1)
    late = {**whole.to_json(), "taken_at": "9999-12-31T23:59:59-14:00"}
    for name, content in (
        ("a", b"[" * 100_000),
        ("b", json.dumps(late).encode()),
        (whole.name.partition("/")[2], manifest_bytes(whole)),
    ):
        await store.put(f"{whole.cluster}/{name}.json", content)
        await store.put(f"{whole.cluster}/{name}.db", b"x")
    found = await list_backups(store, whole.cluster)
    assert found.backups == (whole,) and len(found.unreadable) == 2
