"""Writes half a gigabyte to a cluster on hosts, and compares its keys with a snapshot.

    python -m tests.hosts.content fill|clear|compare CLUSTER_FILE STATE [SNAPSHOT]

It is a separate program, because it must run in the controller's network, from which the hosts can
be reached. `compare` prints one JSON document."""

from __future__ import annotations

import asyncio
import json
import sys
from pathlib import Path
from typing import Any

from msgspec.structs import asdict

from etcdpilot.observing.keys.snapshot_comparison import compared
from etcdpilot.workflows.context import cluster_context, cluster_file
from lab.hosts.installations.own_cluster import Site
from tests.local.restoring import fill

KEYS, SIZE = 100_000, 5_000
HERE = Path(__file__).parents[2]
SECONDS = 900.0


def content(site: Site, verb: str, *words: str) -> Any:
    """Run this program on the controller. Returns the JSON document that it prints, or None."""
    argv = [
        sys.executable,
        "-m",
        "tests.hosts.content",
        verb,
        str(site.file),
        str(site.state),
        *words,
    ]
    said = site.lab.controller(argv, cwd=HERE, timeout=SECONDS).stdout
    return json.loads(said) if said else None


async def main(verb: str, file: str, state: str, *words: str) -> None:
    wanted, _ = cluster_file.read_file(Path(file))
    async with cluster_context.open_cluster(wanted, Path(state)) as site:
        client = site.connection.client()
        match verb:
            case "fill":
                await fill(client, KEYS, SIZE)
            case "clear":
                # In parts, because etcd gives a request only seven seconds.
                for part in range(KEYS // 1000):
                    await client.kv.delete(f"/bulk/{part:05}", prefix=True, timeout=60, repeat=True)
                assert await client.kv.get(f"/bulk/{KEYS - 1:08}") is None
            case "compare":
                print(json.dumps(asdict(await compared(Path(words[0]), client))))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
