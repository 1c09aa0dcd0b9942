"""Measures the memory of watches and mirrors over a million events, also with slow readers.

    python -m bench.watch_memory [--events 1000000] [--keys 100]

Each reader has its own process, and checks each event. A slow one reads nothing until a third of
the events is written, and then pauses often. Memory is flat if the second half of the events does
not raise the peak of the first half.
"""

from __future__ import annotations

import argparse
import asyncio
import subprocess
import sys
import time
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path

from bench.budgets import MEMORY, Budget
from bench.harness import PATIENCE, Report, command_line, positive, scratch
from etcdpilot import Client, Put, SyncClient, WatchEvent

FLAT = Budget(1.2, "no growth, plus the allocator's noise", "growth of memory")
EXACT = Budget(0, "each event once and in order", "wrong events")
PREFIX = "watched/"
FIRST_REVISION = 2  # of a new cluster
PAUSE, EVENTS_BETWEEN_PAUSES = 0.03, 1000


class Reading:
    """Checks what a reader gets. Each revision writes its number into all keys."""

    def __init__(self, events: int, keys: int) -> None:
        self.events, self.keys = events // keys * keys, keys
        self.count = self.wrong = 0
        self.first_peak = 0.0

    @property
    def is_done(self) -> bool:
        return self.count >= self.events

    @property
    def wants_pause(self) -> bool:
        return self.count % EVENTS_BETWEEN_PAUSES == 0

    def note_event(self, event: WatchEvent) -> None:
        step, number = divmod(self.count, self.keys)
        expected = key_of(number), value_of(FIRST_REVISION + step)
        self.wrong += (event.kv.key, event.kv.value) != expected
        self._reach(self.count + 1)

    def note_mirror(self, mirror: Mapping[str, bytes], revision: int) -> None:
        """The mirror may be further by now."""
        self.wrong += self.keys - sum(value >= value_of(revision) for value in mirror.values())
        self._reach((revision - FIRST_REVISION + 1) * self.keys)

    def _reach(self, count: int) -> None:
        self.count = count
        if not self.first_peak and count >= self.events / 2:
            self.first_peak = peak_megabytes()


def key_of(number: int) -> bytes:
    return f"{PREFIX}{number}".encode()


def value_of(revision: int) -> bytes:
    return b"%0100d" % revision


def peak_megabytes() -> float:
    """Unlike `ru_maxrss`, this leaves out the memory of the parent."""
    return int(Path("/proc/self/status").read_text().split("VmHWM:")[1].split()[0]) * 1024 / 1e6


def stall() -> None:
    print("ready", flush=True)
    sys.stdin.readline()


async def fast_watch(url: str, reading: Reading) -> None:
    async with Client(url, timeout=60) as client, client.watch(PREFIX, prefix=True) as events:
        print("ready", flush=True)
        while not reading.is_done:
            reading.note_event(await anext(events))


async def slow_watch(url: str, reading: Reading) -> None:
    async with Client(url, timeout=60) as client, client.watch(PREFIX, prefix=True) as events:
        await asyncio.to_thread(stall)
        while not reading.is_done:
            reading.note_event(await anext(events))
            if reading.wants_pause:
                await asyncio.sleep(PAUSE)


async def slow_mirror(url: str, reading: Reading) -> None:
    """A mirror does not wait for its reader, so this one blocks the event loop."""
    async with Client(url, timeout=60) as client, client.mirror(PREFIX) as mirror:
        await asyncio.sleep(1)
        stall()
        while not reading.is_done:
            reading.note_mirror(mirror, await mirror.changed())
            await asyncio.sleep(PAUSE)


def slow_sync_watch(url: str, reading: Reading) -> None:
    with SyncClient(url, timeout=60) as client, client.watch(PREFIX, prefix=True) as events:
        stall()
        while not reading.is_done:
            reading.note_event(next(events))
            if reading.wants_pause:
                time.sleep(PAUSE)


def slow_sync_mirror(url: str, reading: Reading) -> None:
    with SyncClient(url, timeout=60) as client, client.mirror(PREFIX) as mirror:
        stall()
        while not reading.is_done:
            reading.note_mirror(mirror, mirror.changed())
            time.sleep(PAUSE)


READERS = {
    each.__name__.replace("_", " "): each
    for each in (fast_watch, slow_watch, slow_mirror, slow_sync_watch, slow_sync_mirror)
}


def main() -> int:
    parser = command_line(__doc__, rounds=1)
    parser.add_argument("--events", type=positive, default=1_000_000)
    parser.add_argument("--keys", type=positive, default=100, help="in each revision")
    parser.add_argument("--read", nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.read:
        read(*options.read, Reading(options.events, options.keys))
        return 0
    report = Report()
    for _ in range(options.rounds):
        asyncio.run(measure(report, options.events, options.keys))
    return report.exit_code


def read(name: str, url: str, reading: Reading) -> None:
    work = READERS[name](url, reading)
    if work is not None:
        asyncio.run(work)
    print(reading.first_peak, peak_megabytes(), reading.wrong)


async def measure(report: Report, events: int, keys: int) -> None:
    # Imported here, so that it does not add to the memory of the readers.
    from lab.support.local.raw_etcd import RawCluster, found_binaries

    with scratch() as folder, ExitStack() as stack:
        async with RawCluster(found_binaries()[-1], folder / "etcd", members=1, tls=False) as raw:
            url = raw.endpoints[0]
            readers = {name: start(stack, name, url, events, keys) for name in READERS}
            revisions = range(FIRST_REVISION, FIRST_REVISION + events // keys)
            await write(url, revisions[: len(revisions) // 3], keys)
            for reader in readers.values():
                print(file=reader.stdin, flush=True)
            await write(url, revisions[len(revisions) // 3 :], keys)
            for name, reader in readers.items():
                first, last, wrong = map(float, reader.communicate(timeout=PATIENCE)[0].split())
                report.limit(f"{name}, memory", last, MEMORY, "MB")
                report.limit(f"{name}, growth", last / first, FLAT, "× the first half")
                report.limit(f"{name}, wrong events", wrong, EXACT, f"of {events:,}")


def start(stack: ExitStack, name: str, url: str, events: int, keys: int) -> subprocess.Popen[str]:
    words = [sys.executable, "-m", "bench.watch_memory", "--read", name, url]
    words += [f"--events={events}", f"--keys={keys}"]
    pipe = subprocess.PIPE
    reader = stack.enter_context(subprocess.Popen(words, stdin=pipe, stdout=pipe, text=True))
    stack.callback(reader.kill)
    assert reader.stdout is not None
    reader.stdout.readline()
    return reader


async def write(url: str, revisions: range, keys: int) -> None:
    names = [key_of(number) for number in range(keys)]
    async with Client(url, timeout=60) as client:
        for value in map(value_of, revisions):
            await client.txn(then=[Put(name, value) for name in names])


if __name__ == "__main__":
    sys.exit(main())
