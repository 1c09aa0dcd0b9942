"""Records each lab on disk. If the process that uses a lab is killed, the next one removes the lab.

Each lab has a directory `<state>/lab-<6 hexadecimal digits>` with a file `run.json`. The names of
all network namespaces and control groups of the lab begin with the name of this directory. So they
are found even if the lab was interrupted while it was created or removed.
"""

from __future__ import annotations

import fcntl
import json
import os
import secrets
import shutil
import signal
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path

from lab.hosts import cgroups, network
from lab.support.programs import LabError, succeeds


@dataclass(frozen=True, slots=True)
class Owner:
    """A process. `started` (in clock ticks since boot) distinguishes it from a later process with
    the same PID."""

    pid: int
    started: int

    @classmethod
    def of(cls, pid: int) -> Owner:
        return cls(pid, _started(pid))

    @property
    def lives(self) -> bool:
        return self.started != 0 and _started(self.pid) == self.started


@dataclass(frozen=True, slots=True)
class Run:
    """The record of one lab.

    `owner`: the lab can be removed when this process has ended.
    `purpose`: "tests" or "terminal".
    `node_image`: the image of the hosts if they are nodes of Kubernetes, or else empty."""

    prefix: str
    owner: Owner
    purpose: str
    hosts: tuple[str, ...] = ()
    node_image: str = ""

    @property
    def folder(self) -> Path:
        return state_folder() / self.prefix


def state_folder() -> Path:
    """The directory with the files of all labs. It must not be on an overlay file system, because
    that cannot be the upper layer of another one."""
    return Path(os.environ.get("ETCDPILOT_LAB_STATE") or "/var/lib/etcdpilot-lab")


def new_run(owner: Owner, purpose: str, node_image: str = "") -> Run:
    """Record a new lab, before it creates anything else."""
    record = Run(f"lab-{secrets.token_hex(3)}", owner, purpose, node_image=node_image)
    record.folder.mkdir(parents=True, mode=0o700)
    save(record)
    return record


def save(record: Run) -> None:
    beside = record.folder / "run.json.new"
    beside.write_text(json.dumps(asdict(record), indent=1), encoding="utf-8")
    beside.rename(record.folder / "run.json")


def runs() -> list[Run]:
    """All recorded labs, oldest first. The owners of some may have ended."""
    folders = state_folder().glob("lab-*")
    return [_read(folder) for folder in sorted(folders, key=_made)]


def clear_leftovers() -> list[str]:
    """Remove all labs whose owner has ended. Returns their prefixes."""
    state_folder().mkdir(parents=True, exist_ok=True)
    with (state_folder() / ".lock").open("w") as lock:
        # If two processes do this at the same time, the second one finds nothing to remove.
        fcntl.flock(lock, fcntl.LOCK_EX)
        dead = [record for record in runs() if not record.owner.lives]
        for record in dead:
            remove_lab(record)
    return [record.prefix for record in dead]


def remove_lab(record: Run) -> None:
    """End all processes of a lab and remove everything with its prefix. After an interruption, this
    can be repeated.

    The directory is deleted last, so the lab stays recorded as long as anything of it is left."""
    groups = cgroups.cgroups_of(record.prefix)
    for group in groups:
        cgroups.kill_all(group)
    _end(
        pid
        for namespace in network.namespaces_of(record.prefix)
        for pid in network.processes_in(namespace)
    )
    for mount in _mounts_below(record.folder):
        succeeds(["umount", "--lazy", mount])
    for namespace in network.namespaces_of(record.prefix):
        network.delete_namespace(namespace)
    for group in groups:
        cgroups.remove_cgroup(group)
    for made in Path("/etc/netns").glob(f"{record.prefix}-*"):
        shutil.rmtree(made, ignore_errors=True)
    _remove(record.folder)


def _remove(folder: Path, within: float = 10) -> None:
    """Delete a directory. Another thread may be deleting files in it (`machine._discard`), so
    repeat this until it is gone."""
    deadline = time.monotonic() + within
    while folder.exists():
        is_last_try = time.monotonic() > deadline  # one try may take longer than all that time
        shutil.rmtree(folder, ignore_errors=True)
        if is_last_try and folder.exists():
            raise LabError(f"{folder} could not be deleted")


def _end(pids: Iterable[int]) -> None:
    for pid in pids:
        if pid != os.getpid():
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


def _mounts_below(folder: Path) -> list[str]:
    mounted = Path("/proc/self/mounts").read_text(encoding="utf-8").splitlines()
    places = [line.split()[1].replace("\\040", " ") for line in mounted]
    return [place for place in reversed(places) if place.startswith(f"{folder}/")]


def _read(folder: Path) -> Run:
    try:
        said = json.loads((folder / "run.json").read_text(encoding="utf-8"))
        owner, hosts = Owner(**said["owner"]), tuple(said["hosts"])
        return Run(said["prefix"], owner, said["purpose"], hosts, said.get("node_image", ""))
    except OSError, ValueError, KeyError:
        # The lab was interrupted before its owner was recorded, so it can be removed. But if the
        # directory changed in the last 5 s, another process may be about to write the record.
        owner = Owner.of(os.getpid()) if time.time() - _made(folder) < 5 else Owner(0, 0)
        return Run(folder.name, owner, "unknown")


def _made(folder: Path) -> float:
    try:
        return folder.stat().st_mtime
    except FileNotFoundError:
        return 0.0


def _started(pid: int) -> int:
    """When a process started, in clock ticks since boot. 0 if it has ended, or is a zombie."""
    try:
        fields = (
            Path(f"/proc/{pid}/stat")
            .read_text(encoding="utf-8", errors="replace")
            .rpartition(")")[2]
            .split()
        )
    except OSError:
        return 0
    return 0 if fields[0] in "ZX" else int(fields[19])
