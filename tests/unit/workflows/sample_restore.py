"""A restore of a simulated cluster."""

from __future__ import annotations

from etcdpilot.libs.snapshot.snapshot_values import KeysHash
from etcdpilot.model.state.restore_record import Restore, RestoreSource, identity_of
from tests.support.doubles.simulated_cluster import SimulatedCluster

SOURCE = RestoreSource("/s.db", "s.db", 1 << 20, "ab" * 32, 7, KeysHash(1, 7, -1), etcd="3.5.0")


def restore_of(
    cluster: SimulatedCluster, *lost: str, token: str = "new", source: RestoreSource = SOURCE
) -> Restore:
    members = {x.name: x.advertise_peer_urls for x in cluster.wanted.members if x.name not in lost}
    cluster_id, ids = identity_of(members, token)
    return Restore("restore", source, token, cluster_id, ids, 0, lost)
