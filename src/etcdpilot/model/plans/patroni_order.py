"""Decides which Patroni stops before etcd's data is replaced, and which starts first afterwards.

Patroni believes the leader key. The host that it names promotes its PostgreSQL without comparing
its WAL with the others. So a restored key that names a former primary gives two primaries for a
moment, and then loses the writes that this replica lacks. Without any key, a replica promotes
itself if no other Patroni answers, although the primary's PostgreSQL may still run.

The invariants:

- No Patroni that can be stopped sees a leader key that names a replica.
- The leader key is deleted only while every Patroni is known to be stopped. The last primary then
  starts alone, and the others only when it has the lock.
- While a host cannot be read, the Patroni of a writable primary stays in charge of it, because that
  host may promote itself. If the restored key names that host, the primary stops first.
"""

from collections.abc import Iterable
from copy import replace

from msgspec import Struct

from etcdpilot.model.sentences import listed
from etcdpilot.model.state.owed_restarts import (
    HeldPatroni,
    PatroniCluster,
    PatroniKeys,
    PatroniNode,
    UnreadHost,
)


class Stops(Struct, frozen=True):
    """Says where Patroni stops before etcd's data is replaced, and where PostgreSQL does too."""

    patroni: tuple[PatroniNode, ...] = ()
    postgres: tuple[PatroniNode, ...] = ()


def last_primary(nodes: Iterable[PatroniNode], leader: str = "") -> PatroniNode:
    """Return the node that has all writes. `leader` is the name in the leader key.

    A primary that has lost etcd demotes itself, and then looks like a replica. So the WAL decides,
    and the leader key only among equals.
    """

    def rank(node: PatroniNode) -> tuple[int, ...]:
        wal = (node.timeline, node.was_primary, node.position)
        return (node.is_writable, *wal, node.leads, node.has_replicas, node.name == leader)

    return max(nodes, key=rank)


def with_unlisted(cluster: PatroniCluster, keys: PatroniKeys) -> PatroniCluster:
    """Count the members in etcd that no listed host can stand for as hosts that were not read."""
    names = sorted(keys.members - cluster.names)
    if cluster.unread or not names:
        return cluster
    why = "The host of Patroni's member {} is not under `consumers` in the cluster file. Add it."
    unlisted = tuple(UnreadHost(name, why.format(name)) for name in names)
    return replace(cluster, unread=unlisted)


def stops_before(
    cluster: PatroniCluster, restored_leader: str, present: PatroniKeys | None, *, is_current: bool
) -> Stops:
    """Choose what must stop before etcd serves data whose leader key has `restored_leader`.

    `present` has the keys of the old cluster, or is None without a quorum. Then Patroni is not
    paused, and a primary that still runs needs the others to answer (`failsafe_mode`). So nothing
    stops if the key is right. The data `is_current` if it is that of a member.
    """
    running = tuple(node for node in cluster.nodes if node.runs and node.can_stop)
    if cluster.is_in_hand and all(node.is_paused for node in running):
        return Stops(running)
    last = last_primary(cluster.nodes, restored_leader)
    is_certain = last.is_writable or is_current or not cluster.unread
    if is_certain and restored_leader == last.name:
        return Stops()
    names_other_host = restored_leader not in cluster.names
    if is_current and names_other_host and not last.is_writable:
        return Stops()
    may_promote = cluster.unread and (present is None or restored_leader in present.members)
    if restored_leader and names_other_host and may_promote:
        return Stops(running, tuple(node for node in cluster.primaries if node.can_stop))
    return Stops(tuple(node for node in running if not node.is_writable))


def with_earlier_facts(cluster: PatroniCluster, held: HeldPatroni) -> PatroniCluster:
    """Add what each Patroni said before it was stopped. Without it, a replica's files say less."""
    earlier = {node.consumer: node for node in held.nodes}
    nodes = []
    for node in cluster.nodes:
        before = earlier.get(node.consumer)
        if before is not None and not node.runs and node.system_id == before.system_id:
            timeline, position = max(
                (node.timeline, node.position), (before.timeline, before.position)
            )
            node = replace(
                node,
                timeline=timeline,
                position=position,
                leads=before.leads,
                has_replicas=before.has_replicas,
            )
        nodes.append(node)
    return replace(cluster, nodes=tuple(nodes))


def to_restart(cluster: PatroniCluster) -> tuple[PatroniNode, ...]:
    """Return the nodes whose Patroni must run afterwards. One that a user stopped stays so."""
    return tuple(node for node in cluster.nodes if node.runs or node.is_held)


def why_not_to_start(cluster: PatroniCluster, held: HeldPatroni, leader: str) -> str:
    """Say why a start of Patroni could make a second primary or lose writes, or return "".

    With the data of a member, the leader key and the WAL position in etcd are those that Patroni
    wrote last. Its own election is then as safe as after any outage, whoever is missing.
    """
    if len(cluster.primaries) > 1:
        primaries = listed(tuple(node.consumer for node in cluster.primaries))
        return f"{primaries} both run a primary. Stop the PostgreSQL whose writes you give up."
    if cluster.unread and not (cluster.primaries or held.is_current):
        reasons = " ".join(each.why for each in cluster.unread)
        return f"No leader key was deleted, because a host that cannot be read may be the primary. {reasons}"
    last, starting = last_primary(cluster.nodes, leader), to_restart(cluster)
    if starting and last not in starting:
        return (
            f"{last.consumer} is the last primary, and somebody has stopped its Patroni. Start it."
        )
    return ""


def must_take_lock(cluster: PatroniCluster, first: PatroniNode, keys: PatroniKeys) -> bool:
    """Tell whether the other nodes must wait until `first` has the leader lock.

    They need not if it cannot get it: a paused Patroni promotes nothing, and another host may
    rightly have the lock.
    """
    if first.is_writable:
        return True
    return not keys.is_paused and (cluster.is_in_hand or keys.leader == first.name)
