"""One test host: what tests can find out about it and do to it. None of this needs SSH."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from lab.hosts import disks, network
from lab.hosts.base import DEBIAN_12, System
from lab.hosts.identity import give_identity
from lab.hosts.machine import Machine
from lab.support import injection
from lab.support.paths import ROOT
from lab.support.programs import LabError, run

UNIT_START_SECONDS = 90  # systemd's default for TimeoutStartSec
_ENVIRONMENT = {
    "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    "HOME": "/root",
    "LANG": "C.UTF-8",
}
_QUIET: dict[str, Any] = {"stdin": subprocess.DEVNULL, "capture_output": True, "text": True}


class Host:
    """A host that runs systemd. It has an IPv4 `address` and an IPv6 `address6`.

    These users can log in with the lab's key: root, admin (sudo without a password) and clerk (sudo
    asks for a password)."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self.name = machine.node.name
        self.address = machine.node.address
        self.address6 = machine.node.address6
        self._injections: list[injection.Injection] = []

    def __repr__(self) -> str:
        return f"Host({self.name}, {self.address}, {'on' if self.on else 'off'})"

    # Find out about the host

    @property
    def on(self) -> bool:
        return self._machine.on

    @property
    def root(self) -> Path:
        """The file system of the running host, with /run and /tmp, as a path on this machine.

        Do not use it for paths that contain absolute symbolic links, because these would lead to
        files of this machine. Use `run` for them."""
        return Path(f"/proc/{self._leader()}/root")

    def run(
        self, script: str, *, check: bool = True, timeout: float = 60
    ) -> subprocess.CompletedProcess[str]:
        """Run `script` on the host with sh as root, without SSH. For what a test checks or
        breaks."""
        argv = self.shell_argv(["/bin/sh", "-c", script])
        done = subprocess.run(argv, env=_ENVIRONMENT, timeout=timeout, check=False, **_QUIET)
        if check and done.returncode != 0:
            raise LabError(
                f"{self.name}: `{script}` failed with exit code {done.returncode}: {done.stderr.strip()}"
            )
        return done

    def shell_argv(self, command: Sequence[str]) -> list[str]:
        """The command line that runs a command on the host as root. An empty command means a
        shell."""
        leader = self._leader()
        return [
            "nsenter",
            f"--target={leader}",
            "--all",
            "--root",
            f"--wd=/proc/{leader}/root",
            *(command or ["/bin/sh"]),
        ]

    def output_of(self, script: str) -> str:
        """The output of a script without the last newline. Raises LabError if the script fails."""
        return self.run(script).stdout.rstrip("\n")

    def show(self, unit: str, name: str) -> str:
        """One property of a systemd unit."""
        return self.output_of(f"systemctl show --value --property={name} {unit}")

    @property
    def installed(self) -> bool:
        """Whether the host is in use. The others have no files, and cannot boot."""
        return self._machine.installed

    def write_offline(self, path: str, text: str) -> None:
        """Write a file of the host, which may be on or off."""
        (self._machine.mount / path.lstrip("/")).write_text(text, encoding="utf-8")

    def read(self, path: str) -> str:
        return self.output_of(f"cat '{path}'")

    def journal(self, unit: str) -> str:
        """The log of a unit since the host was last cleaned, without time stamps."""
        return self.output_of(f"journalctl --no-pager --output=cat --unit={unit}")

    def put(self, source: Path, path: str, mode: int = 0o644) -> None:
        """Copy a file of this machine to the running host. Replaces an existing file."""
        target = self.root / path.removeprefix("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        beside = target.with_name(f".{target.name}.new")
        shutil.copyfile(source, beside)
        beside.chmod(mode)
        beside.rename(target)

    def share(self, *paths: Path) -> None:
        """Make directories of this machine visible in the running host, at the same paths."""
        names = dict.fromkeys(str(path) for path in paths)
        run(
            [sys.executable, "-m", "lab.hosts.sharing", str(self._leader()), *names],
            cwd=ROOT,
        )

    def files(self, below: str, pattern: str) -> dict[int, str]:
        """The files below a directory that match `pattern`, by their inode numbers, which they keep
        when they are renamed. The host may be on or off."""
        top = self._machine.mount / below
        return {
            path.stat().st_ino: str(path.relative_to(self._machine.mount))
            for path in top.rglob(pattern)
        }

    def runs(self, command: str) -> bool:
        """Whether a process with this name runs on the host. False if the host is off."""
        return any(_command_of(pid) == command for pid in self._machine.processes())

    def pids(self, command: str) -> list[int]:
        """The processes with this name on the host or in its containers, with their PIDs on this
        machine."""
        leader = self._leader()
        space = Path(f"/proc/{leader}/ns/pid").readlink()
        found = [pid for pid in self._machine.processes() if _command_of(pid) == command]
        for comm in Path("/proc").glob("[0-9]*/comm"):
            with suppress(OSError):
                if (
                    comm.read_text(encoding="utf-8").strip() == command
                    and (comm.parent / "ns/pid").readlink() == space
                ):
                    found.append(int(comm.parent.name))
        return sorted(set(found))

    # Power

    def power_on(self, within: float = 90) -> None:
        """Boot the host with its present files. Returns when it has booted and sshd answers."""
        self._machine.power_on()
        self.wait_until_up(within)

    def power_cut(self) -> None:
        """Kill all processes of the host at once with SIGKILL.

        All its files stay as they are, even without fsync, because this machine keeps running. So
        this does not show what a real power cut does to data that is not synced."""
        self.stop_injecting()
        self._machine.power_cut()

    def power_off(self, within: float = 90) -> None:
        """Shut the host down normally."""
        self.stop_injecting()
        os.kill(self._leader(), signal.SIGRTMIN + 4)  # to systemd: start poweroff.target
        self._machine.wait_until_off(within)

    def reboot(self, within: float = 90) -> None:
        """Reboot the host normally. Returns when it has booted and sshd answers."""
        self.power_off(within)
        self.power_on(within)

    def start_booting(self) -> None:
        """Like `power_on`, but do not wait."""
        self._machine.power_on()

    def wait_until_up(self, within: float = 90) -> None:
        """Wait until sshd sends its banner and systemd has finished booting."""
        deadline = time.monotonic() + within
        while not self._answers_ssh():
            self._machine.check_booting()
            if time.monotonic() > deadline:
                raise LabError(
                    f"{self.name} did not answer on SSH within {within:.0f} s: {self._machine.console()}"
                )
            time.sleep(0.01)
        # Without a quorum etcd never gets ready, so the boot lasts until systemd gives up on it.
        seconds = within + UNIT_START_SECONDS
        self.run("systemctl is-system-running --wait", check=False, timeout=seconds)

    def delete_files(self) -> None:
        """Turn the host off and delete its files. It is not in use until `reset_files` or
        `load_files`."""
        self.power_cut()
        self._machine.remove()

    def reset_files(self, system: System = DEBIAN_12) -> None:
        """Replace the files of the host with those of the base image. The host is off
        afterwards."""
        self.delete_files()
        self._machine.install(system)
        self.replug()
        record = self._machine.record
        give_identity(
            self._machine.mount, self._machine.node, record.prefix, record.folder / "keys"
        )

    def freeze(self, place: Path) -> None:
        """Move the files of the host to `place`, a new directory on this machine. The host is off
        and empty afterwards."""
        self.power_cut()
        self._machine.freeze(place)

    def load_files(self, place: Path, *, small: tuple[str, int] | None = None) -> None:
        """Give the host the files that `freeze` has stored in `place`. The host is off afterwards.

        `small`: the path and the size in MB of an additional, empty disk."""
        self.delete_files()
        self._machine.load_files(place)
        self.replug()
        if small is not None:
            disks.add_disk(self._machine.folder, *small)

    def restore(self, place: Path, paths: Sequence[str], unit: str) -> None:
        """Restore only these paths from what `freeze` has stored in `place`, without a reboot.

        `unit` is killed before, and started again if it is enabled in the restored files."""
        self.stop_injecting()
        self.run(
            f"systemctl kill -s KILL {unit}; systemctl stop {unit}; systemctl reset-failed {unit}",
            check=False,
        )
        self._machine.restore(place, paths)
        self.run(
            f"systemctl daemon-reload; systemctl is-enabled -q {unit} && systemctl start --no-block {unit}; true"
        )

    @property
    def has_disks(self) -> bool:
        """Whether the host has an additional disk, see `disk`."""
        return bool(disks.disks(self._machine.folder))

    # Faults

    def kill(self, command: str, sent: signal.Signals = signal.SIGKILL) -> int:
        """Send a signal to all processes with this name. Returns their number."""
        pids = self.pids(command)
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, sent)
        return len(pids)

    def drop_ssh(self) -> int:
        """End all SSH connections to the host. sshd still accepts new ones.

        Returns the number of processes that were killed."""
        sessions = [
            pid
            for pid in self.pids("sshd")
            if b"[listener]" not in Path(f"/proc/{pid}/cmdline").read_bytes()
        ]
        for pid in sessions:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        return len(sessions)

    def unplug(self) -> None:
        """Disconnect the network cable. The host notices this: its interface loses the carrier. To
        drop packets without that, use `Lab.isolate`."""
        network.set_link(self._machine.record.prefix, self._machine.node, "down")

    def replug(self) -> None:
        network.set_link(self._machine.record.prefix, self._machine.node, "up")

    def disk(self, path: str, megabytes: int) -> None:
        """Reboot the host with an additional, empty ext4 disk at `path`. The disk stays until the
        host is cleaned."""
        self.power_off()
        disks.add_disk(self._machine.folder, path, megabytes)
        self.power_on()

    def fill_disk(self, path: str) -> None:
        """Write to `<path>/.filler` until the file system of `path` is full."""
        filler = f"'{path}/.filler'"
        self.run(
            f"dd if=/dev/zero of={filler} bs=1M; dd if=/dev/zero bs=512 >>{filler}; sync",
            check=False,
        )

    def delete_filler(self, path: str) -> None:
        """Delete the file that `fill_disk` has written."""
        self.run(f"rm -f '{path}/.filler'")

    def slow_disk(self, command: str, milliseconds: int) -> None:
        """Delay every fdatasync and fsync of the processes with this name.

        This lasts until `stop_injecting`, or until they end. A restarted process is not slow."""
        self.inject(command, f"fdatasync,fsync:delay_enter={milliseconds * 1000}")

    def failing_disk(self, command: str, error: str = "EIO") -> None:
        """Let every fdatasync and fsync of the processes with this name fail with `error`."""
        self.inject(command, f"fdatasync,fsync:error={error}")

    def inject(self, command: str, fault: str) -> None:
        """Cause a fault in all processes with this name. `fault` has the format of strace's option
        `-e inject=`."""
        pids = self.pids(command)
        if not pids:
            raise LabError(f"{self.name}: {command!r} does not run, so {fault} cannot be injected")
        self._injections += [injection.inject(pid, fault) for pid in pids]

    def stop_injecting(self) -> None:
        while self._injections:
            self._injections.pop().stop()

    # SSH

    def listen_ssh_on(self, *ports: int) -> None:
        """Let sshd listen on these ports only. known_hosts has entries for 22 and 2222."""
        lines = "".join(f"Port {port}\\n" for port in ports)
        self.run(
            f"printf '{lines}' > /etc/ssh/sshd_config.d/port.conf && systemctl restart ssh.service"
        )

    def _answers_ssh(self) -> bool:
        with network.inside(network.CONTROLLER.namespace(self._machine.record.prefix)):
            return network.sends_banner(self.address)

    def _leader(self) -> int:
        leader = self._machine.leader()
        if leader is None:
            raise LabError(f"{self.name} is off")
        return leader


def _command_of(pid: int) -> str:
    with suppress(OSError):
        return Path(f"/proc/{pid}/comm").read_text(encoding="utf-8").strip()
    return ""
