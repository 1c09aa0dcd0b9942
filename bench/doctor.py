"""Measures `doctor` for three members with TLS, without and with access to the hosts, and compares
it with `etcdctl endpoint status`. `doctor --host` is measured on three test hosts with the files of
kubeadm, which needs root on Linux. etcdctl has the certificates there, and needs no login.

    python -m bench.doctor [--rounds 21] [--only local|hosts] [--etcd DIRECTORY]
"""

from __future__ import annotations

import sys
from functools import partial

from bench.budgets import Budget
from bench.harness import (
    ETCDPILOT,
    Report,
    command_line,
    in_turns,
    release,
    scratch,
    seconds,
)
from bench.local_cluster import Etcdctl, add_etcd_option, etcdpilot_seconds, running_cluster
from lab.hosts import Lab, why_not
from lab.hosts.installations.foreign_layouts import KUBEADM, build
from lab.support.waits import until

PARTS = ("local", "hosts")
OVER_SSH_BUDGET = Budget(15, "replaces five commands on each host")


def over_ssh(report: Report, rounds: int) -> None:
    if reason := why_not():
        report.figure("doctor --host", f"not measured: {reason}")
        return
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
            "doctor --host, one host": [ETCDPILOT, "doctor", "--host", addresses[0]],
            "doctor --host, three hosts": [ETCDPILOT, "doctor", "--host", *addresses],
        }
        ways = {
            name: partial(seconds, words, cwd=folder, env=lab.environment())
            for name, words in commands.items()
        }
        with lab.inside_controller():
            times = in_turns(rounds, ways, warm_up=True)
    theirs = times.pop("etcdctl")
    for work, ours in times.items():
        report.ratio(work, ours, theirs, "etcdctl endpoint status", OVER_SSH_BUDGET)


def locally(report: Report, rounds: int, etcd: str) -> None:
    with running_cluster(etcd) as folder:
        etcdctl = Etcdctl.of(folder)
        access = [
            f"--{name}={etcdctl.environment[f'ETCDCTL_{name.upper()}']}"
            for name in ("endpoints", "cacert", "cert", "key")
        ]
        ways = {
            "etcdctl": lambda: etcdctl.seconds("endpoint", "status"),
            "doctor --endpoints": lambda: etcdpilot_seconds(folder, "doctor", *access),
            "doctor": lambda: etcdpilot_seconds(folder, "doctor"),
        }
        times = in_turns(rounds, ways, warm_up=True)
    for work in ("doctor --endpoints", "doctor"):
        report.ratio(work, times[work], times["etcdctl"], "etcdctl endpoint status")


def main() -> int:
    parser = add_etcd_option(command_line(__doc__, rounds=21))
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    options, report = parser.parse_args(), Report()
    if "local" in options.only:
        locally(report, options.rounds, options.etcd)
    if "hosts" in options.only:
        over_ssh(report, options.rounds)
    return report.exit_code


if __name__ == "__main__":
    sys.exit(main())
