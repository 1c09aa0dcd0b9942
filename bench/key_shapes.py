"""Times what reads keys, through the command line, the Python client and the dashboard, with keys
of several shapes. It has no budgets: it shows whether one shape makes something slow.

    python -m bench.key_shapes [--rounds 3] [--keys 100000] [--only SHAPE ...]

Each shape gets a new member with TLS. `--keys` is the number of writes, but for the few keys, and
a tenth as many leases.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable, Coroutine, Iterator
from functools import partial
from itertools import batched
from urllib.parse import urlencode

from bench.dashboard import client
from bench.harness import Report, command_line, positive, scratch, timed, wait_for
from bench.local_cluster import Etcdctl, add_etcd_option, etcd_words
from etcdpilot import Client, Put
from lab.support.local.changing import Cluster
from lab.support.local.dashboard_server import Server

PREFIX, VALUE, IN_ONE, READ = "/app/", "v" * 100, 100, "etcdctl get --prefix"
SHAPES: dict[str, Callable[[int], Iterator[str]]] = {  # the keys that are written, in their order
    "few": lambda count: (f"{PREFIX}{n}" for n in range(100)),
    "many": lambda count: (f"{PREFIX}{n % 1000}/{n}" for n in range(count)),
    "history": lambda count: (f"{PREFIX}{n % IN_ONE}" for n in range(count)),
    "leases": lambda count: (f"{PREFIX}{n}" for n in range(count // 10)),
    "deep": lambda count: (f"{PREFIX}{'folder/' * 30}{n}" for n in range(count)),
}
COMMANDS = (
    f"kv export {PREFIX}",
    f"kv ls {PREFIX}",
    f"kv get {PREFIX} --prefix",
    "kv ls --sizes",
    "kv history KEY",
    f"kv undo {PREFIX} --backup latest --only-missing --yes",
    "backup diff latest --summary",
    "doctor --deep",
)


async def fill(etcd: Client, keys: Iterator[str], *, with_leases: bool) -> None:
    async with etcd:
        for some in batched(keys, IN_ONE, strict=False):
            granting = (etcd.leases.grant(36_000) for _ in some if with_leases)
            leases = await asyncio.gather(*granting) or [None] * len(some)
            puts = [Put(key, VALUE, lease) for key, lease in zip(some, leases, strict=True)]
            await etcd.kv.txn(then=puts, timeout=60)


async def scan(etcd: Client) -> None:
    async with etcd:
        assert [each.key async for each in etcd.scan(PREFIX)]


async def mirror(etcd: Client) -> None:
    async with etcd, etcd.mirror(PREFIX) as copy:
        assert len(copy)


def in_python(read: Callable[[Client], Coroutine[None, None, None]], cluster: Cluster) -> float:
    etcd = client(cluster)
    return timed(lambda: asyncio.run(read(etcd)))


def on_page(server: Server, page: str, **query: str) -> float:
    """Return the seconds until a page has its answer. Before that, its document is null."""
    path = f"/c/dev/{page}.json?{urlencode(query)}"
    seconds = timed(lambda: wait_for(lambda: server.document(path) is not None, path, 0.01))
    assert "error" not in (server.document(path) or ()), path
    return seconds


def one_round(cluster: Cluster, key: str) -> dict[str, float]:
    """Start a new dashboard too, because it keeps its answers."""
    times = {READ: Etcdctl.of(cluster).seconds("get", "--prefix", PREFIX)}
    for command in COMMANDS:
        times[command] = timed(partial(cluster.run, *command.replace("KEY", key).split()))
    times["Python: scan"] = in_python(scan, cluster)
    times["Python: mirror"] = in_python(mirror, cluster)
    server = Server(cluster)
    server.start()
    try:
        server.log_in()
        wait_for(lambda: bool(server.states()), "the first look")
        return times | {
            "dashboard: the top folder": on_page(server, "keys", prefix=PREFIX),
            "dashboard: a key": on_page(server, "key", key=key),
            "dashboard: a search": on_page(server, "keys", prefix=PREFIX, find="absent"),
            "dashboard: undo": on_page(server, "undo", prefix=PREFIX, backup="latest"),
        }
    finally:
        server.kill()


def measure(report: Report, cluster: Cluster, shape: str, count: int, rounds: int) -> None:
    asyncio.run(fill(client(cluster), SHAPES[shape](count), with_leases=shape == "leases"))
    cluster.run("backup", "save")
    results = [one_round(cluster, next(SHAPES[shape](count))) for _ in range(rounds)]
    times = {name: [each[name] for each in results] for name in results[0]}
    reads = times.pop(READ)
    for name, seconds in times.items():
        report.ratio(f"{shape}: {name}", seconds, reads, READ)


def main() -> int:
    parser = add_etcd_option(command_line(__doc__, rounds=3))
    parser.add_argument("--keys", type=positive, default=100_000)
    parser.add_argument("--only", nargs="+", choices=SHAPES, default=list(SHAPES))
    options, report = parser.parse_args(), Report()
    for shape in options.only:
        with scratch() as root:
            cluster = Cluster.at(root).begin_with(1, *etcd_words(options.etcd))
            try:
                measure(report, cluster, shape, options.keys, options.rounds)
            finally:
                cluster.destroy()
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
