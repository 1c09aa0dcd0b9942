"""Segments in object stores, and their copy in a second store."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from copy import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.store_interface import SnapshotStore, StoreFailed
from etcdpilot.backups.stream.mirror import ChainMirror
from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from etcdpilot.libs.snapshot.snapshot_values import RetentionPolicy
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.spec.backup_settings import BackupKeys, StreamSpec
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.backup.prune import prune
from lab.support.extent import LONG
from lab.support.local.s3_server import s3_server
from tests.local.backup_stores.saving import needs_s3, store_on
from tests.local.cloud_mocks import cloud_mock
from tests.local.stream.helping import Recorded, eventually

pytestmark = pytest.mark.local
LATEST, KEY = PastMoment(), new_identity()
PAIRS = [("gs", "az"), pytest.param(("s3", "gs"), marks=needs_s3)]
PAIRS += [pytest.param(("az", "s3"), marks=needs_s3)] if LONG else []


@pytest.fixture(params=PAIRS, ids="-then-".join)
def stores(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[list[SnapshotStore]]:
    def store_of(scheme: str) -> SnapshotStore:
        if scheme != "s3":
            return store_on(stack.enter_context(cloud_mock(scheme)), tmp_path)
        (tmp_path / "s3").mkdir()
        server = stack.enter_context(s3_server(tmp_path / "s3"))
        server.make_bucket("backups")
        return server.store("backups", "etcd")

    with ExitStack() as stack:
        yield [store_of(each) for each in request.param]


async def test_two_recorders_write_to_object_stores_and_each_store_alone_has_the_moments(
    site: Recorded, stores: list[SnapshotStore]
) -> None:
    other = replace(site, said=[])
    for store in stores:
        store.keyring = Keyring(BackupKeys((public_key_of(KEY),)), StateFolder(site.root))
    site.store, site.second = other.store, other.second = stores
    async with site.recording(segment=0.3):
        async with other.recording(heartbeat=0.1, segment=0.3):
            await eventually(lambda: "Another recorder" in str(site.said + other.said))
            await site.write(5)
        await site.client.auth.add_role("reader")
        await eventually(lambda: "new base" in str(site.said + other.said))
        await site.write(5)
    for each in (site, site.copy):
        assert (await each.keys_at(PastMoment(revision=4)))[0] == await site.live(4)
        (period,) = await each.periods()
        rules = RetentionPolicy(last=1), site.root
        await prune(each.store, "prod", *rules, delete=True, stream=StreamSpec(timedelta(0)))
        (left,) = await each.periods()
        assert period.first < left.first and left.until == period.until < datetime.now(UTC)
        assert (await each.keys_at(LATEST))[0] == await site.live()


async def test_a_recorder_that_takes_over_copies_what_the_other_has_left(site: Recorded) -> None:
    site.second = DirectoryStore(site.folder / "second")
    async with site.recording():
        await site.write(2)
    mirror = ChainMirror(site.chains, site.copy.chains)
    await mirror.catch_up()
    async with replace(site, second=None).recording():
        await site.write(2)
        await site.stored()
        await site.write(2)
    mirror.add((await site.chains.all())[0].stretches[0].last)
    assert "has later changes, up to revision 7" in (await site.copy.keys_at(LATEST))[1]
    await mirror.catch_up()
    assert (await site.copy.keys_at(LATEST))[0] == await site.live()


async def test_after_the_loss_of_the_first_store_and_the_state_the_second_gets_new_segments(
    site: Recorded,
) -> None:
    site.second = DirectoryStore(site.folder / "second")
    async with site.recording():
        await site.write(3)
    shutil.rmtree(site.store.root)
    shutil.rmtree(site.root)
    site = replace(site)
    await site.write(3)
    async with site.recording():
        await site.write(3)
    for store in (site, site.copy):
        assert [(each.first, each.last) for each in await store.periods()] == [(1, 10)]
        assert (await store.keys_at(LATEST))[0] == await site.live()


async def test_while_the_first_store_fails_the_second_gets_segments_and_bases(
    site: Recorded,
) -> None:
    site.second = DirectoryStore(site.folder / "second")
    async with site.recording():
        await site.copy.stored()
        site.store.share = 1
        await site.client.auth.add_role("reader")
        await site.has_said("new base")
        await site.write(3)
        await site.copy.stored()
        await site.has_said("One store lags behind")
        site.store.share = 0
    for store in (site, site.copy):
        assert (await store.keys_at(LATEST))[0] == await site.live()


@pytest.mark.parametrize("cause", ["differs from its manifest", "other content"])
async def test_a_file_that_cannot_be_copied_is_reported_and_holds_up_no_other(
    site: Recorded, cause: str
) -> None:
    async with site.recording():
        await site.write(3)
    site.second = DirectoryStore(site.folder / "second")
    if cause == "other content":
        await site.second.put(str(site.segments[0].relative_to(site.store.root)), b"other")
    else:
        next(site.store.root.glob("prod/*.db")).write_bytes(b"other")
    with pytest.raises(StoreFailed, match=cause):
        await ChainMirror(site.chains, site.copy.chains).catch_up()
    assert len(site.copy.segments) == len(site.segments)
