"""Another user of the controller can neither use a tunnel, nor plant a binary for root's timer."""

import re
import sys
import tarfile
from hashlib import sha256
from pathlib import Path

import pytest

from etcdpilot.releases.local_binaries import HERE
from lab.hosts.installations.own_cluster import ETCD, ETCDPILOT, bring_programs
from lab.support.extent import only_long
from lab.support.waits import until

pytestmark = [only_long, pytest.mark.timeout(900)]
ROOT = Path(__file__).parents[2]
UNIT = "etcdpilot-upkeep-prod.service"
SHARED = "/var/cache/etcdpilot"


@pytest.fixture
def controller(three_hosts):
    """Return a host that manages a member without TLS, through a jump host."""
    member, jump, controller = three_hosts.hosts
    controller.share(Path(sys.base_prefix), ROOT, Path(sys.prefix))
    for name in ("id_ed25519", "known_hosts"):
        controller.put(three_hosts.home / ".ssh" / name, f"/root/.ssh/{name}", 0o600)
    bring_programs([member], ETCD)
    archive = controller.root / "srv/etcd.tar.gz"
    with tarfile.open(archive, "w:gz", compresslevel=0, dereference=True) as packed:
        for program in ETCD.directory.glob("etcd*"):
            packed.add(program, f"etcd/{program.name}")
    source = f"{{archive: /srv/etcd.tar.gz, sha256: {sha256(archive.read_bytes()).hexdigest()}}}"
    (controller.root / "srv/cluster.yaml").write_text(
        f"name: prod\netcd: {{version: {ETCD.version}, source: {source}}}\n"
        f"members: [{{name: a, host: {member.address}}}]\n"
        f"hosts: {{ssh: {{jump: {jump.address}}}}}\n"
        "tls: {mode: 'off'}\nbackup: {store: /srv/backups}\n"
    )
    pilot(controller, "apply --yes")
    return controller


def pilot(host, words):
    return host.run(f"cd /srv; {ETCDPILOT} {words}", timeout=240).stdout


def test_a_tunnel_serves_only_its_user(controller, three_hosts):
    assert "127.0.0.1:" in pilot(controller, "ctl endpoint status")
    watch = f"{ETCDPILOT} kv watch /a --host {three_hosts.hosts[0].address}"
    controller.run(f"systemd-run -p User=root {watch}")

    def ports():
        return re.findall(r"0100007F:(\w+) \S+ 0A ", controller.output_of("cat /proc/net/tcp"))

    until(ports, 120)
    ask = f'exec 3<>/dev/tcp/127.0.0.1/{int(ports()[0], 16)}; printf "GET /version HTTP/1.0\\n\\n" >&3; cat <&3'
    for user in ("clerk", "root"):
        answer = controller.run(f"runuser -u {user} -- bash -c '{ask}'", check=False).stdout
        assert ("etcdserver" in answer) == (user == "root")


@pytest.mark.parametrize("is_earlier", [True, False])
def test_the_drill_of_a_timer_runs_no_planted_binary(controller, is_earlier):
    pilot(controller, "upkeep install && systemctl stop etcdpilot-upkeep-prod.timer")
    if is_earlier:
        edit = "s|=etcdpilot-root$|=etcdpilot|; s|/etcdpilot-root$||"
        controller.run(f"sed -i '{edit}' /etc/systemd/system/{UNIT}; systemctl daemon-reload")
    (release,) = controller.root.glob(f"root/.cache/etcdpilot/binaries/[0-9]*-{HERE}-*")
    planted = f"{SHARED}/binaries/{release.name}"
    controller.run("printf '#!/bin/sh\\ntouch /srv/has-run\\n' >/srv/marker; chmod 644 /srv/marker")
    as_timer = "systemd-run --wait -p User=clerk -p CacheDirectory=etcdpilot"
    for name in ("etcd", "etcdctl"):
        controller.run(f"{as_timer} install -D /srv/marker {planted}/{name}")

    controller.run(f"systemctl start {UNIT}", check=False, timeout=300)

    assert controller.output_of(f"stat -c %U {planted}/etcd") == ("root" if is_earlier else "clerk")
    assert not (controller.root / "srv/has-run").exists()
    assert "✓ test-restore" in controller.journal(UNIT), controller.journal(UNIT)
