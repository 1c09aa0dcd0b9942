"""A virtual machine under software emulation, inside the network namespace of a lab."""

from __future__ import annotations

import subprocess
from pathlib import Path

from lab.generators.power_cuts.image import MOUNTS
from lab.hosts.laboratory import Lab
from lab.support.programs import LabError
from lab.support.waits import happens

QEMU = "qemu-system-x86_64"
KERNEL_ARGUMENTS = "console=ttyS0 quiet mitigations=off no_timer_check cryptomgr.notests panic=-1"
PATIENCE = 900


class VirtualMachine:
    """`folder` has the files of `lab.generators.power_cuts.image.build`."""

    def __init__(self, lab: Lab, folder: Path) -> None:
        self._lab = lab
        self._folder = folder
        self._qemu: subprocess.Popen[bytes] | None = None

    def power_on(self) -> None:
        """Boot it, and wait until systemd has started all that is enabled."""
        argv = [QEMU, "-accel", "tcg", "-cpu", "Nehalem,+rdrand", "-m", "2048"]
        argv += ["-nodefaults", "-no-reboot", "-display", "none", "-serial", "file:console"]
        argv += ["-kernel", "kernel", "-initrd", "initrd", "-append", KERNEL_ARGUMENTS]
        argv += ["-netdev", "user,id=lab,restrict=on,hostfwd=tcp:127.0.0.1:22-:22"]
        argv += ["-device", "virtio-net-pci,netdev=lab,romfile="]
        for disk in MOUNTS:
            argv += ["-drive", f"file={disk}.img,format=raw,if=virtio,cache=unsafe"]
        qemu = self._qemu = self._lab.start(argv, cwd=self._folder)
        is_over = happens(lambda: qemu.poll() is not None or self._answers(), PATIENCE)
        if not is_over or qemu.poll() is not None:
            raise LabError(f"the machine did not boot:\n{(self._folder / 'console').read_text()}")
        self.run("timeout 120 systemctl is-system-running --wait || true")

    def power_cut(self) -> None:
        """End it at once. What has reached a disk stays whole, and the page cache is lost."""
        if self._qemu is not None:
            self._qemu.kill()
            self._qemu.wait()

    def last_write(self) -> int:
        """Return the time at which any of its disks was last written."""
        return max((self._folder / f"{disk}.img").stat().st_mtime_ns for disk in MOUNTS)

    def start(self, script: str) -> subprocess.Popen[str]:
        """Start a shell script as root."""
        argv = ["ssh", "-F", "none", "-i", "id_ed25519", "-o", "UserKnownHostsFile=known_hosts"]
        argv += ["-o", "BatchMode=yes", "-o", "ConnectTimeout=20"]
        argv += ["-o", "KexAlgorithms=curve25519-sha256", "root@127.0.0.1", f"set -e\n{script}"]
        return self._lab.start(
            argv, cwd=self._folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )

    def run(self, script: str) -> str:
        """Return the output of a shell script. Raises LabError if it fails."""
        return output_of(self.start(script))

    def _answers(self) -> bool:
        try:
            self.run("true")
        except LabError:
            return False
        return True


def output_of(script: subprocess.Popen[str]) -> str:
    output, _ = script.communicate(timeout=PATIENCE)
    if script.returncode != 0:
        raise LabError(f"exit code {script.returncode}:\n{output}")
    return output
