"""Has the order of a rebuild in place, which is the same on every platform.

The invariant: old and new data never start together, and the new data has each write that the
members had at their stop, unless the user has accepted its loss.

All members get their new files before the first is blocked. Until the last is blocked, an
interrupted rebuild begins again: the others may have accepted writes since. From then on it is
finished, and needs nothing but these files.
"""

import posixpath
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from copy import replace
from datetime import UTC, datetime

from etcdpilot.diagnosing.cluster_state import quorum_of
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.data_directory.member_data import new_stamp
from etcdpilot.hosts.foreign.foreign_member import ForeignMember
from etcdpilot.model.corrections import MemberCorrection
from etcdpilot.model.errors import EtcdpilotError, HostFailed, StalePlanError
from etcdpilot.model.next_step import Repair
from etcdpilot.model.reports.given_up import sides_of_survivors
from etcdpilot.model.sentences import listed
from etcdpilot.model.steps.volume_steps import ChangeVolumes, VolumeAction
from etcdpilot.state.directory import LockedState
from etcdpilot.state.given_up import interrupted_source, note_given_up, note_place
from etcdpilot.state.records import GIVEN_UP
from etcdpilot.workflows.backup.recovery_refusals import require_same_choice
from etcdpilot.workflows.change.machine_locks import machines_locked
from etcdpilot.workflows.repair.file_steps import FileSteps, file_steps
from etcdpilot.workflows.repair.interface import RepairRun
from etcdpilot.workflows.repair.rebuild import clients, files
from etcdpilot.workflows.repair.rebuild.files import States
from etcdpilot.workflows.repair.rebuild.site import RebuildSite
from etcdpilot.workflows.repair.rebuild.source import Choice, choosing
from etcdpilot.workflows.repair.report import RepairReport


async def rebuild_in_place(
    site: RebuildSite, run: RepairRun, repair: Repair, state: LockedState
) -> Choice | None:
    """Replace the data of all members by that of a new cluster, or finish an interrupted rebuild.

    Return what was chosen, or None if this run has chosen nothing. A dry run ends with the plan.
    """
    members, report, choice = site.members, run.report, None
    async with AsyncExitStack() as stack:
        # Lock, and see how far an earlier run has got.
        hosts = () if run.dry_run else site.guarded("host locks").values()
        locks = await stack.enter_async_context(machines_locked(each.machine for each in hosts))
        steps = stack.enter_context(file_steps(run, state, site.confirm_lock or locks.confirm))
        chooser = await stack.enter_async_context(choosing(site, run, repair))
        before = await files.look(members)
        if is_overtaken(before, site):
            await call_off_interrupted(site, steps, before)
            return None
        stamp = files.unfinished_stamp(before)
        staged = files.with_stamp(before, stamp)

        if staged and all(each.has_begun for each in staged.values()):
            refuse_other_choice(run, state)
            if not await steps.agree(planned(site, tuple(staged), FINISHING), chooser.clearance):
                return None
        else:
            # Read the data, decide on the source, check it, and ask.
            choice = await chooser.choose()
            if choice is None:
                return None
            if not await steps.agree(planned(site, tuple(members), WHOLE), chooser.clearance):
                return choice
            if not await site.is_needed(choice.survivors):
                return None

            async with called_off_on_failure(site, before) as stopped:
                # Stop, and read again: until their stop, the members may have accepted writes.
                async with steps.taking(VolumeAction.STOP, VolumeAction.STOP_NODES):
                    chooser.begin_stop()
                    await clients.export_v2_keys(site, choice, run, state)
                    await make_edits(site, report)
                    await site.control_planes.stop()
                    await files.keep_deleted_files(members, report.kept)
                    await stop_members(site, tuple(choice.new.peer_urls), stopped)
                    at_stop = await files.look(members)
                    if not files.are_unchanged(before, at_stop):
                        choice = await chooser.choose() or choice
                    chooser.discard_mirrors()  # the new database needs their room

                # Stage the new files. Then nothing may have run, and no lost member may be back.
                async with steps.taking(VolumeAction.STAGE):
                    old_data = sides_of_survivors(choice.survivors.usable)
                    if run.verb != "repair":
                        old_data = [replace(each, command=run.verb) for each in old_data]
                    note_given_up(state, old_data, datetime.now(UTC), members, chooser.source_name)
                    stamp = await files.stage(choice.new, chooser.disks, at_stop)
                    await chooser.left_out.require_still_lost()
                    now = await files.look(members)
                    require_untouched(at_stop, now)
                    staged = files.with_stamp(now, stamp)

        # Block all starts, and only then swap. After the last block, there is no way but forward.
        waiting = [name for name, each in staged.items() if not each.is_done]
        async with steps.taking(VolumeAction.BLOCK):
            await gather_all(*map(site.supervisor.stop, site.units(waiting)))
            for name in waiting:  # in turn: after a failure, the rest can still start
                await members[name].block()
        async with steps.taking(VolumeAction.SWAP):
            try:
                await gather_all(*(members[name].swap(staged[name].mark) for name in waiting))
            finally:
                await note_old_data(site, stamp, report, state)
        note_swap(site, before, staged, report)

        # Start. No API server may write before the members have shown the new data.
        if not site.rules.is_one_directory:
            async with steps.taking(VolumeAction.START):
                await gather_all(*map(site.supervisor.start, site.units(tuple(staged))))
        if site.control_planes.names:
            async with steps.taking(VolumeAction.START_CONTROL_PLANE):
                await clients.wait_for_new_cluster(site, report.unverified)
                await site.control_planes.start()
                await site.control_planes.wait()
        async with steps.taking(VolumeAction.CLEAN):
            await files.clear(members, staged)

    run.restores &= choice is None and is_other_than_backup(run)
    report.afterwards += clients.advice_afterwards(site, choice, run)
    return choice


FINISHING = (VolumeAction.BLOCK, VolumeAction.SWAP, VolumeAction.START, VolumeAction.CLEAN)
WHOLE = (VolumeAction.STOP, VolumeAction.STAGE, *FINISHING)


def planned(
    site: RebuildSite, names: tuple[str, ...], actions: Sequence[VolumeAction]
) -> list[ChangeVolumes]:
    """Return the steps that the user is shown. With kubeadm, they include the control planes."""
    steps, nodes = [], site.control_planes.names
    for action in actions:
        if action is VolumeAction.STOP and nodes:
            steps.append(ChangeVolumes(VolumeAction.STOP_NODES, names))
        elif not (action is VolumeAction.START and site.rules.is_one_directory):
            steps.append(ChangeVolumes(action, names))
        if action is VolumeAction.START and nodes:
            steps.append(ChangeVolumes(VolumeAction.START_CONTROL_PLANE, nodes))
    return steps


def refuse_other_choice(run: RepairRun, state: LockedState) -> None:
    """Refuse a --member that differs from the choice of the interrupted rebuild.

    A --backup that differs cannot be used before that rebuild is finished.
    """
    if run.backup:
        begun = interrupted_source(state)
        if begun is None:
            doubt = "The interrupted rebuild is finished with the data that it has chosen."
            run.user.tell(f"{doubt} If that is not {run.backup}, run this again afterwards.")
        elif posixpath.basename(begun) != posixpath.basename(run.backup):
            run.report.has_finished_other_rebuild = True
            run.user.tell(f"An interrupted rebuild comes first. It does not use {run.backup}.")
    elif run.named:
        require_same_choice(state, run.named)
        # If it began on another machine, this one has no record of its choice.
        run.user.tell("--member is not used: the interrupted rebuild has chosen its data.")


def is_other_than_backup(run: RepairRun) -> bool:
    """Tell whether the rebuild that this run has finished cannot have been from its backup."""
    has_made_it = any((run.backup or "").endswith(path) for _, path in run.report.kept)
    return has_made_it or run.report.has_finished_other_rebuild


def is_overtaken(states: States, site: RebuildSite) -> bool:
    """Tell whether an interrupted rebuild must be called off, because the old cluster is back.

    It is back if it has a quorum, or a member has data that the rebuild has not read. The members
    that the rebuild has blocked must still have their old files and the blocker. Bitnami's script
    may delete both. Then only the new files have the keys.
    """
    begun = [state for state in states.values() if state.has_begun]
    if not begun or any(each.has_moved_files or not each.has_blocker for each in begun):
        return False
    stamp = files.unfinished_stamp(states)  # another rebuild may have been prepared since
    has_unread_data = any(state.files and state.stamp != stamp for state in states.values())
    return has_unread_data or bool(site.evidence and quorum_of(site.evidence).holds)


async def call_off_interrupted(site: RebuildSite, steps: FileSteps, states: States) -> None:
    """Remove the files of an interrupted rebuild, and let the control planes run again."""
    steps.run.user.tell(
        "The interrupted rebuild is called off: members of the old cluster are back."
    )
    if not await steps.agree([ChangeVolumes(VolumeAction.CLEAN, tuple(site.members))], None):
        return
    async with steps.taking(VolumeAction.CLEAN):
        await files.clear(site.members, files.with_stamp(states, files.unfinished_stamp(states)))
        for name in site.control_planes.names:  # no other repair moves a manifest back
            await site.supervisor.start(name)
        await site.control_planes.start()


@asynccontextmanager
async def called_off_on_failure(site: RebuildSite, before: States) -> AsyncIterator[list[str]]:
    """Yield a list for the members that the block stops. If it fails, they start again."""
    stopped: list[str] = []
    try:
        yield stopped
    except EtcdpilotError:
        try:
            for name in reversed(stopped):
                await site.supervisor.start(name)
            await files.clear(site.members, before)
        finally:
            await site.control_planes.start()
        raise


async def make_edits(site: RebuildSite, report: RepairReport) -> None:
    """Make the edits without which members must not start, and keep their old files."""
    for name, edits in site.edits.items():
        member, place = ForeignMember(site.installed[name]), site.members[name].place
        change = MemberCorrection(edits[0].target, edits, new_stamp(), place.data, place.wal)
        await member.keep_old_files(change)
        await member.make_edits(change)
        report.note_correction(change)


async def stop_members(site: RebuildSite, best_first: tuple[str, ...], stopped: list[str]) -> None:
    """Stop all members, and add those that ran to `stopped`.

    The best one stops last, so that empty ones found no cluster.
    """

    async def stop(name: str) -> None:
        """Do that for one member."""
        if await site.supervisor.stop(name):
            stopped.append(name)

    best, *others = site.units(best_first)
    await gather_all(*map(stop, reversed(others)))
    await stop(best)


def require_untouched(at_stop: States, now: States) -> None:
    """Raise StalePlanError if the data files of a member have changed since its stop."""
    changed = tuple(name for name, state in now.items() if state.files != at_stop[name].files)
    if changed:
        what = f"Something has started {listed(changed)} during the rebuild."
        raise StalePlanError(what, remedy="Stop what starts it, then run this again.")


async def note_old_data(
    site: RebuildSite, stamp: str, report: RepairReport, state: LockedState
) -> None:
    """Record where the old data is now, also if only some members have moved it.

    Of a member that ran on deleted files, that is the copy of those.
    """
    waiting = {each.member for each in state.read(GIVEN_UP) if not each.name}
    for name in waiting & site.members.keys():
        member = site.members[name]
        on_host = (path for host, path in report.kept if host == member.place.host)
        rescued = [x for x in on_host if x.startswith(member.aside("")) and x.endswith("-rescued")]
        with suppress(HostFailed):  # the run that finishes this one records it
            if (await member.look()).has_moved_files:
                note_place(state, name, rescued[-1] if rescued else member.aside(stamp))


def note_swap(site: RebuildSite, before: States, staged: States, report: RepairReport) -> None:
    """Report whose data was replaced, where it is kept, and what each member must now show."""
    for name, state in staged.items():
        member = site.members[name]
        report.changes.append(f"replace the data in {member.place.data}")
        if before[name].files or before[name].has_begun:
            report.kept.append((member.place.host, member.aside(state.stamp)))
        if state.written:
            report.unverified[name] = state.written
