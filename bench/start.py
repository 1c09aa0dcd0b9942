"""Compares short commands and the client's calls with the last release, from the git history.

    python -m bench.start [--rounds 21] [--only PART ...] [--etcd DIRECTORY]

Both have bytecode and the same libraries, and ask the same three healthy members. The time is that
of the whole command, most of which is its start. The last two parts need root on Linux.

    local     `kv get`, `status` and `doctor` with TLS
    client    `put` and `get` in Python, without its start, in ten times as many rounds
    hosts     `doctor --host` with the files of kubeadm, and with systemd units
    journal   `doctor --host` after a unit has logged 1 GB of slow requests
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Mapping
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from bench.budgets import SAME_WORK, Budget
from bench.client_workers import CALLS, KEY, VALUE
from bench.clients import STEADY_LEADER, seconds_of_turn, started
from bench.harness import (
    ETCDPILOT,
    LAST_RELEASE,
    Report,
    Words,
    command_line,
    in_turns,
    release,
    scratch,
    seconds,
    sources,
)
from bench.local_cluster import add_etcd_option, running_cluster
from etcdpilot import Client
from lab.hosts import Lab, why_not
from lab.hosts.installations.foreign_layouts import DEBIAN, KUBEADM, Layout, build
from lab.support.local.etcd_clients import leader_of
from lab.support.local.raw_etcd import RawCluster, found_binaries
from lab.support.waits import until

PARTS = ("local", "client", "hosts", "journal")
SHORT_COMMAND = Budget(1.15, "the same work, and libraries in place of our own code")
CLIENT_CALL = Budget(1.05, "the same requests, plus noise")
FILL_JOURNAL = r"""
mkdir -p /var/log/journal /etc/systemd/journald.conf.d
printf '[Journal]\nStorage=persistent\nRateLimitBurst=0\nSystemMaxUse=2G\nCompress=no\n' \
    >/etc/systemd/journald.conf.d/zz.conf
systemctl restart systemd-journald; journalctl --flush
for each in /sys/fs/cgroup/system.slice /sys/fs/cgroup/*/system.slice; do
    [ ! -d $each/etcd.service ] || echo $$ >$each/etcd.service/cgroup.procs
done
key=$(printf %0600d 0)
seq 1100000 | sed 's/.*/{"level":"warn","msg":"apply request took too long","request":"&'$key'"}/' |
    systemd-cat -t etcd
journalctl --sync
journalctl -u etcd -n 500 | grep -q $key && du -sm /var/log/journal | cut -f 1
"""


class Comparison:
    """Runs commands in turns with our source and that of a commit, which it unpacks in `tree`."""

    def __init__(self, report: Report, rounds: int, commit: str, tree: Path) -> None:
        self.report, self.rounds, self.commit = report, rounds, commit
        self.programs = sources(commit, tree / commit)

    def measure(
        self, work: str, words: Words, budget: Budget, cwd: Path, env: Mapping[str, str]
    ) -> None:
        ways = {
            name: partial(seconds, [ETCDPILOT, *words], cwd=cwd, env={**env, **variables})
            for name, variables in self.programs.items()
        }
        ours, released = in_turns(self.rounds, ways, warm_up=True).values()
        self.report.ratio(work, ours, released, f"commit {self.commit}", budget, paired=True)

    def measure_calls(self, client: str, url: str) -> None:
        with ExitStack() as stack:
            workers = {
                name: stack.enter_context(started(client, url, **variables))
                for name, variables in self.programs.items()
            }
            for work in CALLS:
                ways = {name: partial(seconds_of_turn, x, work) for name, x in workers.items()}
                ours, released = in_turns(10 * self.rounds, ways, warm_up=True).values()
                title, other = f"{client}, {work}", f"commit {self.commit}"
                self.report.ratio(title, ours, released, other, CLIENT_CALL, paired=True)


def locally(comparison: Comparison, etcd: str) -> None:
    with running_cluster(etcd) as folder:
        folder.run("kv", "put", "/bench/key", "value")
        for work in ("kv get /bench/key", "status", "doctor"):
            comparison.measure(work, work.split(), SHORT_COMMAND, folder.path, folder.environment)


async def of_client(comparison: Comparison) -> None:
    """Each client has its own process, and all send their requests to the leader."""
    with scratch() as folder:
        binaries = found_binaries()[-1]
        async with RawCluster(binaries, folder / "etcd", tls=False, extra=STEADY_LEADER) as cluster:
            async with Client(cluster.endpoints, timeout=30) as client:
                await client.put(KEY, VALUE, repeat=True)
                leader = cluster.members[await leader_of(client, cluster)].client_url
            for name in ("etcdpilot", "etcdpilot sync"):
                comparison.measure_calls(name, leader)


def over_ssh(comparison: Comparison, title: str, layout: Layout, preparation: str = "true") -> None:
    work = f"doctor --host, {title}"
    if reason := why_not():
        comparison.report.figure(work, f"not measured: {reason}")
        return
    with Lab.up(3, purpose="doctor") as lab, scratch() as folder:
        build(lab.hosts, layout, release())
        hosts = ["--host", *(host.address for host in lab.hosts)]
        status = [ETCDPILOT, "status", *hosts]
        until(lambda: lab.controller(status, check=False).returncode == 0, 120)
        lab.hosts[0].run(preparation, timeout=1200)
        with lab.inside_controller():
            comparison.measure(work, ["doctor", *hosts], SAME_WORK, folder, lab.environment())


def main() -> int:
    parser = add_etcd_option(command_line(__doc__, rounds=21))
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    options, report = parser.parse_args(), Report()
    with scratch() as tree:
        last = Comparison(report, options.rounds, LAST_RELEASE, tree)
        if "local" in options.only:
            locally(last, options.etcd)
        if "client" in options.only:
            asyncio.run(of_client(last))
        if "hosts" in options.only:
            over_ssh(last, "kubeadm", KUBEADM)
            over_ssh(last, "small journals", DEBIAN)
        if "journal" in options.only:
            over_ssh(last, "a large journal", DEBIAN, FILL_JOURNAL)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
