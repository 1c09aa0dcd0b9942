"""Measures the first `apply` on three empty hosts, and the same work done by hand. Needs root on
Linux, for the test hosts.

By hand is the fastest way without a tool. Certificates, units and environment files already exist.
All hosts get them at the same time with one `tar | ssh` each, and start etcd. This ends when every
etcd reports that it is ready. etcdpilot also makes the certificates, checks the hosts, takes a lock
and writes a journal. An `apply` without changes is compared with the same script.

Ansible and pyinfra get the same prepared files, and also run a second time. The budget refers to
the fastest of them.

Then all are measured again with a slow network: every machine's packets are delayed by 25 ms, so a
round trip between two machines takes 50 ms.

    python -m bench.apply [--rounds 5] [--round-trip 50] [--peers TOOL ...]
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path
from statistics import median

from bench.budgets import NO_SLOWER, WITH_CHECKS, Budget
from bench.harness import RELEASE, Report, command_line, in_turns, release, scratch, timed
from bench.peers import by_ansible, by_mitogen, by_pyinfra, give_python, versions
from lab.hosts import Lab
from lab.hosts.installations.own_cluster import Site, fingerprint

FIRST = Budget(1.3, "the script, plus a login for checks")
FAR_FASTER = Budget(0.4, "more than twice as fast as other tools")
AGAIN = Budget(0.3, "only that login: no copy, no start")
PEERS = {"Ansible": by_ansible, "Ansible with Mitogen": by_mitogen, "pyinfra": by_pyinfra}
Runs = tuple[float, ...]  # the seconds of the first run, and of a second one without changes


def main() -> int:
    parser = command_line(__doc__, rounds=5)
    parser.add_argument(
        "--round-trip", type=float, default=50, help="milliseconds. 0: no slow network"
    )
    parser.add_argument("--peers", nargs="*", choices=PEERS, default=list(PEERS))
    options, report = parser.parse_args(), Report()
    if options.peers:
        report.figure("alternatives", versions())
    with Lab.up(3, purpose="bench") as lab, scratch() as folder:
        payloads = ready_payloads(lab, folder / "ready")
        compare(report, lab, payloads, options.peers, options.rounds, 0)
        if options.round_trip:
            compare(
                report, lab, payloads, options.peers, (options.rounds + 1) // 2, options.round_trip
            )
    return report.exit_code


def compare(
    report: Report, lab: Lab, payloads: list[Path], peers: list[str], rounds: int, round_trip: float
) -> None:
    ways = {
        "ours": partial(apply_twice, lab, round_trip),
        "script": partial(by_script, lab, payloads, round_trip),
        **{name: partial(peer_twice, name, lab, payloads, round_trip) for name in peers},
    }
    runs = in_turns(rounds, ways)
    script = [took for (took,) in runs.pop("script")]
    distance = f" over {round_trip:g} ms" if round_trip else ""
    budgets = (WITH_CHECKS, None) if round_trip else (FIRST, AGAIN)
    for place, work in enumerate((f"first apply{distance}", f"apply without changes{distance}")):
        times = {name: [each[place] for each in runs[name]] for name in runs}
        for rank, name in enumerate(sorted(peers, key=lambda name: median(times[name]))):
            budget = NO_SLOWER if rank == 0 else None
            if (work, name) == ("first apply", "pyinfra"):
                budget = FAR_FASTER
            report.ratio(work, times["ours"], times[name], name, budget)
        report.ratio(work, times["ours"], script, "a bare script", budgets[place])


def peer_twice(name: str, lab: Lab, payloads: list[Path], round_trip: float) -> Runs:
    lab.clean(3)
    for host in lab.hosts:
        give_python(host)
    os.sync()  # or etcd's first fsync would wait for that copy
    lab.latency(round_trip / 2)
    first = PEERS[name](lab, payloads)
    require_answers(lab, payloads)
    installed = [fingerprint(host) for host in lab.hosts]
    again = PEERS[name](lab, payloads)
    assert installed == [fingerprint(host) for host in lab.hosts], f"{name} repeats work"
    return first, again


def apply_twice(lab: Lab, round_trip: float) -> Runs:
    lab.clean(3)
    with scratch() as folder:
        site = Site(lab, folder).init(etcd=RELEASE, bare=True)
        lab.latency(round_trip / 2)
        return timed(site.apply), timed(site.apply)


def by_script(lab: Lab, payloads: list[Path], round_trip: float) -> Runs:
    lab.clean(3)
    lab.latency(round_trip / 2)
    took = timed(lambda: raw_build(lab, payloads))
    require_answers(lab, payloads)
    return (took,)


def ready_payloads(lab: Lab, folder: Path) -> list[Path]:
    """For each host, a directory with the files that a first `apply` puts there. All rounds by hand
    use them."""
    site = Site(lab, folder / "site").init(etcd=RELEASE)
    site.apply()
    found = []
    for host in lab.hosts:
        root = folder / host.name
        for path in ("etc/etcd", "usr/local/libexec/etcdpilot", "etc/systemd/system/etcd.service"):
            source, target = host.root / path, root / path
            target.parent.mkdir(parents=True, exist_ok=True)
            (shutil.copytree if source.is_dir() else shutil.copy2)(source, target)
        env = root / "etc/etcd/etcd.env"
        env.write_text(env.read_text().replace('STATE="existing"', 'STATE="new"'))
        (root / "etc/etcd/etcdpilot.json").unlink()
        shutil.copytree(site.state, root / "state")
        found.append(root)
    return found


SCRIPT = f"""
set -e
systemd-sysusers --inline 'u etcd - "etcd" /' 2>/dev/null
tar -x -C /
chown -R etcd: /etc/etcd/tls
for name in etcd etcdctl etcdutl; do ln -s /usr/local/libexec/etcdpilot/etcd-{RELEASE}/$name /usr/local/bin/$name; done
install -d -m 0700 -o etcd /var/lib/etcd
systemctl daemon-reload
systemctl enable --quiet etcd
systemctl start etcd
"""


def raw_build(lab: Lab, payloads: list[Path]) -> None:
    pipes = []
    for host, root in zip(lab.hosts, payloads, strict=True):
        tar = subprocess.Popen(["tar", "-C", str(root), "-c", "etc", "usr"], stdout=subprocess.PIPE)
        argv = lab.ssh_argv(host, SCRIPT)
        pipes.append(subprocess.Popen(argv, stdin=tar.stdout, env=lab.environment()))
        assert tar.stdout is not None
        tar.stdout.close()
    if any(pipe.wait() for pipe in pipes):
        raise SystemExit("the start by hand failed")
    # `systemctl start` returns when etcd reports that it is ready. So there is nothing to wait for.


def require_answers(lab: Lab, payloads: list[Path]) -> None:
    state = payloads[0] / "state"
    endpoints = ",".join(f"https://{host.address}:2379" for host in lab.hosts)
    tls = [f"--cacert={state}/ca.crt", f"--cert={state}/client.crt", f"--key={state}/client.key"]
    lab.controller(
        [release().directory / "etcdctl", f"--endpoints={endpoints}", *tls, "endpoint", "health"]
    )


if __name__ == "__main__":
    sys.exit(main())
