"""Checks the listeners of a cluster on hosts after a rotation of its CAs."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from etcdpilot.model.reports.handshakes import HandshakeOutcome
from lab.hosts.host import Host
from lab.hosts.installations.own_cluster import Site
from lab.hosts.perimeter import as_client
from tests.support.accepted_certificates import CLIENT, PEER, all_outcomes, retired


def listeners(hosts: Sequence[Host]) -> list[tuple[str, str]]:
    """Return the name of the CA and the URL of each listener."""
    ports = ((CLIENT, 2379), (PEER, 2380))
    return [(name, f"https://{host.address}:{port}") for host in hosts for name, port in ports]


def assert_old_ca_refused(site: Site, hosts: Sequence[Host], folder: Path) -> None:
    """Check that each client and peer listener rejects certificates of the old authority, and
    accepts those of the new one."""
    urls = listeners(hosts)
    with as_client(site.lab):
        old = all_outcomes(urls, lambda name: retired(site.state, name), site.state, folder)
        new = all_outcomes(urls, lambda name: site.state / "authorities" / name, site.state, folder)
    assert old == {HandshakeOutcome.CLIENT_OF_ANOTHER_AUTHORITY}
    assert new == {HandshakeOutcome.ACCEPTED}
