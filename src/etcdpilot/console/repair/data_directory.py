"""`repair --data-dir`: repairs the data of a stopped member on this machine."""

import asyncio
import os
import re
from dataclasses import replace
from pathlib import Path

from etcdpilot.console.advice import repeat_only_options, say
from etcdpilot.console.endpoints import ExternalCluster
from etcdpilot.console.invocation import Invocation
from etcdpilot.console.text import wrapped
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.hosts.member_data import MemberData
from etcdpilot.hosts.this_machine import LocalMachine
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.reports.starts import StartQuestion
from etcdpilot.model.state.installed import LogSource, manager_of
from etcdpilot.observing.installed.own_machine import find_own_containers, find_own_etcds
from etcdpilot.workflows.change.failed_starts import question_about
from etcdpilot.workflows.repair.foreign_members import OWN_FILE, is_ours
from etcdpilot.workflows.repair.interface import RepairRun
from etcdpilot.workflows.repair.rebuild_change import AGAIN
from etcdpilot.workflows.repair.stopped_data import StoppedByUser, repair_stopped


def repair_directory(
    call: Invocation, run: RepairRun, path: str, wal: str | None, name: str | None
) -> None:
    if call.external != ExternalCluster():
        raise SpecError(
            "--data-dir is on this machine, so options that reach a cluster do not apply."
        )
    repeat_only_options()
    folder = Path(re.sub(r"/member(/snap|/wal)?$", "", path))
    if not all(os.access(x, os.W_OK) for x in (folder, *folder.glob("member"))):
        raise Refused(f"You may not change {folder}.", remedy="Run this as root.", code="REF-048")
    installed = (*find_own_containers(), *find_own_etcds())
    found = tuple(x for x in installed if os.path.realpath(x.data) == str(folder))
    if is_ours(ClientConfig((), installed=found)):
        raise SpecError("--data-dir is for members that something else manages.", remedy=OWN_FILE)
    if not found and not (folder / "member").exists():
        require_no_data_below(folder)
    place = StartQuestion(name or folder.name, {}, str(folder), LogSource())
    place = question_about(found[0]) if found else place
    if wal:
        place = replace(place, options={**place.options, "wal-dir": wal})
    elif not found and Path(place.snap).exists() and not Path(place.wal).exists():
        owner = str(Path(place.snap).stat().st_uid)
        create = Command.shell("install -d -m 700 -o {} {}", owner, place.wal)
        remedy = Remedy("Pass the member's --wal-dir. If its WAL is lost, first run:", create)
        raise SpecError(f"There is no {place.wal}.", remedy=remedy)
    data = MemberData(LocalMachine().run, place, found[0].safe_place if found else "")
    user = StoppedByUser(data, next(iter(found), None))
    left_out = asyncio.run(repair_stopped(user, run, Path(call.state) if call.state else None))
    manager = manager_of(found, place.name)
    start = Remedy("Now start the member.", manager.after_repair if found else None)
    if not run.report.changes:
        start += "\nIf its cluster has lost the quorum for good, pass --rebuild instead."
    others = manager.rejoining(left_out) if left_out else None
    say(wrapped("", manager.with_caveat(Remedy(start, others))))


def require_no_data_below(folder: Path) -> None:
    """Refuse a volume whose data lies deeper: etcd would never read the new files."""
    below = [x.parents[1] for depth in (1, 2, 3) for x in folder.glob("*/" * depth + "member/snap")]
    if below:
        ways = (AGAIN.option("--data-dir", str(each)) for each in sorted(below))
        remedy = Remedy("If that is only an old copy, move it elsewhere. Otherwise run:", *ways)
        raise SpecError(f"The data of etcd is in a subdirectory of {folder}.", remedy=remedy)
