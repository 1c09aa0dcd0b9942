"""Compares short commands with those of the last release, from the git history.

    python -m bench.start [--rounds 21] [--only PART ...] [--etcd DIRECTORY]

Both have bytecode and the same libraries, and ask the same three healthy members. The time is that
of the whole command, most of which is its start. The last two parts need root on Linux.

    local     `kv get`, `status` and `doctor` with TLS
    hosts     `doctor --host` with the files of kubeadm, and with systemd units
    journal   `doctor --host` after a unit has logged 1 GB of slow requests
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from functools import partial
from pathlib import Path

from bench.budgets import SAME_WORK, Budget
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
from lab.hosts import Lab, why_not
from lab.hosts.installations.foreign_layouts import DEBIAN, KUBEADM, Layout, build
from lab.support.waits import until

PARTS = ("local", "hosts", "journal")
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


def locally(comparison: Comparison, etcd: str) -> None:
    budgets = {"kv get /bench/key": SAME_WORK, "status": SAME_WORK, "doctor": SAME_WORK}
    with running_cluster(etcd) as folder:
        folder.run("kv", "put", "/bench/key", "value")
        for work, budget in budgets.items():
            comparison.measure(work, work.split(), budget, folder.path, folder.environment)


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
        if "hosts" in options.only:
            over_ssh(last, "kubeadm", KUBEADM)
            over_ssh(last, "small journals", DEBIAN)
        if "journal" in options.only:
            over_ssh(last, "a large journal", DEBIAN, FILL_JOURNAL)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
