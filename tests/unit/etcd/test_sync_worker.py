"""The thread that works for all clients without asyncio: none of them hangs, or loses a lock."""

from __future__ import annotations

import asyncio
import gc
import os
import subprocess
import sys
import threading
import time
from collections.abc import AsyncGenerator, Callable
from types import SimpleNamespace
from typing import Any

import pytest

from etcdpilot import SyncClient
from etcdpilot.etcd import sync_client
from etcdpilot.etcd.sync_client import Worker, shared_loop


async def numbers() -> AsyncGenerator[int]:
    for number in range(10):
        yield number


def in_thread(work: Callable[[], object]) -> None:
    thread = threading.Thread(target=work)
    thread.start()
    thread.join()


def test_a_program_ends_with_an_iterator_that_was_not_read_to_its_end() -> None:
    text = (
        "from tests.unit.etcd.test_sync_worker import Worker, numbers\n"
        "values = Worker().iterate(numbers())\n"
        "print(next(values))"
    )
    ended = subprocess.run(
        [sys.executable, "-c", text], timeout=30, capture_output=True, text=True, check=True
    )
    assert (ended.stdout, ended.stderr) == ("0\n", "")


def test_an_iterator_that_the_garbage_collector_closes_does_not_stop_other_clients() -> None:
    def read_one() -> None:
        values = Worker().iterate(numbers())
        assert next(values) == 0
        cycle = [values]
        cycle.append(cycle)  # type: ignore[arg-type]

    async def answer() -> str:
        return "here"

    loop = shared_loop(os.getpid())
    gc.disable()
    try:
        read_one()
        loop.call_soon_threadsafe(gc.collect)
        assert asyncio.run_coroutine_threadsafe(answer(), loop).result(10) == "here"
    finally:
        gc.enable()


def test_threads_that_start_together_share_one_event_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    real = asyncio.new_event_loop

    def slow() -> asyncio.AbstractEventLoop:
        time.sleep(0.05)
        return real()

    monkeypatch.setattr(sync_client, "loops", {})
    monkeypatch.setattr(asyncio, "new_event_loop", slow)
    found: list[object] = []
    threads = [
        threading.Thread(target=lambda: found.append(shared_loop(os.getpid()))) for _ in range(4)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(found) == 4 and len(set(map(id, found))) == 1
    loop = shared_loop(os.getpid())
    loop.call_soon_threadsafe(loop.stop)


def test_a_lock_is_released_if_its_block_ends_in_another_thread(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    released: list[bool] = []

    class Claim:
        def __init__(self, *_: object) -> None: ...

        async def acquire(self, _wait: float | None) -> Any:
            return SimpleNamespace(lost=False)

        async def release(self) -> None:
            released.append(True)

    monkeypatch.setattr(sync_client, "LockClaim", Claim)
    lock = SyncClient("http://127.0.0.1:1").lock("job")
    in_thread(lock.__enter__)
    in_thread(lambda: lock.__exit__(None, None, None))
    assert released == [True]
