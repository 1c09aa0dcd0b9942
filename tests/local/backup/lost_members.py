"""Writes and reads keys, and takes members away for good."""

from __future__ import annotations

import shutil
from contextlib import suppress

from lab.support.waits import until
from tests.local.restoring import Restoring


def lose(cluster: Restoring, *names: str) -> None:
    """Kill these members if they run, and delete their data."""
    for name in names:
        with suppress(KeyError, ProcessLookupError):  # it may be ending right now
            cluster.kill(name)
        shutil.rmtree(cluster.state / "members" / name / "data")


def put(cluster: Restoring, key: str) -> None:
    # After a member was killed, etcd loses writes that it forwards to the old leader.
    until(lambda: cluster.run("ctl", "--", "put", key, "1", code=None).code == 0, 60)


def keys(cluster: Restoring) -> list[str]:
    return cluster.run("ctl", "--", "get", "", "--prefix", "--keys-only").out.splitlines()
