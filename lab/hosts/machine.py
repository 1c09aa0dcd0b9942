"""What a test host consists of on this machine: an overlay file system above the base image, a
control group, and a process of systemd-nspawn.

Whether the host runs, and which processes it has, is always read from its control group. So another
process, such as `lab/bin/sh`, can use the same host.
"""

from __future__ import annotations

import ctypes
import errno
import os
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from lab.hosts import cgroups
from lab.hosts.base import DEBIAN_12, System, base_folder
from lab.hosts.disks import disks, remove_disks
from lab.hosts.ledger import Run
from lab.hosts.network import Node
from lab.support.go_settings import go_settings, kubernetes_settings
from lab.support.programs import LabError, run, succeeds

# Here, etcdpilot stores the programs of etcd on a host, with a directory for each version.
LIBRARY = "usr/local/libexec/etcdpilot"

# With "no", fsync on a host returns at once. Tests set it, and benchmarks must not.
SYNC_VARIABLE = "ETCDPILOT_LAB_SYNC"

# A node of Kubernetes has real directories here, because containers need overlay mounts.
_NODE_DIRECTORIES = ("containerd", "kubelet")

# Enters the control groups of the host, then becomes systemd-nspawn.
_ENTER_AND_EXEC = 'while [ "$1" != -- ]; do echo $$ > "$1" || exit 1; shift; done; shift; exec "$@"'


@dataclass(slots=True)
class Machine:
    """Starts, stops and resets one host. Tests use `Host` instead."""

    record: Run
    node: Node
    _supervisor: subprocess.Popen[bytes] | None = None

    @property
    def group(self) -> str:
        return self.node.namespace(self.record.prefix)

    @property
    def folder(self) -> Path:
        return self.record.folder / self.node.name

    @property
    def mount(self) -> Path:
        """The root directory of the host on this machine. It can be used even if the host is
        off."""
        return self.folder / "root"

    @property
    def on(self) -> bool:
        return self.leader() is not None

    def leader(self) -> int | None:
        """The host's systemd (its PID 1), with its PID on this machine. None if the host is off."""
        return next((pid for pid in cgroups.processes(self.group) if _own_number(pid) == "1"), None)

    def processes(self) -> set[int]:
        """All processes of the host, with their PIDs on this machine."""
        return cgroups.processes(self.group)

    @property
    def installed(self) -> bool:
        return self.mount.is_dir()

    def remove(self) -> None:
        """Delete all files of the host and its additional disks. It must be off."""
        if self.installed:
            succeeds(["umount", "--lazy", str(self.mount)])
        remove_disks(self.folder)
        _discard(self.folder)

    def install(self, system: System = DEBIAN_12) -> None:
        """Mount the root directory of the host, with the base image as the lower layer."""
        for name in ("upper", "work", "root"):
            (self.folder / name).mkdir(parents=True, exist_ok=True)
        for name in _NODE_DIRECTORIES if self.record.node_image else ():
            (self.folder / name).mkdir(exist_ok=True)
        image = self.record.node_image or base_folder(system)
        layers = f"lowerdir={image},upperdir={self.folder}/upper,workdir={self.folder}/work"
        options = f"{layers},volatile" if os.environ.get(SYNC_VARIABLE) == "no" else layers
        run(["mount", "-t", "overlay", "overlay", "-o", options, str(self.mount)])

    def freeze(self, place: Path) -> None:
        """Move all files that differ from the base image to `place`, then call `remove`. The host
        must be off."""
        succeeds(["umount", "--lazy", str(self.mount)])
        place.mkdir(parents=True)
        (self.folder / "upper").rename(place / "upper")
        if (place / "upper" / LIBRARY).is_dir():
            (place / "upper" / LIBRARY).rename(place / "library")
        self.remove()

    def load_files(self, place: Path) -> None:
        """Mount the base image with the files that `freeze` has stored in `place`.

        The programs of etcd are linked instead of copied, because they are never overwritten."""
        self.folder.mkdir(parents=True)
        run(["cp", "-a", "--sparse=auto", str(place / "upper"), str(self.folder / "upper")])
        if (place / "library").is_dir():
            run(["cp", "-al", str(place / "library"), str(self.folder / "upper" / LIBRARY)])
        self.install()

    def restore(self, place: Path, paths: Sequence[str]) -> None:
        """Restore only these paths from what `freeze` has stored in `place`. They may be patterns.
        The host may be on."""
        for path in (found for pattern in paths for found in self.mount.glob(pattern)):
            shutil.rmtree(path) if path.is_dir() and not path.is_symlink() else path.unlink()
        for path in (found for pattern in paths for found in (place / "upper").glob(pattern)):
            target = self.mount / path.relative_to(place / "upper")
            target.parent.mkdir(parents=True, exist_ok=True)
            run(["cp", "-a", "--sparse=auto", str(path), str(target)])
        self._restore_programs(place / "library")

    def _restore_programs(self, kept: Path) -> None:
        """Copy missing versions of etcd, and delete additional ones. Existing ones are complete,
        because etcdpilot installs a version by renaming its directory."""
        there, wanted = (
            {path.name: path for path in folder.glob("*")} if folder.is_dir() else {}
            for folder in (self.mount / LIBRARY, kept)
        )
        for name in there.keys() - wanted.keys():
            shutil.rmtree(there[name])
        for name in wanted.keys() - there.keys():
            (self.mount / LIBRARY).mkdir(parents=True, exist_ok=True)
            run(["cp", "-a", str(wanted[name]), str(self.mount / LIBRARY / name)])

    def power_on(self) -> None:
        """Start to boot the host, and do not wait until it is up."""
        if self.on:
            return
        # If systemd-nspawn was killed, it leaves this directory behind, and the next one refuses to
        # delete it.
        shutil.rmtree(Path("/run/systemd/nspawn/propagate") / self.group, ignore_errors=True)
        make = cgroups.make_node_cgroup if self.record.node_image else cgroups.make_cgroup
        groups = map(str, make(self.group))
        with (self.folder / "console").open("ab") as console:
            self._supervisor = subprocess.Popen(
                ["/bin/sh", "-c", _ENTER_AND_EXEC, "boot", *groups, "--", *self._nspawn()],
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
                start_new_session=True,
                cwd="/",
                # Without a filter for system calls, a boot takes a quarter less time. Nodes keep
                # the filter, because they run privileged containers.
                env=os.environ | {"SYSTEMD_SECCOMP": "1" if self.record.node_image else "0"},
            )

    def power_cut(self) -> None:
        """Kill all processes of the host at once. They cannot write anything before they end."""
        if (leader := self.leader()) is not None:
            with suppress(ProcessLookupError):
                os.kill(leader, signal.SIGKILL)
        cgroups.kill_all(self.group)
        self._forget()

    def wait_until_off(self, within: float) -> None:
        deadline = time.monotonic() + within
        while cgroups.processes(self.group):
            if time.monotonic() > deadline:
                raise LabError(
                    f"{self.node.name} did not shut down within {within:.0f} s; these processes still run: {self._left()}"
                )
            time.sleep(0.01)
        self._forget()

    def console(self) -> str:
        """The last console output of the host, for error messages."""
        with suppress(OSError):
            return (self.folder / "console").read_text(encoding="utf-8", errors="replace")[-2000:]
        return ""

    def check_booting(self) -> None:
        """Raise LabError if systemd-nspawn has ended instead of booting the host."""
        if self._supervisor is not None and (code := self._supervisor.poll()) is not None:
            said = f"{self.node.name} did not boot: systemd-nspawn ended with exit code {code}: {self.console()}"
            raise LabError(f"{said} {inotify_advice()}".strip())

    def _left(self) -> str:
        """The remaining processes, and the kernel function in which each of them waits."""
        left = []
        for pid in sorted(cgroups.processes(self.group)):
            with suppress(OSError):
                about = Path(f"/proc/{pid}")
                command = (
                    about.joinpath("cmdline").read_text(encoding="utf-8").replace("\0", " ").strip()
                )
                left.append(f"{command} ({about.joinpath('wchan').read_text(encoding='ascii')})")
        return ", ".join(left)

    def _forget(self) -> None:
        if self._supervisor is not None:
            self._supervisor.wait(timeout=10)
            self._supervisor = None
        cgroups.remove_cgroup(self.group)

    def _nspawn(self) -> list[str]:
        settings = kubernetes_settings() if self.record.node_image else go_settings()
        return [
            "systemd-nspawn",
            "--quiet",
            "--settings=no",
            f"--directory={self.mount}",
            "--register=no",
            "--keep-unit",
            f"--network-namespace-path=/run/netns/{self.group}",
            f"--machine={self.group}",
            f"--hostname={self.node.name}",
            "--resolv-conf=off",
            "--timezone=off",
            "--link-journal=no",
            "--console=pipe",
            *(f"--bind={outside}:{inside}" for outside, inside in disks(self.folder)),
            "--capability=CAP_NET_ADMIN",  # for a firewall in its own network namespace
            *(self._node_options() if self.record.node_image else ()),
            "--boot",
            *(f"systemd.setenv={name}={value}" for name, value in settings.items()),
        ]

    def _node_options(self) -> list[str]:
        return [
            "--system-call-filter=@keyring bpf",  # for runc
            *(f"--bind={self.folder / name}:/var/lib/{name}" for name in _NODE_DIRECTORIES),
        ]


def _own_number(pid: int) -> str | None:
    """The PID of a process inside its host. None for systemd-nspawn, which is outside, and for a
    process that has ended."""
    with suppress(OSError):
        for line in (
            Path(f"/proc/{pid}/status").read_text(encoding="utf-8", errors="replace").splitlines()
        ):
            if line.startswith("NSpid:"):
                numbers = line.split()[1:]
                return numbers[-1] if len(numbers) == 2 else None
    return None


def _discard(folder: Path) -> None:
    """Rename the directory and delete it in the background, so that a reset does not wait until 100
    MB of files are deleted."""
    if not folder.exists():
        return
    aside = folder.with_name(f".discarded-{folder.name}-{time.monotonic_ns()}")
    folder.rename(aside)
    threading.Thread(
        target=shutil.rmtree, args=(aside,), kwargs={"ignore_errors": True}, daemon=True
    ).start()


def inotify_advice() -> str:
    """Advice for the error message if no inotify instances are left, or else an empty text.

    Each systemd uses about five of them, and the kernel allows only a few per user. So many labs at
    the same time can use all."""
    made = ctypes.CDLL(None, use_errno=True).inotify_init1(os.O_CLOEXEC)
    if made >= 0:
        os.close(made)
        return ""
    if ctypes.get_errno() != errno.EMFILE:
        return ""
    return "No inotify instances are left. Run `sysctl fs.inotify.max_user_instances=1024`, or start fewer labs."
