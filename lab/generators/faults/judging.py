"""Checks the rules that must hold after every run, whatever the fault was."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from lab.generators.faults.stages import KEPT, SavedCluster
from lab.hosts.etcd_binaries import etcd_folder
from lab.hosts.host import Host
from lab.hosts.site import Site

# Seconds that writes may pause while there is a quorum. In this time, the members detect a failure
# and elect a leader, and the writer waits one second for each member that is down.
ELECTION = 8.0
PATIENCE = 240.0  # seconds after which a command counts as hanging
# Allowed exit codes: done, done but unhealthy, refused, outdated plan, a host or etcd failed.
ENDINGS = (0, 1, 3, 4, 5, 6)
DATA = ("var/lib", "srv")


@dataclass
class Verdict:
    """`broken` lists the rules that the run violated. `gap` is the longest pause of writes, and
    `stop` the longest one while there was a quorum, in seconds."""

    broken: list[str] = field(default_factory=list)
    stop: float = 0.0
    gap: float = 0.0

    def require(self, holds: object, what: str) -> None:
        if not holds:
            self.broken.append(what)


def data_of(hosts: tuple[Host, ...]) -> dict[tuple[str, int], str]:
    """The path of the first write-ahead log of every member, by host and inode number. The inode
    number stays the same when the data is renamed."""
    return {
        (host.name, inode): path
        for host in hosts
        for below in DATA
        for inode, path in host.files(below, "0000000000000000-0000000000000000.wal").items()
    }


def wanted_state(
    site: Site, stage: SavedCluster, names: tuple[str, ...], endpoint: str
) -> Iterator[str]:
    """Describe everything that is wrong with the cluster. Empty if it is healthy and matches its
    cluster file."""
    plan = site.run("-o", "json", "plan", "--exit-code", code=None)
    if plan.returncode:
        yield f"a new plan is not empty (exit code {plan.returncode}): {site.run('plan', code=None).stdout}"
    health = site.check_health(code=None)
    if health.returncode:
        yield f"the health check ended with {health.returncode}: {health.stdout}{health.stderr}"
    yield from unexpected(site, stage, names, endpoint)


def unexpected(
    site: Site, stage: SavedCluster, names: tuple[str, ...], endpoint: str
) -> Iterator[str]:
    """Find differences without etcdpilot: with etcdctl, and by the processes of the hosts."""
    listed = json.loads(etcdctl(site, stage, endpoint, "member", "list", "-w", "json") or "{}")
    members = [
        (member.get("name", ""), member.get("isLearner", False))
        for member in listed.get("members", ())
    ]
    if sorted(members) != [(name, False) for name in sorted(names)]:
        yield f"etcdctl lists {members} (name, learner), wanted {names}"
    if f"{listed.get('header', {}).get('cluster_id', 0):016x}".lstrip(
        "0"
    ) != stage.cluster_id.lstrip("0"):
        yield f"the cluster ID has changed: {listed.get('header')}, before: {stage.cluster_id}"
    if KEPT[1] not in etcdctl(site, stage, endpoint, "get", KEPT[0]):
        yield "the key that was written before the run is missing"
    running = [host.name for host in site.lab.hosts if host.runs("etcd")]
    if len(running) != len(names):
        yield f"wrong number of hosts with a running etcd: {running}"


def etcdctl(site: Site, stage: SavedCluster, endpoint: str, *words: str) -> str:
    keys = {"CACERT": "ca.crt", "CERT": "client.crt", "KEY": "client.key"}
    environment = {f"ETCDCTL_{name}": str(site.state / file) for name, file in keys.items()}
    program = str(etcd_folder() / stage.version / "etcdctl")
    command = [program, "--endpoints", endpoint, *words]
    return site.lab.controller(command, check=False, env={"ETCDCTL_API": "3", **environment}).stdout


def judge_writes(verdict: Verdict, seen: dict[str, Any]) -> None:
    for what in ("lost", "not_watched", "watched_twice", "out_of_order"):
        verdict.require(not seen[what], f"{what}: {seen[what][:5]}")
    verdict.gap = seen["longest_gap"]


def judge_stop(verdict: Verdict, stop: float) -> None:
    verdict.stop = stop
    verdict.require(stop <= ELECTION, f"no write for {stop:.1f} s although there was a quorum")
