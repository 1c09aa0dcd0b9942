"""Runs the examples of the help that need hosts, or fixed ports, at the addresses of test hosts."""

import re

import pytest
import yaml

from lab.hosts.installations.own_cluster import ETCD, Site
from lab.hosts.names import Address
from lab.support.etcd_versions import all_versions
from lab.support.extent import only_long
from tests.support.help_examples import run_examples

pytestmark = [only_long, pytest.mark.timeout(1800)]


def run_section(section, site, before=None):
    addresses = {f"10.0.1.1{number}": host.address for number, host in enumerate(site.lab.hosts)}

    def run(words):
        words = [re.sub(r"10\.0\.1\.\d+", lambda found: addresses[found[0]], x) for x in words]
        done = site.run(*words, code=None, timeout=600)
        return done.returncode, done.stdout, done.stderr

    run_examples(section, site.folder, run, before)


def test_the_examples_for_hosts(five_hosts, tmp_path):
    for line in ("3.5", "3.6", "3.7"):
        releases = [each for each in all_versions() if each.version.startswith(f"{line}.")]
        (tmp_path / f"v{line}").symlink_to(releases[-1].directory)

    hosts = enumerate(five_hosts.hosts)
    five_hosts.dns(Address(f"db{number}.example.com", host.address) for number, host in hosts)
    site = Site(five_hosts, tmp_path)

    def limit_backups():
        document = yaml.safe_load(site.file.read_text())
        backup = document.setdefault("backup", {})
        backup.setdefault("store", f"{tmp_path}/backups")
        backup["keep"] = {"daily": 7}
        site.write(yaml.safe_dump(document, sort_keys=False))

    run_section("hosts", site, {"apply": limit_backups})


def test_the_examples_for_hosts_of_others(three_hosts, tmp_path):
    host = three_hosts.hosts[0]
    for program in ETCD.directory.glob("etcd*"):
        host.put(program, f"/usr/bin/{program.name}", 0o755)
    client, peer = (f"http://{host.address}:{port}" for port in (2379, 2380))
    host.write_offline(
        "etc/systemd/system/etcd.service",
        "[Service]\nType=notify\nExecStart=/usr/bin/etcd --name old --data-dir /var/lib/etcd"
        f" --listen-client-urls {client} --advertise-client-urls {client}"
        f" --listen-peer-urls {peer} --initial-advertise-peer-urls {peer}\n",
    )
    host.run("systemctl daemon-reload && systemctl start etcd")
    resource = f'[template]\nsrc = "app.tmpl"\ndest = "{tmp_path}/app.conf"\nkeys = ["/app"]\n'
    for name, text in {"conf.d/app.toml": resource, "templates/app.tmpl": "text"}.items():
        (tmp_path / "confd" / name).parent.mkdir(parents=True)
        (tmp_path / "confd" / name).write_text(text)
    run_section("hosts of others", Site(three_hosts, tmp_path))
    assert (tmp_path / "app.conf").read_text() == "text"
