"""A cluster whose certificates come from the CA of a company."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.support.etcd_versions import Etcd, usual_lines
from lab.support.extent import LONG
from lab.support.local.changing import Cluster, reserve_port_pairs
from tests.support.outside_ca import OutsideCa

LINES = usual_lines()
long_run = pytest.mark.skipif(not LONG, reason="only with ETCDPILOT_LONG=1")
NAMES = ("a", "b", "c")
LOOPBACK = ("127.0.0.1", "localhost")
GIVEN = """  given:
    server-cert: pki/{name}.crt
    server-key: pki/{name}.key
    client-ca: pki/CA
    operator-cert: pki/user.crt
    operator-key: pki/user.key
"""


class Corporate(Cluster):
    """A cluster file next to the folder `pki` with certificates of another CA."""

    name = "corp"

    @property
    def state(self) -> Path:
        return self.path / ".etcdpilot" / "corp"

    @property
    def file(self) -> Path:
        return self.path / "cluster.yaml"

    def write(self, etcd: Etcd, tls: str, *names: str) -> OutsideCa:
        if not self.file.exists():
            self.ports = reserve_port_pairs()
        lines = [
            f"  - {{name: {name}, client-port: {client}, peer-port: {peer}}}"
            for name, (client, peer) in zip(names or NAMES, self.ports, strict=False)
        ]
        source = f"etcd: {{version: {etcd.version}, source: {{directory: {etcd.directory}}}}}"
        self.file.write_text(
            "\n".join(
                [
                    "name: corp",
                    source,
                    "hosts: {kind: local}",
                    "tls:",
                    tls.rstrip("\n"),
                    "members:",
                    *lines,
                ]
            )
            + "\n"
        )
        return (
            OutsideCa.make(self.path / "pki")
            if not (self.path / "pki").exists()
            else OutsideCa.load(self.path / "pki")
        )

    def is_healthy(self) -> bool:
        return self.check_health(code=None).code == 0

    def has_nothing_to_do(self) -> bool:
        return self.run("plan").out.endswith("Nothing to do: corp matches its cluster file.\n")

    def tls(self, member: str, name: str) -> Path:
        return self.path / "members" / member / "tls" / name


@pytest.fixture
def newest() -> Etcd:
    if not LINES:
        pytest.skip("no etcd on this machine: run lab/bin/binaries")
    return LINES[-1]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Corporate]:
    here = Corporate.at(tmp_path)
    yield here
    here.destroy()


def begun(cluster: Corporate, etcd: Etcd, trusted: str) -> OutsideCa:
    outside = cluster.write(etcd, GIVEN.replace("CA", trusted))
    for name in NAMES:
        outside.pair(name, LOOPBACK)
    outside.pair("user")
    cluster.run("apply", "--yes")
    return outside
