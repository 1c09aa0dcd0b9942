"""Finds out from the files of a host whether etcdpilot has given its member a timer for snapshots.

That needs neither a cluster file nor a state.
"""

import posixpath
from contextlib import suppress

from etcdpilot.libs.systemd_files import ServiceUnit
from etcdpilot.model.state.adoptable import SnapshotTimer
from etcdpilot.model.state.installed import FileRole, InstalledMember, MachineAccess
from etcdpilot.model.state.observation import Marker
from etcdpilot.observing.installed.machine_files import text_or_nothing, why_unread
from etcdpilot.rendering.marker import read_marker
from etcdpilot.rendering.schedule import UNITS, schedule_in_timer

USUAL_CONFIG = "/etc/etcd"
MARKER = "etcdpilot.json"


def timer_unit_of(member: InstalledMember) -> str:
    """Name the units without their endings. Return "" for a member that etcdpilot cannot run."""
    if member.is_static_pod:
        return "etcd-backup"
    return f"{member.unit}-backup" if member.unit and not member.engine else ""


def read_timer(member: InstalledMember, machine: MachineAccess) -> SnapshotTimer | None:
    """Return None unless its host has a service that runs the script of etcdpilot."""
    if not (unit := timer_unit_of(member)):
        return None
    starter = "kubelet" if member.is_static_pod else member.unit
    service, timer = f"{UNITS}/{unit}.service", f"{UNITS}/{unit}.timer"
    enabled = f"{UNITS}/{starter}.service.wants/{unit}.timer"
    machine.expect((service, timer, enabled, *marker_paths(member)))
    text = text_or_nothing(machine, service)
    if not text.startswith("# Written by etcdpilot"):
        return None
    match ServiceUnit([text]).words("ExecStart"):
        case ["/bin/sh", script, directory, keep, *rest] if script.endswith("/backup.sh"):
            options = dict(word.partition("=")[::2] for word in rest)
            return SnapshotTimer(
                directory,
                keep,
                schedule_in_timer([text_or_nothing(machine, timer)]),
                is_enabled=why_unread(machine, enabled) is None,
                certificate=options.get("--cert", ""),
                key=options.get("--key", ""),
            )
    return None


def marker_paths(member: InstalledMember) -> list[str]:
    """List where its marker may be: beside the file with its options, or at the usual place."""
    own = (posixpath.dirname(x.path) for x in member.files if x.role is FileRole.ENVIRONMENT)
    return [f"{folder}/{MARKER}" for folder in dict.fromkeys((*own, USUAL_CONFIG))]


def marker_of(member: InstalledMember) -> Marker | None:
    """Return what etcdpilot has noted on the host about the cluster of this member."""
    for path in marker_paths(member):
        with suppress(ValueError):
            marker = read_marker(text_or_nothing(member.machine, path))
            if marker.member == member.name:
                return marker
    return None
