"""Starts real clusters, causes one fault in each, and checks that `etcdpilot doctor` reports this
fault first.

lab/bin/doctor [VERSION] [WORD …]: use this release of etcd (default: the newest on this machine),
and only faults whose title contains one of the words.

lab/bin/doctor healthy [VERSION …]: check healthy clusters of every release (or of these) and
layout, in which `etcdpilot doctor` must report no error.
"""

import asyncio
import tempfile
from pathlib import Path

from etcdpilot.model.etcd.versions import Version
from lab.generators.doctor.managed_faults import MANAGED, first_of_managed, is_named_first
from lab.generators.doctor.real_faults import (
    FAULTS,
    LAYOUTS,
    first_finding,
    healthy_findings,
    is_as_expected,
)
from lab.support.local.raw_etcd import found_binaries


async def run_healthy(words: list[str]) -> int:
    wrong = 0
    for binaries in found_binaries():
        if words and binaries.version not in words:
            continue
        for layout in LAYOUTS:
            with tempfile.TemporaryDirectory() as folder:
                found = await healthy_findings(layout, binaries, Path(folder) / "cluster")
            wrong += bool(found)
            print(f"{'WRONG' if found else 'ok   '}  {binaries} {layout}", *found, flush=True)
    return int(wrong > 0)


async def run(words: list[str]) -> int:
    releases = {each.version: each for each in found_binaries()}
    if words and words[0][:1].isdigit() and words[0] not in releases:
        print(f"etcd {words[0]} is missing. These releases are here: {', '.join(releases)}")
        return 2
    binaries = (
        releases[words.pop(0)] if words and words[0] in releases else [*releases.values()][-1]
    )
    chosen = [each for each in FAULTS if not words or any(word in each.title for word in words)]
    wrong, version = 0, Version.parse(binaries.version)
    chosen = [each for each in chosen if each.is_of(version)]
    for fault in chosen:
        try:
            with tempfile.TemporaryDirectory() as folder:
                found = await first_finding(fault, binaries, Path(folder) / "cluster")
        except Exception as error:  # continue with the other faults
            wrong += 1
            print(f"BROKEN {fault.title}: {error}", flush=True)
            continue
        good = is_as_expected(fault, found)
        wrong += not good
        told = found or "nothing"
        print(f"{'ok   ' if good else 'WRONG'}  {fault.title}: {told}", flush=True)
    managed = [each for each in MANAGED if not words or any(word in each.title for word in words)]
    for each in managed:
        try:
            with tempfile.TemporaryDirectory() as folder:
                named = first_of_managed(each, binaries.etcd, Path(folder))
        except Exception as error:  # continue with the other faults
            wrong += 1
            print(f"BROKEN {each.title}: {error}", flush=True)
            continue
        good = is_named_first(each, named)
        wrong += not good
        told = " ".join((named["rule"], named["where"], named["what"])) if named else "nothing"
        print(f"{'ok   ' if good else 'WRONG'}  {each.title}: {told}", flush=True)
    tried = len(chosen) + len(managed)
    print(f"etcd {binaries}: {tried - wrong} of {tried} faults were reported first")
    return int(wrong > 0)


def command(words: list[str]) -> int:
    if words[:1] == ["healthy"]:
        return asyncio.run(run_healthy(words[1:]))
    return asyncio.run(run(words))
