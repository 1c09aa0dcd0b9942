"""Reads the data of members that somebody else runs, through a shell beside each directory."""

import posixpath
from contextlib import AsyncExitStack
from copy import replace
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.backups.saving import save_to_store
from etcdpilot.hosts.data_directory.data_mirror import DataMirror
from etcdpilot.model.advice import Remedy
from etcdpilot.model.code_names import NO_MEMBER_HAS_DATA
from etcdpilot.model.consent import Consent
from etcdpilot.model.errors import ClusterFailed, Refused
from etcdpilot.model.next_step import (
    ACCEPT_LOSS,
)
from etcdpilot.observing.clock import SystemClock
from etcdpilot.planning.repair.source import SourceDecision, SourceWish, choose
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.backup.member_salvage import EarlierReading, MemberSalvage, SalvageTerms
from etcdpilot.workflows.backup.survivors import SalvagedCopies, SalvageRequest, salvage_copies
from etcdpilot.workflows.context.copy_sites import CopySite
from etcdpilot.workflows.context.external import open_members
from etcdpilot.workflows.context.inventory import Inventory
from etcdpilot.workflows.context.loss_survey import LossSurvey
from etcdpilot.workflows.context.member_snapshot_search import (
    add_member_snapshots,
    installed_places,
)
from etcdpilot.workflows.context.stored_copies import add_folder
from etcdpilot.workflows.repair.rebuild.data_in_use import require_data_in_use
from etcdpilot.workflows.repair.rebuild.rebuilt_cluster import (
    AGAIN,
    require_one_cluster,
)
from etcdpilot.workflows.repair.rebuild.site import RebuildSite
from etcdpilot.workflows.repair.repair_interface import RepairRun


@dataclass
class SurvivorFiles:
    """Is the `SurvivorSite` of a rebuild in place, which reads before the stop and again after it.

    Unchanged files are fetched and read only once.
    """

    site: RebuildSite
    run: RepairRun
    work: Path
    stack: AsyncExitStack
    stops_quorum: bool
    has_stopped: bool = False
    backup: BackupInput | None = None
    unread: set[str] = field(default_factory=set)  # members whose files may stay unread
    readings: dict[str, EarlierReading] = field(default_factory=dict)

    async def read(self, named: str | None) -> SalvagedCopies:
        """Salvage the data of all members, and open the user's backup."""
        run, site, members = self.run, self.site, []
        if not self.has_stopped:
            await require_data_in_use(site)
        terms, serving = SalvageTerms(StateFolder(self.work)), {x.name for x in site.answering}
        for number, (name, data) in enumerate(site.members.items()):
            evidence = next((each for each in site.examined if each.location == data.place), None)
            mirror = DataMirror(self.work / f"mirror-{number}")
            earlier = self.readings.setdefault(name, EarlierReading(mirror, evidence))
            if self.has_stopped:
                earlier.forget_process()
            data, runs = replace(data, mirror=earlier.mirror), name in site.running
            snapshot = self.snapshot_of if name in serving else None
            members.append(MemberSalvage(name, data, terms, snapshot, runs, earlier=earlier))
        members.sort(key=lambda member: member.name not in serving)
        if run.backup and self.backup is None:  # only once: its pod may be stopped later
            self.backup = await self.stack.enter_async_context(run.user.open_backup(run.backup))

        def tell(doing: str) -> None:
            run.user.tell(Remedy(doing), "… ")

        stored = partial(snapshots_on_hosts, site)
        request = SalvageRequest(members, terms, stored, tell, self.backup, named)
        survivors = await salvage_copies(request)
        self.require_copies(survivors)
        if run.restores and not self.has_stopped:  # nobody is asked about histories then
            require_one_cluster(site, survivors)
        return replace(survivors, served={x.name: x.revision or 0 for x in site.answering})

    def require_copies(self, survivors: SalvagedCopies) -> None:
        """Raise HostFailed if the files of a member cannot be copied, unless that is accepted.

        --accept-data-loss accepts it only at the first reading, so that the plan shows it.
        """
        if not self.has_stopped and ACCEPT_LOSS in self.run.options:
            self.unread = set(survivors.copy_errors)
        for name, error in survivors.copy_errors.items():
            if name not in self.unread:
                risk = f"To go on without the files of {name}, and lose any writes that only they have:"
                error.advice = Remedy(error.advice, risk, AGAIN.plus("--accept-data-loss"))
                raise error

    async def snapshot_of(self, name: str) -> Path:
        """Take a snapshot from a running member. After its stop, return the last one."""
        assert self.site.config is not None
        reading = self.readings[name]
        if not self.has_stopped:
            store = DirectoryStore(folder := self.work / "snapshots" / name)
            async with open_members(self.site.config) as (_, connection):
                if name not in connection.endpoints:
                    raise ClusterFailed(f"{name} is not in the member list.")
                saved = await save_to_store(connection, name, "etcd", store, SystemClock())
            reading.snapshot = folder / saved.manifest.snapshot_name
        if reading.snapshot is None:
            raise ClusterFailed(f"{name} is stopped.")
        return reading.snapshot

    def discard_mirrors(self) -> None:
        """Delete the local copies of the members' files, once they are read for the last time."""
        for reading in self.readings.values():
            reading.mirror.discard()

    async def wish(self, read: SalvagedCopies, named: str | None, consent: Consent) -> SourceWish:
        """Return what the user has said about the source: the member to keep, or a snapshot.

        With --data-dir, or if it names the only member, --member is no choice of a source: it only
        says which member the data belongs to.
        """
        keeps = consent.keeps
        if self.site.rules.is_one_directory or [*self.site.members] == [named]:
            named = None
        written = [survivor for survivor in read.members if not survivor.has_no_write]
        return SourceWish(
            named,
            keeps if named in keeps else (),
            is_split=len(written) > 1 and bool(keeps),
            file=read.base.name if read.base else "",
            prefers_file=self.site.rules.is_one_directory,
            insists=self.run.restores,
        )

    async def is_needed(self, read: SalvagedCopies, wish: SourceWish) -> bool:
        """Ask the platform, unless its members are stopped. Raise Refused if there is no data."""
        if not (self.has_stopped or await self.site.is_needed(read)):
            return False
        if not (read.members or read.base or choose(read, wish).chosen):
            remedy = Remedy("If its disk is mounted, name a snapshot:", AGAIN.plus("--backup FILE"))
            what = "No data of etcd can be salvaged."
            raise Refused(what, remedy=remedy, code=NO_MEMBER_HAS_DATA)
        return True

    async def survey(self, decision: SourceDecision) -> LossSurvey:
        """Begin the list of copies, with a site beside the data of each member."""
        members, sites = self.site.members, []
        for name, member in members.items():
            beside = (x.place.data for x in members.values() if x.place.host == member.place.host)
            sites.append(CopySite.at(member.run_script, replace(member.place, name=name), beside))
        is_by_path = self.site.rules.is_one_directory
        survey = LossSurvey(datetime.now(UTC), sites, refers_by_paths=is_by_path)
        if not self.has_stopped:
            # Members that answer may have a quorum only if they are apart, or if all is well.
            may_serve = bool(decision.rivals or decision.given_up) or self.run.restores
            survey.may_serve = dict.fromkeys(self.site.running, may_serve or self.stops_quorum)
        return survey


async def snapshots_on_hosts(site: RebuildSite, cluster_ids: set[str]) -> Inventory:
    """List the snapshots that k3s, RKE2 or the timers of etcdpilot have saved on the hosts."""
    stored = Inventory(tuple(sorted(cluster_ids)))
    places = await installed_places(site.config.installed if site.config else (), cluster_ids)
    await add_member_snapshots(stored, places, only_present=True)
    for member in site.members.values():
        place = member.place
        usual = place.data.endswith("/db/etcd") and f"{posixpath.dirname(place.data)}/snapshots"
        for folder in dict.fromkeys((usual, place.options.get("etcd-snapshot-dir"))):
            if folder:
                await add_folder(stored, member.run_script, folder, place.host)
    return stored
