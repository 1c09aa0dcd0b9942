"""Runs commands on a cluster that is selected by its endpoints."""

import asyncio

from lab.support.local.raw_etcd import usual_binaries

ETCD = usual_binaries()[-1]
STEADY = ("--heartbeat-interval", "100", "--election-timeout", "1000")
TRIES = 60


async def run(folder, *words, code=0):
    return await asyncio.to_thread(folder.run, *words, code=code)


async def until(folder, words, is_reached):
    for _ in range(TRIES):
        ended = await run(folder, *words, "-o", "json", code=None)
        if ended.out.startswith("{") and is_reached(ended.document):
            return ended.document
        await asyncio.sleep(0.2)
    raise AssertionError(ended)


async def healthy(folder, *selection):
    return await until(folder, ("status", *selection), lambda found: found["cluster"]["healthy"])


async def findings(folder, *selection):
    """Those about members and the ways to them. This machine's disk may be slow."""
    found = (await run(folder, "doctor", "-o", "json", *selection, code=None)).document["findings"]
    return [each for each in found if not each["rule"].startswith(("DISK-", "VER-", "CLU-019"))]
