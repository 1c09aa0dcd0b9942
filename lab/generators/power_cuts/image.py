"""Builds what the virtual machine boots: Debian's kernel, an initial RAM disk, and its disks."""

from __future__ import annotations

import shutil
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path

from lab.hosts.base import DEBIAN_12, base_folder
from lab.hosts.etcd_binaries import beside
from lab.hosts.keys import make_key
from lab.hosts.packages import apt_options, unpack
from lab.support.forking import ETCDPILOT
from lab.support.paths import ROOT, cache_folder
from lab.support.programs import run

ADDRESS = "10.0.2.15"  # of the guest, in a network that exists only inside of qemu
# An fsync commits the journal of a whole file system. With a disk each, those of etcd do not save
# the state, nor those of the state a backup.
MOUNTS = {"root": "/", "data": "/var/lib/etcd", "site": "/srv/site", "store": "/srv/store"}
MODULES = (
    *("virtio_ring", "virtio", "virtio_pci_modern_dev", "virtio_pci_legacy_dev", "virtio_pci"),
    *("virtio_blk", "failover", "net_failover", "virtio_net"),
)
# Nothing reaches a disk by itself. Otherwise the slow emulation would hide a missing fsync.
INIT = f"""#!/busybox sh
set -e
mkdir -p /dev /proc
/busybox mount -t proc proc /proc
mount -t devtmpfs dev /dev
for module in {" ".join(MODULES)}; do [ ! -e /$module.ko ] || insmod /$module.ko; done
echo 0 > /proc/sys/vm/dirty_writeback_centisecs
echo 50 > /proc/sys/vm/dirty_background_ratio
echo 60 > /proc/sys/vm/dirty_ratio
set -- /dev/vd?
for path in {" ".join(MOUNTS.values())}; do
  mkdir -p /new$path
  mount -t ext4 -o commit=3600,noauto_da_alloc,noatime,noinit_itable $1 /new$path
  shift
done
ip link set eth0 up
ip address add {ADDRESS}/24 dev eth0
exec switch_root /new /sbin/init
"""


def kernel_folder() -> Path:
    """Return the unpacked packages of the kernel and of busybox. Neither is installed."""
    folder = cache_folder() / "kernel"
    if not folder.is_dir():
        options = apt_options(DEBIAN_12.suite)
        kernel = run(["apt-cache", *options, "depends", "linux-image-cloud-amd64"]).split()[2]
        with beside(folder) as unpacked:
            unpack((kernel, "busybox-static"), DEBIAN_12.suite, unpacked)
    return folder


def build(folder: Path, releases: Iterable[Path]) -> None:
    """Write the files of a machine that has the etcdpilot of this working copy, and these etcd."""
    folder.mkdir(parents=True)
    shutil.copy(next(kernel_folder().glob("boot/vmlinuz-*")), folder / "kernel")
    _write_ram_disk(folder / "initrd")
    root = folder / "root"
    run(["cp", "-a", str(base_folder()), str(root)], timeout=600)
    _allow_login(root, folder)
    _add_programs(root, releases)
    shutil.rmtree(root / "var/log/journal", ignore_errors=True)  # journald would sync the disk
    (root / "etc/machine-id").write_text("1" * 32 + "\n")
    for disk in MOUNTS:
        content = ["-d", str(root)] if disk == "root" else []
        run(["mkfs.ext4", "-q", *content, str(folder / f"{disk}.img"), "12G"], timeout=600)
    shutil.rmtree(root)


def _write_ram_disk(path: Path) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        shutil.copy(next(kernel_folder().rglob("bin/busybox")), scratch)
        for module in kernel_folder().rglob("*.ko*"):
            name = module.name.partition(".")[0]
            if name in MODULES:
                shutil.copy(module, Path(scratch, f"{name}.ko"))
        Path(scratch, "init").write_text(INIT)
        Path(scratch, "init").chmod(0o755)
        run(["sh", "-c", 'ls | ./busybox cpio -o -H newc > "$0"', str(path)], cwd=scratch)


def _allow_login(root: Path, folder: Path) -> None:
    """Let root log in with one key, from outside and from the machine itself."""
    ssh, host_key = root / "root/.ssh", root / "etc/ssh/ssh_host_ed25519_key"
    make_key(ssh / "id_ed25519", "root")
    make_key(host_key, "host")
    shutil.copy(ssh / "id_ed25519.pub", ssh / "authorized_keys")
    public = host_key.with_suffix(".pub").read_text()
    (ssh / "known_hosts").write_text(f"{ADDRESS},127.0.0.1 {public}")
    for name in ("id_ed25519", "known_hosts"):
        shutil.copy(ssh / name, folder)


def _add_programs(root: Path, releases: Iterable[Path]) -> None:
    source = ROOT / "src"
    run([sys.executable, "-m", "compileall", "-q", str(source)], timeout=600)
    library = Path(sys.base_prefix, "lib").resolve()
    libraries = {*library.glob("*python3*"), *library.glob("lib*.so*")}  # conda has its own OpenSSL
    python = [Path(sys.executable).resolve(), *libraries]
    for path in (*python, Path(sys.prefix), source, *releases):
        run(["cp", "-a", "--parents", str(path), str(root)], cwd="/", timeout=600)
    interpreter = root / sys.executable[1:]
    interpreter.unlink()
    interpreter.symlink_to(python[0])
    for sqlite in Path("/usr/lib").glob("*/libsqlite3.so.0"):
        shutil.copy(sqlite, root / "usr/lib")
    (root / "usr/bin/etcdpilot").symlink_to(ETCDPILOT)
