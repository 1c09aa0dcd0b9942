"""`recover nospace` frees enough, or says what it would take. Its advice is run as printed."""

from __future__ import annotations

from contextlib import suppress
from unittest.mock import Mock

import pytest

from etcdpilot.applying.freeing_space import confirm_compaction
from etcdpilot.etcd.api.txn import Put
from etcdpilot.etcd.call_errors import OutOfSpace
from etcdpilot.observing.keys import compaction
from etcdpilot.observing.keys.key_scan import scan
from lab.generators.doctor.real_faults import client_of, settled
from lab.support.extent import only_long
from lab.support.local.raw_etcd import RawCluster, usual_binaries
from tests.local.advice import in_shell, suggested

pytestmark = pytest.mark.local
QUOTA = 8 * 2**20
LARGE = "/registry/configmaps/default/large"


@pytest.fixture
async def small(tmp_path):
    """A client of one member with a small quota, and the options that select it."""
    flags = ("--quota-backend-bytes", str(QUOTA))
    cluster = RawCluster(usual_binaries()[-1], tmp_path / "etcd", members=1, tls=False, extra=flags)
    async with cluster, client_of(cluster) as client:
        await settled(client)
        await client.kv.txn(then=[Put(f"/registry/pods/default/{n}", "p" * 500) for n in range(50)])
        yield client, ("--endpoints", cluster.endpoints[0])


async def put_committed(client, pairs):
    """etcd counts the size of a write only when it commits it, which a defragmentation does."""
    for key, value in pairs:
        await client.kv.put(key, value)
        await client.maintenance.defragment()


async def file_size(client):
    return (await client.maintenance.status()).db_size


@pytest.mark.parametrize(
    ("length", "times"), [pytest.param(100_000, 65, marks=only_long), (500_000, 14)]
)
async def test_history_that_fills_the_database_is_named_and_freed(small, folder, length, times):
    """With large values, the test write itself may raise the alarm."""
    client, access = small
    await put_committed(client, [(LARGE, "x" * length)] * times)
    ended = folder.run("recover", "nospace", "--yes", *access, code=None)
    said = ended.err
    assert ended.code and "still nearly full" in said and LARGE in said
    in_shell(folder, suggested(said)[0] + " --yes")
    assert await file_size(client) < QUOTA / 4
    assert await client.kv.get(LARGE) is not None


@only_long
async def test_events_that_fill_the_database_are_named_and_deleted(small, folder):
    client, access = small
    with suppress(OutOfSpace):
        for n in range(200):
            keys = (f"/registry/events/ns{m}/{n}" for m in range(100))
            await client.kv.txn(then=[Put(key, "e" * 900) for key in keys])
    said = folder.run("recover", "nospace", "--yes", *access, code=None).err
    assert "The largest: /registry/events/ " in " ".join(said.split())
    folder.run("backup", "save", "full.db", *access)
    sizes = folder.run("backup", "show", "full.db", "--sizes", "-o", "json").document
    assert sizes[0]["prefix"] == "/registry/events/"
    delete, free = suggested(said)
    in_shell(folder, delete)
    in_shell(folder, f"{free} --yes")
    assert await file_size(client) < QUOTA / 4
    assert (await client.kv.range("/registry/pods/", prefix=True, count_only=True)).count == 50


@pytest.mark.parametrize("length", [10, 900, 2100, 5000])
async def test_present_keys_are_not_mistaken_for_history(small, length):
    """Whatever share of its pages the database can use for them."""
    client, _ = small
    for n in range(2**20 // 100 // (length + 70) + 1):
        await client.kv.txn(then=[Put(f"/app/{n}/{m}", "v" * length) for m in range(100)])
    await client.maintenance.defragment()
    estimate = (await scan(client, only_sizes=True)).live_bytes
    assert estimate == pytest.approx(await file_size(client), rel=0.13)


async def test_only_the_revisions_since_the_last_compaction_are_counted(small):
    client, _ = small
    revisions = [(await client.kv.put(LARGE, "x" * 100_000)).header.revision for _ in range(10)]
    await client.kv.compact(revisions[-4])
    largest = (await scan(client, only_sizes=True)).prefixes[0]
    assert (largest.prefix, largest.records) == (LARGE.encode(), 4)


def queue(number):
    return f"/queue/{number // 2}", None if number % 2 else "x" * 100_000


def shrinking(number):
    return LARGE, "x" * (100_000 if number < 39 else 1)


def growing(number):
    return LARGE, "x" * (20_000 if number < 39 else 500_000)


def emptied(number):
    return f"/app/{number % 20}", "x" * (100_000 if number < 20 else 1)


async def test_what_a_compaction_leaves_is_known_before(small, monkeypatch):
    """In none of these histories do the present values tell the size of the earlier ones."""
    client, _ = small
    monkeypatch.setattr(compaction, "STEP", 7)
    for history in (queue, shrinking, growing, emptied):
        for key, value in map(history, range(40)):
            await (client.kv.put(key, value) if value else client.kv.delete(key))
        revision = (await client.maintenance.status()).revision - 20
        _, at_once = await compaction.estimate_compaction(client, revision, QUOTA)
        _, in_steps = await compaction.estimate_compaction(client, revision, 2**30)
        await client.kv.compact(revision, physical=True)
        await client.maintenance.defragment()
        assert at_once == in_steps == pytest.approx(await file_size(client), rel=0.13), history


async def test_a_member_confirms_a_compaction_only_when_it_is_finished(small, monkeypatch):
    monkeypatch.setattr("etcdpilot.applying.freeing_space.CONFIRMING_SECONDS", 120)
    client, (_, endpoint) = small
    for _ in range(100):  # etcd pauses after each thousand
        answer = await client.kv.txn(then=[Put(f"/app/{n}", "v" * 200) for n in range(100)])
    await client.kv.compact(answer.header.revision)
    connection = Mock(client_of=lambda name: client.at(endpoint))
    context = Mock(connection=connection, compacted=set())
    await confirm_compaction("only", answer.header.revision, context)
    await client.maintenance.defragment()
    assert context.compacted == {"only"}
    assert await file_size(client) < QUOTA / 32
