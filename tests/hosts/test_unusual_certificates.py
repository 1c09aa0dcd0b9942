"""Certificates that gRPC cannot use work through SSH tunnels, with and without a cluster file."""

from copy import replace

import pytest

from etcdpilot.pki.certificate_parser import read_certificate
from lab.hosts.installations.foreign_layouts import CONF, FORMING, Layout, build, listening, write
from lab.hosts.installations.own_cluster import ETCD, Site
from lab.hosts.perimeter import only_ssh
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.host_option import selecting
from tests.hosts.tutorial_cluster import Tutorial
from tests.support.unusual_certificates import UNUSUAL, Pair

pytestmark = [only_long, pytest.mark.timeout(600)]


def assert_works(site: Site, *where: str) -> None:
    site.run("backup", "save", "--store", str(site.folder / "backups"), *where)
    findings = site.json_output("doctor", *where)["findings"]
    assert not [each for each in findings if each["severity"] in ("error", "critical")]
    assert "rejected connection" not in str(findings)  # those of our own gRPC
    site.run("status", *where)


@pytest.mark.parametrize("kind", UNUSUAL)
def test_such_a_cluster_is_used_adopted_and_restarted(three_hosts, tmp_path, kind):
    files = {x: text.replace(",http://127.0.0.1:2379", "") for x, text in CONF.files.items()}
    site = Tutorial(three_hosts, tmp_path, replace(CONF, files=files), members=1)
    (host,), ca = site.hosts, Pair(kind, "ca")
    own = Pair(kind, "etcd", ca, (host.address, "127.0.0.1", "192.0.2.7"))
    for (certificate, key), pair in ((CONF.authority, ca), (CONF.certificates[0], own)):
        write(host, certificate, pair.certificate, 0o644)
        write(host, key, pair.key, 0o600)
    host.run("systemctl restart etcd")
    with only_ssh(three_hosts):
        assert_works(site, *selecting(site.hosts))
        site.adopt()
        site.follow(["restart"])
        assert_works(site)
    assert "192.0.2.7" in read_certificate(host.read("/etc/etcd/tls/server.crt").encode()).hosts


@pytest.mark.parametrize("address", ["{address}", "0.0.0.0"])
def test_auto_tls_needs_only_the_hosts(three_hosts, tmp_path, address):
    urls = listening("http").replace("http://{address}:2379", f"https://{address}:2379", 1)
    urls = urls.replace("http://{address}:2379", "https://{address}:2379")
    flags = f"--name {{name}} --data-dir /var/lib/etcd --auto-tls {urls} {FORMING} auto"
    layout = Layout("auto-tls", service="Type=notify\nExecStart={program} {flags}\n", flags=flags)
    hosts = three_hosts.hosts[:3]
    build(hosts, layout, ETCD)
    until(lambda: all(each.show("etcd", "ActiveState") == "active" for each in hosts), 90)
    with only_ssh(three_hosts):
        assert_works(Site(three_hosts, tmp_path), *selecting(hosts))
