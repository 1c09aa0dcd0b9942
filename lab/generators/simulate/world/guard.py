"""The question that `guard.sh` asks the former peers of a member before each start."""

import json

from etcdpilot.model.reports.handshakes import HandshakeOutcome
from lab.generators.simulate.world import raft
from lab.generators.simulate.world.machine import StartFailed
from lab.generators.simulate.world.tls import handshake

FAR_HIGHER = 500_000_000


def ask_former_peers(starting, processes, now):
    """Raise StartFailed if one of them serves a cluster that has replaced this member's."""
    if not starting.unit.guard:
        return
    path, marker_path, member = starting.unit.guard[:3]
    marker = json.loads(starting.machine.read(marker_path) or "{}")
    data = starting.machine.data.get(path)
    if data is None or not marker.get("wal_identity"):
        return
    for endpoint in marker.get("peer_endpoints", "").split():
        peer = next((each for each in processes if answers(each, starting, endpoint, now)), None)
        if peer is None or peer.data.cluster_id == int(marker["cluster_id"], 16):
            continue
        if peer.store.revision - data.store.revision >= FAR_HIGHER:
            raise StartFailed(
                f"etcdpilot does not let {member} start: its cluster was replaced by a restore or a rebuild. "
                f"{endpoint} serves the cluster {peer.data.cluster_id:x} at revision {peer.store.revision}, "
                f"and this data is of {marker['cluster_id']} at revision {data.store.revision}."
            )


def answers(peer, starting, endpoint, now):
    """Tell whether this process answers etcdctl with the certificate of the one that starts."""
    scheme, host, port = raft.parts(endpoint)
    if not peer.is_ready or raft.scheme_at(peer, "listen-client-urls", host, port) != scheme:
        return False
    if scheme == "http":
        return True
    return handshake(starting.party(), peer.party(), host, now) is HandshakeOutcome.ACCEPTED
