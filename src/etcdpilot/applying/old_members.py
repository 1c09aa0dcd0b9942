"""Makes sure that the old cluster has ended before a restored one takes its place.

`planning/commands/restore.py` says when this is done, and why that is enough.
"""

import asyncio
from collections.abc import Collection, Mapping
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import PLAN_AGAIN, EtcdpilotError, HostFailed, Refused, StalePlanError
from etcdpilot.model.etcd.answers import MemberStatus
from etcdpilot.model.knowledge import Known
from etcdpilot.model.member_refs import earlier, plain_name
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.restore_record import UNTIL_STOP, LogEnd, OldLogs, Restore
from etcdpilot.observing.members.member_status import ask
from etcdpilot.observing.starts.data_copies import end_of_log
from etcdpilot.observing.starts.data_files import data_at
from etcdpilot.state.restores import note_restore, recovery_folder

if TYPE_CHECKING:
    from etcdpilot.applying.context import StepContext

Hosts = dict[str, HostObservation]
# For the host of a lost member. Most are gone for good, and waiting prolongs the outage.
LOGIN_SECONDS = 5.0


async def inspect_hosts(restore: Restore, context: StepContext) -> Hosts:
    """Inspect the hosts of all present and former members again, and return those that answer.

    The host of a lost member gets only a few seconds, and may fail. Any other failure is raised.
    """

    async def inspect(name: str) -> HostObservation | None:
        """Inspect one member's host. Return None if it is declared lost and does not answer."""
        context.hosts.try_again(name)
        if name not in restore.lost:
            return await context.driver(name).inspect()
        try:
            await context.hosts.probe_lost(name)
            await asyncio.wait_for(context.hosts.reach(name), LOGIN_SECONDS)
            return await context.driver(name).inspect()
        except HostFailed, TimeoutError:
            return None

    names = [member.name for member in context.wanted.machines]
    hosts = await gather_all(*map(inspect, names))
    return {name: host for name, host in zip(names, hosts, strict=True) if host is not None}


async def bar_lost_members(restore: Restore, context: StepContext) -> None:
    """Keep the members that are left out from forming the old cluster again.

    Once the restore has started, they may have rejoined. A restored successor is spared too,
    because it has the objects of the member that it replaces.
    """
    if restore.started:
        return
    names = (member.name for member in context.wanted.machines)
    lost = (name for name in names if name in restore.lost)
    barred = (name for name in lost if plain_name(name) not in restore.members)
    await gather_all(*(context.driver(name).bar_old_data() for name in barred))


def with_old_data(hosts: Hosts, restore: Restore, context: StepContext) -> Hosts:
    """Return those of `hosts` that have data from before this restore, or an earlier one."""
    old_ids = {context.recorded.cluster_id, *context.connection.former_ids} - {restore.cluster_id}
    return {
        name: host
        for name, host in hosts.items()
        if host.data.has_member and host.data.cluster_id in old_ids
    }


def require_none_returned(old: Hosts, stopping: Collection[str] = ()) -> None:
    """Raise StalePlanError if an old member runs that the plan does not stop."""
    back = tuple(name for name, host in old.items() if host.is_up and name not in stopping)
    if back:
        raise stale_plan_error(f"The old etcd runs again on {listed(back)}.")


async def require_no_quorum(restore: Restore, context: StepContext) -> None:
    """Raise StalePlanError if the cluster has its quorum back, before a recovery stops it."""
    logs = restore.source.old_logs
    is_old = logs is not None and logs.ends_with_quorum_of(context.recorded.cluster_id)
    if is_old and (await context.membership()).quorum.holds:
        raise stale_plan_error(f"{context.wanted.name} has quorum again.")


async def require_no_newer_writes(hosts: Hosts, restore: Restore, context: StepContext) -> None:
    """Raise StalePlanError if the log of an old member goes beyond the data of a recovery.

    That is recorded, so that the next plan takes the data again. The old members must be stopped.
    """
    logs = restore.source.old_logs
    if logs is None or any(may_have_run(host, restore) for host in hosts.values()):
        return
    ahead: dict[str, LogEnd] = {}
    given_up = dict(logs.given_up)
    for name, host in hosts.items():
        has_old_data = host.data.has_member and host.data.cluster_id != restore.cluster_id
        if not has_old_data or not (has_kept_history(name, host, logs) or name in given_up):
            continue
        try:
            log = await end_of_log(context.driver(name), recovery_folder(context.state) / name)
        except EtcdpilotError:
            if name in dict(logs.seen):
                raise
            continue  # the user has left it out, or has accepted that it cannot be read
        accepted = given_up.get(name)  # the user has given up its writes up to there
        if accepted is None:
            if logs.is_overtaken_by(log):
                ahead[name] = log
        elif accepted == UNTIL_STOP:
            given_up[name] = log
        elif log.goes_beyond(accepted):
            ahead[name] = log
    updated = replace(
        logs, given_up=tuple(given_up.items()), ahead=tuple(ahead.items()) or logs.ahead
    )
    if updated != logs:
        note_restore(context.state, restore.with_logs(updated))
    if ahead:
        raise stale_plan_error(updated.newer_writes_text)


def has_kept_history(name: str, host: HostObservation, logs: OldLogs) -> bool:
    """Tell whether an old member belongs to the history that the recovery continues."""
    if logs.history:
        return name in logs.history
    return host.data.cluster_id == logs.cluster_id


async def last_term(name: str, statuses: Mapping[str, MemberStatus], context: StepContext) -> int:
    """Return an old member's raft term, from its last status or its files, or else 0."""
    if name in statuses:
        return statuses[name].raft_term
    driver = context.driver(name)
    try:
        data = await data_at(driver.run_script, driver.member_location(), runs=False)
    except HostFailed:
        return 0
    return data.value.log.term if isinstance(data, Known) else 0


def may_have_run(host: HostObservation, restore: Restore) -> bool:
    """Tell whether a member with the restored data runs or is enabled, and so may have new writes.

    Before the start of the restored cluster, that means that somebody else has started it.
    """
    return host.data.cluster_id == restore.cluster_id and (host.is_up or host.is_enabled)


def stale_plan_error(what: str) -> StalePlanError:
    """Return the error which says that the old cluster has changed, so a new plan is needed."""
    return StalePlanError(what, why="The restored cluster was not started.", remedy=PLAN_AGAIN)


async def require_gone(names: Collection[str], restore: Restore, context: StepContext) -> None:
    """Raise Refused if one of these members, which were stopped, still listens."""
    listening = await context.connection.listening()
    refuse_strays({name for name in names if name in listening}, restore, context)


async def require_silence(restore: Restore, context: StepContext) -> None:
    """Raise Refused if a member of the old cluster still answers."""
    observed = await ask(context.connection)
    strays = {
        name
        for name, status in observed.answers.items()
        if as_hex(status.cluster_id) != restore.cluster_id
    }
    refuse_strays(strays | {each.name for each in observed.returned}, restore, context)


def refuse_strays(names: set[str], restore: Restore, context: StepContext) -> None:
    """Raise Refused, with advice on how to stop them, if `names` has any old members that run."""
    used = {member.host for member in context.wanted.members}
    former_hosts = [old.host for old in context.wanted.before if earlier(old.name) in names]
    if names:
        raise Refused(
            f"These old members still run: {', '.join(sorted(names))}. The restored cluster was not started, but the "
            "other members may already be stopped.",
            why="All old members must be stopped, because they could join the restored cluster or continue next to it.",
            remedy=Remedy(
                "Stop them on their hosts, then continue:",
                *(
                    Command("destroy --only-host {}", host)
                    for host in former_hosts
                    if host not in used
                ),
                replace(Command.recorded(restore.verb), again=True).option("--lost", *restore.lost),
            ),
            code="REF-044",
        )
