"""Measures how long it takes to replace a failed member on the same host, in a cluster with 500 MB
of data: with `member replace`, and by hand.

By hand: etcdctl removes the member, its data directory is renamed, and etcdctl adds a learner. etcd
starts with the same certificates and flags as before. etcdctl promotes the learner as soon as etcd
allows it. The work is done when the new member answers a linearizable read. The budget of its
time is in `bench.large_repair`, which has the floor.

    python -m bench.replace [--rounds 3] [--megabytes 500] [--timelines]
"""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from bench.budgets import MEMORY
from bench.harness import Report, command_line, in_turns, release, run, timed, wait_for
from bench.local_cluster import etcdpilot_command
from bench.outage_timeline import follow_successful
from etcdpilot.clusterfile.local_cluster_file import is_free
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.testing.local_cluster import LocalCluster

DEAD = "etcd-1"
PIECE = 1_000_000


def main() -> int:
    parser = command_line(__doc__, rounds=3)
    parser.add_argument("--megabytes", type=int, default=500)
    parser.add_argument("--timelines", action="store_true", help="draw each run of etcdpilot")
    options = parser.parse_args()
    peaks: list[float] = []
    ways = {
        "ours": lambda: once(
            partial(ours, peaks=peaks, draws=options.timelines), options.megabytes
        ),
        "script": lambda: once(by_hand, options.megabytes),
    }
    times = in_turns(options.rounds, ways)
    report = Report()
    work = f"member replace, {options.megabytes} MB"
    report.ratio(work, times["ours"], times["script"], "a script")
    report.limit(f"{work}, memory", max(peaks), MEMORY, "MB")
    return report.exit_code


def once(replace: Callable[[LocalCluster, list[str]], None], megabytes: int) -> float:
    etcd, options = str(release().directory / "etcd"), {"quota-backend-bytes": str(8 << 30)}
    with LocalCluster(timers="default", etcd=etcd, options=options) as cluster:
        settled_at = time.monotonic() + 5  # until then, etcd rejects changes: `unhealthy cluster`
        asyncio.run(filled(cluster, megabytes))
        time.sleep(max(0, settled_at - time.monotonic()))
        make_follower(cluster)
        command = running_as(cluster, DEAD)
        cluster.kill(DEAD)
        until_its_ports_are_free(cluster)
        took = timed(lambda: replace(cluster, command))
        until_it_reads(cluster)
        return took


def make_follower(cluster: LocalCluster) -> None:
    """Move the leadership away from the member that will fail, so that no round has an election."""
    endpoints = list(cluster.endpoints)
    other = next(each["ID"] for each in members_of(cluster, endpoints) if each["name"] != DEAD)
    etcdctl(cluster, endpoints, "move-leader", f"{other:x}")


def until_its_ports_are_free(cluster: LocalCluster) -> None:
    """A process with a large database ends some time before its ports are free."""
    own = next(member for member in cluster.members if member.name == DEAD)
    ports = [MemberUrl.parse(url).port for url in (own.client_url, own.peer_url)]
    wait_for(lambda: all(is_free("127.0.0.1", port) for port in ports), "free ports", 0.01)


async def filled(cluster: LocalCluster, megabytes: int) -> None:
    """Write random values, which cannot be compressed."""
    async with cluster.client() as client:
        for number in range(megabytes):
            await client.kv.put(f"/bench/{number}", os.urandom(PIECE), timeout=30)


def running_as(cluster: LocalCluster, name: str) -> list[str]:
    process = cluster._host(name)._process()
    assert process is not None
    # The old member was started with a new cluster. Its replacement joins an existing one.
    words = (word.replace("-state=new", "-state=existing") for word in process.arguments)
    return [process.executable, *words]


def ours(cluster: LocalCluster, _: list[str], *, peaks: list[float], draws: bool) -> None:
    command = etcdpilot_command(cluster, "member", "replace", DEAD, "--yes")
    peaks.append(follow_successful(command, draws=draws).megabytes)


def by_hand(cluster: LocalCluster, command: list[str]) -> None:
    others = [member.client_url for member in cluster.members if member.name != DEAD]
    own = next(member for member in cluster.members if member.name == DEAD)
    listed = members_of(cluster, others)
    old = next(entry["ID"] for entry in listed if entry["name"] == DEAD)
    etcdctl(cluster, others, "member", "remove", f"{old:x}")
    data = Path(next(word for word in command if word.startswith("--data-dir=")).partition("=")[2])
    data.rename(data.with_suffix(".old"))
    etcdctl(cluster, others, "member", "add", DEAD, "--learner", f"--peer-urls={own.peer_url}")
    listed = members_of(cluster, others)
    new = next(entry["ID"] for entry in listed if entry.get("isLearner"))
    subprocess.Popen(
        command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, start_new_session=True
    )
    promote = ("member", "promote", f"{new:x}")
    wait_for(lambda: etcdctl(cluster, others, *promote, check=False) is not None, "the promotion")
    until_it_reads(cluster)


def members_of(cluster: LocalCluster, endpoints: list[str]) -> list[dict[str, Any]]:
    said = json.loads(etcdctl(cluster, endpoints, "member", "list", "-w", "json") or "{}")
    return list(said["members"])


def until_it_reads(cluster: LocalCluster) -> None:
    own = next(member for member in cluster.members if member.name == DEAD)
    get = ("get", "/bench/0", "--keys-only", "--command-timeout=500ms")
    wait_for(lambda: etcdctl(cluster, [own.client_url], *get, check=False) is not None, "a read")


def etcdctl(
    cluster: LocalCluster, endpoints: list[str], *words: str, check: bool = True
) -> str | None:
    environment = cluster.environment | {"ETCDCTL_ENDPOINTS": ",".join(endpoints)}
    done = run([cluster.etcdctl, *words], env=environment, code=0 if check else None)
    return done.stdout.decode() if done.returncode == 0 else None


if __name__ == "__main__":
    sys.exit(main())
