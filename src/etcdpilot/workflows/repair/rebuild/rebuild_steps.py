"""Carries out the steps of a replacement on members that somebody else runs.

`planning/commands/replace_data.py` has their order.
"""

import asyncio
import secrets
from collections.abc import Collection
from contextlib import AsyncExitStack, suppress
from copy import replace
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.applying.data_steps import block_in_turn, swap_all
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.data_directory.member_data import new_stamp
from etcdpilot.hosts.foreign.foreign_member import ForeignMember
from etcdpilot.model.corrections import MemberCorrection
from etcdpilot.model.errors import HostFailed, StalePlanError
from etcdpilot.model.reports.given_up_histories import sides_of_survivors
from etcdpilot.model.sentences import listed
from etcdpilot.model.staged_data import DataOrigin
from etcdpilot.model.state.restore_record import identity_of
from etcdpilot.model.steps.adoption_steps import StartControlPlane, StopControlPlane
from etcdpilot.model.steps.restore_steps import (
    ActivateRestoredData,
    BlockStarts,
    CancelRestore,
    PrepareData,
    SwitchToRestoredCluster,
)
from etcdpilot.model.steps.steps import StartMembers, Step, StopMembers
from etcdpilot.observing.clock import SystemClock
from etcdpilot.planning.commands.rebuild import States, unfinished_stamp, with_stamp
from etcdpilot.state.directory import LockedState
from etcdpilot.state.given_up import note_given_up, note_place
from etcdpilot.state.records import GIVEN_UP
from etcdpilot.workflows.repair.rebuild import rebuild_clients, rebuild_files
from etcdpilot.workflows.repair.rebuild.preparation import Choice, Preparation
from etcdpilot.workflows.repair.rebuild.site import RebuildSite
from etcdpilot.workflows.repair.repair_interface import RepairRun


@dataclass
class RebuildSteps:
    """Takes the steps of one rebuild in place, and remembers how far it has got."""

    site: RebuildSite
    run: RepairRun
    state: LockedState
    preparation: Preparation
    before: States  # at the first look
    choice: Choice | None = None  # None if an interrupted rebuild is finished or called off
    token: str = field(default_factory=secrets.token_hex)  # the new IDs follow from it
    at_stop: States = field(default_factory=dict)
    stamp: str = field(init=False)  # of the staged files
    staged: States = field(init=False)  # the members that have them
    stopped: list[str] = field(default_factory=list)  # those that ran, in the order of their stop
    stopped_first: tuple[str, ...] = ()  # before the staging
    has_blocked: bool = False  # or has tried to

    def __post_init__(self) -> None:
        self.stamp = unfinished_stamp(self.before)
        self.staged = with_stamp(self.before, self.stamp)

    async def take(self, step: Step) -> bool:
        """Carry out one step. Return False if it has shown that the plan is outdated."""
        site = self.site
        match step:
            case StopMembers():
                return await self.stop_empty(step.members)
            case PrepareData():
                return await self.stage()
            case StopControlPlane():
                await site.control_planes.stop()
            case SwitchToRestoredCluster():
                await self.stop()
                return await self.read_again()
            case BlockStarts():
                await self.block()
            case ActivateRestoredData():
                await self.swap()
            case StartMembers():
                await gather_all(*map(site.supervisor.start, site.units(step.members)))
            case StartControlPlane():  # no API server may write before the new data has shown
                await rebuild_clients.wait_for_new_cluster(site, self.run.report.unverified)
                await site.control_planes.start()
                if unchecked := await site.control_planes.wait(SystemClock()):
                    self.run.user.tell(unchecked)
            case CancelRestore():
                await rebuild_files.clear(site.members, self.staged)
                for name in site.control_planes.names:  # no other repair moves a manifest back
                    await site.supervisor.start(name)
                await site.control_planes.start()
            case _:
                raise AssertionError(f"no rebuild in place plans to {step}")
        return True

    @property
    def chosen(self) -> Choice:
        """Return the choice of a rebuild that this run has begun."""
        assert self.choice is not None
        return self.choice

    def new_cluster(self) -> tuple[str, str]:
        """Return the name of the chosen source, and the ID of the cluster that it founds."""
        new = self.chosen.new
        cluster_id, _ = identity_of(new.peer_urls, self.token)
        return self.preparation.source_name, new.kept.cluster.cluster_id if new.kept else cluster_id

    def origin(self) -> DataOrigin:
        """Describe the chosen source for the mark of the staged files."""
        name = self.preparation.source_name
        if not self.preparation.source.decision.takes_file:
            return DataOrigin(name)
        path = Path(name).absolute()
        return DataOrigin(str(path) if path.exists() else name, self.chosen.new.digest)

    async def stop_empty(self, names: tuple[str, ...]) -> bool:
        """Stop these members without data. Return False if the rebuild is no longer needed."""
        if not await self.site.is_needed(self.chosen.survivors):
            return False
        self.preparation.left_out.begin()
        self.stopped_first = names
        await self.stop_in_order(names)
        return True

    async def stage(self) -> bool:
        """Write the new files beside the old ones. Return False if they are no longer needed."""
        preparation, choice = self.preparation, self.chosen
        preparation.left_out.begin()  # the timeout of a host that is off passes meanwhile
        states = self.at_stop or self.before
        origin, disks = self.origin(), preparation.disks
        if self.run.verb != "repair" and not self.site.rules.is_one_directory:  # these prove it
            keys_hash = await asyncio.to_thread(choice.new.keys_hash)
            origin = replace(origin, keys_hash=keys_hash, is_unchecked=preparation.is_unchecked)
        self.stamp = await rebuild_files.stage(choice.new, self.token, origin, disks, states)
        has_asked = preparation.files.has_stopped or bool(self.stopped_first)
        return has_asked or await self.site.is_needed(choice.survivors)

    async def stop(self) -> None:
        """Save the v2 keys, make the edits that the start needs, and stop all members."""
        self.preparation.files.has_stopped = True
        await rebuild_clients.export_v2_keys(self.site, self.chosen, self.run, self.state)
        await self.make_edits()
        await self.stop_in_order(self.site.members.keys() - self.stopped_first)

    async def stop_in_order(self, names: Collection[str]) -> None:
        """Copy the deleted files that these members have open, and stop them.

        The one with the best data stops last, so that empty ones found no cluster.
        """
        site = self.site

        async def stop_one(name: str) -> None:
            """Stop one member, and note if it ran."""
            if await site.supervisor.stop(name):
                self.stopped.append(name)

        members = {name: site.members[name] for name in self.chosen.new.peer_urls if name in names}
        await rebuild_files.keep_deleted_files(members, self.run.report.kept)
        best_first = site.units(tuple(members))
        await gather_all(*map(stop_one, reversed(best_first[1:])))
        await gather_all(*map(stop_one, best_first[:1]))

    async def make_edits(self) -> None:
        """Make the edits without which members must not start, and keep their old files."""
        site = self.site
        for name, edits in site.edits.items():
            member, place = ForeignMember(site.installed[name]), site.members[name].place
            change = MemberCorrection(edits[0].target, edits, new_stamp(), place.data, place.wal)
            await member.keep_old_files(change)
            await member.make_edits(change)
            self.run.report.note_correction(change)

    async def read_again(self) -> bool:
        """Read the files that have changed. Return False if the staged data no longer stands for
        them: until their stop, the members may have accepted writes.
        """
        staged = self.chosen.new
        self.at_stop = await rebuild_files.look(self.site.members)
        if not rebuild_files.are_unchanged(self.before, self.at_stop):
            self.choice = await self.preparation.choose() or self.choice
        self.preparation.files.discard_mirrors()
        if any(each.stamp != self.stamp for each in self.at_stop.values()):
            return False  # a start script has emptied the directory
        if not staged.stands_for(self.chosen.new):
            return False
        self.choice = replace(self.chosen, new=staged)
        return True

    async def block(self) -> None:
        """Look a last time, and block all starts. After the last block, the only way is forward."""
        site = self.site
        if self.choice is not None:
            await self.preparation.left_out.require_still_lost()
            now = await rebuild_files.look(site.members)
            require_untouched(self.at_stop, now, self.stamp)
            self.staged = now
            self.note_what_is_given_up()
        self.has_blocked = True
        await gather_all(*map(site.supervisor.stop, site.units(tuple(self.waiting))))
        await block_in_turn(self.waiting)

    @property
    def waiting(self) -> rebuild_files.Members:
        """Return the members that have the staged files, and still their old data."""
        names = (name for name, state in self.staged.items() if not state.is_done)
        return {name: self.site.members[name] for name in names}

    def note_what_is_given_up(self) -> None:
        """Record the old data for `undo`, before any of it moves."""
        old_data = sides_of_survivors(self.chosen.survivors.members)
        if self.run.verb != "repair":
            old_data = [replace(each, command=self.run.verb) for each in old_data]
        judged, source = self.site.members, self.preparation.source_name
        note_given_up(self.state, old_data, datetime.now(UTC), judged, source)

    async def swap(self) -> None:
        """Swap the data. Report where the old data is, and what each member must now show."""
        report, mark = self.run.report, next(iter(self.staged.values())).mark
        try:
            await swap_all(self.waiting, mark)
        finally:
            await self.note_old_data()
        for name, state in self.staged.items():
            member = self.site.members[name]
            report.changes.append(f"replace the data in {member.place.data}")
            if self.before[name].files or self.before[name].has_begun:
                report.kept.append((member.place.host, member.aside(state.stamp)))
            if state.written:
                report.unverified[name] = state.written

    async def note_old_data(self) -> None:
        """Record where the old data is now, also if only some members have moved it.

        Of a member that ran on deleted files, that is the copy of those.
        """
        unplaced = {each.member for each in self.state.read(GIVEN_UP) if not each.name}
        for name in unplaced & self.site.members.keys():
            member = self.site.members[name]
            on_host = (path for host, path in self.run.report.kept if host == member.place.host)
            own = (path for path in on_host if path.startswith(member.aside("")))
            rescued = [path for path in own if path.endswith("-rescued")]
            with suppress(HostFailed):  # the run that finishes this one records it
                if (await member.look()).has_moved_files:
                    path = rescued[-1] if rescued else member.aside(self.stamp)
                    note_place(self.state, name, path)

    async def take_back(self) -> None:
        """Start those that ran, the best one first, and remove the staged files.

        A host that has failed must not keep the others down.
        """
        site = self.site
        async with AsyncExitStack() as stack:  # runs all, the last one first, also after an error
            stack.push_async_callback(site.control_planes.start)
            stack.push_async_callback(rebuild_files.clear, site.members, self.before)
            for name in self.stopped:
                stack.push_async_callback(site.supervisor.start, name)


def require_untouched(at_stop: States, now: States, stamp: str) -> None:
    """Raise StalePlanError if a member's data has changed since its stop, or its new files."""
    changed = tuple(
        name
        for name, state in now.items()
        if state.files != at_stop[name].files or state.stamp != stamp
    )
    if changed:
        what = f"Something has started {listed(changed)} during the rebuild."
        raise StalePlanError(what, remedy="Stop what starts it, then run this again.")
