"""Snapshots that end early leave no thread behind."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from contextlib import aclosing
from types import SimpleNamespace
from typing import Any

import grpc
import pytest

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.api.snapshot_stream import PIECE_BYTES, PIECES_WAITING, SnapshotStream

PART = pb.SnapshotResponse(remaining_bytes=1 << 30, blob=bytes(PIECE_BYTES))


class EndlessAnswers:
    """The answers to a call for a snapshot, until it is cancelled."""

    def __init__(self, *, silent: bool) -> None:
        self.silent = silent
        self.sent = 0
        self.reader: threading.Thread | None = None
        self.cancelled = threading.Event()

    def __iter__(self) -> Iterator[pb.SnapshotResponse]:
        self.reader = threading.current_thread()
        while not self.cancelled.wait(None if self.silent else 0):
            self.sent += 1
            yield PART
        raise grpc.RpcError("cancelled")

    def cancel(self) -> None:
        self.cancelled.set()

    async def reader_ends(self) -> bool:
        assert self.reader is not None
        await asyncio.to_thread(self.reader.join, 5)
        return not self.reader.is_alive()


def snapshot_of(answers: EndlessAnswers) -> SnapshotStream:
    async def thread_stream(*_: object) -> EndlessAnswers:
        return answers

    calls: Any = SimpleNamespace(current=SimpleNamespace(endpoint="a"), thread_stream=thread_stream)
    return SnapshotStream(calls)


async def test_a_snapshot_that_is_not_read_to_its_end_leaves_no_thread() -> None:
    answers = EndlessAnswers(silent=False)
    async with aclosing(aiter(snapshot_of(answers))) as chunks:  # type: ignore[type-var]
        await anext(chunks)
        while answers.sent < PIECES_WAITING + 2:  # the thread waits for the reader
            await asyncio.sleep(0.001)
    assert await answers.reader_ends()


async def test_a_snapshot_that_is_cancelled_before_its_first_data_leaves_no_thread() -> None:
    answers = EndlessAnswers(silent=True)
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.05):
            await anext(aiter(snapshot_of(answers)))
    assert await answers.reader_ends()
