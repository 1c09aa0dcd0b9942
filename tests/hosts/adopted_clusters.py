"""Adopts a cluster that was built by hand, and writes to it meanwhile."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from lab.hosts.host import Host
from lab.hosts.installations.foreign_layouts import Layout
from lab.hosts.installations.own_cluster import Site
from lab.support.etcd_versions import all_versions
from lab.support.extent import WRITES_PER_SECOND
from lab.support.load import LoadProcess
from lab.support.waits import until

ETCD = {each.version: each for each in all_versions()}
OLD, NEW = "3.5.16", "3.5.30"


def adopted(site: Site, hosts: Sequence[Host]) -> Site:
    """Run `adopt` until the members answer, and write the cluster file that it prints. Later
    changes take etcd's programs from this machine."""
    said = ""

    def is_described() -> bool:
        nonlocal said
        where = [host.address for host in hosts]
        done = site.run("adopt", "--name", site.name, *where, code=None)
        said = done.stdout
        return done.returncode == 0 and "Nothing was changed" not in done.stderr

    until(is_described, 60)
    source = f"source: {{directory: {ETCD[OLD].directory}}}"
    for written, wanted in (
        (f"etcd: {{version: {OLD}}}", f"etcd: {{version: {OLD}, {source}}}"),
        (f"  version: {OLD}\n", f"  version: {OLD}\n  {source}\n"),
    ):
        said = said.replace(written, wanted)
    return site.write(said)


@contextmanager
def under_load(site: Site, layout: Layout, hosts: Sequence[Host]) -> Iterator[None]:
    """Write and watch keys during the block. At the end, check that no write was lost, and that no
    event was missing, repeated or out of order."""
    endpoints = [f"{layout.scheme}://{host.address}:2379" for host in hosts]
    keys = site.state if layout.certificates else None
    beside = LoadProcess(endpoints, site.folder / "load.json", keys=keys, rate=WRITES_PER_SECOND)
    beside.begin(lambda command: subprocess.Popen(site.lab.controller_argv(command)))
    seen: dict[str, Any] = {}
    try:
        yield
        seen = beside.end()
    finally:
        beside.kill()
    for wrong in ("lost", "not_watched", "watched_twice", "out_of_order"):
        assert seen[wrong] == [], seen
    assert seen["given_up"] == 0 and seen["acknowledged"] > 20
