"""What a Kubernetes without the lab's protections would change on this machine."""

from __future__ import annotations

import re
import stat
from contextlib import suppress
from pathlib import Path

from lab.hosts import cgroups
from lab.support.programs import run

# The kernel changes these by itself.
_CHANGING = (
    "hung_task_detect_count",
    "hung_task_warnings",
    "ns_last_pid",
    "perf_event_max_sample_rate",
    "stat_refresh",
    "tainted",
)
_ROOT_GROUP = ("cgroup.subtree_control", "cpu.shares", "cpuset.cpus", "memory.limit_in_bytes")


def machine_settings() -> dict[str, str]:
    """All writable kernel parameters, the size of the conntrack table, the routes, the packet
    filter, and the root control groups."""
    files = [
        *(path for path in Path("/proc/sys").rglob("*") if _is_setting(path)),
        Path("/sys/module/nf_conntrack/parameters/hashsize"),
        *(hierarchy / name for hierarchy in cgroups.hierarchies() for name in _ROOT_GROUP),
    ]
    settings = {
        "routes": re.sub(r" expires \S+", "", run(["ip", "route", "show", "table", "all"])),
        "packet filter": run(["nft", "--stateless", "list", "ruleset"]),
    }
    for path in files:
        with suppress(OSError):  # some cannot be read, or do not exist with this kernel
            settings[str(path)] = path.read_text(encoding="utf-8", errors="replace")
    for hierarchy in cgroups.hierarchies():  # kubepods and k8s.io
        settings[str(hierarchy)] = " ".join(sorted(each.name for each in hierarchy.glob("k*")))
    return settings


def changed_since(before: dict[str, str]) -> dict[str, tuple[str, str]]:
    """The settings that differ now, with their old and new values."""
    now = machine_settings()
    return {name: (old, now.get(name, "")) for name, old in before.items() if now.get(name) != old}


def _is_setting(path: Path) -> bool:
    return (
        path.is_file() and bool(path.stat().st_mode & stat.S_IWUSR) and path.name not in _CHANGING
    )
