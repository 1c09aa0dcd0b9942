"""Remembers that a host is gone for good, so that a person says it only once.

The record is assumed while a change is planned, so only an agreed plan writes it. Three rules keep
it from standing in for a consent that nobody gave:

1. It ends as soon as the host answers, and before a member is started there.
2. It is about one member. A later member on that host has another ID, and is not covered.
3. A restore or a rebuild takes it only for a member that has left the cluster. A voter may have
   come back unseen, and acknowledged writes that only it and other silent members have.
"""

import asyncio
from collections.abc import Collection, Iterable
from contextlib import suppress
from typing import TYPE_CHECKING

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.member_refs import MemberRole, plain_name, role_of
from etcdpilot.model.state.recorded_state import LostHost
from etcdpilot.state.lock import locked
from etcdpilot.state.records import LOST_HOSTS

if TYPE_CHECKING:
    from etcdpilot.model.plans.plans import PlanningInput
    from etcdpilot.model.state.observation import HostObservation
    from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext


def recorded_lost(context: ClusterContext) -> dict[str, LostHost]:
    """Return the records by the names that their members have now, such as `etcd-0 (old)`."""
    records = {(each.host, each.member): each for each in context.state.read(LOST_HOSTS)}
    by_name = {}
    for machine in context.wanted.machines:
        record = records.get((machine.host, plain_name(machine.name)))
        if record is not None and id_of(machine.name, context) in ("", record.member_id):
            by_name[machine.name] = record
    return by_name


def left_out(context: ClusterContext) -> tuple[str, ...]:
    """Name the members of lost hosts that are no longer voters. A restore leaves them out."""
    lost = recorded_lost(context)
    voters = dict(context.identity.member_ids).values() if lost else ()
    return tuple(name for name, record in lost.items() if record.member_id not in voters)


def id_of(name: str, context: ClusterContext) -> str:
    """Return the recorded ID of the member on this machine, or an empty text if there is none."""
    ids, wanted = dict(context.identity.member_ids), context.wanted
    if name not in ids and role_of(name) is MemberRole.RETIRED:
        return wanted.member(plain_name(name)).retire
    return ids.get(name, "")


def hosts_of_members(context: ClusterContext, names: Collection[str]) -> tuple[LostHost, ...]:
    """Describe the hosts of these members as lost. Unknown names are left out.

    If the cluster file already gives one another host, the person means that on which it last ran.
    """
    wanted, now = context.wanted, context.clock.now()
    machines = {each.name: each for each in (*wanted.members, *wanted.former, *wanted.before)}
    return tuple(
        LostHost(machine.host, plain_name(name), id_of(name, context), now)
        for name, machine in machines.items()
        if name in names
    )


def assume_lost(context: ClusterContext, declared: Iterable[LostHost]) -> None:
    """Add what a person has said. The next observation takes out the hosts that answer."""
    records = {(each.host, each.member): each for each in context.state.read(LOST_HOSTS)}
    for new in declared:
        old = records.get((new.host, new.member))
        if old is None or new.member_id not in ("", old.member_id):
            records[new.host, new.member] = new
    assume_records(context, tuple(records.values()))


def assume_back(context: ClusterContext, names: Collection[str]) -> None:
    """End the records about the hosts of these members."""
    machines = context.wanted.machines
    hosts = {machine.host for machine in machines if machine.name in names}
    records = context.state.read(LOST_HOSTS)
    assume_records(context, tuple(each for each in records if each.host not in hosts))


def assume_records(context: ClusterContext, records: tuple[LostHost, ...]) -> None:
    """Use these records from now on. They are written once the user has agreed to a plan."""
    if records != context.state.read(LOST_HOSTS):
        context.state.assume(LOST_HOSTS, records)


def answers(host: Known[HostObservation] | Unknown) -> bool:
    """Tell whether a host was seen. Kubernetes also shows pods whose nodes are gone."""
    return isinstance(host, Known) and not (host.value.silent_node or host.value.is_stranded)


def notice_returns(context: ClusterContext, inputs: PlanningInput) -> None:
    """End the records of the hosts that answer, or on which an etcd or a later member is seen."""
    if not context.state.read(LOST_HOSTS):
        return
    back = {name for name, host in inputs.observed.hosts if answers(host)}
    back.update(inputs.observed.etcd.answers)
    if inputs.has_quorum:
        for name, record in recorded_lost(context).items():
            if name in inputs.entries and as_hex(inputs.entries[name].id) != record.member_id:
                back.add(name)
    assume_back(context, back)


async def still_lost(context: ClusterContext, declared: Collection[str] = ()) -> tuple[str, ...]:
    """Ask the hosts of the members that were left out, and name those that stay silent.

    No step waits for them from now on, nor for those that the running command has `declared` lost.
    """
    names = left_out(context)
    await context.hosts.watch_lost({*declared, *names})
    if not names:
        return ()
    from etcdpilot.observing.members.cluster_observation import look

    hosts = await asyncio.gather(*(look(context.wanted, x, (), context.hosts) for x in names))
    assume_back(context, [x for x, host in zip(names, hosts, strict=True) if answers(host)])
    return left_out(context)


async def record_late_silence(context: LockedContext, declared: Collection[str]) -> None:
    """After a restore, record the `declared` members whose nodes have only now fallen silent.

    For the first 40 s after a node is lost, Kubernetes still shows its pods as running.
    """
    reports_late = context.wanted.abilities.report_seconds > 0
    if reports_late and set(declared).difference(recorded_lost(context)):
        assume_lost(context, hosts_of_members(context, declared))
        await still_lost(context)
        context.state.keep_assumed()


def record_returns(context: ClusterContext, command: str) -> None:
    """Write that hosts are back, for a command that changes nothing else.

    It takes the lock for a moment, and only then. If that fails, the next command sees them too.
    """
    remaining, state = context.state.read(LOST_HOSTS), context.state
    before = state.stored(LOST_HOSTS)
    if remaining == before or context.lock is not None:
        return
    ended = set(before) - set(remaining)
    with suppress(EtcdpilotError, OSError), locked(state, command, context.clock.now()) as held:
        held.write(LOST_HOSTS, tuple(x for x in held.stored(LOST_HOSTS) if x not in ended))


def forget_replaced_hosts(context: LockedContext) -> None:
    """After a completed change, drop the records of the hosts that no member has any more."""
    hosts = {member.host for member in context.wanted.members}
    records = context.state.read(LOST_HOSTS)
    context.state.write(LOST_HOSTS, tuple(each for each in records if each.host in hosts))
