"""Tests locks and elections while members are killed, suspended and disconnected at random.

In each run, several clients compete for one lock or election for some seconds. Many runs share a
cluster and its faults. It is an error if two clients have the lock at the same time, if a holder
has no higher revision than the one before, or if a holder loses the lock and does not stop before
its key is deleted.

All this happens in a separate network namespace. Each member runs as its own user, so that firewall
rules can select its packets.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot import Client, EtcdError, EventType, Held, Lost
from lab.support.local.raw_etcd import Binaries, RawCluster, found_binaries

FIRST_USER = 61000
CLIENTS = 3
INSIDE = "ETCDPILOT_LOCKS_INSIDE"


def command() -> int:
    parser = argparse.ArgumentParser(description=__doc__, prog="lab/bin/locks")
    parser.add_argument("--runs", type=int, default=100, help="Number of runs. [default: 100]")
    parser.add_argument(
        "--at-once",
        type=int,
        default=25,
        help="Number of runs at the same time, with the same faults. [default: 25]",
    )
    parser.add_argument("--seconds", type=float, default=8, help="Length of a run. [default: 8]")
    parser.add_argument(
        "--seed",
        type=int,
        default=None,
        help="Seed for the faults, to repeat those of an earlier call. [default: random]",
    )
    parser.add_argument(
        "--etcd", default="", help="Release of etcd. [default: the newest on this machine]"
    )
    asked = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("run this as root: it needs a network namespace and firewall rules")
    if INSIDE not in os.environ:
        # All processes in the namespaces end when this one ends, even if it is killed.
        inside = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
        os.execvpe(inside[0], [*inside, sys.executable, *sys.argv], {**os.environ, INSIDE: "1"})
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    binaries = [each for each in found_binaries() if asked.etcd in ("", each.version)]
    if not binaries:
        parser.error(f"etcd {asked.etcd} is missing. To get it, run lab/bin/binaries")
    seed = random.randrange(10**6) if asked.seed is None else asked.seed
    return asyncio.run(Series(asked, binaries[-1], random.Random(seed), seed).go())


@dataclass
class Run:
    """One lock or election, and its holder."""

    name: str
    election: bool
    ttl: int
    holder: Held | None = None
    last: int = 0
    lost: dict[str, float] = field(default_factory=dict)
    early: list[float] = field(default_factory=list)
    wrong: list[str] = field(default_factory=list)

    def enter(self, held: Held) -> None:
        if self.holder:
            self.wrong.append(
                f"{held.key} got the lock, but {self.holder.key} still has it{why(self.holder)}"
            )
        if held.revision <= self.last:
            self.wrong.append(f"revision {held.revision} after {self.last}")
        self.holder, self.last = held, held.revision

    def leave(self, held: Held) -> None:
        if held.lost:
            self.lost[held.key] = time.monotonic()
        if self.holder is held:
            self.holder = None

    def deleted(self, key: str) -> None:
        """Check that the holder had stopped before its key was deleted."""
        if self.holder and key == self.holder.key:
            self.wrong.append(f"{key} was deleted before its holder stopped{why(self.holder)}")
        if key in self.lost:
            self.early.append(time.monotonic() - self.lost[key])


def why(holder: Held) -> str:
    """The cause of an error. If the holder had time left, etcd has ended its lease too early.
    Otherwise, this process was too busy to stop the holder in time."""
    left = holder._kept.deadline - asyncio.get_running_loop().time()
    return (
        f": it had {left:.2f} s left" if left > 0 else f": it should have stopped {-left:.2f} s ago"
    )


@dataclass
class Series:
    """All runs, in groups that share their faults."""

    asked: argparse.Namespace
    binaries: Binaries
    choose: random.Random
    seed: int
    counted: Counter[str] = field(default_factory=Counter)
    lag: float = 0.0
    early: list[float] = field(default_factory=list)

    async def go(self) -> int:
        print(f"etcd {self.binaries}, seed {self.seed}", flush=True)
        done, wrong = 0, 0
        began = time.monotonic()
        async with members_with_users(self.binaries) as cluster:
            while done < self.asked.runs:
                count = min(self.asked.at_once, self.asked.runs - done)
                runs = [self.new_run(done + number) for number in range(count)]
                await self.group(cluster, runs)
                done += count
                for run in runs:
                    for what in run.wrong:
                        print(f"{run.name} (ttl {run.ttl}): {what}", flush=True)
                    self.early += run.early
                wrong += sum(bool(run.wrong) for run in runs)
                print(
                    f"{done} runs, {wrong} with errors, {time.monotonic() - began:.0f} s,"
                    f" this process was blocked for up to {self.lag:.2f} s: {dict(sorted(self.counted.items()))}",
                    flush=True,
                )
        if self.early:
            print(
                f"{len(self.early)} holders lost their lock. They stopped at least"
                f" {min(self.early):.2f} s before their keys were deleted."
            )
        return 1 if wrong else 0

    def new_run(self, number: int) -> Run:
        return Run(f"run-{number}", self.choose.random() < 0.5, self.choose.choice((2, 3, 4)))

    async def group(self, cluster: RawCluster, runs: list[Run]) -> None:
        end = time.monotonic() + self.asked.seconds
        self.lag = 0.0
        async with AsyncExitStack() as stack:
            tasks = [asyncio.create_task(self.measure_stalls())]
            for run in runs:
                tasks.append(asyncio.create_task(self.observe(cluster, run)))
            stack.callback(lambda: [task.cancel() for task in tasks])
            work = [self.contend(cluster, run, end) for run in runs for _ in range(CLIENTS)]
            await asyncio.gather(self.break_members(cluster, end), *work)

    async def measure_stalls(self) -> None:
        """Measure for how long this process is blocked. If it is too busy, it stops holders too
        late."""
        while True:
            before = time.monotonic()
            await asyncio.sleep(0.01)
            self.lag = max(self.lag, time.monotonic() - before - 0.01)

    async def observe(self, cluster: RawCluster, run: Run) -> None:
        async with Client(cluster.endpoints) as client:
            async for event in client.watch(f"{run.name}/", prefix=True, start_revision=1):
                if event.type is EventType.DELETE:
                    run.deleted(event.kv.key.decode())

    async def contend(self, cluster: RawCluster, run: Run, end: float) -> None:
        endpoints = self.choose.sample(cluster.endpoints, 3)
        async with Client(endpoints, timeout=3) as client:
            while (left := end - time.monotonic()) > 0:
                claim = client.lead if run.election else client.lock
                try:
                    async with claim(run.name, ttl=run.ttl, wait=left) as held:
                        run.enter(held)
                        self.counted["held"] += 1
                        try:
                            await asyncio.sleep(self.choose.choice((0, 0.1, 1, 3, 6)))
                        finally:
                            run.leave(held)
                except (EtcdError, TimeoutError) as error:
                    self.counted[type(error).__name__] += 1
                    if not isinstance(error, Lost):
                        await asyncio.sleep(0.1)

    async def break_members(self, cluster: RawCluster, end: float) -> None:
        """Cause one fault after the other, each at one member, or at two, which costs the
        quorum."""
        faults = (killed, suspended, cut_off_from_members, cut_off)
        while (left := end - time.monotonic()) > 0.5:
            names = self.choose.sample("abc", self.choose.choice((1, 1, 2)))
            fault = self.choose.choice(faults)
            self.counted[fault.__name__] += 1
            async with AsyncExitStack() as stack:
                for name in names:
                    await stack.enter_async_context(fault(cluster, name))
                await asyncio.sleep(min(left, self.choose.uniform(0.2, 4)))
            await asyncio.sleep(self.choose.uniform(0, 1))


@asynccontextmanager
async def killed(cluster: RawCluster, name: str) -> AsyncIterator[None]:
    cluster.members[name].kill()
    yield
    cluster.members[name].start(cluster.initial_cluster)


@asynccontextmanager
async def suspended(cluster: RawCluster, name: str) -> AsyncIterator[None]:
    cluster.members[name].pause()
    yield
    cluster.members[name].go_on()


@asynccontextmanager
async def cut_off(cluster: RawCluster, name: str) -> AsyncIterator[None]:
    """Drop everything that the member sends."""
    user = user_of(name)
    await nft(f"add rule inet locks {name} meta skuid {user} drop")
    yield
    await nft(f"flush chain inet locks {name}")


@asynccontextmanager
async def cut_off_from_members(cluster: RawCluster, name: str) -> AsyncIterator[None]:
    """Drop what the member sends to other members. Clients still reach it."""
    ports = ", ".join(str(member.peer_port) for member in cluster.members.values())
    for side in ("sport", "dport"):
        rule = f"meta skuid {user_of(name)} tcp {side} {{ {ports} }} drop"
        await nft(f"add rule inet locks {name} {rule}")
    yield
    await nft(f"flush chain inet locks {name}")


async def nft(line: str) -> None:
    process = await asyncio.create_subprocess_exec("nft", line)
    assert await process.wait() == 0, line


def user_of(name: str) -> int:
    return FIRST_USER + ord(name)


@asynccontextmanager
async def members_with_users(binaries: Binaries) -> AsyncIterator[RawCluster]:
    await nft("add table inet locks")
    with open_folder() as folder:
        program = folder / "etcd"
        shutil.copy(binaries.etcd, program)
        cluster = RawCluster(binaries, folder / "data", tls=False)
        (folder / "data").chmod(0o777)
        for name, member in cluster.members.items():
            await nft(f"add chain inet locks {name} {{ type filter hook output priority 0; }}")
            script = folder / f"etcd-{name}"
            user = user_of(name)
            script.write_text(
                f'#!/bin/sh\nexec setpriv --reuid {user} --clear-groups "{program}" "$@"\n'
            )
            script.chmod(0o755)
            member.binaries = replace(binaries, etcd=script)
        async with cluster:
            yield cluster


@contextmanager
def open_folder() -> Iterator[Path]:
    """A temporary directory that other users can read."""
    with tempfile.TemporaryDirectory(prefix="etcdpilot-locks-") as name:
        folder = Path(name)
        folder.chmod(0o755)
        yield folder
