"""Records a `repair --host` that was killed, and puts that record back on hosts.

The cluster was built from Debian's package, and two of its three members have lost their data.
"""

from __future__ import annotations

import os
import shutil
import signal
import sys
from pathlib import Path

from lab.hosts import Lab
from lab.hosts.installations.own_cluster import ETCD, bring_programs
from lab.support.crash_injection import WITH_CRASH
from tests.hosts.broken_cluster import USUAL, WIPE
from tests.hosts.host_option import selecting
from tests.hosts.tutorial_cluster import Tutorial
from tests.released.program import ANONYMOUS

REPAIR = ("repair", "--yes", "--rebuild")
MOMENTS = {
    # The units are replaced and the old data is renamed, but the new is not in place.
    "adoption": "after:13",
    # All members have their new files and are blocked, but none has swapped its data.
    "rebuild": "after:8",
}
# Without the binaries and the preallocated parts of the WAL.
PACK = (
    "for wal in $(find /var/lib/etcd* -type f -name '*.wal'); do "
    "cp -a --sparse=always $wal /root/wal && mv /root/wal $wal; done; "
    "cd /; tar --sparse --hole-detection=raw --exclude='*.tmp' -cf /root/etcd.tar "
    f"$(ls -d etc/etcd* etc/default/etcd* var/lib/etcd* usr/local/bin/etcd* .{USUAL.unit}* "
    "etc/systemd/system/etcd* etc/systemd/system/*.wants/etcd*)"
)
UNPACK = (
    "systemd-sysusers --inline 'u etcd' && tar -C / -xf /root/etcd.tar && systemctl daemon-reload"
)


def environment_in(folder: Path) -> dict[str, str]:
    """Return the variables for `repair`. It finds etcd on PATH, so no record names that place."""
    return {"XDG_STATE_HOME": str(folder), "PATH": f"{ETCD.directory}:{os.environ['PATH']}"}


def kill_repair(lab: Lab, tree: Path, folder: Path, moment: str) -> None:
    """Run the `repair` of `tree` until this moment, with `folder` as the home of its state."""
    cluster = Tutorial(lab, folder, USUAL)
    cluster.stop(*lab.hosts[1:])
    for host in lab.hosts[1:]:
        host.run(WIPE)
    start = f"{ANONYMOUS}; runpy.run_path({WITH_CRASH[-1]!r}, run_name='__main__')"
    killed = lab.controller(
        [sys.executable, "-c", start, moment, *REPAIR, *selecting(lab.hosts)],
        cwd=folder,
        env=environment_in(folder) | {"PYTHONPATH": str(tree / "src"), "LOGNAME": "operator"},
        check=False,
        timeout=600,
    )
    print(killed.stdout, killed.stderr)
    assert killed.returncode == -signal.SIGKILL
    cluster.expire_locks()


def pack_hosts(lab: Lab, target: Path) -> None:
    for host in lab.hosts:
        assert not host.runs("etcd"), "Choose a moment at which all members are stopped."
        host.run(PACK)
        shutil.copy(host.root / "root/etcd.tar", target / f"{host.name}.tar")


def unpack_hosts(lab: Lab, record: Path) -> None:
    bring_programs(lab.hosts, ETCD)
    for host in lab.hosts:
        host.put(ETCD.directory / "etcd", USUAL.program, 0o755)
        host.put(record / f"{host.name}.tar", "/root/etcd.tar")
        host.run(UNPACK)
