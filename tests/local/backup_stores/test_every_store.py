"""Tests that every kind of backup store must pass."""

from __future__ import annotations

import asyncio
from copy import replace
from datetime import UTC
from pathlib import Path

import pytest

from etcdpilot.backups.catalogue import (
    discard_backup,
    fetched,
    list_backups,
    manifest_bytes,
    mark_proved,
)
from etcdpilot.backups.store_interface import AlreadyThere, NotThere, SnapshotStore, read_all
from etcdpilot.libs.snapshot.snapshot_values import Manifest, RetentionPolicy
from etcdpilot.model.errors import SpecError
from etcdpilot.workflows.backup.prune import prune
from tests.local.backup_stores.saving import BIG, manifest_of, save
from tests.unit.backups.sample_manifest import TAKEN


async def test_a_written_value_can_be_read(store: SnapshotStore, big: Path) -> None:
    content = big.read_bytes()
    await store.put("prod/small.json", b"{}")
    await store.put_file("prod/big.db", big)
    assert await read_all(store, "prod/small.json") == b"{}"
    assert await read_all(store, "prod/big.db", most=2 * BIG) == content
    assert [(each.name, each.size) for each in await store.list("prod/")] == [
        ("prod/big.db", BIG),
        ("prod/small.json", 2),
    ]
    assert await store.list("prod/b") == (await store.list())[:1]
    assert await store.list("other/") == ()


async def test_nothing_is_ever_written_over(store: SnapshotStore, tmp_path: Path) -> None:
    await store.put("prod/a.db", b"first")
    other = tmp_path / "other"
    other.write_bytes(b"second")
    with pytest.raises(AlreadyThere):
        await store.put("prod/a.db", b"second")
    with pytest.raises(AlreadyThere):
        await store.put_file("prod/a.db", other)
    assert await read_all(store, "prod/a.db") == b"first"


async def test_of_many_who_put_one_name_at_once_one_succeeds(store: SnapshotStore) -> None:
    results = await asyncio.gather(
        *(store.put("prod/a.json", b"%d" % n) for n in range(8)), return_exceptions=True
    )
    winners = [number for number, result in enumerate(results) if result is None]
    assert len(winners) == 1
    assert sum(isinstance(result, AlreadyThere) for result in results) == 7
    assert await read_all(store, "prod/a.json") == b"%d" % winners[0]


async def test_deleting_a_backup_twice_reports_that_it_is_missing(store: SnapshotStore) -> None:
    await store.put("prod/a.db", b"x")
    await store.delete("prod/a.db")
    assert await store.list() == ()
    with pytest.raises(NotThere):
        await store.delete("prod/a.db")
    with pytest.raises(NotThere):
        await read_all(store, "prod/a.db")


@pytest.mark.parametrize(
    "name",
    ["", "/etc/passwd", "../x", "a/../b", ".hidden", "a//b", "-x", "a\nb", "a b", "a/" * 9 + "b"],
)
async def test_a_name_that_leads_out_of_the_place_is_refused(
    name: str, store: SnapshotStore, big: Path
) -> None:
    with pytest.raises(SpecError):
        await store.put(name, b"x")
    with pytest.raises(SpecError):
        await store.put_file(name, big)
    with pytest.raises(SpecError):
        await read_all(store, name)


async def test_backups_are_listed_from_old_to_new_and_come_back_whole(
    store: SnapshotStore, tmp_path: Path
) -> None:
    for second in (30, 10, 20):
        assert await save(store, b"snapshot %d" % second, tmp_path, second)
    stored = await list_backups(store, "prod")
    assert [manifest.taken_at.second for manifest in stored.backups] == [10, 20, 30]
    assert (stored.without_manifest, stored.without_snapshot, stored.unreadable) == ((), (), ())
    async with fetched(store, stored.backups[0].snapshot_name) as path:
        assert path.read_bytes() == b"snapshot 10"
        assert path.stat().st_mode & 0o777 == 0o600
    assert not path.exists()


async def test_two_backups_in_the_same_second_get_different_names(
    store: SnapshotStore, tmp_path: Path
) -> None:
    contents = [b"same"] * 3 + [b"other"] * 3
    kept = await asyncio.gather(*(save(store, content, tmp_path) for content in contents))
    stored = await list_backups(store, "prod")
    assert sum(kept) == len(stored.backups) == 2
    for manifest in stored.backups:
        content = await read_all(store, manifest.snapshot_name)
        assert manifest_of(content).sha256 == manifest.sha256


async def test_a_snapshot_without_its_manifest_is_no_backup_and_the_next_save_goes_through(
    store: SnapshotStore, tmp_path: Path
) -> None:
    content = b"cut off after the snapshot"
    draft = tmp_path / "draft"
    draft.write_bytes(content)
    await store.put_file(manifest_of(content).snapshot_name, draft)
    stored = await list_backups(store, "prod")
    assert stored.backups == () and stored.without_manifest == (manifest_of(content).snapshot_name,)
    assert await save(store, content, tmp_path)
    assert (await list_backups(store, "prod")).backups == (_as_read(manifest_of(content)),)


async def test_manifests_that_do_not_match_their_snapshot_are_reported(
    store: SnapshotStore, tmp_path: Path
) -> None:
    await save(store, b"good", tmp_path, 1)
    lost, cut = manifest_of(b"lost", 2), manifest_of(b"cut short", 3)
    await store.put(lost.manifest_name, manifest_bytes(lost))
    await store.put(cut.snapshot_name, b"cut")
    await store.put(cut.manifest_name, manifest_bytes(cut))
    await store.put("prod/notes.json", b"not a manifest")
    await store.put("prod/renamed.json", manifest_bytes(lost))
    await store.put("prod/large.json", b"x" * (1 << 20) + b"x")
    stored = await list_backups(store, "prod")
    assert [manifest.taken_at.second for manifest in stored.backups] == [1]
    assert set(stored.without_snapshot) == {lost.manifest_name, cut.manifest_name}
    assert {name for name, _ in stored.unreadable} == {
        "prod/large.json",
        "prod/notes.json",
        "prod/renamed.json",
    }


async def test_a_backup_can_be_marked_as_proved_and_be_discarded(
    store: SnapshotStore, tmp_path: Path
) -> None:
    await save(store, b"x", tmp_path)
    (manifest,) = (await list_backups(store, "prod")).backups
    await mark_proved(store, manifest.proved(TAKEN))
    (again,) = (await list_backups(store, "prod")).backups
    assert again.proved_at == TAKEN
    await discard_backup(store, again.name)
    assert await store.list() == ()


async def test_an_interrupted_deletion_is_finished_by_the_next_one(
    store: SnapshotStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    await save(store, b"x", tmp_path)
    await save(store, b"kept", tmp_path, 1)
    old, new = (await list_backups(store, "prod")).backups
    await store.put(old.state_name, b"state")
    delete = type(store).delete

    async def delete_one(store: SnapshotStore, name: str) -> None:
        await delete(store, name)
        raise KeyboardInterrupt

    with monkeypatch.context() as interrupted:
        interrupted.setattr(type(store), "delete", delete_one)
        with pytest.raises(KeyboardInterrupt):
            await discard_backup(store, old.name)
    stored = await list_backups(store, "prod")
    assert stored.backups == (new,)
    await store.put(new.state_name, b"state")
    await prune(store, "prod", RetentionPolicy(last=1), tmp_path, delete=True, every=True)
    left = {each.name for each in await store.list()}
    assert left == {new.snapshot_name, new.manifest_name, new.state_name}


def _as_read(manifest: Manifest) -> Manifest:
    return replace(manifest, taken_at=manifest.taken_at.astimezone(UTC))
