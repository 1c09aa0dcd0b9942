"""Measures the calls and watches of etcdpilot's Python client and of others, with one cluster.

    python -m bench.clients [--rounds 200] [--only events]

Each client has its own process. They take turns, and all send their requests to the leader. The
rounds are short, and the median counts, so other work on the machine affects all clients alike.
The budget refers to the rival that is faster at each kind of work. A bare gRPC stub is the floor.
"""

from __future__ import annotations

import asyncio
import importlib.util
import os
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from statistics import median
from typing import NamedTuple
from urllib.parse import urlsplit

import grpc

from bench.budgets import Budget
from bench.client_workers import ASYNCIO, CALLS, KEY, STUB, THREADS, VALUE, WATCHES, watched_by
from bench.harness import Report, command_line, in_turns, scratch
from etcdpilot import Client, Put, Txn
from etcdpilot.etcd.api.txn import request_of
from etcdpilot.etcd.transport.methods import TXN
from lab.support.local.etcd_clients import leader_of
from lab.support.local.raw_etcd import RawCluster, found_binaries

BUDGET = Budget(1.05, "the same requests, plus noise")
RIVALS = ("etcd3aio", "aetcd", "etcd3gw")
WORK = CALLS | WATCHES
STEADY_LEADER = ("--election-timeout=3000",)


class TurnSeconds(NamedTuple):
    clock: float
    processor: float


def main() -> int:
    parser = command_line(__doc__, rounds=200)
    parser.add_argument("--only", default="", help="the work whose name begins with this")
    options = parser.parse_args()
    missing = [name for name in RIVALS if not importlib.util.find_spec(name)]
    if missing:
        print(f"not installed: {', '.join(missing)}. Run: make bench-setup", file=sys.stderr)
        return 2
    report = Report()
    selected = [work for work in WORK if work.startswith(options.only)]
    asyncio.run(measure(report, selected, options.rounds))
    return report.exit_code


async def measure(report: Report, selected: list[str], rounds: int) -> None:
    binaries = found_binaries()[-1]
    with scratch() as folder:
        async with RawCluster(binaries, folder / "etcd", tls=False, extra=STEADY_LEADER) as cluster:
            async with Client(cluster.endpoints, timeout=30) as client:
                await client.put(KEY, VALUE, repeat=True)
                leader = cluster.members[await leader_of(client, cluster)].client_url
            report.figure("etcd", str(binaries))
            calls = [work for work in selected if work in CALLS]
            compare(report, ASYNCIO, selected, rounds, leader)
            compare(report, THREADS, calls, max(1, rounds // 10), leader)


def compare(
    report: Report, names: Iterable[str], selected: list[str], rounds: int, url: str
) -> None:
    with ExitStack() as stack:
        writer = stack.enter_context(grpc.insecure_channel(urlsplit(url).netloc))
        workers = {name: stack.enter_context(started(name, url)) for name in names}
        for work in selected:
            ways = {
                name: partial(take_turn, worker, work, writer, writes_for(name, work))
                for name, worker in workers.items()
            }
            judge(report, work, in_turns(rounds, ways, warm_up=True))


def judge(report: Report, work: str, turns: dict[str, list[TurnSeconds]]) -> None:
    """Compare the first client with the others, in seconds for one call or event."""
    count = WORK[work].count
    times = {name: [turn.clock / count for turn in own] for name, own in turns.items()}
    ours, *others = times
    title = f"{ours}, {work}"

    def ratio_to(other: str) -> float:
        return median(mine / theirs for mine, theirs in zip(times[ours], times[other], strict=True))

    fastest = max((name for name in others if name != STUB), key=ratio_to)
    budget = BUDGET.for_all(f"{ours}, put and get") if ours in THREADS else BUDGET
    report.ratio(title, times[ours], times[fastest], fastest, budget, paired=True)
    for other in others:
        if other != fastest:
            report.ratio(title, times[ours], times[other], other, paired=True)
    costs = [
        f"{name} {median(turn.processor for turn in own) / count * 1e6:.1f} µs"
        for name, own in turns.items()
    ]
    report.detail(f"processor time for each of {count * len(times[ours]):,}", ", ".join(costs))


@contextmanager
def started(name: str, url: str, **variables: str) -> Iterator[subprocess.Popen[str]]:
    words = [sys.executable, "-m", "bench.client_workers", name, url]
    pipe, env = subprocess.PIPE, os.environ | variables
    with subprocess.Popen(words, stdin=pipe, stdout=pipe, text=True, env=env) as worker:
        try:
            next_line(worker)
            yield worker
        finally:
            worker.kill()


def next_line(worker: subprocess.Popen[str]) -> str:
    assert worker.stdout is not None
    line = worker.stdout.readline()
    if not line:
        raise ChildProcessError(f"{worker.args} has crashed")
    return line


def seconds_of_turn(worker: subprocess.Popen[str], work: str) -> float:
    """Let a worker make its calls, and return the time for one."""
    print(work, file=worker.stdin, flush=True)
    next_line(worker)
    return TurnSeconds(*map(float, next_line(worker).split())).clock / CALLS[work].count


def writes_for(name: str, work: str) -> list[bytes]:
    """Prepare the requests that cause the events of one turn."""
    if work not in WATCHES:
        return []
    keys = [watched_by(name) + b"%d" % number for number in range(WATCHES[work].keys)]
    request = request_of(Txn((), tuple(Put(key, VALUE) for key in keys), ()))
    return [request.SerializeToString()] * WATCHES[work].revisions


def take_turn(
    worker: subprocess.Popen[str], work: str, writer: grpc.Channel, writes: list[bytes]
) -> TurnSeconds:
    has_backlog = work in WATCHES and WATCHES[work].backlog
    if has_backlog:
        write(writer, writes)
    print(work, file=worker.stdin, flush=True)
    next_line(worker)
    if not has_backlog:
        write(writer, writes)
    return TurnSeconds(*map(float, next_line(worker).split()))


def write(writer: grpc.Channel, requests: list[bytes]) -> None:
    send = writer.unary_unary(TXN.path)
    for answer in [send.future(request, timeout=60) for request in requests]:
        answer.result()


if __name__ == "__main__":
    sys.exit(main())
