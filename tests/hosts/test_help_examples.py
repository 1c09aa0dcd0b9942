"""Runs the examples of the help that need hosts, or fixed ports, at the addresses of test hosts."""

import re

import pytest

from tests.etcd_versions import all_versions
from tests.extent import only_long
from tests.help_examples import run_examples
from tests.hosts.site import ETCD, Site

pytestmark = [only_long, pytest.mark.timeout(1800)]
SECOND_ADDRESSES = {"10.0.1.20": "10.77.0.201", "10.0.1.21": "10.77.0.202"}


def run_section(section, site, before=None):
    addresses = {f"10.0.1.1{number}": host.address for number, host in enumerate(site.lab.hosts)}
    addresses |= SECOND_ADDRESSES

    def run(words):
        words = [re.sub(r"10\.0\.1\.\d+", lambda found: addresses[found[0]], x) for x in words]
        done = site.run(*words, code=None, timeout=600)
        return done.returncode, done.stdout, done.stderr

    run_examples(section, site.folder, run, before)


def test_the_examples_for_hosts(five_hosts, tmp_path):
    for line in ("3.5", "3.6", "3.7"):
        releases = [each for each in all_versions() if each.version.startswith(f"{line}.")]
        (tmp_path / f"v{line}").symlink_to(releases[-1].directory)

    def add_addresses():
        for host, address in zip(five_hosts.hosts, SECOND_ADDRESSES.values(), strict=False):
            host.run(f"ip addr add {address}/24 dev eth0")
            key = host.read("/etc/ssh/ssh_host_ed25519_key.pub")
            with (five_hosts.home / ".ssh/known_hosts").open("a") as known:
                known.write(f"{address} {key}")

    before = {"member update etcd-0 10.0.1.20": add_addresses}
    run_section("hosts", Site(five_hosts, tmp_path), before)


def test_the_examples_for_hosts_of_others(three_hosts, tmp_path):
    host = three_hosts.hosts[0]
    for program in ETCD.directory.glob("etcd*"):
        host.put(program, f"/usr/bin/{program.name}", 0o755)
    client, peer = (f"http://{host.address}:{port}" for port in (2379, 2380))
    host.write_offline(
        "/etc/systemd/system/etcd.service",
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
