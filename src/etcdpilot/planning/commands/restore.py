"""Plans a restore of the whole cluster from a snapshot, or the rest of an interrupted one.

`replace_data.py` has the order. Here the block is the new identity, which is written to every host,
so that the start guard refuses old data.

Members that were declared lost may return at any time, and give the old cluster a quorum. The
invariant: when the new cluster starts, no old member that can be reached runs, and the data of a
recovery has all writes in their logs, unless the user has accepted the loss.

- The old members are disabled as they stop, and the new ones are enabled after their start. So no
  reboot starts one in between, and the logs of the stopped members are final.
- All hosts, also the lost ones, are looked at after the stop, and again right before the start. An
  old member that runs, or a log that goes beyond the data, leads to a new plan.
- Until the switch, that plan calls a recovery off if the old cluster can go on. Otherwise it stops
  all old members, and takes the newest data again.

The start is the point of no return, because both clusters may have acknowledged writes afterwards.
Nothing can be known of a majority that returns later, or that this machine cannot reach.
"""

from collections.abc import Iterator, Sequence
from copy import replace

from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.spec.host_files import Files
from etcdpilot.model.state.observation import Observation
from etcdpilot.model.state.restore_record import Restore
from etcdpilot.model.steps.restore_steps import (
    ProveRestored,
)
from etcdpilot.model.steps.steps import (
    DisableService,
    EnableServices,
    InstallBinaries,
    Step,
    WriteFiles,
)
from etcdpilot.planning.checks import node_checks
from etcdpilot.planning.checks.certificate_needs import authority_steps
from etcdpilot.planning.checks.data_checks import set_aside
from etcdpilot.planning.checks.file_differences import all_changes
from etcdpilot.planning.checks.general_checks import OptOuts, plan_of
from etcdpilot.planning.checks.stops import keeping_steps
from etcdpilot.planning.commands.replace_data import Replacement, replace_data
from etcdpilot.planning.commands.restore_refusals import RestoreInput, restore_refusals
from etcdpilot.planning.commands.restore_warnings import restore_warnings
from etcdpilot.planning.converge.consumer_restart_order import with_consumer_restarts
from etcdpilot.planning.converge.member_changes import is_used_again, needs_binary, voting
from etcdpilot.planning.converge.returned_member_stops import set_aside_steps
from etcdpilot.planning.converge.snapshot_timers import schedule_steps
from etcdpilot.platforms.member_files import wanted_files
from etcdpilot.rendering.options import InitialCluster


def restore_plan(before: PlanningInput, restore: Restore, *, in_repair: bool = False) -> Plan:
    """Return the plan that restores the cluster, with its warnings, or else its refusals.

    The state directory contains the old identity, or after an interruption the new one.
    """
    observed = without_reused_hosts(before)
    inputs = RestoreInput(
        before.wanted,
        observed,
        before.recorded,
        before.now,
        before.files,
        looked_at=before.looked_at,
        restore=restore,
        is_part_of_repair=in_repair,
    )
    # Markers with the old and the new identity both belong to this cluster.
    formed = replace(inputs, recorded=replace(inputs.recorded, formed=True))
    without: OptOuts = {
        "stopped majority": "The user has asked to replace the running cluster.",
        "one cluster": "The user has chosen the data that all members get.",
    }
    if refusals := tuple(restore_refusals(inputs)):
        return plan_of(formed, refusals=refusals, without=without)
    if not inputs.begun:
        without = {**without, "login": "The users of the old cluster are replaced, too."}
    steps = with_consumer_restarts(inputs, tuple(replace_data(replacement_of(inputs))))
    return plan_of(formed, steps, warnings=restore_warnings(inputs), without=without)


def may_have_served(observed: Observation, restore: Restore) -> bool:
    """Tell whether the members may have run with the restored data, whatever the record says.

    That is ruled out while one still waits for its unpacked data, and nothing shows it while all
    have their data and are stopped. A member without any has lost it, perhaps after it has served.
    """
    hosts = observed.reachable
    placed = {name for name, host in hosts.items() if host.data.cluster_id == restore.cluster_id}
    lacking = [hosts[name] for name in restore.members if name in hosts.keys() - placed]
    if not placed or any(host.data.prepared for host in lacking):
        return False
    ids = dict(restore.member_ids)
    has_newcomer = any(hosts[name].data.member_id != ids.get(name) for name in placed)
    return bool(lacking) or has_newcomer or any(hosts[name].is_up for name in placed)


def without_reused_hosts(inputs: PlanningInput) -> Observation:
    """Return the observation without former members' hosts on which another etcd runs now.

    The restore must not stop that etcd.
    """
    hosts = []
    for name, host in inputs.observed.hosts:
        is_reused = (
            name not in inputs.wanted.names
            and isinstance(host, Known)
            and is_used_again(name, host.value, inputs.wanted, inputs.recorded)
        )
        if not is_reused:
            hosts.append((name, host))
    return replace(inputs.observed, hosts=tuple(hosts))


def replacement_of(inputs: RestoreInput) -> Replacement:
    """Say what is left of the restore, with the steps that our own members need besides."""
    restore, observed = inputs.restore, inputs.observed
    left = Replacement(restore.source.name, restore.members, restore.cluster_id, inputs.because)
    left = replace(left, unstarted=tuple(x for x in restore.members if needs_start(inputs, x)))
    if restore.started and inputs.begun:
        # The cluster is in use again. `apply` may have added members, and all have newer data.
        returned = tuple(set_aside_steps(inputs))
        return replace(left, blocking=returned, proving=tuple(last_steps(inputs, ())))
    unplaced = tuple(name for name in restore.members if not inputs.has_restored_data(name))
    stopping = tuple(
        name
        for name, host in observed.reachable.items()
        if not inputs.has_restored_data(name) and host.is_up
    )
    # First, because such a member may exit at any moment. Again after the staging, which is slow.
    first_copies = tuple(keeping_steps(inputs, stopping))
    unprepared = tuple(
        name for name in unplaced if observed.reachable[name].data.prepared != restore.mark
    )
    leaving = [name for name in observed.reachable if name not in restore.members]
    # The switch compares the logs of lost members that are back, before their data is renamed.
    has_unread_logs = restore.source.old_logs is not None and any(
        observed.reachable[name].data.has_member for name in leaving
    )
    blocking = tuple(blocking_steps(inputs, unplaced, leaving))
    return replace(
        left,
        before_staging=(*first_copies, *prerequisite_steps(inputs, unplaced)),
        unstaged=unprepared,
        before_stop=tuple(step.repeated() for step in first_copies if unprepared),
        stopping=stopping if not inputs.begun or stopping or has_unread_logs else None,
        blocking=blocking,
        unswapped=unplaced,
        proving=tuple(last_steps(inputs, unplaced, blocking)),
    )


def prerequisite_steps(inputs: RestoreInput, unplaced: tuple[str, ...]) -> Iterator[Step]:
    """Yield the steps that give the restored members CAs, valid certificates and etcd itself."""
    yield from authority_steps(inputs)
    yield from node_checks.renewal_steps(expired_certificates(inputs), node_checks.EXPIRED)
    hosts = inputs.observed.reachable
    lacking = tuple(name for name in unplaced if needs_binary(inputs.wanted, hosts[name]))
    if lacking and not inputs.wanted.abilities.follows_manager:  # its pods have their image
        yield InstallBinaries(lacking, str(inputs.wanted.version))


def blocking_steps(
    inputs: RestoreInput, unplaced: tuple[str, ...], leaving: list[str]
) -> Iterator[Step]:
    """Yield the steps that keep the old data from starting, and set it aside.

    The `unplaced` members do not have the restored data yet. Those `leaving` never get it.
    """
    observed = inputs.observed
    for name in leaving:
        if inputs.wanted.abilities.starts_at_boot and observed.reachable[name].is_enabled:
            yield DisableService(name, because=f"{name} is not part of the restored cluster")
    # Written before the data is moved. From now on the guard lets no member start with old data.
    if changes := changed_files(unplaced, inputs):
        yield WriteFiles(tuple(changes.items()), because=inputs.because)
    # The leader's data first: after a kill, `undo` has only the copies that are renamed already.
    leaders = {name for name, status in observed.etcd.answers.items() if status.is_leader}
    for name in sorted((*unplaced, *leaving), key=lambda name: name not in leaders):
        if observed.reachable[name].data.has_files:
            yield set_aside(inputs.wanted, name, inputs.because)


def expired_certificates(inputs: RestoreInput) -> node_checks.Due:
    """Return the expired certificates on the nodes of the restored members, by member.

    With them, these members or their API servers would not work.
    """
    due = node_checks.expired_on_nodes(inputs).items()
    return {name: files for name, files in due if name in inputs.restore.members}


def last_steps(
    inputs: RestoreInput, unplaced: tuple[str, ...], earlier: Sequence[Step] = ()
) -> Iterator[Step]:
    """Yield the steps after the start: enable the members and their timers, and verify them."""
    restore, observed = inputs.restore, inputs.observed
    disabled = tuple(
        name
        for name in restore.members
        if name in unplaced or not observed.reachable[name].is_enabled
    )
    abilities = inputs.wanted.abilities
    if disabled and abilities.starts_at_boot and not abilities.stays_stopped:
        yield EnableServices(disabled)
    # Before the proof, after which the same command would begin another restore.
    yield from schedule_steps(inputs, earlier, restore.members)
    yield ProveRestored(restore.members, restore.source.name)


def needs_start(inputs: RestoreInput, name: str) -> bool:
    """Tell whether the restore must start this member.

    One with the restored data must start unless it votes already. One without it must start unless
    the new cluster has started: then it has lost that data, and is left to `apply` or `repair`.
    """
    if inputs.has_restored_data(name):
        return name not in voting(inputs.observed)
    return not inputs.restore.started


def changed_files(unplaced: tuple[str, ...], inputs: RestoreInput) -> Files:
    """Return the members' configuration files that must change for the new cluster identity.

    They say `existing`, because the data is there before the start.
    """
    wanted, restore = inputs.wanted, inputs.restore
    members = [wanted.member(name) for name in restore.members]
    # In the order of the cluster file, or the next `apply` would write the files again.
    peers = tuple(
        (member.name, member.advertise_peer_urls) for member in wanted.members if member in members
    )
    recorded = inputs.recorded.restored_as(restore)
    initial = InitialCluster("existing", restore.token, peers)
    files = {
        member.name: wanted_files(wanted, member, recorded, initial=initial)
        for member in members
        if member.name in unplaced or member.name not in voting(inputs.observed)
    }
    return all_changes(replace(inputs, recorded=recorded), files)
