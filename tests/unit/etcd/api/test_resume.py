"""The revision at which a watch resumes after an interruption, or after it was closed."""

from __future__ import annotations

import asyncio
from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.api.watch import Interest, ResumePoint, Watcher
from etcdpilot.etcd.api.watch_backlog import PORTION, WAITING_ANSWERS, WAITING_BYTES
from etcdpilot.etcd.call_errors import Compacted, Unavailable
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.etcd.answers import EventType, WatchEvent

Event = tuple[int, bytes]


def answer(events: list[Event], fragment: bool = False) -> pb.WatchResponse:
    changes = [pb.Event(kv=pb.KeyValue(key=key, mod_revision=revision)) for revision, key in events]
    return pb.WatchResponse(events=changes, fragment=fragment)


@st.composite
def histories(draw: st.DrawFn) -> list[Event]:
    """Events of the revisions 2, 3, and so on. Each revision changes up to five watched keys. One
    without events changed only other keys."""
    sizes = draw(st.lists(st.integers(0, 5), min_size=1, max_size=8))
    return [
        (revision, b"%d" % key)
        for revision, size in enumerate(sizes, start=2)
        for key in range(size)
    ]


def stream(history: list[Event], start: int, sizes: list[int]) -> list[pb.WatchResponse]:
    """The responses of etcd for a watch from revision `start` on. A response that ends in the
    middle of a revision is marked as a fragment."""
    events = [event for event in history if event[0] >= start]
    answers, sizes = [], list(sizes)
    while events:
        size = sizes.pop(0) if sizes else len(events)
        part, events = events[:size], events[size:]
        answers.append(answer(part, fragment=bool(events) and events[0][0] == part[-1][0]))
    return answers


@given(
    histories(),
    st.lists(st.tuples(st.integers(0, 6), st.lists(st.integers(1, 6), max_size=6)), max_size=6),
)
def test_a_watch_delivers_every_event_exactly_once_after_interruptions(
    history: list[Event], cuts: list[tuple[int, list[int]]]
) -> None:
    point, got = ResumePoint(2), []
    for count, sizes in [*cuts, (10**6, [])]:
        for message in stream(history, point.revision, sizes)[:count]:
            got += [(event.kv.mod_revision, event.kv.key) for event in point.take_new(message)]
    assert got == history


def test_a_watch_that_resumes_keeps_the_revision_at_which_it_began() -> None:
    point = ResumePoint(0)
    point.anchor(7)
    assert point.revision == 8
    # The next member is at a later revision. The watch still needs the events in between.
    point.anchor(20)
    assert point.revision == 8


def test_a_watch_ignores_progress_reports_of_other_watches() -> None:
    point = ResumePoint(5)
    point.progress(pb.WatchResponse(header=pb.Header(revision=9), watch_id=-1), watch_id=0)
    assert point.revision == 5
    point.progress(pb.WatchResponse(header=pb.Header(revision=9), watch_id=0), watch_id=0)
    assert point.revision == 10
    point.progress(pb.WatchResponse(header=pb.Header(revision=3), watch_id=0), watch_id=0)
    assert point.revision == 10


def watch_of(answers: list[pb.WatchResponse]) -> Watcher[WatchEvent]:
    """A watch from revision 2 on, whose member sends these answers."""

    class Stream:
        async def write(self, _request: pb.WatchRequest) -> None: ...

        async def read(self) -> pb.WatchResponse:
            if not answers:
                await asyncio.Event().wait()
            return answers.pop(0)

    calls: Any = SimpleNamespace(
        current=SimpleNamespace(endpoint="a"),
        has_proxy=True,
        spawn=asyncio.create_task,
        stream=lambda *_: nullcontext(Stream()),
    )
    return Watcher(calls, Interest(b"", b"\0"), 2)


async def test_half_of_a_transaction_is_not_shown_if_the_rest_was_compacted() -> None:
    compacted = pb.WatchResponse(canceled=True, compact_revision=9)
    watch = watch_of([answer([(2, b"a")]), answer([(3, b"a")], fragment=True), compacted])
    shown = []
    with pytest.raises(Compacted):
        async for events in watch.revisions():
            shown.append([event.revision for event in events])
    assert shown == [[2]]


async def test_a_closed_watch_tells_at_which_revision_to_continue() -> None:
    """The reader is slow, so that the backlog is full when the watch is closed."""
    watch = watch_of([answer([(revision, b"a")]) for revision in range(2, 100)])
    await anext(watch)
    for _ in range(3 * WAITING_ANSWERS):
        await asyncio.sleep(0)
    await watch.aclose()
    *_, last = [event.revision async for event in watch]
    assert watch.next_revision == last + 1 < 100


@pytest.mark.parametrize(
    ("keys", "key_bytes", "most"), [(1, 1, WAITING_ANSWERS), (1024, WAITING_BYTES // 2048, 2)]
)
async def test_a_watch_reads_only_a_little_ahead_of_a_slow_reader_and_drops_nothing(
    keys: int, key_bytes: int, most: int
) -> None:
    revisions = range(2, 2 + 3 * most)
    names = [b"%0*d" % (key_bytes, number) for number in range(keys)]
    unsent = [answer([(revision, name) for name in names]) for revision in revisions]
    watch = watch_of(unsent)
    for begun, revision in enumerate(revisions, start=1):
        for name in names:
            event = await anext(watch)
            assert (event.revision, event.kv.key) == (revision, name)
            await asyncio.sleep(0)
            assert len(revisions) - len(unsent) <= begun + most
            assert len(watch.received) < PORTION
    await watch.aclose()


async def test_a_revision_that_is_converted_in_portions_is_shown_whole() -> None:
    sizes = {2: PORTION, 3: 2 * PORTION + 1, 4: 1}
    events = [(at, b"%d" % key) for at, size in sizes.items() for key in range(size)]
    watch = watch_of([answer(events)])
    groups = watch.revisions()
    assert [len(await anext(groups)) for _ in sizes] == list(sizes.values())
    await watch.aclose()


async def test_an_event_is_like_any_other_frozen_value() -> None:
    watch = watch_of([answer([(2, b"a")])])
    event = await anext(watch)
    assert {event} == {WatchEvent(EventType.PUT, KeyValue(b"a", b"", 0, 2, 0, 0))}
    with pytest.raises(AttributeError):
        event.kv.key = b"b"
    await watch.aclose()


def test_a_key_that_one_transaction_deletes_and_writes_has_two_events() -> None:
    point, deletion = ResumePoint(2), answer([(2, b"a")], fragment=True)
    deletion.events[0].type = pb.Event.DELETE
    answers = (deletion, deletion, answer([(2, b"a")]))
    assert [len(point.take_new(each)) for each in answers] == [1, 0, 1]


async def test_a_second_loop_over_revisions_continues_where_the_first_was_left() -> None:
    first = answer([(2, b"a"), (3, b"a"), (4, b"a")], fragment=True)
    watch = watch_of([first, answer([(4, b"b")])])
    for expected in ([2], [3], [4, 4]):
        assert [event.revision for event in await anext(watch.revisions())] == expected
    await watch.aclose()


async def test_a_watch_behind_a_proxy_reports_an_outage_and_ends_at_a_restore(monkeypatch) -> None:
    monkeypatch.setattr("etcdpilot.etcd.api.watch.AUDIT_SECONDS", 0)
    watch: Any = watch_of([])
    watch._reader.endpoint = "proxy"
    audits = [None, Unavailable("KV/Range", "down"), Compacted("Watch/Watch", "restored")]
    watch._reader.history.audit = AsyncMock(side_effect=audits)
    with pytest.raises(Compacted):
        await anext(watch)
    assert "down" in watch.trouble
