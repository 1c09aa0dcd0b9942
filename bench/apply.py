"""Measures the first `apply` on three empty hosts, and the same work done by hand. Needs root on
Linux, for the test hosts.

By hand is the fastest way without a tool. Certificates, units and environment files already exist.
All hosts get them at the same time with one `tar | ssh` each, and start etcd. This ends when every
etcd reports that it is ready. etcdpilot also makes the certificates, checks the hosts, takes a lock
and writes a journal. An `apply` without changes is compared with the same script.

Then both are measured again with a slow network: every machine's packets are delayed by 25 ms, so a
round trip between two machines takes 50 ms.

    python -m bench.apply [--rounds 5] [--round-trip 50] [--ansible ANSIBLE_PLAYBOOK]
"""

from __future__ import annotations

import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from bench.budgets import WITH_CHECKS, Budget
from bench.harness import RELEASE, Report, command_line, in_turns, release, scratch, timed
from lab import Lab
from lab.host import Host
from tests.hosts.site import Site

FIRST = Budget(1.3, "the script, plus a login for checks")
AGAIN = Budget(0.3, "only that login: no copy, no start")
Runs = tuple[float, ...]  # the seconds of the first run, and of a second one without changes


def main() -> int:
    parser = command_line(__doc__, rounds=5)
    parser.add_argument(
        "--round-trip", type=float, default=50, help="milliseconds. 0: no slow network"
    )
    parser.add_argument(
        "--ansible", default="", help="also measure Ansible, with this ansible-playbook command"
    )
    options = parser.parse_args()
    report = Report()
    with Lab.up(3, purpose="bench") as lab, scratch() as folder:
        payloads = ready_payloads(lab, folder / "ready")
        ways: dict[str, Callable[[], Runs]] = {
            "ours": lambda: apply_twice(lab, 0),
            "script": lambda: by_script(lab, payloads, 0),
        }
        if options.ansible:
            ways["Ansible"] = lambda: by_ansible(lab, folder, payloads, options.ansible)
        times = compare(options.rounds, ways)
        first, again = times["ours"]
        report.ratio("first apply", first, times["script"][0], "a script", FIRST)
        report.ratio("apply without changes", again, times["script"][0], "a script", AGAIN)
        if options.ansible:
            report.ratio("first apply", first, times["Ansible"][0], "Ansible")
            report.ratio("apply without changes", again, times["Ansible"][1], "Ansible")
        if options.round_trip:
            over_a_distance(report, lab, payloads, (options.rounds + 1) // 2, options.round_trip)
    return report.exit_code


def over_a_distance(
    report: Report, lab: Lab, payloads: list[Path], rounds: int, round_trip: float
) -> None:
    ways = {
        "ours": lambda: apply_twice(lab, round_trip),
        "script": lambda: by_script(lab, payloads, round_trip),
    }
    times = compare(rounds, ways)
    (first, again), (script,) = times["ours"], times["script"]
    report.ratio(f"first apply over {round_trip:g} ms", first, script, "a script", WITH_CHECKS)
    report.ratio(f"apply without changes over {round_trip:g} ms", again, script, "a script")


def compare(rounds: int, ways: dict[str, Callable[[], Runs]]) -> dict[str, list[Runs]]:
    """For each way, the times of all first runs, and those of all second runs."""
    runs = in_turns(rounds, ways)
    return {name: list(zip(*each, strict=True)) for name, each in runs.items()}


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


def by_ansible(lab: Lab, folder: Path, payloads: list[Path], command: str) -> Runs:
    """Run the playbook `ansible/etcd.yaml` twice. Its certificates already exist, as for the work
    by hand."""
    here = Path(__file__).parent / "ansible"
    inventory = folder / "inventory.ini"
    names = zip(lab.hosts, payloads, strict=True)
    lines = "".join(
        f"{host.name} ansible_host={host.address} payload={root}\n" for host, root in names
    )
    inventory.write_text(f"[etcd]\n{lines}")
    lab.clean(3)
    for host in lab.hosts:
        give_python(host)
    config = f"-F {lab.home}/.ssh/config -o ControlMaster=auto -o ControlPersist=60s"
    argv: list[str | Path] = [
        *shlex.split(command),
        "-i",
        inventory,
        "-f",
        "10",
        "-u",
        "root",
        f"--ssh-common-args={config}",
    ]
    argv += ["-e", f"version={RELEASE}", here / "etcd.yaml"]
    environment = {"ANSIBLE_PIPELINING": "1", "ANSIBLE_PYTHON_INTERPRETER": "auto_silent"}
    return tuple(
        timed(lambda: lab.controller(argv, env=environment, timeout=300)) for _ in range(2)
    )


def give_python(host: Host) -> None:
    """Install Python, which Ansible needs on the hosts. It is copied from this machine, which has
    the same Debian or Ubuntu release. This is not measured."""
    version = f"python{sys.version_info[0]}.{sys.version_info[1]}"
    libraries = [
        path
        for name in ("expat", "ffi", "ssl", "crypto", "z", "lzma", "bz2", "uuid")
        for path in Path("/usr/lib").glob(f"*-linux-gnu/lib{name}.so*")
    ]
    paths = [
        Path("/usr/bin/python3"),
        Path("/usr/bin") / version,
        Path("/usr/lib") / version,
        *libraries,
    ]
    argv = [
        "tar",
        "-C",
        "/",
        "-c",
        "--exclude=dist-packages",
        "--exclude=test",
        *(str(path)[1:] for path in paths),
    ]
    with subprocess.Popen(argv, stdout=subprocess.PIPE) as tar:
        subprocess.run(
            host.shell_argv(["tar", "-x", "--skip-old-files", "-C", "/"]),
            stdin=tar.stdout,
            check=True,
        )


if __name__ == "__main__":
    sys.exit(main())
