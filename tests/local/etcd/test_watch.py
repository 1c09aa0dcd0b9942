"""What a watch delivers while its member runs."""

from __future__ import annotations

import asyncio
from itertools import batched
from typing import Any

import pytest

from etcdpilot import Client
from etcdpilot.etcd.api.txn import Delete, Put
from etcdpilot.etcd.api.watch import FAR_BEHIND, LARGE_EVENT, Interest, Watcher
from etcdpilot.etcd.call_errors import Compacted, Unavailable
from etcdpilot.model.etcd.answers import EventType, WatchEvent, WatchProgress
from lab.support.local.raw_etcd import RawCluster


async def take(events: Watcher[Any], count: int, seconds: float = 20.0) -> list[WatchEvent]:
    """The next `count` events, without progress notifications."""
    taken: list[WatchEvent] = []
    async with asyncio.timeout(seconds):
        while len(taken) < count:
            item = await anext(events)
            if isinstance(item, WatchEvent):
                taken.append(item)
    return taken


async def test_a_watch_delivers_every_event_after_it_was_created(client: Client) -> None:
    await client.kv.put("w/before", "0")
    async with client.watch("w/", prefix=True, previous=True) as events:
        await client.kv.put("w/a", "1")
        await client.kv.put("elsewhere", "-")
        await client.kv.put("w/a", "2")
        await client.kv.delete("w/", prefix=True)
        got = await take(events, 4)
    assert [(event.type, event.kv.key, event.kv.value) for event in got] == [
        (EventType.PUT, b"w/a", b"1"),
        (EventType.PUT, b"w/a", b"2"),
        (EventType.DELETE, b"w/a", b""),
        (EventType.DELETE, b"w/before", b""),
    ]
    assert [event.previous.value if event.previous else None for event in got] == [
        None,
        b"1",
        b"2",
        b"0",
    ]
    assert got[2].revision == got[3].revision > got[1].revision
    assert events.next_revision == got[3].revision + 1


async def test_a_watch_begins_in_the_past_and_filters(client: Client) -> None:
    first = (await client.kv.put("f", "1")).header.revision
    await client.kv.delete("f")
    await client.kv.put("f", "2")
    async with client.watch("f", start_revision=first, deletes=False) as puts:
        assert [event.kv.value for event in await take(puts, 2)] == [b"1", b"2"]
    async with client.watch("f", start_revision=first, puts=False) as deletes:
        assert [event.type for event in await take(deletes, 1)] == [EventType.DELETE]


async def test_a_watch_from_a_compacted_revision_says_which_is_the_oldest(client: Client) -> None:
    old = (await client.kv.put("c", "1")).header.revision
    new = (await client.kv.put("c", "2")).header.revision
    await client.kv.compact(new, physical=True)
    with pytest.raises(Compacted) as caught:
        async with client.watch("c", start_revision=old) as events:
            await take(events, 1)
    assert caught.value.revision == new
    with pytest.raises(Compacted):  # reading again raises the same error
        await anext(events)


async def test_a_revision_of_many_megabytes_arrives_in_fragments_and_whole(client: Client) -> None:
    value = b"v" * 60_000
    async with client.watch("frag/", prefix=True, previous=True) as events:
        for round_number in range(2):  # the second time, the previous values double the size
            puts = [Put(f"frag/{number:02}", value + bytes([round_number])) for number in range(20)]
            revision = (await client.kv.txn(then=puts)).header.revision
            got = await take(events, 20)
            assert [event.kv.key for event in got] == [
                f"frag/{number:02}".encode() for number in range(20)
            ]
            assert {event.revision for event in got} == {revision}
        deleted = (await client.kv.txn(then=[Delete("frag/", prefix=True)])).header.revision
        assert {event.revision for event in await take(events, 20)} == {deleted}


async def test_all_events_of_a_revision_can_be_had_together(client: Client) -> None:
    """Also if etcd splits a large revision into fragments."""
    async with client.watch("whole/", prefix=True, previous=True) as events:
        big = [Put(f"whole/{number:02}", b"v" * 70_000) for number in range(20)]
        sizes = [20, 20, 1, 2]
        for puts in (big, big, big[:1], big[:2]):
            await client.txn(then=puts)
        got = []
        async with asyncio.timeout(20):
            async for together in events.revisions():
                assert len({event.revision for event in together}) == 1
                got.append(len(together))
                if len(got) == len(sizes):
                    break
    assert got == sizes


async def test_progress_is_announced_when_asked_for(client: Client) -> None:
    async with client.watch("p", progress=True) as events:
        revision = (await client.kv.put("other", "1")).header.revision
        progress: object = None
        async with asyncio.timeout(20):
            while not (isinstance(progress, WatchProgress) and progress.revision >= revision):
                await events.request_progress()
                progress = await anext(events)
        assert (await client.kv.put("p", "1")).header.revision == (await take(events, 1))[
            0
        ].revision


async def test_a_watch_continues_after_its_reader_had_a_timeout(client: Client) -> None:
    async with client.watch("later") as events:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.05):
                await anext(events)
        await client.kv.put("later", "1")
        assert [event.kv.value for event in await take(events, 1)] == [b"1"]


async def test_a_slow_reader_gets_everything(client: Client) -> None:
    async with client.watch("slow/", prefix=True) as events:
        for numbers in batched(range(2000), 100, strict=True):
            await asyncio.gather(*(client.kv.put(f"slow/{x}", "x", timeout=60) for x in numbers))
        got = await take(events, 2000)
    assert len({event.kv.key for event in got}) == 2000
    assert [event.revision for event in got] == sorted(event.revision for event in got)


async def test_a_closed_watch_ends_the_loop_that_reads_it(client: Client) -> None:
    events = client.watch("x")

    async def read() -> int:
        return len([event async for event in events])

    reading = asyncio.create_task(read())
    await asyncio.sleep(0)
    await client.kv.put("y", "1")
    await events.aclose()
    assert await asyncio.wait_for(reading, 5) == 0
    with pytest.raises(StopAsyncIteration):
        await anext(events)


async def test_a_watch_that_nobody_reads_any_more_ends_by_itself(client: Client) -> None:
    written = (await client.put("read once", "1")).header.revision
    before = len(asyncio.all_tasks())
    first = await anext(client.watch("read once", start_revision=written))
    assert first.kv.value == b"1"

    async def enter() -> None:
        async with client.watch("read once"):
            pytest.fail("the task was cancelled, but entered the block")

    entering = asyncio.create_task(enter())
    await asyncio.sleep(0)
    entering.cancel()
    await asyncio.wait((entering,))
    async with asyncio.timeout(10):
        while len(asyncio.all_tasks()) > before:
            await asyncio.sleep(0.01)


async def test_a_watch_that_finds_no_member_says_so(cluster: RawCluster) -> None:
    async with Client(["http://127.0.0.1:1"], timeout=0.5) as nobody:
        with pytest.raises(Unavailable, match="Connection refused"):
            async with nobody.watch("a"):
                pass


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch) -> list[bool]:
    """For each request of a watch, whether it asks for fragments."""
    found, request = [], Interest.request

    def recording(self: Interest, start: int, *, fragments: bool) -> Any:
        found.append(fragments)
        return request(self, start, fragments=fragments)

    monkeypatch.setattr(Interest, "request", recording)
    return found


@pytest.mark.parametrize("size", [1, LARGE_EVENT])
async def test_only_a_watch_that_is_far_behind_large_events_asks_for_fragments(
    client: Client, asked: list[bool], size: int
) -> None:
    count = FAR_BEHIND + 10
    async with client.watch("far/", prefix=True) as events:
        puts = (client.put(f"far/{number}", "x" * size) for number in range(count))
        live, *_ = await asyncio.gather(take(events, count), *puts)
    assert asked == [False]
    async with client.watch("far/", prefix=True, start_revision=live[0].revision) as events:
        assert await take(events, count) == live
    assert asked == ([False, False] if size == 1 else [False, False, True])


async def test_a_slow_reader_of_large_values_changes_to_fragments_and_loses_nothing(
    client: Client, asked: list[bool]
) -> None:
    async with client.watch("large/", prefix=True) as events:
        written = [(await client.put("large/a", b"v" * 100_000)).header.revision for _ in range(60)]
        assert [event.revision for event in await take(events, 60)] == written
    assert asked == [False, True]


async def test_requests_for_progress_may_overlap(client) -> None:
    for _ in range(10):
        async with client.watch("overlap") as watch, asyncio.timeout(60):
            await asyncio.gather(*(watch.request_progress() for _ in range(3)))
            written = await client.kv.put("overlap", "1")
            assert (await anext(watch)).revision == written.header.revision
