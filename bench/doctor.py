"""Measures `doctor` for three members with TLS, without and with access to the hosts, and compares
it with `etcdctl endpoint status`. `doctor --host` is measured on three test hosts with the files of
kubeadm, which needs root on Linux. etcdctl has the certificates there, and needs no login.

    python -m bench.doctor [--rounds 21] [--etcd DIRECTORY] [--before PROGRAM]

`--before` also compares it with the etcdpilot of an earlier commit, and then again on hosts with
systemd units, one of which has logged 1 GB of slow requests.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

from bench.budgets import SAME_WORK, Budget
from bench.harness import FLOOR, Report, command_line, in_turns, release, scratch, seconds
from bench.local_cluster import Etcdctl, add_etcd_option, etcdpilot_seconds, running_cluster
from lab.hosts import Lab, why_not
from lab.hosts.installations.foreign_layouts import DEBIAN, KUBEADM, build
from lab.support.waits import until

OVER_FLOOR = Budget(3.2, "about twice the budget of `status`")
BUDGETS = {"doctor --endpoints": OVER_FLOOR, "doctor": OVER_FLOOR}
FINDING_BUDGET = Budget(1.1, "also reads the processes of each host")
OVER_SSH_BUDGET = Budget(15, "replaces five commands on each host")
ETCDPILOT = str(Path(sys.executable).with_name("etcdpilot"))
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


def compare(
    report: Report,
    work: str,
    rounds: int,
    before: str | None,
    run: Callable[[str], float],
    budget: Budget = SAME_WORK,
) -> None:
    if before:
        ways = {program: partial(run, program) for program in (ETCDPILOT, before)}
        times = in_turns(rounds, ways, warm_up=True)
        report.ratio(work, times[ETCDPILOT], times[before], "before", budget, paired=True)


def over_ssh(report: Report, rounds: int, before: str | None) -> None:
    etcd = release()
    with Lab.up(3, purpose="doctor") as lab, scratch() as folder:
        build(lab.hosts, KUBEADM, etcd)
        addresses = [host.address for host in lab.hosts]
        files = zip(("cacert", "cert", "key"), (KUBEADM.authority[0], *KUBEADM.client), strict=True)
        etcdctl = [
            *(etcd.directory / "etcdctl", "endpoint", "status"),
            f"--endpoints={','.join(f'https://{each}:2379' for each in addresses)}",
            *(f"--{name}={lab.hosts[0].root}{path}" for name, path in files),
        ]
        status = [ETCDPILOT, "status", "--host", *addresses]
        until(lambda: lab.controller(status, check=False).returncode == 0, 120)
        commands = {
            "etcdctl": etcdctl,
            "floor": FLOOR,
            "doctor --host, one host": [ETCDPILOT, "doctor", "--host", addresses[0]],
            "doctor --host, three hosts": [ETCDPILOT, "doctor", "--host", *addresses],
        }
        ways = {
            name: partial(seconds, words, cwd=folder, env=lab.environment())
            for name, words in commands.items()
        }

        def on_hosts(program: str) -> float:
            words = [program, "doctor", "--host", *addresses]
            return seconds(words, cwd=folder, env=lab.environment())

        with lab.inside_controller():
            times = in_turns(rounds, ways, warm_up=True)
            compare(report, "doctor --host", rounds, before, on_hosts, FINDING_BUDGET)
    theirs, floor = times.pop("etcdctl"), times.pop("floor")
    for work, ours in times.items():
        report.ratio(work, ours, theirs, "etcdctl endpoint status", OVER_SSH_BUDGET)
        report.ratio(work, ours, floor, "the floor")


def with_journals(report: Report, rounds: int, before: str) -> None:
    with Lab.up(3, purpose="doctor") as lab, scratch() as folder:
        build(lab.hosts, DEBIAN, release())
        hosts = ["--host", *(host.address for host in lab.hosts)]
        status = [ETCDPILOT, "status", *hosts]
        until(lambda: lab.controller(status, check=False).returncode == 0, 120)

        def run(program: str) -> float:
            with lab.inside_controller():
                return seconds([program, "doctor", *hosts], cwd=folder, env=lab.environment())

        compare(report, "doctor --host, small journals", rounds, before, run, FINDING_BUDGET)
        size = lab.hosts[0].run(FILL_JOURNAL, timeout=1200).stdout.strip()
        work = f"doctor --host, a journal of {size} MiB"
        compare(report, work, rounds, before, run, FINDING_BUDGET)


def main() -> int:
    parser = add_etcd_option(command_line(__doc__, rounds=21))
    parser.add_argument("--before", metavar="PROGRAM")
    options = parser.parse_args()
    report = Report()
    with running_cluster(options.etcd) as folder:
        etcdctl = Etcdctl.of(folder)
        access = [
            f"--{name}={etcdctl.environment[f'ETCDCTL_{name.upper()}']}"
            for name in ("endpoints", "cacert", "cert", "key")
        ]
        ways = {
            "floor": lambda: seconds(FLOOR),
            "etcdctl": lambda: etcdctl.seconds("endpoint", "status"),
            "doctor --endpoints": lambda: etcdpilot_seconds(folder, "doctor", *access),
            "doctor": lambda: etcdpilot_seconds(folder, "doctor"),
        }
        times = in_turns(options.rounds, ways, warm_up=True)

        def here(words: list[str], program: str) -> float:
            return seconds([program, "doctor", *words], cwd=folder.path, env=folder.environment)

        for work, words in (("doctor --endpoints", access), ("doctor", [])):
            compare(report, work, options.rounds, options.before, partial(here, words))
    for work, budget in BUDGETS.items():
        report.ratio(work, times[work], times["etcdctl"], "etcdctl endpoint status")
        report.ratio(work, times[work], times["floor"], "the floor", budget)
    if reason := why_not():
        report.figure("doctor --host", f"not measured: {reason}")
    else:
        over_ssh(report, options.rounds, options.before)
        if options.before:
            with_journals(report, options.rounds, options.before)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
