"""The keys that are read from a snapshot stream equal those of range reads."""

import json
import math
import random
import runpy
import sys
from contextlib import suppress
from copy import replace
from itertools import pairwise

import pytest
from google_crc32c import value as crc32c

from etcdpilot import Access, Client, Compacted, Delete, Put
from etcdpilot.etcd.api import range_pages
from etcdpilot.etcd.api.snapshot_stream import SnapshotStream
from etcdpilot.features.keys.queries import tree
from etcdpilot.features.keys.views import tree_json
from etcdpilot.libs.snapshot.bbolt import Corrupt
from etcdpilot.libs.snapshot.key_records import key_of
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.reports.progress import listener
from etcdpilot.observing.keys.key_scan import KeyScan, scan
from etcdpilot.observing.members import digests
from etcdpilot.observing.members.digests import checksum_of
from etcdpilot.observing.probes import snapshot_keys
from etcdpilot.observing.probes.served_records import served_records
from etcdpilot.testing.local_cluster import LocalCluster
from lab.support.etcd_versions import usual_etcd
from lab.support.extent import long_case
from lab.support.local.snapshot_lab import fill_in_bulk


@pytest.fixture(scope="module")
def cluster():
    with LocalCluster(members=1, etcd=usual_etcd(), tls=False) as started:
        yield started


@pytest.fixture
async def etcd(cluster, monkeypatch):
    """A client of a member that has only the keys below /bulk/, which count as many."""
    monkeypatch.setattr(snapshot_keys, "SMALLEST", 0)
    async with cluster.client(timeout=60) as client:
        await client.kv.delete("", prefix=True)
        await fill_in_bulk(client, 1100, 2000)
        await compact(client)
        await client.at(cluster.endpoints[0]).maintenance.defragment()
        yield client


@pytest.fixture
def snapshots(monkeypatch):
    """The streams that were opened. Complete ones have a `sha256`."""
    opened, read = [], SnapshotStream.__aiter__
    monkeypatch.setattr(SnapshotStream, "__aiter__", lambda self: opened.append(self) or read(self))
    return opened


async def first_page(etcd, prefix=b""):
    return await etcd.kv.range(prefix, prefix=True, limit=64)


async def compact(etcd):
    with suppress(Compacted):
        await etcd.kv.compact((await first_page(etcd)).header.revision, physical=True)


async def from_snapshot(etcd, first, prefix=b"", ahead=0):
    revision = first.header.revision + ahead
    sent = etcd.maintenance.snapshot()
    keys = snapshot_keys.measured_keys(sent, prefix, revision, first, checksum_of, "reading")
    return [each async for page in keys for each in zip(*page, strict=True)]


async def from_range_reads(etcd, prefix=b""):
    return [(key_of(x), crc32c(x)) async for page in served_records(etcd, prefix) for x in page]


async def change_at_random(etcd, chance):
    lease = (await etcd.leases.grant(3600)).id
    for _ in range(8):
        changes = []
        for number in chance.sample(range(300), 25):
            key = b"/%d/%d\xff" % (number % 3, number) + b"long" * (number % 50)
            value = chance.randbytes(chance.choice((0, 9, 300, 4000, 9000, 50_000)))
            put = Put(key, value, lease=chance.choice((0, lease)))
            changes.append(chance.choice((put, put, Delete(key))))
        await etcd.kv.txn(then=changes)
    if chance.random() < 0.3:
        await etcd.leases.revoke(lease)


@pytest.mark.parametrize("seed", [0, long_case(1), long_case(2)])
async def test_random_histories_give_the_keys_of_range_reads(etcd, seed, monkeypatch):
    monkeypatch.setattr(snapshot_keys, "SURPLUS", math.inf)
    chance = random.Random(seed)
    for _ in range(6):
        await change_at_random(etcd, chance)
        if chance.random() < 0.7:
            await compact(etcd)
        prefix = chance.choice((b"", b"/1/"))
        first = await first_page(etcd, prefix)
        expected = await from_range_reads(etcd, prefix)
        await change_at_random(etcd, chance)
        assert await from_snapshot(etcd, first, prefix) == expected


async def test_pages_that_span_several_pieces_of_the_stream_are_read(etcd):
    for number in range(5):
        await etcd.put(f"/large/{number}", random.Random(number).randbytes(1_400_000))
    expected = await from_range_reads(etcd)
    assert await from_snapshot(etcd, await first_page(etcd)) == expected


async def test_a_snapshot_that_is_behind_has_other_keys_or_is_compacted_is_refused(etcd):
    first = await first_page(etcd)
    with pytest.raises(Corrupt):
        await from_snapshot(etcd, first, ahead=1)
    with pytest.raises(Corrupt):
        await from_snapshot(etcd, replace(first, kvs=first.kvs[1:]))
    await etcd.put("/bulk/00001000", "new")
    await compact(etcd)
    with pytest.raises(Corrupt):
        await from_snapshot(etcd, first)


async def test_the_tree_is_the_same_both_ways_and_both_show_progress(etcd, snapshots, monkeypatch):
    trees = []
    for smallest in (0, math.inf):
        monkeypatch.setattr(snapshot_keys, "SMALLEST", smallest)
        shown = []
        listener.set(shown.append)
        trees.append(json.loads("".join(tree_json(await tree(etcd, b"/bulk", 2), b""))))
        assert shown[0].done and shown[-1] is None
    assert trees[0] == trees[1]
    assert [bool(each.sha256) for each in snapshots] == [True]


async def test_a_small_prefix_or_a_nearly_full_database_gets_no_snapshot(etcd, snapshots):
    assert (await tree(etcd, b"/bulk/000001", 1)).keys == 100
    assert not snapshots
    status = await etcd.maintenance.status()
    full = replace(status, db_size_quota=status.db_size + 1)
    assert not snapshot_keys.prefers_snapshot(full, b"", await first_page(etcd))


async def test_a_snapshot_of_mostly_old_revisions_is_given_up(etcd, snapshots):
    for _ in range(5):
        await fill_in_bulk(etcd, 1100, 1)
    assert (await tree(etcd, b"", 1)).keys == 1100
    assert [each.sha256 for each in snapshots] == [""]


async def test_a_python_without_sqlite_gets_range_reads(etcd, snapshots, monkeypatch):
    monkeypatch.setitem(sys.modules, "sqlite3", None)
    runpy.run_path(snapshot_keys.__file__)
    assert (await tree(etcd, b"/bulk", 1)).keys == 1100
    assert not snapshots


async def test_a_user_without_the_root_role_gets_range_reads(cluster, etcd, snapshots):
    for name in ("root", "reader"):
        await etcd.auth.add_user(name, "secret")
        await etcd.auth.add_role(name)
        await etcd.auth.grant_role(name, name)
    await etcd.auth.permit("reader", Access.READ, "/bulk", prefix=True)
    await etcd.auth.enable()
    try:
        async with Client(
            cluster.endpoints, user="reader", password="secret", timeout=60
        ) as reader:
            assert (await tree(reader, b"/bulk", 1)).keys == 1100
    finally:
        async with Client(cluster.endpoints, user="root", password="secret", timeout=60) as root:
            await root.auth.disable()
    assert not any(each.sha256 for each in snapshots)


async def test_members_have_the_same_hash_both_ways(etcd, snapshots, monkeypatch):
    monkeypatch.setattr(digests, "LARGEST_FOR_BRIEF", 0)
    monkeypatch.setattr(digests, "is_quick_to_hash", lambda status: False)
    members = dict.fromkeys("ab", digests.AnsweringMember(etcd, await etcd.maintenance.status()))
    by_pages = await digests.PageByPage(members, 60).digests(math.inf)
    monkeypatch.delattr(digests, "PageByPage")
    assert await digests.digests_of(members, Effort.COMPLETE) == by_pages
    assert len(snapshots) == 2


async def test_a_comparison_reads_large_values_after_small_ones_in_small_pages(etcd, monkeypatch):
    await etcd.kv.delete("", prefix=True)
    await etcd.kv.txn(then=[Put(f"/a/{number}", "small") for number in range(70)])
    for number in range(70):
        await etcd.kv.put(f"/b/{number}", bytes(50_000))
    sizes = []
    monkeypatch.setattr(range_pages, "PAGE_BYTES", 200_000)
    monkeypatch.setattr(digests, "report", lambda now: sizes.extend([now.done] if now else []))
    members = dict.fromkeys("ab", digests.AnsweringMember(etcd, await etcd.maintenance.status()))
    await digests.PageByPage(members, 60).digests(math.inf)
    assert sizes[-1] > 70 * 50_000
    assert max(after - before for before, after in pairwise(sizes)) < 500_000


@pytest.mark.parametrize("pages", [0, 3, math.inf])
async def test_a_scan_reads_only_what_a_comparison_has_not_given_it(etcd, monkeypatch, pages):
    monkeypatch.setattr(range_pages, "PAGE_BYTES", 50_000)
    alone, seen, offered = await scan(etcd, only_sizes=False), [], []
    shared = KeyScan(only_sizes=False, visit=lambda kv, _: seen.append(kv.key))

    async def offer(*page):
        offered.append(page)
        if len(offered) <= pages:
            await shared.offer(*page)

    member = digests.AnsweringMember(etcd, await etcd.maintenance.status(), offer=offer)
    for _ in range(2):  # as when the members are asked again
        await digests.PageByPage(dict.fromkeys("ab", member), 60).digests(math.inf)
    keys = [kv.key async for kv in etcd.kv.scan("", keys_only=True)]
    given = sum(len(page[-1].kvs) for page in offered[: min(pages, len(offered) // 2)])
    assert len(offered) > 8 and seen == keys[:given]
    assert await shared.finish(etcd) == alone
    assert seen == keys
