"""Writes to a cluster at a steady rate while a test changes it, and watches the keys. Ends with a
report as JSON.

    python -P lab/support/load.py --endpoints https://a:2379,… --keys DIR --rate 200 --into FILE

Writes start on schedule, even if earlier ones have no answer yet. Each attempt has a time limit. A
write without an answer is repeated at the next endpoint until it is acknowledged. On SIGTERM, the
program stops writing, reads all keys, and writes its report. It is a separate process, so that it
does not slow down the test, and can run in another network namespace."""

from __future__ import annotations

import argparse
import asyncio
import json
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from typing import Any

from etcdpilot.etcd.call_errors import EtcdError
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.transport.channels import Tls
from etcdpilot.model.errors import EtcdpilotError

PREFIX = "/etcdpilot/load/"
GIVE_UP_SECONDS = 60.0  # then a write counts as given up, but not as lost
# Seconds between two attempts of a write, as in etcd's own client (clientv3, options.go:
# backoffWaitBetween).
BETWEEN = 0.025
QUIET = 0.05  # seconds between two attempts if no endpoint accepts one
# Only the oldest failed writes are repeated at a time. If all were, a pause of a few seconds would
# give this process so much work that each attempt times out, also after the cluster is back.
MOST_REPEATING = 16
PAUSE = 0.5  # longer gaps between two acknowledgements are reported with their times


@dataclass
class Record:
    """What happened to the writes. `acknowledged`: time of the monotonic clock by key. `repeats`:
    number of repetitions by key."""

    begun: int = 0
    acknowledged: dict[str, float] = field(default_factory=dict)
    repeats: dict[str, int] = field(default_factory=dict)
    given_up: list[str] = field(default_factory=list)
    watched: dict[str, int] = field(default_factory=dict)
    newest: int = 0  # the revision of the last event; they must increase
    out_of_order: list[str] = field(default_factory=list)
    causes: list[str] = field(default_factory=list)

    def document(self, prefix: str, found: set[str]) -> dict[str, Any]:
        times = sorted(self.acknowledged.values())
        gaps = [later - earlier for earlier, later in pairwise(times)]
        pauses = [(earlier, later) for earlier, later in pairwise(times) if later - earlier > PAUSE]
        return {
            "prefix": prefix,
            "keys": [key.removeprefix(prefix) for key in self.acknowledged],
            "begun": self.begun,
            "acknowledged": len(times),
            "given_up": len(self.given_up),
            "repeats": sum(self.repeats.values()),
            "most_repeats_of_one": max(self.repeats.values(), default=0),
            "longest_gap": round(max(gaps, default=0.0), 4),
            "pauses": pauses,
            "lost": sorted(set(self.acknowledged) - found),
            "not_watched": sorted(set(self.acknowledged) - set(self.watched)),
            # A write that was repeated may have been carried out twice. Then two events are
            # correct.
            "watched_twice": sorted(
                k for k, seen in self.watched.items() if seen > 1 + self.repeats.get(k, 0)
            ),
            "out_of_order": self.out_of_order,
            "causes": self.causes[:20],
        }

    def note_event(self, key: str, revision: int) -> None:
        self.watched[key] = self.watched.get(key, 0) + 1
        if revision <= self.newest:
            self.out_of_order.append(f"{key} at {revision}, after {self.newest}")
        self.newest = max(self.newest, revision)


class Load:
    def __init__(self, client: CoreClient, rate: float, attempt: float) -> None:
        self.client, self.rate, self.attempt = client, rate, attempt
        self.record, self.stopping, self.client_changed = Record(), asyncio.Event(), asyncio.Event()
        self.prefix = f"{PREFIX}{time.time_ns()}/"  # separate from the keys of earlier runs
        self.position = 0
        self.repeating = asyncio.Semaphore(MOST_REPEATING)
        self.old_clients: list[CoreClient] = []  # they may still have calls in progress

    async def run(self) -> dict[str, Any]:
        watching = asyncio.create_task(self.watch())
        writes: set[asyncio.Task[int]] = set()
        began = time.monotonic()
        while not self.stopping.is_set():
            due = began + self.record.begun / self.rate
            with suppress(TimeoutError):
                await asyncio.wait_for(self.stopping.wait(), max(0.0, due - time.monotonic()))
            task = asyncio.create_task(self.write(f"{self.prefix}{self.record.begun:08d}"))
            self.record.begun += 1
            writes.add(task)
            task.add_done_callback(writes.discard)
        await asyncio.gather(*writes)
        found = await self.read_back()
        await self.until_watched()
        watching.cancel()
        return self.record.document(self.prefix, found)

    async def first_acknowledgement(self) -> None:
        """Write one key first, so that connections are open before the measurement begins."""
        revision = await self.write(f"{self.prefix}first")
        # After a restore, older revisions cannot be watched.
        self.record.newest = revision - 1

    async def write(self, key: str) -> int:
        """Write a key, at one endpoint after the other, until it is acknowledged. Returns its
        revision, or 1 if the write was given up."""
        deadline = time.monotonic() + GIVE_UP_SECONDS
        if revision := await self.try_to_write(key):
            return revision
        async with self.repeating:
            while time.monotonic() < deadline:
                if revision := await self.try_to_write(key):
                    return revision
        self.record.given_up.append(key)
        return 1

    async def try_to_write(self, key: str) -> int | None:
        """Make one attempt, and return the revision. After a failure, pause and return None."""
        position = self.position
        endpoint = self.client.endpoints[position % len(self.client.endpoints)]
        try:
            done = await self.client.at(endpoint).kv.put(key, key, timeout=self.attempt)
        except EtcdpilotError as error:
            self.note_failure(key, error)
            # The first failure at an endpoint lets all writes use the next one.
            self.position = position + 1 if self.position == position else self.position
            await asyncio.sleep(QUIET if self.record.repeats[key] > 3 else BETWEEN)
            return None
        self.record.acknowledged[key] = time.monotonic()
        return done.header.revision

    def note_failure(self, key: str, error: EtcdpilotError) -> None:
        self.record.repeats[key] = self.record.repeats.get(key, 0) + 1
        if len(self.record.causes) < 20:
            self.record.causes.append(f"{key[-8:]}: {error.what} {error.why}"[:200])

    async def watch(self) -> None:
        """Watch with the present client. After a change of certificates, the new client continues
        at the next revision."""
        while True:
            self.client_changed.clear()
            watching = asyncio.create_task(self.watch_with(self.client))
            client_changed = asyncio.create_task(self.client_changed.wait())
            # Do not wait for another event: the old connection may not get any.
            await asyncio.wait((watching, client_changed), return_when=asyncio.FIRST_COMPLETED)
            if watching.done() and (error := watching.exception()):
                self.record.causes.append(f"the watch ended: {error!r}"[:200])
                await asyncio.sleep(QUIET)
            for task in (watching, client_changed):
                task.cancel()
            await asyncio.gather(watching, client_changed, return_exceptions=True)

    async def watch_with(self, client: CoreClient) -> None:
        begin = self.record.newest + 1
        async with client.watch(self.prefix, prefix=True, start_revision=begin) as events:
            async for event in events:
                self.record.note_event(event.kv.key.decode(), event.kv.mod_revision)

    async def follow_certificates(self, keys: ClientFiles) -> None:
        """Use a new client after certificate files have changed. The files must stay unchanged
        between two checks, so that a half-written pair is not read."""
        known = before = keys.stamp()
        while True:
            await asyncio.sleep(QUIET)
            now = keys.stamp()
            if now == before and now != known:
                self.old_clients.append(self.client)
                self.client, known = CoreClient(self.client.endpoints, keys.tls()), now
                self.client_changed.set()
            before = now

    async def close(self) -> None:
        for client in (*self.old_clients, self.client):
            await client.close()

    async def read_back(self) -> set[str]:
        """All keys, by a linearizable read. Tries again until a member answers."""
        async with asyncio.timeout(GIVE_UP_SECONDS):
            while True:
                try:
                    return {
                        kv.key.decode()
                        async for kv in self.client.kv.scan(self.prefix, keys_only=True)
                    }
                except EtcdError:
                    await asyncio.sleep(QUIET)

    async def until_watched(self) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(GIVE_UP_SECONDS):
                while set(self.record.acknowledged) - set(self.record.watched):
                    await asyncio.sleep(QUIET)


class ClientFiles:
    """The certificate files of a client: ca.crt, client.crt and client.key in one directory."""

    NAMES = ("ca.crt", "client.crt", "client.key")

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def tls(self) -> Tls:
        ca, certificate, key = ((self.directory / name).read_bytes() for name in self.NAMES)
        return Tls(ca, certificate, key)

    def stamp(self) -> tuple[int, ...]:
        return tuple((self.directory / name).stat().st_mtime_ns for name in self.NAMES)


class LoadProcess:
    """Runs this module as a child process. `begin` returns when it writes, `end` returns its
    report."""

    def __init__(
        self,
        endpoints: Sequence[str],
        into: Path,
        *,
        keys: Path | None = None,
        login: str = "",
        rate: float = 200.0,
    ) -> None:
        self.into = into
        words = ["--endpoints", ",".join(endpoints), "--rate", str(rate), "--into", str(into)]
        self.command = [
            sys.executable,
            "-P",
            __file__,
            *words,
            *(["--keys", str(keys)] if keys else []),
            *(["--user", login] if login else []),
        ]
        self._process: subprocess.Popen[bytes] | None = None

    def begin(
        self, spawn: Callable[[list[str]], subprocess.Popen[bytes]] = subprocess.Popen
    ) -> LoadProcess:
        self.into.with_suffix(".began").unlink(missing_ok=True)  # of an earlier writer
        self._process = spawn(self.command)
        self._until(self.into.with_suffix(".began").exists)
        return self

    def end(self) -> dict[str, Any]:
        assert self._process is not None
        self._process.send_signal(signal.SIGTERM)
        self._process.wait(3 * GIVE_UP_SECONDS)
        document: dict[str, Any] = json.loads(self.into.read_text())
        return document

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def _until(self, holds: Callable[[], bool]) -> None:
        assert self._process is not None
        deadline = time.monotonic() + 30
        while not holds():
            if self._process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError("the writer did not begin")
            time.sleep(0.02)


async def main(arguments: argparse.Namespace) -> None:
    keys = ClientFiles(Path(arguments.keys)) if arguments.keys else None
    user, _, password = arguments.user.partition(":")
    tls = keys.tls() if keys else None
    load = Load(
        CoreClient(arguments.endpoints.split(","), tls, user=user or None, password=password),
        arguments.rate,
        arguments.attempt,
    )
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, load.stopping.set)
    try:
        await load.first_acknowledgement()
        Path(arguments.into).with_suffix(".began").touch()
        following = asyncio.create_task(load.follow_certificates(keys)) if keys else None
        document = await load.run()
        if following:
            following.cancel()
    finally:
        await load.close()
    beside = Path(arguments.into).with_suffix(".new")
    beside.write_text(json.dumps(document))
    beside.replace(arguments.into)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser()
    parser.add_argument("--endpoints", required=True)
    parser.add_argument("--keys", default="")
    parser.add_argument("--user", default="", metavar="USER:PASSWORD")
    parser.add_argument("--rate", type=float, default=200.0)
    parser.add_argument("--attempt", type=float, default=1.0)
    parser.add_argument("--into", required=True)
    return parser.parse_args()


if __name__ == "__main__":
    asyncio.run(main(parse_arguments()))
