"""A Patroni that uses the cluster."""

from __future__ import annotations

from etcdpilot.model.spec.consumers import ConsumerSpec, Program
from etcdpilot.model.spec.logins import HostKeys, Ssh

PATRONI = ConsumerSpec(
    "db",
    Program.PATRONI,
    "",
    Ssh("", 22, "", HostKeys.STRICT, ""),
    "patroni",
    "/p.yml",
    "",
    "",
    check="true",
)
