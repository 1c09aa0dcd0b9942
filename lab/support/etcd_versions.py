"""Finds the releases of etcd on this machine: those that `lab/bin/binaries` has downloaded, and
those that `etcdpilot up` finds."""

from __future__ import annotations

import functools
import os
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

from etcdpilot.model.etcd.versions import Version
from etcdpilot.releases.local_binaries import LocalBinary, cached, in_wheel, on_path
from lab.support.extent import LONG, QUICK
from lab.support.paths import cache_folder


@dataclass(frozen=True)
class Etcd:
    """One release: a directory with etcd, etcdctl and (since 3.5) etcdutl."""

    version: str
    directory: Path

    def __str__(self) -> str:
        return self.version

    @property
    def line(self) -> tuple[int, int]:
        return Version.parse(self.version).line


def all_versions() -> list[Etcd]:
    """Oldest first; empty on a machine that has none."""
    if QUICK:
        return list(quick_versions())
    found = {
        path.name: Etcd(path.name, path)
        for path in cache_folder().glob("etcd/[0-9]*")
        if (path / "etcd").exists()
    }
    for binary in found_without_lab():
        found.setdefault(str(binary.version), Etcd(str(binary.version), binary.directory))
    return sorted(found.values(), key=lambda each: Version.parse(each.version))


@functools.cache
def quick_versions() -> tuple[Etcd, ...]:
    """The one release of `make test`: that in the wheel, whatever else this machine has."""
    binaries = list(in_wheel()) or found_without_lab()
    return tuple(Etcd(str(each.version), each.directory) for each in binaries[:1])


def usual_etcd() -> str:
    """The directory of the etcd that tests use by default. Without $ETCDPILOT_ETCD it is the one in
    the wheel, so that no test downloads anything. Empty if there is none."""
    wheel = next((str(found.directory) for found in in_wheel()), "")
    return os.environ.get("ETCDPILOT_ETCD") or wheel


@functools.cache
def found_without_lab() -> tuple[LocalBinary, ...]:
    """Releases that `etcdpilot up` also finds: in its cache, on PATH, and in the wheel. Those
    without etcdctl are ignored."""
    binaries = chain(cached(), on_path(), in_wheel())
    return tuple(each for each in binaries if (each.directory / "etcdctl").exists())


def every_line() -> list[Etcd]:
    """The newest release of each minor version (3.5, 3.6, …)."""
    return list({each.line: each for each in all_versions()}.values())


def usual_line(place: int) -> list[Etcd]:
    """The newest release of the oldest (`place` 0) or newest (-1) minor version. With
    ETCDPILOT_LONG=1, that of each minor version."""
    newest = every_line()
    return newest if LONG else newest[place:][:1]


def usual_lines() -> list[Etcd]:
    """The newest releases of the oldest and the newest minor version. With ETCDPILOT_LONG=1, that
    of each minor version."""
    newest = every_line()
    return newest if LONG else list(dict.fromkeys([*newest[:1], *newest[-1:]]))
