"""A cluster that `up` starts on this machine, and its etcdctl, for benchmarks."""

from __future__ import annotations

import argparse
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from bench.harness import ETCDPILOT, scratch, seconds, wait_for
from etcdpilot.testing.local_cluster import LocalCluster
from lab.support.local.commands import Folder


def add_etcd_option(parser: argparse.ArgumentParser) -> argparse.ArgumentParser:
    parser.add_argument("--etcd", default="", help="a directory with etcd and etcdctl")
    return parser


def etcd_words(etcd: str) -> tuple[str, ...]:
    return ("--etcd-dir", etcd) if etcd else ()


@contextmanager
def running_cluster(etcd: str) -> Iterator[Folder]:
    """Three members with TLS."""
    with scratch() as root:
        folder = Folder.at(root)
        try:
            folder.run("up", *etcd_words(etcd))
            yield folder
        finally:
            kill_members(folder)


def kill_members(folder: Folder) -> None:
    """Also waits until they have ended, because the next round needs their ports."""
    folder.close()
    wait_for(lambda: not folder.members(), "the end of the members", 0.01)


def etcdpilot_seconds(folder: Folder, *words: str, code: int = 0) -> float:
    return seconds([ETCDPILOT, *words], cwd=folder.path, env=folder.environment, code=code)


def etcdpilot_command(cluster: LocalCluster, *words: str | Path) -> list[str | Path]:
    return [ETCDPILOT, "-f", cluster.file, "--state", cluster.directory, *words]


@dataclass(frozen=True)
class Etcdctl:
    """etcdctl, with the variables that `etcdpilot env` prints."""

    program: str
    environment: dict[str, str]

    @classmethod
    def of(cls, folder: Folder) -> Etcdctl:
        lines = folder.run("env").out.splitlines()
        exported = dict(
            shlex.split(line)[1].split("=", 1) for line in lines if line.startswith("export ")
        )
        if path := exported.pop("PATH", ""):  # no etcdctl is installed: `env` adds the cluster's
            program = f"{path.rpartition(':')[2]}/etcdctl"
        else:
            program = next(
                line.rsplit(": ", 1)[1] for line in lines if "etcdctl of this cluster" in line
            )
        return cls(program, folder.environment | exported)

    def seconds(self, *words: str, code: int = 0) -> float:
        return seconds([self.program, *words], env=self.environment, code=code)
