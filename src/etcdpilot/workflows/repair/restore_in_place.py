"""Gives members that somebody else runs the data that the user has named: `restore` and `undo`.

That is a rebuild in place whose source is fixed. No fault calls for it, so the rule table has no
say, and nothing else is repaired on the way.
"""

import asyncio
import time
from contextlib import AsyncExitStack, suppress
from copy import replace
from functools import partial

from etcdpilot.applying.restored_keys import PATIENCE, RestoredKeys
from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import NO_LOGIN, OPTION_NOT_HONOURED
from etcdpilot.model.errors import Busy, ClusterFailed, Refused, SpecError
from etcdpilot.model.next_step import REPAIR, ManualTask, Means, Repair
from etcdpilot.model.repair_picture import Cure, HostState, Move
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.unused_data import label_of
from etcdpilot.model.sentences import listed
from etcdpilot.model.staged_data import DataOrigin
from etcdpilot.model.state.rebuild_record import WrittenCluster
from etcdpilot.observing.clock import SystemClock
from etcdpilot.observing.members.member_status import ask
from etcdpilot.planning.repair.faults import INTERRUPTED
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.external import open_members
from etcdpilot.workflows.doctor.diagnose import diagnose
from etcdpilot.workflows.repair.foreign.chart_pod_repair import ChartMembers
from etcdpilot.workflows.repair.foreign.foreign_members import ForeignMembers, is_ours
from etcdpilot.workflows.repair.foreign.other_hosts import hosts_read
from etcdpilot.workflows.repair.foreign.service_repair import ServiceMembers
from etcdpilot.workflows.repair.moves import steps_for
from etcdpilot.workflows.repair.platform_choice import foreign_platform
from etcdpilot.workflows.repair.rebuild.rebuild_files import remove_abandoned_files
from etcdpilot.workflows.repair.rebuild.rebuild_loop import is_origin
from etcdpilot.workflows.repair.repair_interface import RepairRun
from etcdpilot.workflows.repair.step_finder import blocking_disk_fault

MOST_ROUNDS = 4  # to find further hosts, to finish another rebuild, to restore, and one to spare
LOCK_SECONDS = 40.0  # the lock of a killed command lasts for 30
START_SECONDS = 120.0  # for members with a new database
LOGIN_SECONDS = 10.0  # until the first election, a member may refuse a valid login
LONGEST_PAUSE = 3.0
NOT_COMPARED = "So those keys were not compared with the snapshot."
BEGIN_AGAIN = Remedy("To restore a backup, name it:", Command("restore FILE", again=True))


def restore_in_place(run: RepairRun) -> None:
    """Replace the members' data by `run.backup`, and prove that they serve it.

    An interrupted rebuild is finished first. Without a backup, nothing else is done.
    """
    for _ in range(MOST_ROUNDS):
        with run.user.select(None) as cluster:
            if not run.dry_run and run.report.unshown is None:
                run.report.continue_earlier(run.user.selected_by)
            repair = asyncio.run(take_next_step(cluster, run))
        if repair is not None and repair.means is Means.MORE_HOSTS:
            continue
        if run.backup is None and run.report.has_called_off_rebuild:
            raise Refused(
                "Nothing was restored: the members have their old data.",
                remedy=Remedy(BEGIN_AGAIN, "To keep that data, start the other members:", REPAIR),
                code="REF-011",
            )
        unproven = prove(run)
        if repair is None or run.dry_run or not run.restores:
            if unproven:
                raise not_verified(unproven, run)
            return
    raise ClusterFailed("The cluster keeps changing.", remedy=Remedy(Command("doctor")))


async def take_next_step(cluster: Cluster, run: RepairRun) -> Repair | None:
    """Look at the members, and take the next step. Return it, or None if there was none."""
    if is_ours(cluster.config):
        raise needs_cluster_file(cluster, run)
    platform = await foreign_platform(cluster, await diagnosis_of(cluster), run.attempts, run)
    if not platform.picture.is_rebuilding and await resume_proof(platform, run):
        return None
    if run.backup is None and not platform.picture.is_rebuilding:
        # A dry run reads no volume.
        if platform.picture.has_quorum or lacks_login(platform.diagnosis) or run.dry_run:
            await remove_abandoned_files(platform.diagnosis, run)
            return None
        raise Refused(
            "There is no restore to continue, but the cluster has no quorum.",
            why="A restore that was interrupted before it blocked the members has replaced no data.",
            remedy=Remedy(BEGIN_AGAIN, "To go on with the present data:", REPAIR),
            code="REF-011",
        )
    repair, deadline = step_of_restore(platform, run), time.monotonic() + LOCK_SECONDS
    while True:
        try:
            await platform.carry_out(repair, run)
        except Busy as busy:
            if time.monotonic() > deadline:
                raise
            run.user.tell(f"{busy.what} Waiting for its lock.")
            await asyncio.sleep(LONGEST_PAUSE)
        else:
            return repair


async def resume_proof(platform: ForeignMembers, run: RepairRun) -> bool:
    """Tell whether this command was interrupted after the start, and if so, prepare its proof.

    A second restore would lose the writes that the members have acknowledged since. Without a
    login, nothing shows that they have got other data meanwhile.
    """
    report, statuses = run.report, statuses_of(platform.diagnosis.evidence)
    origin, cluster_id = DataOrigin.in_mark(report.restored_id), report.restored_id.split(" ")[0]
    served = {as_hex(each.cluster_id) for each in statuses.values()}
    may_serve_it = served == {cluster_id} if served else lacks_login(platform.diagnosis)
    if not (origin and may_serve_it):
        return False
    if run.backup and not await is_origin(origin, run.backup, run):
        return False
    run.user.tell(f"The interrupted {run.verb} has replaced the data. Only its check is left.")
    report.changes.append("finish the interrupted restore")
    everyone = platform.picture.names(lambda _: True)
    report.unverified = dict.fromkeys(everyone, WrittenCluster(cluster_id, 1))
    return True


def lacks_login(diagnosis: Diagnosis) -> bool:
    return any(each.rule == NO_LOGIN for each in diagnosis.findings)


async def diagnosis_of(cluster: Cluster) -> Diagnosis:
    """Examine the members and their hosts. None of them has to answer."""
    async with cluster.open(needs_members=False) as context:
        return await diagnose(context, Depth.HOSTS, is_for_repair=True)


def step_of_restore(platform: ForeignMembers, run: RepairRun) -> Repair:
    """Return the rebuild, or the look at further hosts before it. Raise if it is not possible."""
    diagnosis, everyone = platform.diagnosis, platform.picture.names(lambda _: True)
    if isinstance(platform, ChartMembers) and platform.needs_reading:  # in a dry run
        return Repair.through(Means.DATA, INTERRUPTED, "Restore it")
    services = platform if isinstance(platform, ServiceMembers) else None
    if services and services.may_look_further and services.unnamed_hosts():
        return Repair.through(Means.MORE_HOSTS, INTERRUPTED, "Look at the other hosts")
    if fault := blocking_disk_fault(diagnosis):
        raise impossible(Remedy(fault.what, fault.remedy))

    picture = replace(platform.picture.giving_up(everyone), histories=())
    silent = picture.names(lambda member: member.host is HostState.SILENT)
    cure = Cure.FINISH_REBUILD if picture.is_rebuilding else Cure.REBUILD
    move, picture = Move(cure, silent), picture.with_lost(silent)
    step = next(iter(steps_for(move, picture, platform)), None)
    if isinstance(step, ManualTask):
        raise impossible(step.remedy)
    if step is None and not platform.renewal.is_needed:
        raise impossible(
            Remedy(
                "All members must stop and start, and their data must survive that.",
                "That needs the hosts or the pods of all, with --host or --pods.",
            )
        )
    if not isinstance(step, Repair) or step.means is not Means.DATA or would_not_start(platform):
        raise impossible(Remedy("The members would not start again. First run:", REPAIR))
    require_declared_lost(silent, run)
    return replace(step, move=move, stops_quorum=False)


def would_not_start(platform: ForeignMembers) -> bool:
    """Tell whether a quorum serves now, but most members have a mistake in their files."""
    picture = platform.picture
    are_most_sound = picture.has_majority(lambda member: member.name not in picture.mistaken)
    return picture.has_quorum and not (are_most_sound or picture.is_rebuilding)


def require_declared_lost(silent: tuple[str, ...], run: RepairRun) -> None:
    """Raise Refused unless --lost names each member whose host does not answer."""
    if undeclared := tuple(name for name in silent if name not in run.lost):
        raise Refused(
            f"The host of {listed(undeclared)} is unreachable. Nothing was changed.",
            why="Its member must stop too, or the old cluster could go on beside the new one.",
            remedy=Remedy(
                "Start it, or name it with --host. If it is gone for good:",
                run.again.option("--lost", *undeclared),
            ),
            code="REF-001",
        ).with_facts(topic="lost-host")


def impossible(remedy: Remedy) -> Refused:
    """Return the refusal of a restore that a person must prepare."""
    what = "The data of these members cannot be replaced now. Nothing was changed."
    return Refused(what, remedy=remedy, code=OPTION_NOT_HONOURED)


def needs_cluster_file(cluster: Cluster, run: RepairRun) -> SpecError:
    """Return the error for members of etcdpilot, whose start guards know the cluster's ID."""
    hosts = hosts_read(cluster.config)
    restore = Command("restore {}", [run.backup] if run.backup else [], selects=False)
    return SpecError(
        "etcdpilot manages these members, so their restore needs a cluster file.",
        remedy=Remedy(
            "Run it beside that file, without --host. If the file and its state are lost:",
            Command("adopt {} > cluster.yaml", hosts, selects=False),
            restore,
            "If the cluster is down, its members may have newer data:",
            Command("repair --host {}", hosts, selects=False),
        ),
    )


def prove(run: RepairRun) -> tuple[str, ...]:
    """Wait until the members with new data serve its keys, and raise ClusterFailed if not.

    The cluster is found anew each time: restarted pods and containers have other addresses. If it
    asks for a login that we lack, return the members that could not be checked.
    """
    report, began, pause = run.report, time.monotonic(), 0.1
    members = set(report.unverified)
    while members:
        with run.user.select(None) as cluster:
            diagnosis = asyncio.run(diagnosis_of(cluster))
            report.verify(diagnosis.evidence, is_last=False)
            leading = {name for name, x in statuses_of(diagnosis.evidence).items() if x.leader}
            waiting = tuple(sorted(members - leading))
            if not waiting:
                gaps = asyncio.run(compare_keys(cluster, tuple(sorted(members)), run))
                report.uncompared = " ".join(gaps)
                break
        seconds = time.monotonic() - began
        if lacks_login(diagnosis) and seconds > LOGIN_SECONDS:
            return waiting
        if seconds > START_SECONDS:
            raise ClusterFailed(
                f"The data is replaced, but {listed(waiting)} did not come up with it.",
                remedy=Remedy("Find the cause, and fix it:", REPAIR),
            )
        run.user.tell(f"waiting for {listed(waiting)}", "… ")
        pause = min(2 * pause, LONGEST_PAUSE)
        asyncio.run(asyncio.sleep(pause))
    return ()


async def compare_keys(cluster: Cluster, members: tuple[str, ...], run: RepairRun) -> list[str]:
    """Raise ClusterFailed if a member has other keys than the snapshot. Say what is unchecked."""
    origin = DataOrigin.in_mark(run.report.restored_id)
    if not (origin and origin.keys_hash):
        return [f"The interrupted command has noted no hash of the restored keys. {NOT_COMPARED}"]
    gaps = []
    if origin.is_unchecked:
        gaps.append(f"No checksum vouches for all values in {label_of(origin.name)}.")
    async with AsyncExitStack() as stack:
        try:
            _, connection = await stack.enter_async_context(open_members(cluster.config))
        except ClusterFailed as error:
            return [*gaps, f"{error.summary} {NOT_COMPARED}"]
        keys = RestoredKeys(origin.name, origin.keys_hash, connection, SystemClock())
        pauses = partial(hand_over, connection), partial(catch_up, connection)
        if uncompared := await keys.compare(members, *pauses):
            what = "gave no hash of the restored revision, as after a compaction."
            gaps.append(f"{listed(uncompared)} {what} {NOT_COMPARED}")
    return gaps


async def hand_over(connection: ClusterConnection, name: str) -> None:
    """If this member leads, let the most advanced other one do that. It only spares the clients."""
    statuses = dict((await ask(connection)).answers)
    own = statuses.pop(name, None)
    if own and own.is_leader and statuses:
        successor = max(statuses.values(), key=lambda each: each.raft_applied_index)
        with suppress(ClusterFailed):
            leader = connection.client().at(connection.endpoints[name])
            await leader.maintenance.move_leader(successor.member_id)


async def catch_up(connection: ClusterConnection, name: str) -> None:
    """Wait until this member has applied the writes that it has missed while it hashed."""
    with suppress(ClusterFailed):
        await connection.client().at(connection.endpoints[name]).kv.get(b"/", timeout=PATIENCE)


def not_verified(members: tuple[str, ...], run: RepairRun) -> ClusterFailed:
    """Return the error of a restore whose members refuse the login. It stays unfinished."""
    run.report.awaits_proof = True
    return ClusterFailed(
        f"The data is replaced, but not verified on {listed(members)}.",
        why="The restored cluster needs a login, and has the users and passwords of the backup.",
        remedy=Remedy("To finish only the check:", run.again.option("--user", "root")),
    )
