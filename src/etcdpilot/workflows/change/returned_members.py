"""Looks for old members on hosts that the cluster file no longer names."""

import asyncio
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.etcd.cluster_connection import CONNECT_SECONDS, time_to_connect
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.libs.prompts import timeout_after_questions
from etcdpilot.model.knowledge import Known
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.state.observation import HostObservation, ReturnedMember
from etcdpilot.observing.members.member_status import former_cluster_at
from etcdpilot.workflows.context.machines import left_machines

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext

HOST_SECONDS = 10.0


async def answering_on_left_hosts(context: ClusterContext) -> tuple[ReturnedMember, ...]:
    """Return the members on hosts left behind by a restore that answer with a former cluster ID.

    This needs no login to a host.
    """
    if not context.connection.former_ids:
        return ()
    machines = left_machines(context.wanted, context.state)
    endpoints = {each.name: Endpoint.parse(each.advertise_client_urls[0]) for each in machines}
    answers = await asyncio.gather(
        *(former_cluster_at(endpoint, context.connection) for endpoint in endpoints.values())
    )
    return tuple(each.member(name) for name, each in zip(endpoints, answers, strict=True) if each)


async def look_at_old_hosts(
    context: ClusterContext, machines: tuple[MemberSpec, ...]
) -> dict[MemberSpec, HostObservation]:
    """Observe the hosts of these former members, and return those that answer.

    Most are gone for good, so none is waited for long.
    """
    from etcdpilot.model.spec.host_files import FileSpec, Text
    from etcdpilot.observing.members.cluster_observation import look

    former = tuple(dict.fromkeys((*context.wanted.former, *machines)))
    wanted = context.hosts.wanted = replace(context.wanted, former=former)

    async def observe_host(machine: MemberSpec) -> HostObservation | None:
        """Observe one former member's host. Return None if it does not answer in time."""
        ssh_port = Endpoint(machine.host, machine.ssh.port, secure=False)
        if (
            wanted.abilities.uses_ssh
            and await time_to_connect(ssh_port, scaled(CONNECT_SECONDS)) is None
        ):
            return None
        marker = FileSpec(machine.paths.marker, 0o600, "root", Text(""))
        try:
            async with timeout_after_questions(HOST_SECONDS):
                host = await look(wanted, machine.name, (marker,), context.hosts)
        except TimeoutError:
            return None
        return host.value if isinstance(host, Known) else None

    hosts = await asyncio.gather(*map(observe_host, machines))
    return {machine: host for machine, host in zip(machines, hosts, strict=True) if host}


async def with_returned_hosts(context: ClusterContext) -> ClusterContext:
    """Add to the former members those hosts that are back with data from before a restore.

    The plan then covers them, and sets that data aside. The others are waited for only once.
    """
    former_ids, wanted = context.connection.former_ids, context.wanted
    if not former_ids or context.terms.shared_look:
        return context
    machines = left_machines(wanted, context.state)
    machines = tuple(each for each in machines if each.name not in context.hosts.not_back)
    hosts = await look_at_old_hosts(context, machines)
    back = [machine for machine, host in hosts.items() if host.data.cluster_id in former_ids]
    context.hosts.not_back.update(each.name for each in machines if each not in back)
    return context.aimed_at(replace(wanted, former=(*wanted.former, *back)))
