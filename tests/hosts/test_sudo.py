"""An ordinary user who may use `sudo` manages a cluster from a machine with systemd."""

from __future__ import annotations

import shlex
import sys
from pathlib import Path

from lab.hosts import Lab
from lab.hosts.installations.own_cluster import ETCD, ETCDPILOT, bring_programs
from lab.support.extent import only_long

ROOT = Path(__file__).parent.parent.parent
SCHEDULE = """
set -e
mkdir ~/prod
cd ~/prod
etcdpilot="$1"; shift
"$etcdpilot" init "$@" > cluster.yaml
"$etcdpilot" apply --yes
echo y | script -qec "$etcdpilot upkeep install" /dev/null
sudo systemctl start etcdpilot-upkeep-prod.service
"$etcdpilot" status
"$etcdpilot" destroy --yes-i-mean prod
echo y | script -qec "$etcdpilot upkeep install --remove" /dev/null
find ~ -user root
ls /etc/systemd/system
"""
LOCAL = """
mkdir ~/local
cd ~/local
sudo "$1" up --etcd-dir "$2" && exit 1
set -e
"$1" up --etcd-dir "$2"
sudo "$1" status
"$1" destroy --yes-i-mean dev
find ~ -user root
sudo chown -R root .etcdpilot
"$1" status
"""


@only_long
def test_a_user_with_sudo_schedules_backups_and_keeps_all_files(three_hosts: Lab) -> None:
    three_hosts.clean(2)
    host, laptop = three_hosts.hosts
    assert ETCD is not None
    laptop.share(Path(sys.base_prefix), ROOT, Path(sys.prefix), ETCD.directory)
    laptop.run("chmod 711 /root")
    for name in ("id_ed25519", "known_hosts"):
        laptop.put(three_hosts.home / ".ssh" / name, f"/home/admin/.ssh/{name}", 0o600)
    laptop.run("chown -R admin /home/admin")
    bring_programs([host], ETCD)

    def as_admin(script: str, *arguments: object) -> str:
        words = shlex.join(map(str, arguments))
        command = f"sh -c {shlex.quote(script)} - {words} 2>&1"
        return laptop.run(f"runuser -l admin -c {shlex.quote(command)}", check=False).stdout

    said = as_admin(
        SCHEDULE, ETCDPILOT, f"root@{host.address}", "--name", "prod", "--etcd-dir", ETCD.directory
    )
    assert "newest verified backup" in said
    assert "This machine still has etcdpilot-upkeep-prod.timer" in said
    assert "removed /etc/systemd/system/etcdpilot-upkeep-prod.timer" in said
    assert "/home/admin" not in said.rpartition("removed /etc/systemd/system/")[2]
    said = as_admin(LOCAL, ETCDPILOT, ETCD.directory / "etcd")
    assert "Run the same command without sudo." in said
    assert "\n/home/admin" not in said
    assert "sudo chown -R admin .etcdpilot" in said
