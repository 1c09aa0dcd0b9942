"""Measures the commands that read, compare or write all keys, with many small ones.

    python -m bench.kv [--keys 1000000] [--rounds 3]

Three local members with TLS get a tenth of the keys, and three others all of them. etcdctl cannot
import keys, so `kv import` is compared with a loop of full transactions over plain grpcio.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys
from collections.abc import Iterator
from functools import partial
from itertools import batched
from statistics import median

import grpc

from bench.budgets import LINEAR, MB_PER_MIB, MEMORY, Budget
from bench.harness import (
    ETCDPILOT,
    Cost,
    Report,
    command_line,
    cost,
    in_turns,
    positive,
    release,
    run,
    scratch,
    timed,
)
from etcdpilot.backups.export_lines import End, Head, Pair, write_line
from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.testing.local_cluster import LocalCluster
from lab.support.local.commands import Folder

VALUE_SIZE, IN_ONE, IN_FLIGHT = 100, 128, 8
REFUSED = 3  # there is no terminal to answer on
READ, READ_KEYS, LOOP = "etcdctl get --prefix", "etcdctl get --prefix --keys-only", "a grpcio loop"
ONE_READ = Budget(1.5, "the same read, plus half for Python")
TWO_SIDES = Budget(2, "a read of each side")
WITH_JUDGING = Budget(3, "a read, and a judgement of each key")
COMMANDS = {  # the arguments, the alternative, and the budget
    "kv export": ("kv export /", READ, ONE_READ),
    "kv ls": ("kv ls / --depth 3", READ_KEYS, ONE_READ),
    "backup diff": ("backup diff latest --summary", READ, TWO_SIDES),
    "doctor --deep": ("doctor --deep", READ, WITH_JUDGING),
    "kv undo": ("kv undo / --backup latest --only-missing --yes", READ, WITH_JUDGING),
}
IMPORT = Budget(1.25, "the same writes, plus a quarter for checking the file")

type Costs = dict[str, list[Cost]]


def pairs(count: int) -> Iterator[Pair]:
    for number in range(count):
        key = b"/apps/team-%d/item-%08d" % (10 * number // count, number)
        yield Pair(key, os.urandom(VALUE_SIZE // 2).hex().encode())


async def write_in_a_loop(cluster: LocalCluster, count: int) -> None:
    tls = cluster.tls
    credentials = grpc.ssl_channel_credentials(tls.ca, tls.key, tls.cert)
    address = cluster.endpoints[0].removeprefix("https://")
    batches = batched(pairs(count), IN_ONE, strict=False)
    async with grpc.aio.secure_channel(address, credentials) as channel:
        send = channel.unary_unary("/etcdserverpb.KV/Txn")

        async def write() -> None:
            for batch in batches:
                puts = (pb.RequestOp(put=pb.PutRequest(key=x.key, value=x.value)) for x in batch)
                await send(pb.TxnRequest(success=puts).SerializeToString(), timeout=60)

        await asyncio.gather(*(write() for _ in range(IN_FLIGHT)))


def measure(cluster: LocalCluster, count: int, rounds: int) -> Costs:
    folder = Folder.at(cluster.directory, ETCDPILOT_FILE=str(cluster.file))
    here = {"cwd": folder.path, "env": folder.environment}
    etcdctl = [cluster.etcdctl, "--command-timeout=120s"]
    with (folder.path / "export").open("w") as file:
        for lines in ([Head(b"/", 1, count)], pairs(count), [End(count)]):
            file.writelines(f"{write_line(line)}\n" for line in lines)

    def empty() -> None:
        run([ETCDPILOT, "kv", "put", "/last", "x"], **here)
        deleted = run([ETCDPILOT, "kv", "del", "/", "--prefix", "--yes", "-o", "json"], **here)
        revision = json.loads(deleted.stdout)["header"]["revision"]
        run([*etcdctl, "compaction", "--physical", str(revision)], env=cluster.environment)

    def by_loop() -> Cost:
        empty()
        return Cost(timed(lambda: asyncio.run(write_in_a_loop(cluster, count))), 0)

    def by_import() -> Cost:
        empty()
        return cost([ETCDPILOT, "kv", "import", "export"], **here)

    costs = in_turns(rounds, {"kv import": by_import, LOOP: by_loop})
    run([ETCDPILOT, "backup", "save"], **here)
    read = [*etcdctl, "get", "--prefix", "/"]
    ways = {
        READ: partial(cost, read, env=cluster.environment),
        READ_KEYS: partial(cost, [*read, "--keys-only"], env=cluster.environment),
    }
    for name, (arguments, _, _) in COMMANDS.items():
        ways[name] = partial(cost, [ETCDPILOT, *arguments.split()], **here)
    costs |= in_turns(rounds, ways)

    run([ETCDPILOT, "kv", "put", "/later", "x"], **here)
    question = run([ETCDPILOT, "restore", "latest", "-o", "json"], code=REFUSED, **here)
    (comparison,) = json.loads(question.stdout.splitlines()[0])["loss"]["comparisons"]
    if not comparison["counts"] or comparison["counts"]["lost"] != 1:
        raise SystemExit(f"The question of `restore` does not count the keys: {comparison}")
    return costs


def publish(report: Report, few: Costs, many: Costs) -> None:
    def times(costs: Costs, name: str) -> list[float]:
        return [each.seconds for each in costs[name]]

    for name, (_, alternative, budget) in (COMMANDS | {"kv import": ("", LOOP, IMPORT)}).items():
        report.ratio(name, times(many, name), times(many, alternative), alternative, budget)
        growth = median(times(many, name)) / median(times(few, name))
        report.limit(f"{name}, ten times the keys", growth, LINEAR, "×")
        peak = max(each.mebibytes for each in many[name]) * MB_PER_MIB
        report.limit(f"{name}, memory", peak, MEMORY, "MB")


def main() -> int:
    parser = command_line(__doc__, rounds=3)
    parser.add_argument("--keys", type=positive, default=1_000_000)
    options, report, etcd = parser.parse_args(), Report(), release()
    report.figure("keys", f"{options.keys:,} of {VALUE_SIZE} bytes, etcd {etcd.version}")
    costs = []
    for count in (options.keys // 10, options.keys):
        with (
            scratch() as folder,
            LocalCluster(members=3, etcd=str(etcd.directory), directory=folder) as cluster,
        ):
            costs.append(measure(cluster, count, options.rounds))
    publish(report, *costs)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
