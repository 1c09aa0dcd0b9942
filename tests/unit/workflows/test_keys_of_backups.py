"""The keys of a backup in their order, and their comparison within a time limit."""

import asyncio
import random

import pytest

from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot import key_table
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.event_records import record_name, record_value
from etcdpilot.libs.snapshot.snapshot_diff import differences
from etcdpilot.libs.snapshot.writer import write_snapshot
from etcdpilot.observing.keys.prefix_comparison import ExtraTime, count_differences
from etcdpilot.workflows.keys.backup_keys import decoded_pages, sorted_keys


@pytest.mark.parametrize("run_bytes", [2000, 1 << 20], ids=["many runs", "one run"])
@pytest.mark.parametrize("revision", [0, 150])
@pytest.mark.parametrize("prefix", [b"", b"/1"])
async def test_the_live_keys_of_a_revision_come_in_the_order_of_bytes(
    tmp_path, prefix, revision, run_bytes, monkeypatch
):
    monkeypatch.setattr(key_table, "RUN_BYTES", run_bytes)
    monkeypatch.setattr(key_table, "PAGE_BYTES", 20_000)
    draw, records, live = random.Random(1), [], {}
    for at in range(2, 300):
        key, is_deletion = b"/%d\xff" % draw.randrange(40), draw.random() < 0.3
        kv = KeyValue(key, draw.randbytes(draw.choice((0, 9, 5000))), at, at, 1, 0)
        records.append((record_name(at, 0, is_deletion=is_deletion), record_value(kv)))
        if key.startswith(prefix) and at <= (revision or at):
            live[key] = None if is_deletion else kv
    write_snapshot(tmp_path / "db", {b"key": records, b"meta": []})

    expected = [live[key] for key in sorted(live) if live[key]]
    with BoltFile.open(tmp_path / "db") as file:
        found = await sorted_keys(file, prefix, revision)
        assert len(found) == len(expected) > 0
        assert [kv async for page in decoded_pages(found) for kv in page] == expected


@pytest.mark.parametrize("size", [1, 5000])
async def test_two_snapshots_differ_by_values_and_revisions_also_in_large_records(tmp_path, size):
    def snapshot(name, changes):
        records = []
        for at, (key, value) in enumerate(changes.split(), 2):
            kv = KeyValue(key.encode(), value.encode() * size, 2, at, 1, 0)
            records.append((record_name(at, 0, is_deletion=value == "-"), record_value(kv)))
        write_snapshot(tmp_path / name, {b"key": records, b"meta": []})
        return BoltFile.open(tmp_path / name)

    with (
        snapshot("old", "e1 d1 c1 b1 f1 f-") as old,
        snapshot("new", "e1 d2 c1 b1 c- b1 a1") as new,
    ):
        found = [(each.key, each.kind.value) async for each in differences(old, new)]
    assert found == [(b"a", "added"), (b"b", "rewritten"), (b"c", "removed"), (b"d", "changed")]


@pytest.mark.parametrize(
    ("keys", "size", "more"), [(10**6, 100, 50), (10**8, 100, 60), (10**6, 1000, 0)]
)
async def test_only_small_keys_extend_the_time_of_a_comparison(keys, size, more):
    async with asyncio.timeout(100) as limit:
        end = limit.when()
        ExtraTime(limit).note(keys, keys * size)
        assert limit.when() - end == pytest.approx(more)


async def test_only_other_values_count_and_our_own_keys_do_not(tmp_path):
    def snapshot(name, first_revision, **values):
        records = []
        for at, (key, value) in enumerate(values.items(), first_revision):
            kv = KeyValue(b"/%s/a" % key.encode(), value, at, at, 1, 0)
            records.append((record_name(at, 0), record_value(kv)))
        write_snapshot(tmp_path / name, {b"key": records, b"meta": []})
        return tmp_path / name

    old = snapshot("old", 2, same=b"", etcdpilot=b"1", lost=b"", other=b"1")
    new = snapshot("new", 9, same=b"", etcdpilot=b"2", other=b"2", added=b"", more=b"")
    counts = (await count_differences(old, new)).value
    assert (counts.lost, counts.changed, counts.added) == (1, 1, 2)
    assert (counts.keys_before, counts.keys_after) == (3, 4)
    assert (counts.revision_before, counts.revision_after) == (5, 13)
