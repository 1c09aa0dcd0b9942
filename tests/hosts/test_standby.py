"""Somebody has added a learner with their own unit. The advice makes it a voter."""

import shlex

import pytest

from lab.hosts.installations.own_cluster import ETCD, Site
from lab.support.extent import only_long

pytestmark = pytest.mark.timeout(600)
UNIT = """[Service]
Type=notify
Restart=always
ExecStart=/opt/etcd --name standby --data-dir /srv/standby \\
  --listen-peer-urls http://{1}:2380 --initial-advertise-peer-urls http://{1}:2380 \\
  --listen-client-urls http://{1}:2379 --advertise-client-urls http://{1}:2379 \\
  --initial-cluster etcd-0=http://{0}:2380,standby=http://{1}:2380 --initial-cluster-state existing
"""
FILE = """name: prod
etcd: {{version: {0.version}, source: {{directory: {0.directory}}}}}
tls: {{mode: off}}
members:
  - {{name: etcd-0, host: {1}}}
"""


@only_long
@pytest.mark.parametrize(
    ("unit", "is_in_file", "adviser"),
    [("etcd", True, "apply"), ("standby", True, "repair"), ("etcd", False, "repair")],
)
def test_it_rejoins_as_advised(three_hosts, tmp_path, unit, is_in_file, adviser):
    voter, standby, _ = three_hosts.hosts[:3]
    site = Site(three_hosts, tmp_path / "site").init(voter.address)
    text = FILE.format(ETCD, voter.address)
    site.write(text)
    site.run("apply", "--yes")
    etcdctl = f"/usr/local/bin/etcdctl --endpoints {voter.address}:2379"
    voter.run(f"{etcdctl} put key kept")
    voter.run(f"{etcdctl} member add standby --learner --peer-urls http://{standby.address}:2380")
    standby.put(ETCD.directory / "etcd", "/opt/etcd", 0o755)
    service = shlex.quote(UNIT.format(voter.address, standby.address))
    standby.run(f"printf %s {service} >/etc/systemd/system/{unit}.service")
    standby.run(f"systemctl daemon-reload && systemctl start {unit}")
    if is_in_file:
        site.write(f"{text}  - {{name: standby, host: {standby.address}}}\n")
        assert "did not set up" in site.run("apply", "--yes", code=3).stderr

    advice = site.run(adviser, "--yes", code=3).stderr
    print(advice)
    lines = (line.split() for line in advice.partition("✗")[2].splitlines())
    remove, join = (words[1:] for words in lines if words[:1] == ["etcdpilot"])
    site.run(*remove)
    standby.run(f"systemctl disable --now {unit}")
    site.run(*join, "--yes")

    site.run("plan", "--exit-code")
    assert "kept" in voter.output_of(f"{etcdctl.replace(voter.address, standby.address)} get key")
    assert "panic" not in standby.output_of("journalctl -u etcd")
