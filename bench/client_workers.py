"""The process of one client in `bench.clients`. The rivals cannot be imported together.

    python -m bench.client_workers NAME URL

It reads the name of some work, says that it begins, and prints the seconds that the work took: on
the clock, and on the processor.
"""

from __future__ import annotations

import asyncio
import importlib
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any
from urllib.parse import urlsplit

import grpc.aio

from etcdpilot import Client, SyncClient
from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.keys import prefix_end
from etcdpilot.etcd.transport.methods import PUT, RANGE, WATCH

KEY, VALUE = b"bench", b"x" * 100
STUB = "a bare gRPC stub"


@dataclass(frozen=True)
class CallWork:
    method: str
    count: int  # in one round
    at_once: int


@dataclass(frozen=True)
class WatchWork:
    """`backlog`: all is written before the reader begins, so only the reader's time counts.
    Otherwise the time runs from the first write to the last event."""

    revisions: int  # in one round
    keys: int  # in each revision
    backlog: bool

    @property
    def count(self) -> int:
        return self.revisions * self.keys


CALLS = {
    "put": CallWork("put", 20, 1),
    "get": CallWork("get", 20, 1),
    "put, 64 at a time": CallWork("put", 256, 64),
    "get, 64 at a time": CallWork("get", 256, 64),
}
WATCHES = {
    "events of puts": WatchWork(128, 1, backlog=False),
    "events of puts, from a backlog": WatchWork(128, 1, backlog=True),
    "events of transactions": WatchWork(10, 100, backlog=False),
    "events of transactions, from a backlog": WatchWork(10, 100, backlog=True),
}


@dataclass(frozen=True)
class Contender:
    """`read` takes so many events from a watch that has begun."""

    put: Callable[[], Awaitable[Any]]
    get: Callable[[], Awaitable[Any]]
    read: Callable[[int], Awaitable[None]]


def watched_by(name: str) -> bytes:
    return b"watched/%d/" % list(ASYNCIO).index(name)


async def read_events(events: AsyncIterator[Any], count: int) -> None:
    seen = []
    async for event in events:
        kv = event.kv
        seen.append((kv.key, kv.value, kv.mod_revision))
        if len(seen) == count:
            return
    raise EOFError("the watch has ended")


async def read_answers(answers: AsyncIterator[Any], count: int) -> None:
    """Do the same for a client that hands out etcd's protobuf messages."""
    seen = []
    async for answer in answers:
        for event in answer.events:
            kv = event.kv
            seen.append((kv.key, kv.value, kv.mod_revision))
        if len(seen) == count:
            return
    raise EOFError("the watch has ended")


async def open_etcdpilot(url: str, prefix: bytes) -> Contender:
    client = Client(url)
    events = await client.watch(prefix, prefix=True).__aenter__()
    return Contender(
        lambda: client.put(KEY, VALUE), lambda: client.get(KEY), partial(read_events, events)
    )


async def open_etcd3aio(url: str, prefix: bytes) -> Contender:
    client = importlib.import_module("etcd3aio").Etcd3Client([urlsplit(url).netloc])
    await client.connect()
    kv, answers = client.kv, client.watch.watch(prefix, prefix_end(prefix))
    await anext(answers)
    return Contender(
        lambda: kv.put(KEY, VALUE), lambda: kv.get(KEY), partial(read_answers, answers)
    )


async def open_aetcd(url: str, prefix: bytes) -> Contender:
    address = urlsplit(url)
    client = importlib.import_module("aetcd").Client(host=address.hostname, port=address.port)
    await client.connect()
    events = aiter(await client.watch_prefix(prefix))
    return Contender(
        lambda: client.put(KEY, VALUE), lambda: client.get(KEY), partial(read_events, events)
    )


async def open_stub(url: str, prefix: bytes) -> Contender:
    """Open the floor, which has no deadline, no retries and no types of its own."""
    channel = grpc.aio.insecure_channel(urlsplit(url).netloc, [("grpc.enable_retries", 0)])

    def stub(kind: Any, method: Any) -> Any:
        return kind(method.path, method.request.SerializeToString, method.answer.FromString)

    put, get = stub(channel.unary_unary, PUT), stub(channel.unary_unary, RANGE)
    stream = stub(channel.stream_stream, WATCH)()
    create = pb.WatchCreateRequest(key=prefix, range_end=prefix_end(prefix))
    await stream.write(pb.WatchRequest(create=create))
    await anext(aiter(stream))
    return Contender(
        lambda: put(pb.PutRequest(key=KEY, value=VALUE)),
        lambda: get(pb.RangeRequest(key=KEY)),
        partial(read_answers, stream),
    )


ASYNCIO = {
    "etcdpilot": open_etcdpilot,
    "etcd3aio": open_etcd3aio,
    "aetcd": open_aetcd,
    STUB: open_stub,
}
THREADS = ("etcdpilot sync", "etcd3gw")


@contextmanager
def measured() -> Iterator[None]:
    print("begun", flush=True)
    clock, processor = time.perf_counter(), time.process_time()
    yield
    print(time.perf_counter() - clock, time.process_time() - processor, flush=True)


def orders() -> Iterator[str]:
    print("ready", flush=True)
    return map(str.strip, sys.stdin)


async def serve_asyncio(name: str, url: str) -> None:
    async def repeat(call: Callable[[], Awaitable[Any]], times: int) -> None:
        for _ in range(times):
            await call()

    client = await ASYNCIO[name](url, watched_by(name))
    for order in orders():  # blocks the event loop, so that no client reads ahead
        if order in WATCHES:
            with measured():
                await client.read(WATCHES[order].count)
            continue
        work = CALLS[order]
        call, times = getattr(client, work.method), work.count // work.at_once
        await repeat(call, 2)
        with measured():
            await asyncio.gather(*(repeat(call, times) for _ in range(work.at_once)))


def serve_threads(name: str, url: str) -> None:
    def repeat(call: Callable[[], Any], times: int) -> None:
        for _ in range(times):
            call()

    address = urlsplit(url)
    client: Any
    if name == "etcd3gw":
        client = importlib.import_module("etcd3gw").client(address.hostname, address.port)
    else:
        client = SyncClient(url)
    calls = {"put": lambda: client.put(KEY, VALUE), "get": lambda: client.get(KEY)}
    with ThreadPoolExecutor(64) as pool:
        for order in orders():
            work = CALLS[order]
            call, times = calls[work.method], work.count // work.at_once
            repeat(call, 2)
            with measured():
                list(pool.map(partial(repeat, call), [times] * work.at_once))


if __name__ == "__main__":
    if sys.argv[1] in THREADS:
        serve_threads(*sys.argv[1:])
    else:
        asyncio.run(serve_asyncio(*sys.argv[1:]))
