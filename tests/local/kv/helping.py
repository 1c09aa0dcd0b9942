"""Runs `etcdpilot kv` as a user does."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.testing.local_cluster import LocalCluster
from lab.support import forking

PATIENCE = 60.0


def run(
    cluster: LocalCluster, *words: str | bytes, stdin: bytes = b"", code: int | None = 0
) -> subprocess.CompletedProcess[bytes]:
    ended = forking.run_bytes(
        command(cluster, *words),
        cwd=Path.cwd(),
        env=environment(),
        stdin=stdin,
        timeout=PATIENCE,
    )
    assert b"Traceback" not in ended.stderr, ended.stderr.decode()
    assert code is None or ended.returncode == code, (
        words,
        ended.returncode,
        ended.stdout,
        ended.stderr,
    )
    return ended


def kv(
    cluster: LocalCluster, *words: str | bytes, stdin: bytes = b"", code: int | None = 0
) -> bytes:
    return run(cluster, "kv", *words, stdin=stdin, code=code).stdout


def ctl(cluster: LocalCluster, *words: str) -> bytes:
    return run(cluster, "ctl", "--", *words).stdout


def command(cluster: LocalCluster, *words: str | bytes) -> list[str | bytes]:
    return [sys.executable, "-m", "etcdpilot", "-f", str(cluster.file), *words]


def environment() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}


def call_with_client[Result](
    cluster: LocalCluster, do: Callable[[CoreClient], Awaitable[Result]]
) -> Result:
    """Call `do` with a new client in a new event loop, and return the result."""

    async def work() -> Result:
        async with cluster.client() as client:
            return await do(client)

    return asyncio.run(work())


def delete_all_keys(cluster: LocalCluster) -> None:
    """On a busy machine, etcd may need longer for many keys than its own time limit allows."""
    call_with_client(cluster, lambda x: x.kv.delete(b"", prefix=True, timeout=60, repeat=True))


@dataclass
class Running:
    """A running command. `lines` collects its output, and `said` what it writes to standard
    error."""

    process: subprocess.Popen[bytes]
    lines: list[bytes] = field(default_factory=list)
    said: list[bytes] = field(default_factory=list)

    @classmethod
    def begin(cls, cluster: LocalCluster, *words: str) -> Running:
        process = subprocess.Popen(
            command(cluster, *words),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=environment(),
        )
        running = cls(process)
        for pipe, lines in ((process.stdout, running.lines), (process.stderr, running.said)):
            threading.Thread(
                target=lambda pipe=pipe, lines=lines: lines.extend(pipe), daemon=True
            ).start()
        return running

    def until(self, check: Callable[[Running], bool], seconds: float = PATIENCE) -> None:
        deadline = time.monotonic() + seconds
        while not check(self):
            assert self.process.poll() is None and time.monotonic() < deadline, (
                self.lines[-3:],
                self.said,
            )
            time.sleep(0.02)

    def interrupt(self) -> int:
        self.process.send_signal(signal.SIGINT)
        return self.process.wait(PATIENCE)

    def __enter__(self) -> Running:
        return self

    def __exit__(self, *_: object) -> None:
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait(PATIENCE)
