"""Restores, drills, and the recovery of a cluster that has lost its majority."""

import shutil
import signal
from collections.abc import Collection
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from etcdpilot.backups.source import statuses_of
from etcdpilot.clusterfile.local_cluster import LocalClusterOptions
from etcdpilot.drivers.registry import driver_of
from etcdpilot.hosts.local import LocalHost
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import ClusterFailed, Refused, SpecError, unknown_member
from etcdpilot.model.etcd.revisions import BUMP, RevisionFloor, revision_by_clock
from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.reports.clearance import Clearance
from etcdpilot.model.reports.copies import as_shown
from etcdpilot.model.reports.survivors import Survivor
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.state.member_state import majority
from etcdpilot.model.state.old_logs import OldLogs
from etcdpilot.model.state.operations import OpenOperation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.state.restore_record import (
    DEFAULT_QUOTA,
    Restore,
    RestoreSource,
    can_bump,
    identity_of,
)
from etcdpilot.model.steps.restore_steps import PrepareData
from etcdpilot.model.steps.step_facts import DataEffect
from etcdpilot.model.units import plural
from etcdpilot.observing.clock import SystemClock
from etcdpilot.observing.keys.snapshot_comparison import Comparison, compared
from etcdpilot.observing.recorded_state import remember
from etcdpilot.observing.restore_source import Terms, judged_source, require_unchanged
from etcdpilot.observing.starts.failed_starts import damage_of
from etcdpilot.planning.checks.data import moved_data
from etcdpilot.planning.commands.recover_quorum import (
    find_survivors,
    only_writer,
    quorum_refusals,
    survivors_among,
    voters_of,
    with_data,
)
from etcdpilot.planning.commands.restore import restore_plan
from etcdpilot.planning.repair.source import SourceDecision, SourceWish
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.lock import locked
from etcdpilot.state.records import FORMER, MACHINES, OPERATIONS, REVISION
from etcdpilot.state.restores import begun, has_switched, last_restore, note_restore, unfinished
from etcdpilot.state.store import LOCK
from etcdpilot.workflows.backup.restore_nonce import next_nonce
from etcdpilot.workflows.backup.survivors import OldCluster, SurvivorCollector
from etcdpilot.workflows.change import operations, planning_input
from etcdpilot.workflows.change.room import with_room_to_restore
from etcdpilot.workflows.context import cluster_context, cluster_file, new_local_cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.machines import machines_in

CLUSTER_FILE = "cluster.yaml"


@dataclass(frozen=True, slots=True)
class RestoreOptions:
    """The options of the command line."""

    verb: str = "restore"
    lost: tuple[str, ...] = ()
    keep_revisions: bool = False
    accept_data_loss: bool = False
    shown_loss: tuple[str, ...] | None = None  # all that an answer on a terminal covers
    store: str | None = None  # in place of those of the cluster file
    without_state: bool = False
    with_former_cas: bool = False


def clusters_of(state: StateFolder) -> tuple[str, ...]:
    """The ID of the cluster, and those before earlier restores."""
    identity = state.identity()
    present = identity.cluster_id if identity is not None and identity.formed else ""
    former = (each.cluster_id for each in state.read(FORMER))
    return tuple(dict.fromkeys(each for each in (present, *former) if each))


async def settle_above_all_revisions(
    context: ClusterContext, source: RestoreSource | None, options: RestoreOptions
) -> Restore:
    """Like `settle`. The snapshot of an interrupted restore is read again if its revision does not
    fit any more: the cluster may have gone on, or have started with it under another identity."""
    await assume_started_if_changed(context)
    restore = settle(context, source, options)
    if source is not None and await is_beyond_repair(context, restore):
        return new_restore(context, source, options.verb, restore.lost)
    if source is not None or restore.started or not restore.bump:
        return restore
    raises, before = not options.keep_revisions, restore.source
    if raises and has_switched(context.state, restore):
        return restore
    floor = await present_floor(context, raises=raises)
    if raises and is_far_above(restore, floor.highest(before.revision)):
        return restore
    await require_unchanged(before)
    terms = Terms(without_checksum=not before.has_checksum, moment=before.moment)
    again = await judged_source(Path(before.path), before.name, terms, floor)
    return settle(
        context,
        replace(
            again,
            accepted_loss=before.accepted_loss,
            auth_was_enabled=before.auth_was_enabled,
            old_logs=before.old_logs,
        ),
        options,
    )


async def is_beyond_repair(context: ClusterContext, restore: Restore) -> bool:
    """Tell whether too much of the restored data is damaged or gone for a quorum."""
    if not has_switched(context.state, restore):
        return False
    observed = (await look_at_cluster(context)).observed
    if observed.membership.quorum.holds:
        return False
    spoiled = 0
    for name in sorted(observed.reachable.keys() & restore.members):
        driver = driver_of(context.wanted, name, context.hosts)
        if observed.reachable[name].data.cluster_id == restore.cluster_id:
            spoiled += bool(await damage_of(driver.run_script, driver.start_question()))
        elif restore.started:  # before that, it may only wait for its data
            spoiled += 1
    return len(restore.members) - spoiled < majority(len(restore.members))


async def assume_started_if_changed(context: ClusterContext) -> None:
    """Another machine may have finished the restore, with a copy of these records, and have changed
    the members since. Restoring the new members would undo writes, or stop the cluster."""
    restore = begun(context.state)
    if restore is None:
        return
    inputs = await look_at_cluster(context)
    data = (host.data for host in inputs.observed.reachable.values())
    stored = {each.member_id for each in data if each.cluster_id == restore.cluster_id}
    listed = {as_hex(entry.id) for entry in inputs.entries.values()}
    answering = {as_hex(status.cluster_id) for status in inputs.observed.etcd.answers.values()}
    own = set(dict(restore.member_ids).values())
    has_lost_host = bool(inputs.observed.unreachable.keys() & restore.members)
    has_other_place = bool(moved_data(inputs.wanted, inputs.observed))
    has_changed = listed and (listed != own or has_lost_host or has_other_place)
    if any(stored - own) or (answering == {restore.cluster_id} and has_changed):
        started = OpenOperation.of_restore(restore.moved_on())
        updated = (started if each.restore else each for each in context.state.operations())
        context.state.assume(OPERATIONS, tuple(updated))


def is_far_above(restore: Restore, seen: int) -> bool:
    """Whether the larger part of its reserve is left. Then its prepared data can still be used."""
    return restore.first_revision > seen + BUMP // 2


def settle(
    context: ClusterContext, source: RestoreSource | None, options: RestoreOptions
) -> Restore:
    """Continue an interrupted restore of the same source, or begin a new one with a new identity.

    Without a source, continue the interrupted one; SpecError if there is none.
    """
    before = unfinished(context.state)
    if source is None:
        if before is None:
            raise SpecError(
                "The argument FILE is missing: which snapshot should be restored?",
                why="There is no interrupted restore to continue.",
                remedy=Remedy("To restore the newest backup:", Command("restore latest")),
            )
        if before.started:  # the cluster is in use again, and only the last check is left
            require_known(context.wanted, options.lost)
            staying_names = context.wanted.names - set(options.lost)
            ids = tuple(each for each in before.member_ids if each[0] in staying_names)
            return replace(before, member_ids=ids, lost=options.lost or before.lost)
        source = replace(before.source, bump=before.bump)
    lost = options.lost or (
        before.lost if before is not None and before.is_of(source.sha256) else ()
    )
    require_known(context.wanted, lost)
    members = staying(context.wanted, lost)
    if (
        before is not None
        and before.is_of(source.sha256)
        and bool(before.bump) == bool(source.bump)
        and (
            not before.bump
            or has_switched(context.state, before)
            or is_far_above(before, source.seen)
        )
        and before.lost == lost
    ):
        cluster, ids = identity_of(members, before.token)
        if (cluster, ids) == (before.cluster_id, before.member_ids):
            moved = replace(before.source, path=source.path, name=source.name)
            if source.old_logs is not None:
                moved = replace(moved, old_logs=source.old_logs, accepted_loss=source.accepted_loss)
            return replace(before, source=moved)
    return new_restore(context, source, options.verb, lost)


def new_restore(
    context: ClusterContext, source: RestoreSource, verb: str, lost: tuple[str, ...]
) -> Restore:
    before = unfinished(context.state)
    token = f"{context.wanted.name}-{next_nonce()}"
    cluster, ids = identity_of(staying(context.wanted, lost), token)
    is_elsewhere = not has_same_hosts(context) or bool(before and before.is_elsewhere)
    new = Restore(verb, source, token, cluster, ids, source.bump, lost, is_elsewhere=is_elsewhere)
    return (
        replace(new, kept=before.kept, v2_before=before.v2_before, replaced=before.replaced)
        if before
        else new
    )


def has_same_hosts(context: ClusterContext) -> bool:
    """Tell whether most old members were at addresses where the restore looks, or which the user
    declares lost. A state from the store knows no addresses."""
    present = {each.advertise_peer_urls for each in context.wanted.members}
    recorded = machines_in(MACHINES, context.state)
    return sum(each.advertise_peer_urls in present for each in recorded) >= majority(len(recorded))


def staying(wanted: ClusterSpec, lost: tuple[str, ...]) -> dict[str, tuple[str, ...]]:
    found = {x.name: x.advertise_peer_urls for x in wanted.members if x.name not in lost}
    if not found:
        raise SpecError(
            "No member would be left to restore.",
            remedy="Add a member that can be reached to the cluster file, and repeat the command.",
        )
    return found


def require_known(wanted: ClusterSpec, lost: tuple[str, ...]) -> None:
    known = {*wanted.names, *(each.name for each in wanted.former)}
    if external := [name for name in lost if name not in known]:
        raise unknown_member(external[0], sorted(known))


async def look_before(context: ClusterContext, restore: Restore) -> PlanningInput:
    """Look at the cluster that a restore replaces. There may be none yet."""
    identity = context.state.identity()
    recorded = remember(
        context.state, identity or cluster_context.new_identity(context.wanted, restore.token)
    )
    if identity is None:
        recorded = replace(recorded, token="", cluster_id="", member_ids=())
    recorded = planning_input.with_provided(context, recorded)
    return await look(context, recorded)


async def plan(
    context: ClusterContext, restore: Restore, inputs: PlanningInput | None = None
) -> Plan:
    """The plan of a restore, or the rest of an interrupted one."""
    inputs = inputs or await look_before(context, restore)
    unread = () if has_switched(context.state, restore) else tuple(inputs.observed.unreachable)
    context.clearance = Clearance(DataEffect.ABANDONS, unread=unread)
    found = restore_plan(inputs, restore)
    if any(isinstance(each.step, PrepareData) for each in found.steps):
        await require_unchanged(restore.source)
    return await with_room_to_restore(found, context, restore.source)


async def look_at_cluster(context: ClusterContext) -> PlanningInput:
    return await look(context, remember(context.state, context.identity))


async def look(context: ClusterContext, recorded: RecordedState) -> PlanningInput:
    inputs = await planning_input.look(context, recorded)
    return replace(inputs, observed=inputs.observed.without_silent_nodes())


def look_for_survivors(
    context: ClusterContext,
    inputs: PlanningInput,
    options: RestoreOptions,
    earlier: OldLogs | None = None,
    separate: Collection[str] = (),
) -> SurvivorCollector:
    """The members whose data can be used. Refused if the cluster has a quorum.

    `earlier`: of a recovery that begins again. A member whose log has gone on is not lost.
    `separate`: members of separate clusters, whose data counts whatever its IDs are.
    """
    lost = still_lost(inputs, options, earlier)
    old = OldCluster(earlier.cluster_id if earlier else inputs.recorded.cluster_id)
    if separate:
        old = OldCluster()
        found = survivors_among(inputs, separate, lost)
    elif old.id != inputs.recorded.cluster_id:
        found = survivors_among(inputs, with_data(inputs, old.id), lost)
    elif refusals := tuple(quorum_refusals(inputs, options.verb, lost)):
        raise refusals[0].error
    else:
        found = find_survivors(inputs, lost)
        member_ids = frozenset(dict(inputs.recorded.member_ids).values())
        old = OldCluster(old.id, member_ids, only_writer(inputs) or voters_of(inputs))
    return SurvivorCollector(
        found.running,
        found.stopped,
        partial(driver_of, context.wanted, hosts=context.hosts),
        context.state,
        recorded_floor(context, raises=not options.keep_revisions),
        tuple(name for name in with_data(inputs, old.id) if name in lost),  # their logs count
        old,
        context,
    )


def still_lost(
    inputs: PlanningInput, options: RestoreOptions, earlier: OldLogs | None
) -> tuple[str, ...]:
    ahead = dict(earlier.ahead).keys() & inputs.observed.reachable if earlier else set()
    return tuple(name for name in options.lost if name not in ahead)


def require_data(
    gathering: SurvivorCollector, decision: SourceDecision, lost: tuple[str, ...]
) -> None:
    """Raise ClusterFailed without usable data, and SpecError if the named member has none."""
    found, named = gathering.found, gathering.named
    if not (found or (decision.chosen and gathering.logs)):
        restore = Command("restore latest").option("--lost", *lost)
        raise ClusterFailed(
            "None of the survivors' data can be used.",
            why="\n".join(f"{name}: {why}" for name, why in gathering.failed.items()),
            remedy=Remedy(about_copies(gathering), "Restore the newest backup:", restore),
        ).with_facts(no_data=not gathering.logs)
    if named is not None and all(each.name != named for each in found):
        raise SpecError(
            f"No data could be read from {named}.",
            remedy=f"Survivors: {', '.join(each.name for each in found)}.",
        )


def loss_refusal(
    gathering: SurvivorCollector,
    decision: SourceDecision,
    wish: SourceWish,
    options: RestoreOptions,
) -> Refused:
    """Say what the chosen data lacks, how that may be avoided, and how it is accepted."""
    chosen, named, newer = decision.chosen, wish.member, wish.newer
    assert chosen is not None
    ahead = [name for name, log in gathering.logs_left_out.items() if log.goes_beyond(chosen)]
    remedy: Advice = ""
    if gathering.failed.keys() - gathering.damage.keys():
        remedy = "If the cause above can be removed, such as a full disk on this machine, do that and run this again."
    elif gathering.uncopied:
        remedy = "Nothing is lost if its files can be copied. Fix this, and run this again:"
    remedy = Remedy(remedy, about_copies(gathering))
    if gathering.stored.unexamined:
        unread = (f"  {name}: {why}" for name, why in gathering.stored.unexamined.items())
        remedy = Remedy(remedy, "These may have the writes, but could not be used:", *unread)
        remedy = Remedy(remedy, *gathering.stored.remedies)
    if ahead and not named:
        others = tuple(name for name in options.lost if name not in ahead)
        remedy = Remedy(
            f"To use the data of {listed(tuple(ahead))} too, even if it is damaged, do not leave it out:",
            command_of(replace(options, lost=others), None),
        )
    if named and (newer or decision.lacks_stored):
        remedy = Remedy("To use the newest data instead:", command_of(options, None))
    recovery = replace(command_of(options, named), again=True)
    refusal = Refused(
        "The recovery would lose writes that may have been acknowledged."
        + ("" if newer else " Nothing was changed."),
        why="\n".join(decision.loss.writes),
        remedy=Remedy(
            remedy,
            "To recover without these writes, which then remain only in the renamed data:",
            recovery.plus("--accept-data-loss"),
        ),
        code="REF-043",
    )
    refusal.recovery = recovery
    return refusal


def choice_refusal(choices: Collection[Survivor], options: RestoreOptions) -> Refused:
    """Refuse to choose between separate histories: the longer one need not be the right one."""
    summaries = (
        f"{x.name}: {plural(x.certain or 0, 'certain key')}, last revision {x.source.revision}, "
        f"raft index {x.index}"
        for x in choices
    )
    return Refusal(
        "The members have separate histories, which etcd cannot merge.",
        "\n".join(summaries),
        Remedy("Choose the data to keep:", *(command_of(options, x.name) for x in choices)),
        "CLU-002",
        recovery=command_of(options, None),
    ).error.with_facts(copies=[as_shown(each.copy)._asdict() for each in choices])


def about_copies(gathering: SurvivorCollector) -> Remedy:
    """Why the files of members could not be copied, unless that was said, and what helps."""
    errors = gathering.uncopied.items()
    causes = (f"{name}: {x.what} {x.why}" for name, x in errors if name not in gathering.failed)
    advice = {str(error.advice): error.advice for _, error in errors}
    return Remedy(*causes, *advice.values())


def command_of(options: RestoreOptions, named: str | None) -> Command:
    command = (
        Command.recorded(options.verb).option("--lost", *options.lost).option("--member", named)
    )
    return command.plus("--keep-revisions") if options.keep_revisions else command


@dataclass(frozen=True, slots=True)
class Drilled:
    """The result of a test restore."""

    name: str
    etcd: str
    seconds: float
    found: Comparison

    @property
    def holds(self) -> bool:
        return not self.found.differences


async def drill(
    path: Path, name: str, terms: Terms, folder: Path, options: LocalClusterOptions
) -> Drilled:
    """Restore a snapshot into a temporary cluster in `folder`, compare all keys, and remove the
    cluster. Refused for a damaged snapshot."""
    if not path.is_file():
        raise SpecError(
            f"The snapshot {name} does not exist.",
            remedy=Remedy("To see all backups:", Command("backup list")),
        )
    clock = SystemClock()
    with locked(StateFolder(folder), "backup drill", clock.now()) as held:
        await remove_temporary_cluster(folder)
        begun = clock.monotonic()
        quota = str(max(DEFAULT_QUOTA, path.stat().st_size * 2))
        new_local_cluster.begin_local(
            folder / CLUSTER_FILE, options, {"quota-backend-bytes": quota}
        )
        wanted, _ = cluster_file.read_file(folder / CLUSTER_FILE)
        try:
            async with cluster_context.open_cluster(wanted, held) as opened:
                context = cluster_context.with_lock(opened, held)
                restore = settle(
                    context,
                    await judged_source(path, name, terms, recorded_floor(context, raises=True)),
                    RestoreOptions(),
                )
                agreed = await plan(context, restore)
                if agreed.refusals:
                    raise agreed.refusals[0].error
                note_restore(context.state, restore)
                async for _ in operations.apply(context, agreed):
                    pass
                found = await compared(path, context.connection.client(), begun)
            return Drilled(name, str(wanted.version), clock.monotonic() - begun, found)
        finally:
            await remove_temporary_cluster(folder)


async def remove_temporary_cluster(folder: Path) -> None:
    """Kill the members of a temporary cluster, and delete its files."""
    if (folder / CLUSTER_FILE).exists():
        wanted, _ = cluster_file.read_file(folder / CLUSTER_FILE)
        for member in wanted.members:
            host = LocalHost(member.name, member.paths.config, member.paths.data)
            host.kill(signal.SIGKILL)
            await host.stop("")
    for each in folder.iterdir():
        if each.is_dir():
            shutil.rmtree(each, ignore_errors=True)
        elif each.name != LOCK:
            each.unlink(missing_ok=True)


def recorded_floor(context: ClusterContext, *, raises: bool) -> RevisionFloor:
    """Tell from the state which revisions clients can have seen. That is enough if the snapshot is
    the present data of a member."""
    state = context.state
    recorded, last = state.read(REVISION), last_restore(state)
    seen = [recorded.highest if recorded else 0]
    if last is not None:
        seen += [last.source.seen, last.first_revision if has_switched(state, last) else 0]
    unrecorded = len(state.read(FORMER)) if recorded is None else 0
    return RevisionFloor(max(seen), unrecorded, raises, can_bump(context.wanted.version))


async def present_floor(context: ClusterContext, *, raises: bool) -> RevisionFloor:
    """With the revision of the members, which they tell also without a quorum."""
    floor = recorded_floor(context, raises=raises)
    statuses = await statuses_of(context.connection) if await context.connection.listening() else {}
    revisions = [
        status.value.revision
        for status in statuses.values()
        if isinstance(status, Known)
        and as_hex(status.value.cluster_id) == context.identity.cluster_id
        and not status.value.is_learner
    ]
    by_clock = revision_by_clock(context.clock.now())
    return replace(floor, seen=max(floor.seen, max(revisions, default=by_clock)), by_clock=by_clock)
