"""Reads the findings of `doctor --pods`."""

from __future__ import annotations

from lab.hosts.kubernetes.namespaces import Namespace
from lab.support.waits import until

PATIENCE = 180


def findings(namespace: Namespace, name: str) -> dict[str, dict]:
    found = namespace.laptop.json_output("doctor", "--pods", f"{namespace.name}/{name}")
    return {each["rule"]: each for each in found["findings"]}


def finding(namespace: Namespace, name: str, rule: str) -> dict:
    return until(lambda: findings(namespace, name).get(rule), PATIENCE)
