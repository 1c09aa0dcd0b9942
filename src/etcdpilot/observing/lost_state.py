"""Reads from the members what a lost state had: the identity of the cluster, and a certificate to
connect with. Only the keys of the authorities cannot be read there."""

import asyncio
import hashlib
from contextlib import suppress

from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.knowledge import Known
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.state.observation import HostObservation, Marker, Observation
from etcdpilot.observing.state_reading import can_be_used
from etcdpilot.state.directory import KeptPair
from etcdpilot.state.records import Identity


async def identity_of_hosts(
    wanted: ClusterSpec, observed: Observation, hosts: ClusterHosts
) -> Identity | None:
    """None if the markers of the hosts differ, or the token is not found."""
    markers = {found for host in observed.reachable.values() if (found := marker(wanted, host))}
    identities = {(each.cluster_id, each.token_hash) for each in markers}
    if len(identities) != 1:
        return None
    cluster_id, token_hash = identities.pop()
    by_hash = {}
    for name, host in observed.reachable.items():
        for token in await driver_of(wanted, name, hosts).cluster_tokens(host):
            by_hash[hashlib.sha256(token.encode(errors="replace")).hexdigest()] = token
    if token_hash not in by_hash or not cluster_id:
        return None
    newest = max(markers, key=lambda each: len(each.member_ids))
    return Identity(wanted.name, by_hash[token_hash], cluster_id, newest.member_ids, formed=True)


def marker(wanted: ClusterSpec, host: HostObservation) -> Marker | None:
    text = host.marker
    return text.value if isinstance(text, Known) and text.value.cluster == wanted.name else None


async def credentials_of_members(wanted: ClusterSpec, hosts: ClusterHosts) -> TlsCredentials | None:
    """Return the CA and the server certificate of a member, which etcd also accepts from a client.

    It is None if no member has usable ones, as before the first start.
    """

    async def read(member: MemberSpec) -> TlsCredentials | None:
        driver, files = driver_of(wanted, member.name, hosts), wanted.certificate_paths(member)
        paths = (files.client_ca, files.server_cert, files.server_key)
        with suppress(HostFailed, FileNotFoundError, UnicodeDecodeError):
            ca, certificate, key = [await driver.read(path) for path in paths]
            if can_be_used(ca.decode(), KeptPair(certificate.decode(), key.decode())):
                return TlsCredentials(ca, certificate, key)
        return None

    return next(filter(None, await asyncio.gather(*map(read, wanted.members))), None)
