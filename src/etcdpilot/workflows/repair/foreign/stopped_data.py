"""Repairs a data directory of this machine, whose member the user stops and starts."""

import asyncio
import time
from copy import replace
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.hosts.processes import any_has_deleted_data
from etcdpilot.libs.salvage.places import DataPlaces
from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.errors import LeftUnhealthy, Refused
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import REBUILD, Repair
from etcdpilot.model.repair_picture import (
    Cure,
    Data,
    HostState,
    MemberPicture,
    Picture,
    Seat,
    ServiceState,
)
from etcdpilot.model.reports.unused_data import short_name
from etcdpilot.model.reports.way_back import WayBack
from etcdpilot.model.spec.embedded_etcd import Embedded
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.restore_record import GivenUpCopy
from etcdpilot.planning.checks.stops import in_deleted_files
from etcdpilot.planning.repair.table import moves
from etcdpilot.workflows.backup.salvage import not_in_use
from etcdpilot.workflows.backup.survivors import SalvagedCopies
from etcdpilot.workflows.change.machine_locks import volumes_locked
from etcdpilot.workflows.repair.rebuild.preparation import Choice
from etcdpilot.workflows.repair.rebuild.rebuild_loop import rebuild_in_place
from etcdpilot.workflows.repair.rebuild.site import DIRECTORY, PeerUrls, RebuildSite
from etcdpilot.workflows.repair.repair_interface import RepairRun

QUIET_SECONDS = 20  # longer than the usual pauses between restarts
UNIT_STATE = 'systemctl is-active -- "$1" || :'


@dataclass
class StoppedByUser:
    """Is the `MemberSupervisor` of `repair --data-dir`, which only checks that the member is
    stopped.
    """

    data: MemberData
    installed: InstalledMember | None
    files: tuple[str, ...] | None = None  # at the first look

    async def stop(self, name: str) -> bool:
        """Stop nothing, but raise an error if etcd runs with this data, or keeps restarting.

        Files that have changed since the last call count as a start. Return False: it was not
        running.
        """
        if any_has_deleted_data([self.data.place.data]):
            raise in_deleted_files(f"The etcd that runs with {self.data.place.data}").refusal.error
        with not_in_use(DataPlaces(Path(self.data.place.database), None)):
            files = (await self.data.look()).files
        if self.files not in (None, files) or await self.is_restarted():
            manager = self.installed.manager if self.installed else None
            stop = manager.with_caveat(Remedy(manager.stop)) if manager else None
            raise Refused(
                f"Something still starts etcd with {self.data.place.data}.",
                remedy=Remedy("Stop what starts it, then run this command again.", stop),
                code="REF-044",
            )
        self.files = files
        return False

    async def start(self, name: str) -> None:
        """Do nothing: the user starts this member."""

    async def is_restarted(self) -> bool:
        """Tell whether something keeps starting etcd with this data, as in a crash loop.

        For a known container or unit, its engine or systemd tells. Otherwise the first look watches
        the directory until it has been unchanged for `QUIET_SECONDS`: a crash loop holds no lock,
        but each start writes a test file there.
        """
        member = self.installed
        if member and member.engine:
            return member.engine.is_up
        if member and not (member.obstacle or member.manager.is_outside_systemd):
            return await has_active_unit(member)
        folder = Path(self.data.place.data)
        changed = folder.stat().st_mtime
        age = max(0, int(time.time() - changed))
        seconds_to_watch = QUIET_SECONDS - age if self.files is None else 0
        for _ in range(seconds_to_watch):
            await asyncio.sleep(1)
            if folder.stat().st_mtime != changed:
                return True
        return False


async def has_active_unit(member: InstalledMember) -> bool:
    """Tell whether systemd runs the member's unit, or is about to start or stop it."""
    state = await member.machine.run("asking systemd", UNIT_STATE, member.manager.unit)
    return state.strip() not in (b"inactive", b"failed", b"")


async def repair_stopped(user: StoppedByUser, run: RepairRun, home: Path | None) -> Choice | None:
    """Rebuild a stopped member's data directory, and return the choice of its data, if any.

    It is rebuilt if its data is damaged, missing or has an alarm, or if the user passes --backup or
    --rebuild. Otherwise nothing is changed. A dry run that would rebuild raises LeftUnhealthy.
    """
    name = user.data.place.name

    async def needs_rebuild(survivors: SalvagedCopies) -> bool:
        """Tell whether the rule table would rebuild this one member, in place of starting it."""
        is_sound = (
            any(not survivor.salvaged.source.alarms for survivor in survivors.members)
            and not survivors.damage
        )
        data = Data.UNKNOWN if is_sound else Data.UNUSABLE
        member = MemberPicture(name, HostState.UP, ServiceState.DOWN, data, Seat.VOTER)
        picture = Picture((member,), has_quorum=False)
        if run.backup or REBUILD in run.options:
            picture = picture.giving_up([name])
        return next(moves(picture)).cure is Cure.REBUILD

    run.user.tell("checking that nothing starts etcd with this data", "… ")
    await user.stop(name)
    repair = Repair(Finding.error("DATA-016", name, "Its data needs a repair.", "", ""), Remedy())
    place, installed = user.data.place, user.installed
    rules = DIRECTORY
    if installed and isinstance(installed.manager, Embedded):
        rules = replace(rules, peer_urls=PeerUrls.OPTIONS)
    prune = Command("backup prune --data-dir {}", place.data, selects=False)
    site = RebuildSite({name: user.data}, user, rules, needs_rebuild)
    site.installed = {name: installed} if installed else {}
    site.prune = prune.option("--wal-dir", place.options.get("wal-dir"))
    run.report.way_to = partial(way_in_directory, user, None)
    with volumes_locked(site.members, home) as state:
        choice = await rebuild_in_place(site, run, repair, state)
        if run.report.has_finished_other_rebuild and not run.dry_run:
            user.files = None
            run.report.unverified.clear()
            choice = await rebuild_in_place(site, run, repair, state)
    run.report.way_to = partial(way_in_directory, user, choice)
    if run.dry_run and run.report.plans and run.verb == "repair":
        raise LeftUnhealthy("A repair is needed. This dry run has changed nothing.")
    return choice


def way_in_directory(user: StoppedByUser, choice: Choice | None, copy: GivenUpCopy) -> WayBack:
    """Return the commands that go back to a given-up copy after `repair --data-dir`.

    They name the copy by its path: no cluster is selected that would know its member.
    """
    place, installed = user.data.place, user.installed
    wal = None if installed else place.options.get("wal-dir")
    undo = Command("undo {} --data-dir {}", short_name(copy.name), place.data, selects=False)
    copy = replace(copy, name=copy.name.removeprefix(f"{copy.member}:"))
    stop = Remedy(
        instruct("Stop the member first.", Act.STOP), installed.manager.stop if installed else None
    )
    urls: list[str] = []
    for entry in choice.stored if choice else ():
        if choice and entry.name not in choice.left_out:
            urls += (url for url in entry.client_urls if url.startswith("http://"))
    # Without endpoints, a command finds the etcd of this machine, and its certificates.
    endpoints = "" if installed else ",".join(urls)
    repair = Command("repair --data-dir {}", place.data, selects=False).option("--wal-dir", wal)
    restore = repair.plus("--rebuild --backup {}", copy.name)
    return WayBack(copy, restore, stop, endpoints, undo.option("--wal-dir", wal))
