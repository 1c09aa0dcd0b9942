"""Reads the identity of a cluster from its hosts when the state directory is lost. Only the keys of
the authorities cannot be read there."""

import hashlib
import re
from collections.abc import Iterator

from etcdpilot.model.knowledge import Known
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.state.observation import HostObservation, Marker, Observation
from etcdpilot.rendering.process_options import running_options
from etcdpilot.state.records import Identity

# In an env file, a unit or a script: ETCD_INITIAL_CLUSTER_TOKEN="…", --initial-cluster-token=…
TOKEN = re.compile(r"initial[-_]cluster[-_]token[= ]+[\"']?([^\"'\s\\]+)", re.IGNORECASE)


def identity_of_hosts(wanted: ClusterSpec, observed: Observation) -> Identity | None:
    """None if the markers of the hosts differ, or the token is not found."""
    markers = {found for host in observed.reachable.values() if (found := marker(wanted, host))}
    identities = {(each.cluster_id, each.token_hash) for each in markers}
    if len(identities) != 1:
        return None
    cluster_id, token_hash = identities.pop()
    by_hash = {
        hashlib.sha256(each.encode(errors="replace")).hexdigest(): each for each in tokens(observed)
    }
    token = by_hash.get(token_hash)
    if token is None or not cluster_id:
        return None
    newest = max(markers, key=lambda each: len(each.member_ids))
    return Identity(wanted.name, token, cluster_id, newest.member_ids, formed=True)


def marker(wanted: ClusterSpec, host: HostObservation) -> Marker | None:
    text = host.marker
    return text.value if isinstance(text, Known) and text.value.cluster == wanted.name else None


def tokens(observed: Observation) -> Iterator[str]:
    """From the options of running members, and from their files."""
    for host in observed.reachable.values():
        if host.process is not None:
            yield running_options(host.process).get("initial-cluster-token", "")
        for file in host.files:
            yield from TOKEN.findall(file.text)
