"""Guards a rebuild of members on hosts, whether they run as services or in containers."""

from dataclasses import dataclass, field
from functools import partial

from etcdpilot.diagnosing.cluster_state import quorum_of, statuses_of
from etcdpilot.diagnosing.start_faults import failed_members
from etcdpilot.model.errors import EtcdpilotError, StalePlanError
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.sentences import listed
from etcdpilot.model.steps.volume_steps import ChangeVolumes, VolumeAction
from etcdpilot.state.directory import LockedState
from etcdpilot.workflows.repair.foreign_survivors import ForeignSurvivors
from etcdpilot.workflows.repair.left_out_watch import FirstKnocks, LeftOutWatch
from etcdpilot.workflows.repair.lost_hosts import ALL_HOSTS, left_out_urls, require_left_out_lost
from etcdpilot.workflows.repair.rebuild import NewCluster
from etcdpilot.workflows.repair.rebuild_change import RebuildChange
from etcdpilot.workflows.repair.service_supervisor import ServiceSupervisor


@dataclass(kw_only=True)
class HostRebuild(RebuildChange):
    """Runs a rebuild on hosts, only from the data in use and while the old cluster is down."""

    supervisor: ServiceSupervisor
    evidence: ClusterEvidence
    is_called_off: bool = False
    watch: LeftOutWatch | None = None  # from the plan until the new files are written
    watched: tuple[str, ...] = ()
    knocks: FirstKnocks = field(default_factory=FirstKnocks)

    def __post_init__(self) -> None:
        """Let the rebuild reuse what the diagnosis has read from the members' data."""
        self.examined = self.evidence.starts

    async def carry_out(self, state: LockedState) -> None:
        """Run the rebuild, and meanwhile probe the members that it leaves out."""
        if self.has_second_view:  # members may return while the data is read
            for urls in left_out_urls(self.rebuild, self.rebuild.other_founders(), ()).values():
                self.knocks.add(urls)
        try:
            await super().carry_out(state)
        finally:
            await self.end_probing()
            await self.knocks.close()

    def known_releases(self, survivors: ForeignSurvivors) -> list[str]:
        """Add the releases of the members that answer."""
        answers = statuses_of(self.evidence).values()
        return [*super().known_releases(survivors), *(each.version for each in answers)]

    async def take(self, step: ChangeVolumes) -> None:
        """Carry out one step. With the stop, begin to watch for left-out members that return.

        So the timeout of a host that is off passes while the members stop and get their files.
        """
        if self.watch and step.action in (VolumeAction.STOP, VolumeAction.STOP_NODES):
            self.watch.begin()
        await super().take(step)

    async def end_probing(self) -> None:
        """Stop watching for left-out members that return."""
        if self.watch:
            await self.watch.close()
        self.watch = None

    async def probe_left_out(self) -> None:
        """Raise Refused if a left-out member runs, and prepare to watch them during the rebuild.

        Do nothing if these same members are watched already, as after the stop.
        """
        if self.watch and self.watched == self.left_out:
            return
        await self.end_probing()
        who = (self.rebuild, self.left_out, self.stored)
        urls = left_out_urls(*who) if self.has_second_view else {}
        self.watch = LeftOutWatch(
            partial(require_left_out_lost, *who, ALL_HOSTS), urls, self.knocks
        )
        self.watched = self.left_out
        await super().probe_left_out()

    @property
    def has_second_view(self) -> bool:
        """Tell whether a member's host is remote, so that this machine may reach other peers."""
        return any(member.machine.is_remote for member in self.supervisor.members.values())

    async def choose(self) -> NewCluster | None:
        """Choose the cluster to found, or return None if no rebuild is needed any more.

        Before the stop, raise Refused if a member's files name other data than it has really used.
        """
        if not self.has_stopped:
            failed = failed_members(self.evidence)
            served = {
                member.location.name: member.log.served_with.get("data-dir", "")
                for member in failed
            }
            await self.supervisor.require_data_in_use(served)
        return await super().choose()

    async def steps(self) -> list[ChangeVolumes]:
        """Return the steps that are left.

        If the old cluster is back, call the interrupted rebuild off, and return only the cleanup.
        """
        await self.end_probing()
        self.is_called_off = await self.is_overtaken()
        if not self.is_called_off:
            return await super().steps()
        self.run.user.tell(
            "The interrupted rebuild is called off: members of the old cluster are back."
        )
        self.rebuild.stamp = await self.rebuild.unfinished()
        return [ChangeVolumes(VolumeAction.CLEAN, tuple(self.rebuild.members))]

    async def is_overtaken(self) -> bool:
        """Tell whether an interrupted rebuild must be called off, because the old cluster is back.

        It is back if it has a quorum, or a member has data that the rebuild has not read. The
        members that the rebuild has blocked must still have their old files and the blocker.
        Bitnami's script may delete both. Then only the new files have the keys.
        """
        states = (await self.rebuild.look()).values()
        begun = [state for state in states if state.has_begun]
        if not begun or any(each.has_moved_files or not each.has_blocker for each in begun):
            return False
        return quorum_of(self.evidence).holds or any(
            state.files and not state.stamp for state in states
        )

    async def make(self, action: VolumeAction) -> None:
        """Carry out this action on all members. Writing the new files gets further checks."""
        if action is VolumeAction.STAGE:
            await self.stage()
        else:
            await super().make(action)

    async def stage(self) -> None:
        """Write the new files, and check that the old data is unchanged and no lost member is back.

        If anything fails, call the rebuild off, and start the members again.
        """
        try:
            await self.rebuild.stage()
            assert self.watch is not None
            await self.watch.require_still_lost()
            if changed := await self.rebuild.changed_since_stop():
                what = f"Something has started {listed(changed)} during the rebuild."
                raise StalePlanError(what, remedy="Stop what starts it, then run this again.")
        except EtcdpilotError:
            await self.rebuild.call_off()
            await self.supervisor.start_control_planes()
            raise
