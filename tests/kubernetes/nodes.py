"""Runs etcdpilot and its advice on the nodes of a kubeadm cluster, and causes faults there."""

from __future__ import annotations

import json
from typing import Any

from lab import Host
from lab.kubernetes.cluster import PATIENCE
from tests.redating import redated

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
    ]


def problems_on(node: Host, words: str = "doctor") -> list[Finding]:
    return problems_in(output_on(node, words))


def follow(node: Host, finding: Finding) -> None:
    """Run all commands of the remedy on the node, as they are printed."""
    assert finding["commands"], finding
    for command in finding["commands"]:
        node.run(command["line"], timeout=PATIENCE)


def printed(advice: str, part: str) -> str:
    """The one command of a message that contains `part`."""
    (line,) = {each.strip() for each in advice.splitlines() if each[:4].isspace() and part in each}
    return line


def expire(node: Host, *files: str) -> None:
    """Let certificates of the etcd CA end yesterday. `files`: below kubeadm's directory."""
    key = (node.root / PKI / "etcd/ca.key").read_bytes()
    for file in files:
        path = node.root / PKI / file
        path.write_bytes(redated(path.read_bytes(), key, -1))
