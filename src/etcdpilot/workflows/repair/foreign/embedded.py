"""Repairs the etcd inside k3s, RKE2 and k0s, as far as that can be done from outside.

A rebuild ends with the best snapshot on one host, and with the steps that restore it. The user
takes those: they edit another program's configuration, and no test can run that program.
"""

import posixpath
from collections.abc import Iterator
from copy import replace
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import quote

from etcdpilot.files.atomic_writes import writing
from etcdpilot.files.permissions import make_directory
from etcdpilot.hosts.data_directory.member_data import MemberData, new_stamp
from etcdpilot.libs.salvage.new_member import write_raised_snapshot
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import LeftUnhealthy, Refused
from etcdpilot.model.etcd.space import MIB, QUOTA_OPTION, is_full, quota_in
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import REBUILD, Means, NextStep, Repair
from etcdpilot.model.repair_picture import Cure, Picture
from etcdpilot.model.reports.database_room import roomy_quota
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.disk_room import Filling, RoomDemand
from etcdpilot.model.reports.given_up_histories import sides_of_survivors
from etcdpilot.model.reports.way_back import best_of_each_side, by_repair
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.embedded_etcd import Embedded, K3s
from etcdpilot.observing.starts.failed_starts import examine
from etcdpilot.planning.checks.copy_checks import AffectedMembers, clearance_refusal
from etcdpilot.planning.repair.classifier import Wishes
from etcdpilot.state.given_up import close_given_up, note_given_up
from etcdpilot.state.restores import keep_fetched
from etcdpilot.workflows.backup.survivors import SalvagedCopies
from etcdpilot.workflows.change.machine_locks import volumes_locked
from etcdpilot.workflows.change.member_locations import locate_member
from etcdpilot.workflows.change.room import RoomRequest, room_refusals
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.kept_copies import SET_ASIDE_FOLDER
from etcdpilot.workflows.repair.foreign.foreign_members import ForeignMembers
from etcdpilot.workflows.repair.foreign.stopped_data import has_active_unit
from etcdpilot.workflows.repair.rebuild.preparation import Choice, preparing
from etcdpilot.workflows.repair.rebuild.site import EMBEDDED, RebuildSite
from etcdpilot.workflows.repair.repair_interface import Attempts, RepairRun
from etcdpilot.workflows.repair.report import RepairReport

# $1 the name of a file that was sent.
PUBLISH = 'mv -T -- "$new/$1" "$data/$1" && rm -rf -- "$new" && sync -f -- "$data"'


class EmbeddedMembers(ForeignMembers):
    """Is the `RepairPlatform` for k3s, RKE2 and k0s, whose members only the user stops and starts.

    It is its own `MemberSupervisor`, which refuses where another would stop a member.
    """

    def __init__(
        self,
        cluster: Cluster,
        diagnosis: Diagnosis,
        attempts: Attempts,
        run: RepairRun | None,
    ) -> None:
        """Give up the present data only if the user passes --rebuild.

        That option counts without a quorum, or in a restore. Only the user
        starts these members, so only the user can say that no start helps. The rebuild itself asks
        about separate histories.
        """
        super().__init__(cluster, diagnosis, attempts)
        self.hosts = {member.name: member for member in cluster.config.installed}
        self.is_given_up = bool(run and REBUILD in run.options and not self.picture.has_quorum)
        self.restoring = run if run and run.restores else None
        if self.restoring:
            self.is_given_up = True
        elif self.is_given_up:
            self.wishes = Wishes(gives_up_all=True)

    def rebuilds(
        self, cause: Finding, lost: tuple[str, ...], picture: Picture
    ) -> Iterator[NextStep]:
        """Offer a rebuild only once --rebuild has given up the data. It only builds a snapshot."""
        if self.is_given_up:
            yield Repair.through(Means.DATA, cause, "Build the best snapshot")

    async def stop(self, name: str, *, runs: bool = False) -> bool:
        """Stop nothing, but raise Refused if this member's unit is active, or its etcd `runs`.

        Return False: it was not running.
        """
        member = self.hosts[name]
        if runs or await has_active_unit(member):
            what = f"{name} is not stopped, so a snapshot could lack its last writes."
            remedy = Remedy(member.manager.recovery).replacing(self.as_typed)
            raise Refused(what, remedy=remedy, code="REF-044")
        return False

    def as_typed(self, command: Command) -> Command:
        """Put the user's own command in place of `repair`, if this run restores a named copy."""
        return self.restoring.again if self.restoring and command.verb == "repair" else command

    async def start(self, name: str) -> None:
        """Do nothing: the user starts these members."""

    async def is_still_stopped(self, survivors: SalvagedCopies) -> bool:
        """Return True if all members are stopped, and raise Refused otherwise.

        An etcd can outlast the unit of RKE2 or k0s.
        """
        salvaged = {survivor.name: survivor for survivor in survivors.members}
        for name, member in self.hosts.items():
            if name in salvaged:
                runs = salvaged[name].runs
            else:
                place = locate_member(member)
                runs = bool((await examine(member.machine.run, place, with_data=False)).runs)
            await self.stop(name, runs=runs)
        return True

    async def carry_out(self, repair: Repair, run: RepairRun) -> None:
        """Make a repair.

        For a rebuild, build the best snapshot, and raise the steps left to the user.
        """
        if repair.move.cure is not Cure.REBUILD:
            return await super().carry_out(repair, run)
        for name in self.hosts:
            await self.stop(name)
        data = {
            name: MemberData(each.machine.run, locate_member(each))
            for name, each in self.hosts.items()
        }
        site = replace(self.site(data, self, EMBEDDED, run), is_needed=self.is_still_stopped)
        async with preparing(site, run, repair) as preparation:
            choice = await preparation.choose()
            if choice and not run.dry_run:
                # The steps that the user takes abandon the data of all members.
                affected = AffectedMembers(abandoned=frozenset(data))
                if refusal := clearance_refusal(affected, preparation.source.clearance):
                    raise refusal.error
                raise await self.send_snapshot(choice, site, run)

    def keep_old_data(self, choice: Choice, site: RebuildSite, report: RepairReport) -> None:
        """Save on this machine the best copy of each history.

        The user's steps rename or delete the data and the members, so no name on a host would last.
        """
        survivors, stamp = choice.survivors.members, new_stamp()
        snapshots = {survivor.name: Path(survivor.salvaged.source.path) for survivor in survivors}
        with volumes_locked(site.members) as state:
            folder = state.root.absolute() / SET_ASIDE_FOLDER
            named = (
                replace(each, name=str(folder / f"{quote(each.member, safe='')}.{stamp}.db"))
                for each in sides_of_survivors(survivors)
            )
            best = best_of_each_side(named)
            for copy in best:
                make_directory(folder)
                keep_fetched(state, snapshots[copy.member], copy.name)
            note_given_up(state, best, datetime.now(UTC))
            close_given_up(state)
        report.note_given_up(best)
        manager = self.diagnosis.evidence.manager
        stop = Remedy("On each host, after the restore:", manager.stop, "Then from here:")
        report.way_to = lambda copy: replace(by_repair(copy), before=stop)

    async def send_snapshot(
        self, choice: Choice, site: RebuildSite, run: RepairRun
    ) -> LeftUnhealthy:
        """Send the snapshot to the host with the best data, and keep the old data here.

        Return an error with the steps that restore it. Raise Refused if that host lacks the room.
        """
        new, left_out = choice.new, choice.left_out
        member = self.hosts[next(iter(new.peer_urls))]
        manager, host, file = member.manager, member.machine.name, new.snapshot
        assert isinstance(manager, Embedded)
        option = choice.quota
        if isinstance(manager, K3s):  # its restore keeps the alarms and the revision
            file = new.database
            with writing(file):
                write_raised_snapshot(new.snapshot, file, new.revision)
            if is_full(file.stat().st_size, quota_in(member.options)):  # with all its history
                option = f"`{QUOTA_OPTION}={roomy_quota(file.stat().st_size) * MIB}`"
        # A restore renames the data directory first, so the file lies beside it.
        folder, name = posixpath.dirname(member.data), f"etcdpilot-{run.id}.db"
        beside = MemberData(member.machine.run, replace(locate_member(member), data=folder))
        demand = RoomDemand(member.name, Filling.UPLOAD, file.stat().st_size)
        request = RoomRequest(member.machine.run, locate_member(member), demand)
        if refusals := await room_refusals([request], run.backup or ""):
            raise refusals[0].error
        self.keep_old_data(choice, site, run.report)
        with file.open("rb") as content:
            await beside.send(name, content)
        await beside.run("writing to", PUBLISH, name)
        run.report.changes.append(f"write {folder}/{name} on {host}")
        quota = f"First give each member {option}. {manager.options_place}" if option else ""
        restore = manager.restore_of(f"{folder}/{name}", host, has_others=len(self.hosts) > 1)
        stay_off = ""
        if left_out:
            stay_off = (
                f"{listed(left_out)} must stay off: the old data could form a second cluster."
            )
        steps = Remedy(quota, restore, stay_off)
        what = "The snapshot is ready, but not restored. If a member starts before that, build it again."
        return LeftUnhealthy(what, remedy=manager.with_caveat(steps))
