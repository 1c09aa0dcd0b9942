"""Runs etcdpilot and its advice on the nodes of a kubeadm cluster, and causes faults there."""

from __future__ import annotations

import json
import signal
from itertools import takewhile
from typing import Any

from lab.hosts import Host
from lab.hosts.kubernetes.cluster import PATIENCE, Kubeadm
from lab.support.waits import happens, until
from tests.support.redating import redated

PKI = "etc/kubernetes/pki"
# Slow disks and networks, elections and waiting writes depend on what else this machine does.
BUSY_MACHINE = {"DISK-002", "CLU-012", "CLU-013", "CLU-019", "CLU-020"}

Finding = dict[str, Any]


def output_on(node: Host, words: str) -> Any:
    """The JSON output of `etcdpilot WORDS`, with any exit code."""
    done = node.run(f"etcdpilot -o json {words}", check=False, timeout=PATIENCE)
    assert done.stdout, done.stderr
    return json.loads(done.stdout)


def problems_in(report: dict[str, Any]) -> list[Finding]:
    """The findings of `doctor` that are more than a note."""
    assert "findings" in report, report
    return [
        each
        for each in report["findings"]
        if each["severity"] != "info" and each["rule"] not in BUSY_MACHINE
        # The log has the faults that this test and earlier ones have caused, for an hour.
        if not (each["severity"] == "warning" and "The log says" in each["why"])
    ]


def problems_on(node: Host, words: str = "doctor") -> list[Finding]:
    return problems_in(output_on(node, words))


def wait_until_well(cluster: Kubeadm, node: Host, known: str = "") -> None:
    """Until the API server of the node works, and `doctor` has no problem but the `known` one."""
    cluster.wait_for_api(node)

    def problems() -> list[Finding]:
        return [each for each in problems_on(node, "doctor --deep") if each["rule"] != known]

    assert happens(lambda: not problems(), 90), problems()


def wait_for_log(node: Host, text: str) -> None:
    """Until the log of etcd's pod has this text."""
    search = f"grep -qs '{text}' /var/log/pods/kube-system_etcd-*/etcd/*.log"
    until(lambda: node.run(search, check=False).returncode == 0, PATIENCE, what=search)


def follow(node: Host, finding: Finding) -> None:
    """Run all commands of the remedy on the node, as they are printed. Not the other way that
    begins with `adopt`."""
    assert finding["commands"], finding
    for command in takewhile(lambda each: " adopt " not in each["line"], finding["commands"]):
        answer = " --yes" if " repair --data-dir " in command["line"] else ""  # it asks
        node.run(command["line"] + answer, timeout=PATIENCE)


def printed(advice: str, part: str) -> str:
    """The one command of a message that contains `part`."""
    (line,) = {each.strip() for each in advice.splitlines() if each[:4].isspace() and part in each}
    return line


def install_etcdutl(cluster: Kubeadm, node: Host) -> None:
    """kubeadm's nodes do not have it."""
    node.put(cluster.etcd / "etcdutl", "/usr/local/bin/etcdutl", 0o755)


def crash_with_damage(node: Host, file: str, start: int, length: int) -> None:
    """Overwrite bytes of etcd's data, and kill it. The kubelet then starts it again and again.
    `file`: a pattern below the directory `member`."""
    assert node.kill("etcd", signal.SIGSTOP) == 1
    (path,) = (node.root / "var/lib/etcd/member").glob(file)
    with path.open("r+b") as data:
        data.seek(start)
        data.write(b"\xaa" * min(length, path.stat().st_size - start))
    node.kill("etcd")


def crash_with_damaged_database(node: Host) -> None:
    crash_with_damage(node, "snap/db", 2 * 4096, 2**30)  # all pages but the two meta pages
    wait_for_log(node, "panic: ")


def expire(node: Host, *files: str) -> None:
    """Let certificates of the etcd CA end yesterday. `files`: below kubeadm's directory."""
    key = (node.root / PKI / "etcd/ca.key").read_bytes()
    for file in files:
        path = node.root / PKI / file
        path.write_bytes(redated(path.read_bytes(), key, -1))
