"""Asks whether a cluster stores the objects of Kubernetes."""

from contextlib import suppress

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.state.restore_record import REGISTRY_PREFIX

SECONDS = 2.0


async def serves_kubernetes(connection: ClusterConnection) -> bool:
    """Return False also if no member tells. It needs no quorum."""
    with suppress(ClusterFailed):
        if connection.endpoints:
            answer = await connection.client().kv.range(
                REGISTRY_PREFIX,
                prefix=True,
                limit=1,
                keys_only=True,
                serializable=True,
                timeout=SECONDS,
            )
            return bool(answer.kvs)
    return False
