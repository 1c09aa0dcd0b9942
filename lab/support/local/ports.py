"""Gives each process of a parallel test run its own range of ports.

A member that is down does not hold its ports. Without separate ranges, another process could take
them, and the member could not start again."""

from __future__ import annotations

import atexit
import fcntl
import os
import shutil
import tempfile
from functools import cache
from pathlib import Path

from etcdpilot.clusterfile.local_cluster_file import (
    FIRST_PORT,
    HIGHEST_PORT,
    Reservations,
    is_free,
    opened,
)

# Some tests need the default ports, which are below. raw_etcd.py and changing.py use those above.
BEGIN, END = (
    2500,
    12000,
)
LOWEST = 1100


@cache
def first_port() -> int:
    """The first port that `up` and `member add` try if they run with the variables of
    `port_range_environment`."""
    place, processes = _place()
    return BEGIN + (END - BEGIN) // processes * place if processes > 1 else FIRST_PORT


def first_port_in_process() -> int:
    """The first port of a `LocalCluster` in this process. It lies below the default ports, which
    commands with another TMPDIR take without a look at our reservations."""
    place, processes = _place()
    return LOWEST + (FIRST_PORT - LOWEST) // processes * place


@cache
def port_range_environment() -> dict[str, str]:
    """Environment variables with which etcdpilot chooses ports only from the range of this process.
    All others are reserved until this process ends."""
    _, processes = _place()
    if processes == 1:
        return {}
    folder = Path(tempfile.mkdtemp(prefix="etcdpilot-tests-"))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    book = opened(folder / f"etcdpilot-ports-{os.getuid()}")
    assert book is not None
    end = first_port() + (END - BEGIN) // processes
    fcntl.lockf(book, fcntl.LOCK_EX, first_port() - FIRST_PORT, FIRST_PORT)
    fcntl.lockf(book, fcntl.LOCK_EX, HIGHEST_PORT - end, end)
    return {"TMPDIR": str(folder)}


def temporary_directory(folder: Path) -> dict[str, str]:
    """Environment variables for a process that uses `folder` for temporary files. It shares the
    port reservations of this process, so it does not choose the same ports."""
    Reservations()
    name = f"etcdpilot-ports-{os.getuid()}"
    os.link(Path(tempfile.gettempdir()) / name, folder / name)
    return {"TMPDIR": str(folder)}


_taken: set[int] = set()


def take_port(port: int) -> bool:
    """Reserve a port until this process ends, also against a second use in this process. False if
    it is in use."""
    if port in _taken or not is_free("127.0.0.1", port) or not Reservations().reserve(port):
        return False
    _taken.add(port)
    return True


def _place() -> tuple[int, int]:
    """The number of this pytest-xdist worker, counted from 0, and how many workers there are."""
    worker = os.environ.get("PYTEST_XDIST_WORKER", "gw0")
    return int(worker.removeprefix("gw")), int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
