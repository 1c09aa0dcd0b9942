"""The steps of a restore: prepare the data, switch to the new cluster, activate the data, verify.

The source and the new identity are recorded in the state directory before the first step.
"""

import asyncio
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path

from etcdpilot.applying.context import StepContext
from etcdpilot.applying.data import time_suffix
from etcdpilot.applying.given_up import last_answers, note_stopped
from etcdpilot.applying.health import prove
from etcdpilot.applying.members import hand_over_first
from etcdpilot.applying.new_services import return_to_own_units
from etcdpilot.applying.old_members import (
    Hosts,
    last_term,
    look_again,
    refuse_strays,
    require_gone,
    require_no_newer_writes,
    require_no_quorum,
    require_none_returned,
    require_silence,
    with_old_data,
)
from etcdpilot.applying.services import leaders, start, stop_leader_last
from etcdpilot.applying.users import record_restored_logins
from etcdpilot.applying.v2_data import keep_v2_keys
from etcdpilot.applying.waits import answers
from etcdpilot.backups.member_comparison import hash_of_member
from etcdpilot.etcd.errors import Compacted
from etcdpilot.files.atomic_writes import writing
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.deleted_files import keep_open_files
from etcdpilot.libs.snapshot.continuation import write_raised
from etcdpilot.libs.snapshot.values import KeysHash
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import PLAN_AGAIN, ClusterFailed, HostFailed, Refused, StalePlanError
from etcdpilot.model.etcd.answers import AlarmType
from etcdpilot.model.etcd.commits import may_delay_commits
from etcdpilot.model.etcd.comparison import is_quick_to_hash
from etcdpilot.model.etcd.deadlines import seconds_for
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.reports.health import Health
from etcdpilot.model.state.observation import EtcdObservation
from etcdpilot.model.state.restore_record import ReplacedCluster, Restore, can_bump, restore_flags
from etcdpilot.model.state.written_cluster import WrittenCluster
from etcdpilot.model.steps.restore_steps import (
    RESCUED,
    ActivateRestoredData,
    CancelRestore,
    KeepDeletedFiles,
    PrepareData,
    ProveRestored,
    SwitchToRestoredCluster,
)
from etcdpilot.model.steps.steps import StartMembers
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.members.member_status import DECIDING_SECONDS, ask
from etcdpilot.observing.recorded_state import former_ids
from etcdpilot.state.restores import (
    delete_copies,
    forget_former_since,
    last_restore,
    note_former,
    note_kept,
    note_restore,
    note_revision,
    recovery_folder,
)

PATIENCE = 60.0  # for a hash, a compaction or a defragmentation of a small database


def record(context: StepContext) -> Restore:
    found = last_restore(context.state)
    if found is None:
        raise Refused(
            "There is no interrupted restore to continue.",
            remedy=Remedy("To start a restore:", Command("restore FILE")),
            code="REF-011",
        )
    return found


async def prepare(step: PrepareData, context: StepContext) -> None:
    """On all hosts at once. Members still run, and keep running if this fails."""
    restore = record(context)
    async with as_its_tool_needs_it(restore, context) as given:
        await gather_all(*(prepare_on(name, given, restore.mark, context) for name in step.members))


@asynccontextmanager
async def as_its_tool_needs_it(restore: Restore, context: StepContext) -> AsyncIterator[Restore]:
    """If the restore tool cannot raise the revision, it gets a copy in which that is done."""
    if not restore.bump or can_bump(context.wanted.version):
        yield restore
        return
    copy = (recovery_folder(context.state) / "raised.snapshot").absolute()
    try:
        with writing(copy):
            await asyncio.to_thread(
                write_raised, Path(restore.source.path), copy, restore.first_revision
            )
        source = replace(
            restore.source, path=str(copy), size=copy.stat().st_size, has_checksum=True
        )
        yield replace(restore, source=source, bump=0)
    finally:
        copy.unlink(missing_ok=True)


async def prepare_on(name: str, restore: Restore, mark: str, context: StepContext) -> None:
    peers = tuple(
        (each, context.wanted.member(each).advertise_peer_urls) for each in restore.members
    )
    flags = restore_flags(restore, name, peers)
    await context.driver(name).restore_data(restore.source, flags, mark)


async def keep_deleted_files(step: KeepDeletedFiles, context: StepContext) -> None:
    """Go on if the process has exited: nothing is left to protect, and others may exit soon."""
    stamp = time_suffix(context) + RESCUED
    try:
        async with context.driver(step.member).at_data(changes=True) as run:
            kept = await keep_open_files(run, step.member, step.pid, step.data, stamp)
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
    """Stop the old members for good, the leader last, then replace the recorded identity."""
    if step.stopping and context.wanted.serves_v2 and context.recorded.formed:
        await keep_v2_keys(record(context), context)
    restore = record(context)
    await context.hosts.probe_lost()
    await require_no_quorum(restore, context)
    left_out = set(restore.lost) - set(step.stopping)
    if listening := left_out & await context.connection.listening():
        hosts = await look_again(restore, context)
        require_none_returned(with_old_data(hosts, restore, context), step.stopping)
        refuse_strays(listening, restore, context)
    await require_rescued(step.stopping, restore, context)
    notes_terms = restore.source.old_logs is None and context.wanted.abilities.has_shell
    observed = await ask(context.connection)
    statuses = observed.answers if step.stopping else {}
    said = await last_answers(statuses, restore.source, context)
    await stop_old_members(step.stopping, observed, restore, context)
    await require_gone(step.stopping, restore, context)
    hosts = await look_again(restore, context)
    old = with_old_data(hosts, restore, context)
    require_none_returned(old)
    await disable(dict.fromkeys((*step.hosts, *old)), hosts, restore, context)
    await require_silence(restore, context)
    await require_no_newer_writes(hosts, restore, context)
    await note_stopped(hosts, said, restore, context)
    if notes_terms:
        terms = await gather_all(*(last_term(name, statuses, context) for name in old))
        restore = replace(restore, last_terms=tuple(zip(old, terms, strict=True)))
        note_restore(context.state, restore)
    identity = context.state.identity()
    if identity is not None and identity.formed and identity.token != restore.token:
        holders = tuple(x for x in old if hosts[x].data.cluster_id == identity.cluster_id)
        if holders:
            ids = identity.token, identity.cluster_id, identity.member_ids
            restore = replace(restore, replaced=ReplacedCluster(*ids, holders))
            note_restore(context.state, restore)
        seen = replace(restore, is_elsewhere=False) if old else restore
        note_former(context.state, identity, context.clock.now().isoformat(), seen)
    note_revision(context.state, restore)
    context.switch_to_restored_cluster(restore)
    context.connection.former_ids = former_ids(context.state)


async def stop_old_members(
    names: tuple[str, ...], observed: EtcdObservation, restore: Restore, context: StepContext
) -> None:
    """Stop them gracefully, unless the cluster is known to have no quorum.

    A recovery has proven that. Otherwise each member must say that it has no leader.
    """
    statuses = map(observed.status, names)
    is_leaderless = all(isinstance(x, Unknown) and x.kind is NoAnswer.NO_LEADER for x in statuses)
    logs = restore.source.old_logs
    is_proven = logs is not None and logs.ends_with_quorum_of(context.recorded.cluster_id)
    options = (dict(context.wanted.machine(name).options) for name in names)
    needs_clean_stop = bool(observed.answers) or any(map(may_delay_commits, options))
    if (is_leaderless or is_proven) and not needs_clean_stop:
        await gather_all(*(context.driver(name).stop_at_once() for name in names))
    else:
        await stop_leader_last(names, context)


async def require_rescued(names: Iterable[str], restore: Restore, context: StepContext) -> None:
    """Plan again if files of a running member were deleted after the plan was made."""
    rescued = {name for name, path in restore.kept if path.endswith(RESCUED)}
    others = [name for name in names if name not in rescued and context.wanted.abilities.has_shell]
    hosts = await gather_all(*(context.driver(name).inspect() for name in others))
    for name, host in zip(others, hosts, strict=True):
        if host.runs_on_deleted_data:
            raise StalePlanError(f"Files of {name} were deleted while it runs.", remedy=PLAN_AGAIN)


async def cancel(step: CancelRestore, context: StepContext) -> None:
    """Undo the records of the switch in reverse order."""
    if old := record(context).replaced:
        context.return_to_cluster(old)
        forget_former_since(context.state, old.cluster_id)
        context.connection.former_ids = former_ids(context.state)
    await gather_all(*(context.driver(name).discard_restored_data() for name in step.members))


async def disable(
    names: Iterable[str], hosts: Hosts, restore: Restore, context: StepContext
) -> None:
    """A reboot must neither bring back an old member, nor start a restored one too early."""
    enabled = (
        name
        for name in names
        if name in hosts
        and hosts[name].is_enabled
        and hosts[name].data.cluster_id != restore.cluster_id
    )
    if context.wanted.abilities.starts_at_boot:
        await gather_all(*(context.driver(name).stop(stay_down=True) for name in enabled))


async def start_restored(step: StartMembers, context: StepContext) -> None:
    """The last look at the old members, and the point of no return."""
    restore = record(context)
    hosts = await look_again(restore, context)
    require_none_returned(with_old_data(hosts, restore, context))
    await require_silence(restore, context)
    await require_no_newer_writes(hosts, restore, context)
    if restore.source.old_logs is not None:
        note_restore(context.state, restore.with_logs(None))
    try:
        try:
            await start(step, context, hosts)
        except ClusterFailed as failed:
            await return_to_own_units(step.members, failed, context)
    except (ClusterFailed, HostFailed):
        # No member has old data any more, so all other repairs are safe, and one may be needed.
        note_restore(context.state, record(context).moved_on())
        raise


async def place(step: ActivateRestoredData, context: StepContext) -> None:
    mark = record(context).mark
    await gather_all(*(context.driver(name).activate_data(mark) for name in step.members))


async def prove_restored(step: ProveRestored, context: StepContext) -> None:
    """Check the restored cluster. Alarms from the snapshot are disarmed first, because they would
    block all writes."""
    restore = record(context)
    note_restore(context.state, restore.moved_on())
    hashes: dict[str, KeysHash | None] = {}
    if (wanted := restore.source.keys_hash) is not None:
        context.show_wait("comparing the hash of the keys on every member with the snapshot")
        hashes = await hashes_on(step.members, wanted, restore, context)
        require_keys(hashes, wanted, restore)
    await without_alarms(restore, context)
    is_compared = all(hashes.get(name) for name in step.members)
    health = await prove(context.connection, nonce=restore.cluster_id, compare=not is_compared)
    require_healthy(health, step.members, restore.verb)
    statuses = (await ask(context.connection, DECIDING_SECONDS)).answers
    written = WrittenCluster(restore.cluster_id, restore.first_revision)
    for name in step.members:
        written.require_shown(name, statuses.get(name))
    if restore.source.auth_enabled:
        await record_restored_logins(context, is_recovery=restore.verb != "restore")
    context.is_proven = True
    if step.is_last:
        complete(restore, context)


def complete(restore: Restore, context: StepContext) -> None:
    note_restore(context.state, restore.moved_on(done=True))
    delete_copies(context.state)


async def hashes_on(
    members: tuple[str, ...], wanted: KeysHash, restore: Restore, context: StepContext
) -> dict[str, KeysHash | None]:
    """Clients may be back already, and a member commits nothing while it hashes. So one member at a
    time, and the leader of a large database hands over first."""
    observed = await ask(context.connection)
    leading = frozenset(leaders(observed))
    is_small = all(map(is_quick_to_hash, observed.answers.values()))
    hashes = {}
    for name in sorted(members, key=lambda each: each in leading):
        if not is_small:
            await hand_over_first(name, context)
        hashes[name] = await hash_on(name, wanted, restore, context)
        if not is_small:
            await answers((name,), context)
    return hashes


def require_keys(hashes: Mapping[str, KeysHash | None], wanted: KeysHash, restore: Restore) -> None:
    """Compare the keys of every member with the snapshot, at its last revision. After a compaction
    this is not possible, and only the check of health compares the members."""
    wrong = [f"{name} has {each.hash}" for name, each in hashes.items() if each and each != wanted]
    if wrong:
        raise ClusterFailed(
            f"The keys of the restored members differ from {restore.source.name}.",
            why=f"The keys in the snapshot have the hash {wanted.hash} at revision {wanted.revision}; {', '.join(wrong)}.",
            remedy="The old data is still on the hosts. Restore another snapshot, and report this.",
        )


async def hash_on(
    name: str, wanted: KeysHash, restore: Restore, context: StepContext
) -> KeysHash | None:
    """None if the member has compacted that revision, or does not answer."""
    member = context.connection.client().at(context.connection.endpoints[name])
    began, seconds = context.clock.monotonic(), patience_for(restore)
    while True:
        try:
            found = await hash_of_member(member, wanted.revision, seconds)
        except ClusterFailed:
            return None
        if found.comparable_with(wanted):
            return found
        # A restored member compacts its data after its start. Before that, the hash differs.
        behind = found.compact_revision < wanted.compact_revision
        if not behind or context.clock.monotonic() - began > seconds:
            return None
        await context.clock.sleep(0.1)


def patience_for(restore: Restore) -> float:
    return PATIENCE + seconds_for(restore.source.size)


async def without_alarms(restore: Restore, context: StepContext) -> None:
    """With the alarm NOSPACE, compact and defragment before disarming it."""
    observed = await ask(context.connection)
    if not observed.alarms:
        return
    client = context.connection.client()
    if any(each.type is AlarmType.CORRUPT for each in observed.alarms):  # it forbids compacting
        await client.maintenance.disarm(alarm=AlarmType.CORRUPT)
    leading = frozenset(leaders(observed))
    context.show_wait("compacting, because the snapshot contains alarms")
    revision = max(status.revision for status in observed.answers.values())
    seconds = patience_for(restore)
    with suppress(Compacted):  # the restore has already marked this revision as compacted
        await client.kv.compact(revision, physical=True, timeout=seconds)
    for name in sorted(observed.answers, key=lambda each: (each in leading, each)):
        context.show_wait(f"defragmenting {name}")
        await client.at(context.connection.endpoints[name]).maintenance.defragment(timeout=seconds)
    await client.maintenance.disarm()


def require_healthy(found: Health, members: tuple[str, ...], verb: str) -> None:
    """Members that were left out, because their machines are gone, need not answer."""
    failed = [proof for proof in found.proofs if not proof.holds and proof.where in ("", *members)]
    if failed:
        raise ClusterFailed(
            "The restored cluster failed a check.",
            remedy=Remedy(
                *(f"{proof.title}: " + proof.why for proof in failed),
                "Fix this, then run this again to continue:",
                Command.recorded(verb),
            ),
        )
