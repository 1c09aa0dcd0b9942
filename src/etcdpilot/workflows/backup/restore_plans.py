"""Settles the identity and the first revision of a restored cluster, and plans the restore.

A restore, a recovery and a drill all use this, also to continue after an interruption.
"""

import asyncio
from collections.abc import Callable
from copy import replace
from pathlib import Path

from msgspec import Struct

from etcdpilot.backups.source_member import statuses_of
from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError, unknown_member
from etcdpilot.model.etcd.revisions import BUMP, RevisionFloor, revision_by_clock
from etcdpilot.model.knowledge import Known
from etcdpilot.model.lost_writes import Loss
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.reports.clearance import Clearance
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.member_state import majority
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.state.restore_record import Restore, RestoreSource, can_bump, identity_of
from etcdpilot.model.state.unfinished_operations import OpenOperation
from etcdpilot.model.steps.restore_steps import PrepareData
from etcdpilot.model.steps.step_facts import DataEffect
from etcdpilot.observing.restore_source import Terms, require_unchanged, verify_source
from etcdpilot.observing.starts.failed_starts import damage_of
from etcdpilot.observing.state_reading import remember
from etcdpilot.planning.commands.restore import may_have_served, restore_plan
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import FORMER, MACHINES, OPERATIONS, REVISION
from etcdpilot.state.restores import begun, has_switched, in_preparation, last_restore, unfinished
from etcdpilot.workflows.backup.restore_nonce import next_nonce
from etcdpilot.workflows.backup.restore_quota import require_quota
from etcdpilot.workflows.backup.restored_auth import auth_after_restore
from etcdpilot.workflows.change import planning_input
from etcdpilot.workflows.change.change_interface import Agreement, Change, Goal, Planner
from etcdpilot.workflows.change.lost_hosts import left_out
from etcdpilot.workflows.change.restore_edits import RestoreEdits
from etcdpilot.workflows.change.room import with_room_to_restore
from etcdpilot.workflows.context import cluster_context
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext
from etcdpilot.workflows.context.machines import machines_in

CONSUMER_SECONDS = 10.0  # a consumer's host that is gone must not prolong an outage


class RestoreOptions(Struct, frozen=True):
    """Holds the options of `restore` or `recover`. `verb` is the command that was given."""

    verb: str = "restore"
    lost: tuple[str, ...] = ()  # members whose machines are gone for good
    keep_revisions: bool = False  # do not raise the revision above those that clients have seen
    accept_data_loss: bool = False
    shown_loss: tuple[Loss, ...] | None = None  # all that an answer on a terminal covers
    store: str | None = None  # in place of those of the cluster file
    without_state: bool = False
    with_former_cas: bool = False
    without_auth: bool = False  # the restored data may turn authentication off


def known_cluster_ids(state: StateFolder) -> tuple[str, ...]:
    """Return the present ID of the cluster, and those that it had before restores, in hex."""
    identity = state.identity()
    present = identity.cluster_id if identity is not None and identity.formed else ""
    former = [cluster.cluster_id for cluster in state.read(FORMER)]
    return tuple(dict.fromkeys(filter(None, (present, *former))))


async def settle_above_all_revisions(
    context: ClusterContext, source: RestoreSource | None, options: RestoreOptions
) -> Restore:
    """Return the restore to carry out, with a first revision above all that clients have seen.

    That is a new one of `source`, or the interrupted one. The snapshot of an interrupted restore
    is read again if its revision no longer fits: the cluster may have gone on, or have started with
    it under another identity.
    """
    await notice_unrecorded_start(context)
    restore = settle(context, source, options)
    if source is not None and await is_beyond_repair(context, restore):
        return new_restore(context, source, options.verb, restore.lost)
    if source is not None or restore.started or not restore.bump:
        return restore
    raises = not options.keep_revisions
    if raises and has_switched(context.state, restore):
        return restore
    floor = await present_floor(context, raises=raises)
    if raises and is_far_above(restore, floor.highest(restore.source.revision)):
        return restore
    return settle(context, await verify_again(restore.source, floor), options)


async def verify_again(source: RestoreSource, floor: RevisionFloor) -> RestoreSource:
    """Read the snapshot of an interrupted restore again, to raise its revision above `floor`."""
    await require_unchanged(source)
    terms = Terms(without_checksum=not source.has_checksum, moment=source.moment)
    verified = await verify_source(Path(source.path), source.name, terms, floor)
    return replace(
        verified,
        accepted_loss=source.accepted_loss,
        unchecked=source.unchecked,
        auth_was_enabled=source.auth_was_enabled,
        old_logs=source.old_logs,
    )


async def is_beyond_repair(context: ClusterContext, restore: Restore) -> bool:
    """Tell whether so much restored data is damaged or gone that the restore must begin again.

    That is so if it has replaced the old cluster, no quorum serves, and the other members are no
    majority. An unreachable member counts as sound.
    """
    if not has_switched(context.state, restore):
        return False
    observed = (await observe_cluster(context)).observed
    if observed.membership.quorum.holds:
        return False
    spoiled = 0
    for name in sorted(observed.reachable.keys() & restore.members):
        driver = driver_of(context.wanted, name, context.hosts)
        if observed.reachable[name].data.cluster_id == restore.cluster_id:
            spoiled += bool(await damage_of(driver.run_script, driver.member_location()))
        elif restore.started:  # before that, it may only wait for its data
            spoiled += 1
    return len(restore.members) - spoiled < majority(len(restore.members))


async def notice_unrecorded_start(context: ClusterContext) -> None:
    """Treat the interrupted restore as started, if its members may have served all the same.

    Somebody may have started them by hand, and earlier releases recorded the start only afterwards.
    """
    restore = begun(context.state)
    if restore is None or not has_switched(context.state, restore):
        return
    if may_have_served((await observe_cluster(context)).observed, restore):
        started = OpenOperation.of_restore(restore.moved_on())
        updated = (started if each.restore else each for each in context.state.operations())
        context.state.assume(OPERATIONS, tuple(updated))


def is_far_above(restore: Restore, highest_revision: int) -> bool:
    """Tell whether the restore's first revision exceeds `highest_revision` by half the usual bump.

    Then the data that it has prepared can still be used.
    """
    return restore.first_revision > highest_revision + BUMP // 2


def settle(
    context: ClusterContext, source: RestoreSource | None, options: RestoreOptions
) -> Restore:
    """Return the interrupted restore if it can go on, and otherwise a new one with new IDs.

    It can if it has the same snapshot, lost members and peer URLs, and its first revision still
    fits. On the same terms, the files that a killed restore has unpacked are used. Without a
    `source`, that of the interrupted restore is used. Raise SpecError if there is none.
    """
    interrupted = unfinished(context.state)
    if source is None:
        if interrupted is None:
            raise nothing_to_continue(context.state)
        if interrupted.started:  # the cluster is in use again, and only the last check is left
            return with_remaining_members(interrupted, context.wanted, options.lost)
        source = replace(interrupted.source, bump=interrupted.bump)
    lost = options.lost
    if not lost and interrupted is not None and interrupted.is_of(source.sha256):
        lost = interrupted.lost
    lost = with_left_out(lost, context)
    require_known(context.wanted, lost)
    members = staying_members(context.wanted, lost)
    for earlier in (interrupted, in_preparation(context.state)):
        if earlier is None or not can_continue(context.state, earlier, source, lost):
            continue
        if identity_of(members, earlier.token) == (earlier.cluster_id, earlier.member_ids):
            return with_present_file(earlier, source)
    return new_restore(context, source, options.verb, lost)


def with_left_out(lost: tuple[str, ...], context: ClusterContext) -> tuple[str, ...]:
    """Add to these members those whose hosts an earlier command has recorded as gone for good."""
    return tuple(dict.fromkeys((*lost, *left_out(context))))


def nothing_to_continue(state: StateFolder) -> SpecError:
    """Return the error for a `restore` that names no snapshot, and has none to go on with."""
    why = "There is no interrupted restore to continue."
    if in_preparation(state):
        why = "The interrupted restore had stopped no member, so it is forgotten."
    return SpecError(
        "The argument FILE is missing: which snapshot should be restored?",
        why=why,
        remedy=Remedy("To restore the newest backup:", Command("restore latest")),
    )


def with_remaining_members(restore: Restore, wanted: ClusterSpec, lost: tuple[str, ...]) -> Restore:
    """Return the restore without the members that are lost, or have left the cluster file."""
    require_known(wanted, lost)
    remaining = wanted.names - set(lost)
    ids = tuple((name, hex_id) for name, hex_id in restore.member_ids if name in remaining)
    return replace(restore, member_ids=ids, lost=lost or restore.lost)


def can_continue(
    state: StateFolder, interrupted: Restore, source: RestoreSource, lost: tuple[str, ...]
) -> bool:
    """Tell whether an interrupted restore can go on, in place of a new one of `source`.

    It must have the same snapshot and lost members, and a first revision that still fits.
    """
    if not interrupted.is_of(source.sha256) or bool(interrupted.bump) != bool(source.bump):
        return False
    revision_fits = (
        not interrupted.bump
        or has_switched(state, interrupted)
        or is_far_above(interrupted, source.seen)
    )
    return revision_fits and set(interrupted.lost) == set(lost)


def with_present_file(interrupted: Restore, source: RestoreSource) -> Restore:
    """Return the restore with the present path and name of its snapshot.

    A recovery also gets the logs and the accepted loss that were found this time.
    """
    updated = replace(interrupted.source, path=source.path, name=source.name)
    if source.old_logs is not None:
        updated = replace(updated, old_logs=source.old_logs, accepted_loss=source.accepted_loss)
    return replace(interrupted, source=updated)


def new_restore(
    context: ClusterContext, source: RestoreSource, verb: str, lost: tuple[str, ...]
) -> Restore:
    """Return a restore with a new token, and so with new cluster and member IDs.

    It takes over what an interrupted restore has noted about the old cluster's data.
    """
    interrupted = unfinished(context.state)
    token = f"{context.wanted.name}-{next_nonce()}"
    cluster, ids = identity_of(staying_members(context.wanted, lost), token)
    is_elsewhere = not has_same_hosts(context) or bool(interrupted and interrupted.is_elsewhere)
    new = Restore(verb, source, token, cluster, ids, source.bump, lost, is_elsewhere=is_elsewhere)
    new = replace(new, auth=auth_after_restore(context, source))
    if interrupted is None:
        return new
    return replace(
        new,
        kept=interrupted.kept,
        v2_before=interrupted.v2_before,
        replaced=interrupted.replaced,
        moves_data=interrupted.moves_data and not interrupted.started,
    )


def has_same_hosts(context: ClusterContext) -> bool:
    """Tell whether most of the recorded old members still have their peer URLs in the cluster file.

    Then the restore inspects their hosts, or the user declares them lost. A state from the store
    knows no addresses.
    """
    present = {member.advertise_peer_urls for member in context.wanted.members}
    recorded = machines_in(MACHINES, context.state)
    unmoved = sum(machine.advertise_peer_urls in present for machine in recorded)
    return unmoved >= majority(len(recorded))


def staying_members(wanted: ClusterSpec, lost: tuple[str, ...]) -> dict[str, tuple[str, ...]]:
    """Return the peer URLs of each member that is not lost. Raise SpecError if none is left."""
    peer_urls = {
        member.name: member.advertise_peer_urls
        for member in wanted.members
        if member.name not in lost
    }
    if not peer_urls:
        raise SpecError(
            "No member would be left to restore.",
            remedy="Add a member that can be reached to the cluster file, and repeat the command.",
        )
    return peer_urls


def require_known(wanted: ClusterSpec, lost: tuple[str, ...]) -> None:
    """Raise SpecError if a name in `lost` is neither a present nor a former member."""
    known = {*wanted.names, *(member.name for member in wanted.former)}
    if unknown := [name for name in lost if name not in known]:
        raise unknown_member(unknown[0], sorted(known))


async def observe_before_restore(context: ClusterContext, restore: Restore) -> PlanningInput:
    """Observe the cluster that a restore replaces, and return the planner's input.

    If the state has no identity yet, the input records no token, cluster ID or member IDs.
    """
    identity = context.state.identity()
    if identity is None:
        planning_input.begin_revocation_list(context)
    recorded = remember(
        context.state, identity or cluster_context.new_identity(context.wanted, restore.token)
    )
    if identity is None:
        recorded = replace(recorded, token="", cluster_id="", member_ids=())
    recorded = planning_input.with_provided(context, recorded)
    if recorded.is_rehearsal or not context.wanted.consumers:
        return await observe(context, recorded)
    from etcdpilot.observing.installed.consumer_host_files import look_at_consumers

    inputs, consumers = await asyncio.gather(
        observe(context, recorded),
        look_at_consumers(context.wanted, context.state, CONSUMER_SECONDS),
    )
    return replace(inputs, observed=replace(inputs.observed, consumers=consumers))


async def plan(
    context: ClusterContext, restore: Restore, inputs: PlanningInput | None = None
) -> Plan:
    """Return the plan of a restore, or of the rest of an interrupted one.

    The plan has the clearance to abandon the present data. This also checks that the snapshot is
    unchanged, and that the hosts have room for it. Without `inputs`, it observes the cluster first.
    """
    inputs = inputs or await observe_before_restore(context, restore)
    unread = () if has_switched(context.state, restore) else tuple(inputs.observed.unreachable)
    planned = restore_plan(inputs, restore, in_repair=bool(context.repair_id))
    planned = replace(planned, clearance=Clearance(DataEffect.ABANDONS, unread=unread))
    require_quota(planned, restore.source)
    if any(isinstance(each.step, PrepareData) for each in planned.steps):
        await require_unchanged(restore.source)
    return await with_room_to_restore(planned, context, restore.source)


async def observe_cluster(context: ClusterContext) -> PlanningInput:
    """Observe the hosts and members under the present identity, and return the planner's input."""
    return await observe(context, remember(context.state, context.identity))


async def observe(context: ClusterContext, recorded: RecordedState) -> PlanningInput:
    """Observe the cluster that `recorded` describes. Pods on silent nodes count as unreachable."""
    inputs = await planning_input.look(context, recorded)
    return replace(inputs, observed=inputs.observed.without_silent_nodes())


def recorded_floor(context: ClusterContext, *, raises: bool) -> RevisionFloor:
    """Return the highest revision that clients can have seen, as far as the state records it.

    That is enough if the snapshot is the present data of a member. `raises` says whether the
    restored cluster shall begin above it.
    """
    state = context.state
    recorded, last = state.read(REVISION), last_restore(state)
    highest = recorded.highest if recorded else 0
    if last is not None:
        highest = max(highest, last.source.seen)
        if has_switched(state, last):
            highest = max(highest, last.first_revision)
    unrecorded = len(state.read(FORMER)) if recorded is None else 0
    return RevisionFloor(highest, unrecorded, raises, can_bump(context.wanted.version))


async def present_floor(context: ClusterContext, *, raises: bool) -> RevisionFloor:
    """Return the highest revision that clients can have seen, from the state and the voters.

    Voters tell their revision even without a quorum. If none does, the clock gives an estimate.
    """
    floor = recorded_floor(context, raises=raises)
    revisions = await revisions_of_voters(context)
    by_clock = revision_by_clock(context.clock.now())
    highest = max(revisions, default=by_clock)
    return replace(floor, seen=max(floor.seen, highest), by_clock=by_clock)


async def revisions_of_voters(context: ClusterContext) -> list[int]:
    """Ask the members for their status, and return the revisions of the voters that answer.

    One with another cluster ID is left out.
    """
    if not await context.connection.listening():
        return []
    revisions = []
    for answer in (await statuses_of(context.connection)).values():
        if isinstance(answer, Known):
            status = answer.value
            if as_hex(status.cluster_id) == context.identity.cluster_id and not status.is_learner:
                revisions.append(status.revision)
    return revisions


def with_interrupted_options(options: RestoreOptions, state: StateFolder) -> RestoreOptions:
    """Return the options, with the `--lost` and `--keep-revisions` of the interrupted restore.

    Lost members that are given now take precedence. Without any, the lock might need a majority of
    hosts that are gone. With another choice of revisions, a second restore would begin.
    """
    interrupted = unfinished(state)
    if interrupted is None:
        return options
    return replace(
        options,
        lost=options.lost or interrupted.lost,
        keep_revisions=options.keep_revisions or not interrupted.bump,
    )


def restore_change(
    options: RestoreOptions,
    plan: Planner,
    record: Callable[[LockedContext], None],
    snapshot: Path | None = None,
) -> Change:
    """Return the change for a restore or a recovery, made of its `plan` and `record` functions.

    The user agrees to it as a whole, and not to single steps.
    """
    return Change(
        options.verb,
        plan=plan,
        record=record,
        lost=frozenset(options.lost),
        goal=Goal.KEEP_HEALTHY,
        agreement=Agreement.GOAL,
        applies=RestoreEdits(options.lost, snapshot),
    )
