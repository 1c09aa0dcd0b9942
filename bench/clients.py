"""Measures etcdpilot's Python client and others, with the same cluster.

    python -m bench.clients [--rounds 60]

Each client has its own process. They take turns, and all send their requests to the leader. The
rounds are short, and the median counts, so other work on the machine affects all clients alike.
"""

from __future__ import annotations

import argparse
import asyncio
import importlib.util
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any
from urllib.parse import urlsplit

from bench.budgets import Budget
from bench.harness import Report, command_line, in_turns, scratch
from etcdpilot import Client, SyncClient
from lab.support.local.etcd_clients import leader_of
from lab.support.local.raw_etcd import RawCluster, found_binaries

BUDGET = Budget(1.05, "the same requests, plus noise")
VALUE = b"x" * 100
# For each kind of work: how many calls in a round, and how many at the same time.
WORK = {"put": (10, 1), "get": (20, 1), "put ×64": (128, 64), "get ×64": (256, 64)}
ASYNCIO, THREADS = ("etcdpilot", "etcd3aio", "aetcd"), ("etcdpilot sync", "etcd3gw")
Ask = Callable[[], Awaitable[Any]]


def main() -> int:
    parser = command_line(__doc__, rounds=60)
    parser.add_argument("--serve", nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.serve:
        serve(*options.serve)
        return 0
    missing = [name for name in (*ASYNCIO[1:], *THREADS[1:]) if not importlib.util.find_spec(name)]
    if missing:
        print(f"not installed: {', '.join(missing)}. `make bench` installs them", file=sys.stderr)
        return 2
    report = Report()
    asyncio.run(measure(report, options.rounds))
    return report.exit_code


async def measure(report: Report, rounds: int) -> None:
    binaries = found_binaries()[-1]
    with scratch() as folder:
        async with RawCluster(binaries, folder / "etcd", tls=False) as cluster:
            async with Client(cluster.endpoints, timeout=30) as client:
                await client.put("bench", VALUE)
                leader = cluster.members[await leader_of(client, cluster)].client_url
            report.figure("etcd", str(binaries))
            compare(report, ASYNCIO, rounds, leader)
            compare(report, THREADS, (rounds + 2) // 3, leader)


def compare(report: Report, names: tuple[str, ...], rounds: int, url: str) -> None:
    """The first client is etcdpilot's."""
    workers = {name: start(name, url) for name in names}
    ours, *others = names
    for work, (count, _) in WORK.items():
        ways = {name: partial(ask, worker, work) for name, worker in workers.items()}
        times = in_turns(rounds, ways, warm_up=True)
        for other in others:
            title = f"{ours}, {count} calls of {work}"
            report.ratio(
                title,
                times[ours],
                times[other],
                other,
                BUDGET.for_all(f"{ours}, put and get"),
                paired=True,
            )
    for worker in workers.values():
        worker.communicate()


def start(name: str, url: str) -> subprocess.Popen[str]:
    words = [sys.executable, "-m", "bench.clients", "--serve", name, url]
    return subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def ask(worker: subprocess.Popen[str], work: str) -> float:
    """The seconds that the client needs for the work."""
    assert worker.stdin is not None and worker.stdout is not None
    worker.stdin.write(f"{work}\n")
    worker.stdin.flush()
    return float(worker.stdout.readline())


# The process of a client. It reads the kind of work, does it, and prints how long that took.


def serve(name: str, url: str) -> None:
    if name in THREADS:
        serve_threads(name, url)
    else:
        asyncio.run(serve_asyncio(name, url))


async def serve_asyncio(name: str, url: str) -> None:
    calls = await open_client(name, url)
    for line in sys.stdin:
        work = line.strip()
        count, at_once = WORK[work]
        call = calls[work[:3]]

        async def some(number: int, call: Ask = call) -> None:
            for _ in range(number):
                await call()

        await some(2)
        began = time.perf_counter()
        await asyncio.gather(*(some(count // at_once) for _ in range(at_once)))
        print(time.perf_counter() - began, flush=True)


async def open_client(name: str, url: str) -> dict[str, Ask]:
    address = urlsplit(url)
    client: Any
    if name == "etcdpilot":
        client = Client(url)
        return {"put": lambda: client.put("bench", VALUE), "get": lambda: client.get("bench")}
    if name == "etcd3aio":
        client = importlib.import_module(name).Etcd3Client([address.netloc])
        await client.connect()
        kv = client.kv
        return {"put": lambda: kv.put("bench", VALUE), "get": lambda: kv.get("bench")}
    client = importlib.import_module(name).Client(host=address.hostname, port=address.port)
    await client.connect()
    return {"put": lambda: client.put(b"bench", VALUE), "get": lambda: client.get(b"bench")}


def serve_threads(name: str, url: str) -> None:
    address = urlsplit(url)
    client: Any
    if name == "etcd3gw":
        client = importlib.import_module("etcd3gw").client(address.hostname, address.port)
    else:
        client = SyncClient(url)
    calls = {"put": lambda: client.put("bench", VALUE), "get": lambda: client.get("bench")}
    with ThreadPoolExecutor(64) as pool:
        for line in sys.stdin:
            work = line.strip()
            count, at_once = WORK[work]
            call = calls[work[:3]]

            def some(number: int, call: Callable[[], Any] = call) -> None:
                for _ in range(number):
                    call()

            some(2)
            began = time.perf_counter()
            list(pool.map(some, [count // at_once] * at_once))
            print(time.perf_counter() - began, flush=True)


if __name__ == "__main__":
    sys.exit(main())
