"""Gives a state that has lost the identity of its cluster the one that the hosts show."""

from copy import replace

from etcdpilot.observing.host_generations import read_generations
from etcdpilot.observing.lost_state import identity_of_hosts, marker
from etcdpilot.state.records import FORMER, IDENTITY
from etcdpilot.workflows.change.planning_input import look
from etcdpilot.workflows.context.cluster_context import ClusterContext


async def assume_identity_of_hosts(context: ClusterContext) -> bool:
    """Assume the identity of the cluster on the hosts. Return False if they show none, or several.

    A host that has missed a restore still shows the cluster from before it. The newest generation
    on the hosts names such clusters, so their members are known as returned ones.
    """
    wanted, observed = context.wanted, (await look(context)).observed
    if identity := await identity_of_hosts(wanted, observed, context.hosts):
        context.state.assume(IDENTITY, identity)
        return True

    markers = {name: marker(wanted, host) for name, host in observed.reachable.items()}
    ids = {name: each.cluster_id for name, each in markers.items() if each}
    newest = (await read_generations(wanted, context.hosts)).newest_of(set(ids.values()))
    if newest is None:
        return False
    replaced = {each.cluster_id for each in newest.former}
    current = tuple(each for each in observed.hosts if ids.get(each[0]) not in replaced)
    identity = await identity_of_hosts(wanted, replace(observed, hosts=current), context.hosts)
    if identity is None:
        return False
    context.state.assume(FORMER, newest.former)
    context.state.assume(IDENTITY, identity)
    return True
