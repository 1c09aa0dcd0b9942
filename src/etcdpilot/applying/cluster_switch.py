"""Carries out the steps of a restore that switch the cluster, start it, and verify it.

A restore is recorded as begun just before its first stop, and as started just before its first
start. So no record ever says less than has happened.
"""

from collections.abc import Iterable
from contextlib import nullcontext, suppress
from copy import replace

from etcdpilot.applying.changing_users import record_restored_logins
from etcdpilot.applying.context import StepContext
from etcdpilot.applying.data_renaming import time_suffix
from etcdpilot.applying.health import prove
from etcdpilot.applying.members import hand_over_first
from etcdpilot.applying.new_services import return_to_own_units
from etcdpilot.applying.old_data_records import last_answers, note_stopped
from etcdpilot.applying.old_members import (
    Hosts,
    bar_lost_members,
    inspect_hosts,
    last_term,
    refuse_strays,
    require_gone,
    require_no_newer_writes,
    require_no_quorum,
    require_none_returned,
    require_silence,
    with_old_data,
)
from etcdpilot.applying.restored_keys import PATIENCE, RestoredKeys
from etcdpilot.applying.services import leaders, start, stop_leader_last
from etcdpilot.applying.snapshot_auth import require_enabled
from etcdpilot.applying.v2_data import keep_v2_keys
from etcdpilot.applying.waits import answers
from etcdpilot.etcd.call_errors import Compacted
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.data_directory.deleted_files import keep_open_files
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import PLAN_AGAIN, ClusterFailed, HostFailed, Refused, StalePlanError
from etcdpilot.model.etcd.answers import AlarmType
from etcdpilot.model.etcd.database_files import may_delay_commits
from etcdpilot.model.etcd.space import seconds_for
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.reports.health_answers import Health
from etcdpilot.model.state.observation import EtcdObservation
from etcdpilot.model.state.rebuild_record import WrittenCluster
from etcdpilot.model.state.restore_record import ReplacedCluster, Restore
from etcdpilot.model.steps.restore_steps import (
    RESCUED,
    CancelRestore,
    KeepDeletedFiles,
    ProveRestored,
    SwitchToRestoredCluster,
)
from etcdpilot.model.steps.steps import StartMembers
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.members.member_status import DECIDING_SECONDS, ask
from etcdpilot.observing.state_reading import former_ids
from etcdpilot.state.restores import (
    delete_copies,
    forget_former_since,
    has_switched,
    note_begun,
    note_former,
    note_kept,
    note_restore,
    note_revision,
    under_way,
)


def recorded_restore(context: StepContext) -> Restore:
    """Return the restore that is under way. Raise Refused if there is none."""
    restore = under_way(context.state)
    if restore is None:
        raise Refused(
            "There is no interrupted restore to continue.",
            remedy=Remedy("To start a restore:", Command("restore FILE")),
            code="REF-011",
        )
    return restore


async def keep_deleted_files(step: KeepDeletedFiles, context: StepContext) -> None:
    """Copy the deleted data files that a running member still has open, and record the copy.

    If the process has exited, that is only noted as a problem: nothing is left to protect, and
    others may exit soon. So is the failure of a repeated copy.
    """
    stamp = time_suffix(context) + RESCUED
    external = next((each for each in context.installed if each.name == step.member), None)
    in_volume = external is not None and external.engine is not None
    try:
        async with (
            nullcontext(external.machine.run)
            if external is not None
            else context.driver(step.member).at_data(changes=True)
        ) as run:
            place = (step.data, stamp)
            kept = await keep_open_files(run, step.member, step.pid, *place, inside=in_volume)
    except HostFailed as error:
        if not step.is_repeated:
            raise
        context.problems.append(error.why or error.what)
        return
    if kept:
        note_kept(context.state, step.member, kept)
    elif step.is_repeated:
        context.problems.append("its process has exited")
    else:
        context.problems.append("its process has exited, so these files are gone")


async def switch_to_restored_cluster(step: SwitchToRestoredCluster, context: StepContext) -> None:
    """Stop the old members for good, the leader last, then replace the recorded identity.

    Before and after the stop, this checks that the old cluster has not gone on since the plan.
    """
    if step.stopping and context.wanted.serves_v2 and context.recorded.formed:
        await keep_v2_keys(recorded_restore(context), context)
    restore = recorded_restore(context)
    await context.hosts.probe_lost()
    await require_no_quorum(restore, context)
    await require_lost_members_down(step.stopping, restore, context)
    await require_rescued(step.stopping, restore, context)

    observed = await ask(context.connection)
    statuses = observed.answers if step.stopping else {}
    final_answers = await last_answers(statuses, restore.source, context)
    restore = note_begun(context.state, restore)
    await stop_old_members(step.stopping, observed, restore, context)
    await require_gone(step.stopping, restore, context)

    hosts = await inspect_hosts(restore, context)
    old = with_old_data(hosts, restore, context)
    require_none_returned(old)
    await disable(dict.fromkeys((*step.hosts, *old)), hosts, restore, context)
    await require_silence(restore, context)
    await require_no_newer_writes(hosts, restore, context)

    await note_stopped(hosts, final_answers, restore, context)
    if restore.source.old_logs is None and context.wanted.abilities.has_shell:
        terms = await gather_all(*(last_term(name, statuses, context) for name in old))
        restore = replace(restore, last_terms=tuple(zip(old, terms, strict=True)))
        note_restore(context.state, restore)
    replace_identity(restore, old, context)


async def require_lost_members_down(
    stopping: tuple[str, ...], restore: Restore, context: StepContext
) -> None:
    """Raise an error if a member that is declared lost listens, and the plan does not stop it.

    If its host shows it running, StalePlanError leads to a plan that does. Otherwise it is Refused.
    """
    left_out = set(restore.lost) - set(stopping)
    listening = left_out & await context.connection.listening()
    if listening:
        hosts = await inspect_hosts(restore, context)
        require_none_returned(with_old_data(hosts, restore, context), stopping)
        refuse_strays(listening, restore, context)


def replace_identity(restore: Restore, old: Hosts, context: StepContext) -> None:
    """Record the old identity as a former one, and give the state that of the restored cluster.

    The members in `old` have data from before. The restore can be cancelled only if some of them
    have the old identity.
    """
    identity = context.state.identity()
    if identity is not None and identity.formed and identity.token != restore.token:
        holders = tuple(name for name in old if old[name].data.cluster_id == identity.cluster_id)
        if holders:
            replaced = ReplacedCluster(
                identity.token, identity.cluster_id, identity.member_ids, holders
            )
            restore = replace(restore, replaced=replaced)
            note_restore(context.state, restore)
        # Old data on these hosts proves that they are those of the old cluster.
        located = replace(restore, is_elsewhere=False) if old else restore
        note_former(context.state, identity, context.clock.now().isoformat(), located)
    note_revision(context.state, restore)
    context.switch_to(restore)
    context.connection.former_ids = former_ids(context.state)
    if restore.replaced is not None and not restore.replaced.holders:
        note_restore(context.state, replace(restore, replaced=None))


async def stop_old_members(
    names: tuple[str, ...], observed: EtcdObservation, restore: Restore, context: StepContext
) -> None:
    """Stop these members, the leader last, or kill all at once if there is no quorum.

    No quorum means that a recovery has proven it, or that each member says it has no leader. None
    is killed first if a member answers, and none at all if one may delay its commits.
    """
    statuses = map(observed.status, names)
    is_leaderless = all(
        isinstance(status, Unknown) and status.kind is NoAnswer.NO_LEADER for status in statuses
    )
    logs = restore.source.old_logs
    is_proven = logs is not None and logs.ends_with_quorum_of(context.recorded.cluster_id)
    options = (dict(context.wanted.machine(name).options) for name in names)
    delays_commits = any(map(may_delay_commits, options))
    if (is_leaderless or is_proven) and not (observed.answers or delays_commits):
        await gather_all(*(context.driver(name).stop_at_once() for name in names))
    else:
        await stop_leader_last(names, context, may_kill=not delays_commits)


async def require_rescued(names: Iterable[str], restore: Restore, context: StepContext) -> None:
    """Raise StalePlanError if a member runs on deleted files that the restore has not copied.

    They were deleted after the plan was made, and its stop would lose them.
    """
    rescued = {name for name, path in restore.kept if path.endswith(RESCUED)}
    others = [name for name in names if name not in rescued and context.wanted.abilities.has_shell]
    hosts = await gather_all(*(context.driver(name).inspect() for name in others))
    for name, host in zip(others, hosts, strict=True):
        if host.runs_on_deleted_data:
            raise StalePlanError(f"Files of {name} were deleted while it runs.", remedy=PLAN_AGAIN)


async def cancel(step: CancelRestore, context: StepContext) -> None:
    """Give the state its old identity back, and remove the restored data from the hosts.

    The records of the switch are undone in reverse order.
    """
    restore = under_way(context.state)
    if restore is not None and (old := restore.replaced):
        context.switch_to(old)
        forget_former_since(context.state, old.cluster_id)
        context.connection.former_ids = former_ids(context.state)
    await gather_all(*(context.driver(name).clear() for name in step.members))


async def disable(
    names: Iterable[str], hosts: Hosts, restore: Restore, context: StepContext
) -> None:
    """Disable the services of those named members that do not have the restored data yet.

    A reboot must neither bring back an old member, nor start a restored one too early.
    """
    if not context.wanted.abilities.starts_at_boot:
        return
    enabled = []
    for name in names:
        host = hosts.get(name)
        if host is not None and host.is_enabled and host.data.cluster_id != restore.cluster_id:
            enabled.append(name)
    await gather_all(*(context.driver(name).stop(stay_down=True) for name in enabled))


async def start_restored(step: StartMembers, context: StepContext) -> None:
    """Check a last time that the old cluster has ended, then start the restored members.

    This is the point of no return, and it is recorded first: a member that has started may
    acknowledge writes, so no later run may unpack the snapshot again under its IDs. From then on
    all other repairs are allowed, because one may be needed.
    """
    restore = recorded_restore(context)
    if not has_switched(context.state, restore):  # a cancellation starts the old members
        await start(step, context)
        return
    hosts = await inspect_hosts(restore, context)
    require_none_returned(with_old_data(hosts, restore, context))
    await require_silence(restore, context)
    await require_no_newer_writes(hosts, restore, context)
    if restore.auth is not None and context.connection.lacks_password:
        await context.reconnect()  # root's first password may be that of this restore
    await bar_lost_members(restore, context)
    note_restore(context.state, restore.with_logs(None).moved_on())
    try:
        await start(step, context, hosts)
    except ClusterFailed as failed:
        await return_to_own_units(step.members, failed, context)


async def prove_restored(step: ProveRestored, context: StepContext) -> None:
    """Check that the restored members have the snapshot's keys, the new identity, and are healthy.

    Alarms from the snapshot are disarmed before the check of health, because they would block all
    writes. If this is the last step, the restore is then complete.
    """
    restore = recorded_restore(context)
    note_restore(context.state, restore.moved_on())
    source, uncompared = restore.source, step.members
    expected = source.keys_hash
    if expected is not None:
        context.show_wait("comparing the hash of the keys on every member with the snapshot")
        keys = RestoredKeys(source.name, expected, context.connection, context.clock)
        uncompared = await keys.compare(
            step.members,
            lambda name: hand_over_first(name, context),
            lambda name: answers((name,), context),
        )
    await clear_alarms(restore, context)
    if expected is not None and uncompared != restore.uncompared:  # without keys, it has no hash
        restore = replace(restore, uncompared=uncompared)
        note_restore(context.state, restore.moved_on())
    health = await prove(context.connection, nonce=restore.cluster_id, compare=bool(uncompared))
    require_healthy(health, step.members, restore.verb)
    statuses = (await ask(context.connection, DECIDING_SECONDS)).answers
    written = WrittenCluster(restore.cluster_id, restore.first_revision)
    for name in step.members:
        written.require_shown(name, statuses.get(name))
    if restore.ends_with_auth:
        await require_enabled(restore, context)
        await record_restored_logins(context, are_as_in_file=restore.auth is not None)
    context.is_proven = True
    if step.is_last:
        complete(restore, context)


def complete(restore: Restore, context: StepContext) -> None:
    """Record the restore as done, and delete the temporary copies that it has used."""
    note_restore(context.state, restore.moved_on(done=True))
    delete_copies(context.state)


async def clear_alarms(restore: Restore, context: StepContext) -> None:
    """Disarm the alarms that came with the snapshot, after compacting and defragmenting.

    Otherwise NOSPACE would be raised again.
    """
    observed = await ask(context.connection)
    if not observed.alarms:
        return
    client = context.connection.client()
    if any(each.type is AlarmType.CORRUPT for each in observed.alarms):  # it forbids compacting
        await client.maintenance.disarm(alarm=AlarmType.CORRUPT)
    leading = frozenset(leaders(observed))
    context.show_wait("compacting, because the snapshot contains alarms")
    revision = max(status.revision for status in observed.answers.values())
    seconds = PATIENCE + seconds_for(restore.source.size)
    with suppress(Compacted):  # the restore has already marked this revision as compacted
        await client.kv.compact(revision, physical=True, timeout=seconds)
    for name in sorted(observed.answers, key=lambda each: (each in leading, each)):
        context.show_wait(f"defragmenting {name}")
        await client.at(context.connection.endpoints[name]).maintenance.defragment(timeout=seconds)
    await client.maintenance.disarm()


def require_healthy(health: Health, members: tuple[str, ...], verb: str) -> None:
    """Raise ClusterFailed if a check of the whole cluster, or of one of `members`, has failed.

    Members that were left out, because their machines are gone, need not answer.
    """
    failed = [proof for proof in health.proofs if not proof.holds and proof.where in ("", *members)]
    if failed:
        raise ClusterFailed(
            "The restored cluster failed a check.",
            remedy=Remedy(
                *(f"{proof.title}: " + proof.why for proof in failed),
                "Fix this. Then, to continue:",
                Command.recorded(verb),
            ),
        )
