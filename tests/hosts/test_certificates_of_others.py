"""Certificates of another authority, on real hosts: they are checked before anything is changed,
and when peers reject a member."""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from lab.hosts import Lab
from lab.hosts.host import Host
from lab.hosts.installations.own_cluster import Site, pid
from lab.support.extent import only_long
from lab.support.waits import until
from tests.support.outside_ca import OutsideCa

pytestmark = pytest.mark.timeout(300)
GIVEN = """tls:
  given:
    server-cert: pki/{name}.crt
    server-key: pki/{name}.key
    client-ca: pki/root.crt
    operator-cert: pki/root.user.crt
    operator-key: pki/root.user.key
"""


@pytest.fixture
def site(lab: Lab, tmp_path: Path) -> Iterator[Site]:
    """A cluster file that names certificates of another CA. They are correct for all three
    members."""
    lab.clean(3)
    site = Site(lab, tmp_path / "site").init()
    head, _, rest = site.file.read_text().partition("tls:\n")
    site.write(head + GIVEN + rest[rest.index("# `host`") :])
    outside = outside_ca(site)
    outside.pair("root.user")
    for number in range(3):
        outside.pair(f"etcd-{number}", hosts_of(site, number))
    yield site


def outside_ca(site: Site) -> OutsideCa:
    """The other authority. It is created once for each site."""
    folder = site.folder / "pki"
    return OutsideCa.load(folder) if folder.exists() else OutsideCa.make(folder)


def hosts_of(site: Site, number: int) -> tuple[str, ...]:
    return (site.lab.hosts[number].address, "127.0.0.1")


def is_untouched(host: Host) -> bool:
    return (
        host.show("etcd", "LoadState") == "not-found"
        and host.output_of("ls /etc/etcd 2>/dev/null || true") == ""
    )


def test_a_cluster_runs_on_certificates_of_others_and_takes_new_ones_without_a_restart(
    site: Site,
) -> None:
    site.apply()
    assert site.healthy() and site.has_nothing_to_do()
    for host in site.lab.hosts:
        # The file also has the certificate of the intermediate CA.
        assert host.read("/etc/etcd/tls/server.crt").count("BEGIN CERTIFICATE") == 2
        assert host.read("/etc/etcd/tls/client-ca.crt").count("BEGIN CERTIFICATE") == 1
        assert host.output_of("stat -c '%a %U' /etc/etcd/tls/*.key") == "600 etcd\n600 etcd"
    before = [pid(host) for host in site.lab.hosts]
    outside_ca(site).pair("etcd-1", hosts_of(site, 1))
    assert "certificates of etcd-1" in site.apply() and site.healthy() and site.has_nothing_to_do()
    assert [pid(host) for host in site.lab.hosts] == before
    assert (
        served(site, 1) == (site.folder / "pki" / "etcd-1.crt").read_text().partition("-----END")[0]
    )


def served(site: Site, number: int) -> str:
    """The first certificate that a member uses now, as PEM without its last line."""
    with site.lab.inside_controller():
        shown = ssl.get_server_certificate((site.lab.hosts[number].address, 2379))
    return shown.partition("-----END")[0]


@only_long
def test_a_certificate_that_misses_its_hosts_address_is_refused_before_anything_is_touched(
    site: Site,
) -> None:
    third = site.lab.hosts[2].address
    outside_ca(site).pair("etcd-2", (*hosts_of(site, 0), *hosts_of(site, 1)))
    said = site.apply(code=3)
    assert (
        f"The server certificate of etcd-2, {site.folder}/pki/etcd-2.crt, does not cover {third}."
        in said
    ), said
    assert (
        f"It is valid for {site.lab.hosts[0].address}" in said and "Nothing was changed" in said
    ), said
    assert f"Have it issued again for {third}" in said, said
    assert all(is_untouched(host) for host in site.lab.hosts)
    outside_ca(site).pair("etcd-2", hosts_of(site, 2))
    assert site.run("plan").returncode == 0


@only_long
def test_a_host_whose_connections_come_from_an_address_that_no_certificate_names_is_told_so(
    site: Site,
) -> None:
    """The certificate is valid, but peers see another address than the advertised one."""
    third = site.lab.hosts[2]
    with dialling_from(other := "10.77.0.213", third):
        said = site.apply(code=3)
        outside_ca(site).pair("etcd-2", (*hosts_of(site, 2), other))
        after = site.run("plan").stdout
    assert (
        f"The connections of etcd-2 to its peers come from {other}, which its certificate does not cover."
        in said
    ), said
    assert f"Have a new certificate issued that also covers {other}" in said and all(
        is_untouched(host) for host in site.lab.hosts
    ), said
    assert other not in after


@contextmanager
def dialling_from(other: str, host: Host) -> Iterator[None]:
    """The host has a second address, and its connections come from that one."""
    wire = host.output_of("ip -o route show 10.77.0.0/24 | sed 's/.* dev \\([^ ]*\\).*/\\1/'")
    host.run(
        f"ip addr add {other}/24 dev {wire} && ip route change 10.77.0.0/24 dev {wire} src {other}"
    )
    try:
        yield
    finally:
        host.run(
            f"ip route change 10.77.0.0/24 dev {wire} src {host.address}; ip addr del {other}/24 dev {wire}"
        )


@only_long
def test_a_certificate_that_was_exchanged_on_the_host_is_named_when_it_keeps_its_member_out(
    site: Site,
) -> None:
    third = site.lab.hosts[2]
    wrong = outside_ca(site).pair("wrong", hosts_of(site, 0))
    third.put(wrong, "/root/wrong.crt", 0o644)
    third.put(wrong.with_suffix(".key"), "/root/wrong.key", 0o644)
    swap = (
        "for x in crt key; do [ -e $t/peer.$x ] && ! cmp -s /root/wrong.$x $t/peer.$x && "
        "cp /root/wrong.$x $t/x && chown etcd: $t/x && mv $t/x $t/peer.$x; done"
    )
    third.run(
        f"( t=/etc/etcd/tls; while [ ! -e /run/enough ]; do {swap}; sleep 0.02; done ) >/dev/null 2>&1 &"
    )
    said = site.apply(code=6)
    assert f"etcd-2: its peer certificate does not cover {third.address}" in said, said
    third.run("touch /run/enough")
    until(lambda: third.output_of("pgrep -f 'root/wrong' | grep -v $$ || true") == "", 10)
    site.apply()
    assert site.healthy()
