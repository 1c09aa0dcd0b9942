"""Every kind of bootstrap with every minor release of etcd, on hosts. Then all hosts boot again,
and the cluster must start without the services that its first start needed.

The table in docs/deploy/discovery.md shows the results. Usually, three combinations run. With
ETCDPILOT_LONG=1, all of them run."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from _pytest.mark import ParameterSet

from etcdpilot.libs.identifiers import as_hex, member_id
from lab.hosts import Lab
from lab.hosts.installations.own_cluster import Site
from lab.hosts.names import Address
from lab.support.extent import LONG
from lab.support.waits import until
from tests.hosts import bootstrapping as ways
from tests.hosts.bootstrapping import DOMAIN, LINES

USUAL = {
    ("own service, https", "3.5.30"),
    ("DNS, http", "3.4.23"),
}
LISTED = re.compile("the members are listed|registers the members and lists them")
OWN_TRUST = "are only on this machine"


@dataclass
class BootstrapCase:
    """How the members find each other. `bootstrap`: the value in the cluster file. `environment`:
    further variables for `apply`. `said`: what `apply` prints if etcdpilot finds the members,
    because this release of etcd cannot do it; otherwise empty."""

    bootstrap: str
    scheme: str = "https"
    environment: dict[str, str] = field(default_factory=dict)
    said: str = ""


@contextmanager
def meeting(way: str, site: Site, version: str) -> Iterator[BootstrapCase]:
    """Start the services that this kind of bootstrap needs. They are stopped at the end of the
    block."""
    folder = site.folder.parent
    line = tuple(int(part) for part in version.split(".")[:2])
    helped = "does not support this discovery" if line < (3, 6) else ""
    match way:
        case "own service, http":
            with ways.our_service(site) as url:
                yield BootstrapCase(f"{{discovery: {{url: '{url}'}}}}")
        case "own service, https":
            ways.make_keys(folder)
            ways.trust_ca_on_hosts(site, folder)
            files = ("--tls-cert", str(folder / "cert.pem"), "--tls-key", str(folder / "key.pem"))
            with ways.our_service(site, *files, scheme="https") as url:
                yield BootstrapCase(f"{{discovery: {{url: '{url}', cacert: {folder}/ca.pem}}}}")
        case "etcd with the v2 API":
            with ways.keeper(site, "3.5.30" if line == (3, 5) else "3.4.23", "--enable-v2") as url:
                yield BootstrapCase(f"{{discovery: {{url: '{url}/v2/keys/discovery'}}}}")
        case "Debian's service":
            with ways.debian_discovery(site) as url:
                yield BootstrapCase(f"{{discovery: {{url: '{url}'}}}}")
        case "endpoints":
            with ways.keeper(site, "3.7.5") as url:
                yield BootstrapCase(f"{{discovery: {{endpoints: ['{url}']}}}}", said=helped)
        case "endpoints, https":
            ways.make_keys(folder)
            ways.trust_ca_on_hosts(site, folder)
            with ways.keeper(site, "3.7.5", keys=folder) as url:
                trusting = {"SSL_CERT_FILE": str(folder / "ca.pem")}
                yield BootstrapCase(
                    f"{{discovery: {{endpoints: ['{url}']}}}}", environment=trusting, said=helped
                )
        case "endpoints, client certificates":
            ways.make_keys(folder)
            with ways.keeper(site, "3.7.5", keys=folder, clients=True) as url:
                keys = ", ".join(f"{name}: {folder}/{file}.pem" for name, file in FILES)
                yield BootstrapCase(
                    f"{{discovery: {{endpoints: ['{url}'], {keys}}}}}", said=OWN_TRUST
                )
        case "DNS, http" | "DNS, https":
            scheme = way.rpartition(" ")[2]
            site.lab.dns(ways.records(site, scheme))
            broken = scheme == "http" and line == (3, 4)
            yield BootstrapCase(
                f"{{dns: {{domain: {DOMAIN}}}}}",
                scheme,
                said="cannot read SRV records" if broken else "",
            )
            # The SRV records are needed only once, but the names in peer URLs must always resolve.
            site.lab.dns([each for each in ways.records(site, scheme) if isinstance(each, Address)])


FILES = (("cacert", "ca"), ("cert", "cert"), ("key", "key"))
WAYS = (
    "own service, http",
    "own service, https",
    "etcd with the v2 API",
    "Debian's service",
    "endpoints",
    "endpoints, https",
    "endpoints, client certificates",
    "DNS, http",
    "DNS, https",
)


def combinations() -> list[ParameterSet]:
    skip = pytest.mark.skip(reason="runs only with ETCDPILOT_LONG=1")
    return [
        pytest.param(
            way,
            version,
            id=f"{way}-{version}",
            marks=[] if LONG or (way, version) in USUAL else [skip],
        )
        for way in WAYS
        for version in LINES
    ]


@pytest.fixture
def site(three_hosts: Lab, tmp_path: Path) -> Site:
    return Site(three_hosts, tmp_path / "site")


@pytest.mark.parametrize(("way", "version"), combinations())
def test_three_members_form_a_cluster_and_start_again_without_the_bootstrap_service(
    site: Site, way: str, version: str
) -> None:
    with meeting(way, site, version) as found:
        ways.init(site, version, found.bootstrap, found.scheme)
        if "url:" in found.bootstrap and version.startswith("3.7"):
            refused = site.apply(code=2)
            assert "; use endpoints" in refused
            assert site.lab.hosts[0].run("test -e /etc/etcd/etcd.env", check=False).returncode != 0
            return
        said = site.apply(env=found.environment)
        assert bool(LISTED.search(said)) == bool(found.said) and found.said in said, said
        assert site.healthy()
        require_own_members(site)
        assert site.has_nothing_to_do()
    ways.require_restart_without_discovery(site)


def require_own_members(site: Site) -> None:
    """Three voters with the IDs that follow from the token and the peer URLs, and no others."""
    token = json.loads((site.state / "identity.json").read_text())["token"]
    until(site.healthy, 30)  # on a busy machine, a member may answer late
    rows = site.json_output("status")["members"]
    assert [row["state"] for row in rows] == ["voting"] * 3
    assert [row["id"] for row in rows] == [
        as_hex(member_id(row["peer_urls"], token)) for row in rows
    ]
