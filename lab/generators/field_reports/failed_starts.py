"""A member does not start. The user runs `doctor` on its machine."""

from __future__ import annotations

import shutil
import socket

from lab.generators.field_reports.cluster import PROOF, Cluster, release, run
from lab.generators.field_reports.machine import machine_of
from lab.generators.field_reports.situation import Asking, Cause, reported


@reported(
    "https://github.com/etcd-io/etcd/issues/11410",
    Cause(("DATA-001",), r"lost its data|data directory.{0,80}(empty|missing|gone)"),
)
async def data_directory_lost(cluster: Cluster) -> Asking:
    """A member comes back from a reboot with an empty data directory and its old options."""
    *_, last = await cluster.running()
    last.kill()
    shutil.rmtree(last.data)
    await last.fails_to_start("has already been bootstrapped")
    return machine_of(last, cluster)


@reported(
    "https://github.com/etcd-io/etcd/issues/11488",
    Cause(words=r"crc mismatch|(WAL|log)\b.{0,60}(damaged|corrupt)|(damaged|corrupt).{0,20}WAL"),
)
async def wal_damaged(cluster: Cluster) -> Asking:
    """After a hard reboot, a record in the WAL of one member has a wrong checksum."""
    *_, last = await cluster.running()
    last.kill()
    with next(last.data.glob("member/wal/*.wal")).open("r+b") as wal:
        wal.seek(wal.read(65536).index(PROOF.encode()))
        wal.write(bytes(len(PROOF)))
    await last.fails_to_start("crc mismatch")
    return machine_of(last, cluster)


@reported(
    "https://github.com/rancher/rke2/issues/6466",
    Cause(words=r"permission denied|(belongs? to|owned by) root"),
)
async def data_belongs_to_root(cluster: Cluster) -> Asking:
    """After a restore by root, the user of the service cannot open the database."""
    (only,) = await cluster.running(1)
    machine = machine_of(only, cluster)
    await only.stop()
    cluster.folder.chmod(0o755)
    only.user = "nobody"
    only.etcd = shutil.copy(only.etcd, cluster.folder / "etcd")
    for path in (only.data, *only.data.rglob("*")):
        shutil.chown(path, "root" if path.name == "db" else only.user)
    await only.fails_to_start("permission denied")
    return machine


@reported(
    "https://github.com/Azure/acs-engine/issues/382",
    Cause(("DATA-012",), r"no space left|(disk|file system).{0,60}full"),
)
async def disk_full(cluster: Cluster) -> Asking:
    """Logs of other programs fill the disk, and the only member ends at a write."""
    (only,) = cluster.configure(1)
    machine = machine_of(only, cluster, disk="160m")
    await cluster.start()
    fill = ("dd", "if=/dev/zero", f"of={only.data.parent}/containers.log", "bs=1M", "count=160")
    await run([*machine.enter, *fill], cluster.folder)
    await cluster.is_refused("deadline exceeded", "put", "key", "x" * 100_000)
    await only.ends_with("no space left on device")
    return machine


@reported(
    "https://github.com/etcd-io/etcd/issues/5688",
    Cause(
        words=r"already in use|port.{0,60}(in use|taken)|another (program|process) (listens|has)"
    ),
)
async def port_in_use(cluster: Cluster) -> Asking:
    """Another process listens on the peer port."""
    (only,) = await cluster.running(1)
    await only.stop()
    cluster.cleanup.enter_context(socket.create_server((only.address, cluster.ports[1])))
    await only.fails_to_start("address already in use")
    return machine_of(only, cluster)


@reported("https://github.com/canonical/microk8s/issues/5209", Cause(words=r"enable-v2"))
async def flag_removed_by_upgrade(cluster: Cluster) -> Asking:
    """A package update brings etcd 3.6, but the service still has a flag that only 3.5 knows."""
    (only,) = cluster.configure(1)
    only.etcd, only.options["enable-v2"] = release((3, 5)).etcd, "true"
    await cluster.start()
    await only.stop()
    only.etcd = release((3, 6)).etcd
    await only.fails_to_start("flag provided but not defined")
    return machine_of(only, cluster)
