"""`repair --data-dir`: repairs the data of a stopped member on this machine."""

import asyncio
import os
import re
from copy import replace
from pathlib import Path

from etcdpilot.console.selecting.endpoint_selection import ClusterOptions
from etcdpilot.console.selecting.invocation import Invocation
from etcdpilot.console.shown_advice import repeat_only_options
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.state.installed import InstalledMember, LogSource, manager_of
from etcdpilot.observing.installed.own_machine import find_own_containers, find_own_etcds
from etcdpilot.workflows.change.member_locations import locate_member
from etcdpilot.workflows.repair.foreign.foreign_members import OWN_FILE, is_ours
from etcdpilot.workflows.repair.foreign.stopped_data import StoppedByUser, repair_stopped
from etcdpilot.workflows.repair.rebuild.rebuilt_cluster import AGAIN
from etcdpilot.workflows.repair.repair_interface import RepairRun


def repair_directory(
    call: Invocation, run: RepairRun, path: str, wal: str | None, name: str | None
) -> Remedy:
    """Repair the data directory of a stopped member in place. Return how to start it again.

    `wal` is its separate WAL directory, and `name` its name if no installation shows that.
    """
    if call.external != ClusterOptions():
        raise SpecError(
            "--data-dir is on this machine, so options that reach a cluster do not apply."
        )
    repeat_only_options()
    folder = Path(re.sub(r"/member(/snap|/wal)?$", "", path))
    if not all(os.access(each, os.W_OK) for each in (folder, *folder.glob("member"))):
        raise Refused(f"You may not change {folder}.", remedy="Run this as root.", code="REF-048")
    installations = installations_using(folder)
    installed = next(iter(installations), None)
    place = data_place(folder, installed, wal, name)
    data = MemberData(LocalMachine().run, place, installed.safe_place if installed else "")
    state = Path(call.state) if call.state else None
    choice = asyncio.run(repair_stopped(StoppedByUser(data, installed), run, state))
    left_out = choice.left_out if choice else ()
    manager = manager_of(installations, place.name)
    start = Remedy("Now start the member.", manager.after_repair if installed else None)
    if choice and choice.quota:
        start = Remedy(f"First give etcd at least {choice.quota}, or it refuses writes.", start)
    if not run.report.changes:
        start += "\nIf its cluster has lost the quorum for good, pass --rebuild instead."
    others = manager.rejoining(left_out) if left_out else None
    return manager.with_caveat(Remedy(start, others))


def installations_using(folder: Path) -> tuple[InstalledMember, ...]:
    """Find the containers and units on this machine whose etcd has this data directory.

    Raises SpecError if etcdpilot manages that member.
    """
    installed = (*find_own_containers(), *find_own_etcds())
    users = tuple(each for each in installed if os.path.realpath(each.data) == str(folder))
    if is_ours(ClientConfig((), installed=users)):
        raise SpecError("--data-dir is for members that something else manages.", remedy=OWN_FILE)
    return users


def data_place(
    folder: Path, installed: InstalledMember | None, wal: str | None, name: str | None
) -> MemberLocation:
    """Say where the database and the WAL of the member are. Raise SpecError if that is in doubt."""
    if installed:
        place = locate_member(installed)
    else:
        if not (folder / "member").exists():
            require_no_data_below(folder)
        place = MemberLocation(name or folder.name, {}, str(folder), LogSource())
    if wal:
        return replace(place, options={**place.options, "wal-dir": wal})
    if not installed and Path(place.snap).exists() and not Path(place.wal).exists():
        owner = str(Path(place.snap).stat().st_uid)
        create = Command.shell("install -d -m 700 -o {} {}", owner, place.wal)
        remedy = Remedy("Pass the member's --wal-dir. If its WAL is lost, first run:", create)
        raise SpecError(f"There is no {place.wal}.", remedy=remedy)
    return place


def require_no_data_below(folder: Path) -> None:
    """Refuse a volume whose data lies deeper: etcd would never read the new files."""
    below = []
    for depth in (1, 2, 3):
        below += [snap.parents[1] for snap in folder.glob("*/" * depth + "member/snap")]
    if below:
        commands = (AGAIN.option("--data-dir", str(each)) for each in sorted(below))
        remedy = Remedy("If that is only an old copy, move it elsewhere. Otherwise run:", *commands)
        raise SpecError(f"The data of etcd is in a subdirectory of {folder}.", remedy=remedy)
