"""Each host has its own control group.

Otherwise, all hosts would share one tree, and the systemd of one host would find the processes of
another. `systemctl stop` would then fail with "Failed to kill control group …: Input/output error",
and the service would continue to run. The group also lists the processes of a host, so the lab does
not have to record them.
"""

from __future__ import annotations

import os
import signal
import time
from contextlib import suppress
from pathlib import Path

from lab.support.programs import LabError

_ROOT = Path("/sys/fs/cgroup")
_V1_HIERARCHIES = ("systemd", "pids", "memory", "unified")
# The default is 1024, as for a single process. A node of Kubernetes has several busy ones.
_NODE_SHARES = 4096


def make_cgroup(name: str) -> list[Path]:
    """Create the group in every hierarchy that systemd uses. Returns its `cgroup.procs` files, to
    which a starting host writes its PID."""
    folders = _folders(name)
    for folder in folders:
        folder.mkdir(exist_ok=True)
    return [folder / "cgroup.procs" for folder in folders]


def make_node_cgroup(name: str) -> list[Path]:
    """Like `make_cgroup`, but in all hierarchies. A kubelet manages the root of each, which must
    not be that of this machine."""
    for hierarchy in hierarchies():
        (hierarchy / name).mkdir(exist_ok=True)
        for file in ("cpuset.cpus", "cpuset.mems"):  # a new group has none, and takes no process
            if (hierarchy / file).exists():
                (hierarchy / name / file).write_bytes((hierarchy / file).read_bytes())
        if (hierarchy / "cpu.shares").exists():
            (hierarchy / name / "cpu.shares").write_text(str(_NODE_SHARES), encoding="ascii")
    return [hierarchy / name / "cgroup.procs" for hierarchy in hierarchies()]


def hierarchies() -> list[Path]:
    """All hierarchies of this machine."""
    if is_v2():
        return [_ROOT]
    return sorted({each.parent.resolve() for each in _ROOT.glob("*/cgroup.procs")})


def processes(name: str) -> set[int]:
    """The processes of a group and of its subgroups, with their PIDs on this machine."""
    found: set[int] = set()
    for group in _groups_below(_folders(name)):
        with suppress(OSError):
            found.update(map(int, (group / "cgroup.procs").read_text(encoding="ascii").split()))
    return found


def kill_all(name: str, *, within: float = 10) -> None:
    """Send SIGKILL until no process is left."""
    deadline = time.monotonic() + within
    while alive := {pid for pid in processes(name) if pid != os.getpid()}:
        for pid in alive:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        # runc freezes a container while it changes it, and frozen processes do not end.
        for group in _groups_below([_ROOT / "freezer" / name]):
            with suppress(OSError):
                (group / "freezer.state").write_text("THAWED", encoding="ascii")
        if time.monotonic() > deadline:
            raise LabError(f"processes {sorted(alive)} of {name} still run after SIGKILL")
        time.sleep(0.005)


def remove_cgroup(name: str) -> None:
    """Remove an empty group and its subgroups."""
    for group in reversed(_groups_below([each / name for each in hierarchies()])):
        with suppress(OSError):  # a group that still has processes is left to the next call
            group.rmdir()


def cgroups_of(prefix: str) -> set[str]:
    """The names of all groups of a lab. `prefix`: the lab's name."""
    return {folder.name for parent in hierarchies() for folder in parent.glob(f"{prefix}-*")}


def _groups_below(folders: list[Path]) -> list[Path]:
    """Groups and their subgroups, parents first. Groups may appear or disappear meanwhile, which
    os.walk ignores."""
    return [Path(place) for folder in folders for place, _, _ in os.walk(folder)]


def _folders(name: str) -> list[Path]:
    if is_v2():
        return [_ROOT / name]
    return [
        _ROOT / hierarchy / name for hierarchy in _V1_HIERARCHIES if (_ROOT / hierarchy).is_dir()
    ]


def is_v2() -> bool:
    return (_ROOT / "cgroup.controllers").exists()
