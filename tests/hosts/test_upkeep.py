"""`upkeep run` keeps clusters on hosts usable for longer than their certificates are valid."""

from __future__ import annotations

import shlex
import ssl
import sys
import time
from pathlib import Path

import pytest

from lab.hosts import Lab
from lab.hosts.installations.own_cluster import ETCD, ETCDPILOT, Site, bring_programs
from lab.support.extent import only_long
from lab.support.waits import until

ROOT = Path(__file__).parent.parent.parent


def first_end(site: Site) -> float:
    """When the first certificate of a member expires."""
    paths = (host.root / "etc/etcd/tls/server.crt" for host in site.lab.hosts)
    found = (ssl._ssl._test_decode_cert(str(path))["notAfter"] for path in paths)  # type: ignore[attr-defined]
    return min(map(ssl.cert_time_to_seconds, found))


COMMANDS = """
set -e
cd /srv
etcdpilot="$1"; shift
"$etcdpilot" init "$@" > cluster.yaml
"$etcdpilot" apply --yes
sed -i 's|^backup:|&\\n  store: /srv/backups\\n  schedule: daily|' cluster.yaml
"$etcdpilot" upkeep install
systemctl start etcdpilot-upkeep-prod.service
"$etcdpilot" upkeep status
ls /srv/backups/prod
"""


@only_long
def test_a_systemd_timer_on_another_host_maintains_the_cluster(three_hosts: Lab) -> None:
    three_hosts.clean(4)
    *hosts, controller = three_hosts.hosts
    assert ETCD is not None
    controller.share(Path(sys.base_prefix), ROOT, Path(sys.prefix), ETCD.directory)
    for name in ("id_ed25519", "known_hosts"):
        controller.put(three_hosts.home / ".ssh" / name, f"/root/.ssh/{name}", 0o600)
    bring_programs(hosts, ETCD)
    addresses = " ".join(host.address for host in hosts)
    words = f"{addresses} --name prod --etcd-dir {ETCD.directory}"
    script = f"sh -c {shlex.quote(COMMANDS)} - {ETCDPILOT} {words} 2>&1"
    said = controller.run(script, timeout=110).stdout
    assert "✓ log in to the host of etcd-0" in said and " is left." in said
    assert ".db" in said.splitlines()[-1] or ".db" in said.splitlines()[-2], said
    log = controller.journal("etcdpilot-upkeep-prod.service")
    assert "✓ backup" in log and "✓ test-restore" in log


WITH_RECORDER = """
set -e
cd /srv
"$1" up --members 1 --etcd-dir "$2"
echo 'backup: {store: /srv/backups, stream: true}' >> .etcdpilot/dev/cluster.yaml
"$1" upkeep install
"""


@only_long
def test_a_service_records_changes_as_long_as_the_cluster_file_asks_for_it(
    three_hosts: Lab,
) -> None:
    three_hosts.clean(1)
    host, unit = three_hosts.hosts[0], "etcdpilot-stream-dev.service"
    assert ETCD is not None
    host.share(Path(sys.base_prefix), ROOT, Path(sys.prefix), ETCD.directory)
    said = host.output_of(f"sh -c {shlex.quote(WITH_RECORDER)} - {ETCDPILOT} {ETCD.directory} 2>&1")
    assert f"{unit} was started" in said and host.show(unit, "UnitFileState") == "enabled"
    until(lambda: "Recording from the snapshot" in host.journal(unit), 180)
    host.output_of(f"systemctl kill --signal=KILL {unit}")
    until(lambda: "Continuing after revision" in host.journal(unit), 180)
    host.output_of(f"cd /srv; {ETCDPILOT} kv put a recorded")
    host.output_of("sed -i 's/, stream: true//' /srv/.etcdpilot/dev/cluster.yaml")
    assert "the recorder is removed" in host.output_of(f"cd /srv; {ETCDPILOT} upkeep install")
    assert host.show(unit, "ActiveState") == "inactive"
    assert host.output_of(f"cd /srv; {ETCDPILOT} kv get a --at latest --raw").endswith("recorded")


@only_long
@pytest.mark.timeout(3600)
def test_certificates_of_three_minutes_never_expire_although_runs_are_killed(
    three_hosts: Lab, tmp_path: Path
) -> None:
    three_hosts.clean(3)
    site = Site(three_hosts, tmp_path).init()
    site.edit(("ca: 10y", "ca: 10y, leaf: 3m")).apply()
    renewals = 0
    while renewals < 10:
        before = first_end(site)
        if renewals % 2:
            moment = ("after:1", "before:2", "after:2+0.05", "after:3", "before:4")[renewals // 2]
            site.run_and_kill(moment, "upkeep", "run", "--only", "certificates")
            site.expire_locks()
        site.run("upkeep", "run", "--only", "certificates")
        site.run("kv", "put", "renewal", str(renewals))
        renewals += first_end(site) > before
        assert first_end(site) > time.time()
        time.sleep(25)  # a certificate is due after 20 s, and ten rounds outlast the first
    assert site.healthy()
