"""Members and addresses that need a certificate before they can be in the cluster file."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace

from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.pki.certificate_parser import read_certificate, request_facts
from etcdpilot.rendering.certificate_files import LOOPBACK
from etcdpilot.state.certificate_requests import RequestFolder

Addresses = Mapping[str, tuple[str, ...]]  # by the name of the member


def with_addresses(wanted: ClusterSpec, addresses: Addresses) -> ClusterSpec:
    """The cluster with these addresses in its certificates. A name that it lacks becomes a member
    without URLs, so the result is only good for requesting and checking certificates."""
    blank = replace(
        wanted.members[0],
        listen_peer_urls=(),
        advertise_peer_urls=(),
        listen_client_urls=(),
        advertise_client_urls=(),
        extra_names=(),
    )
    future = (replace(blank, name=name) for name in addresses if name not in wanted.names)
    members = (
        replace(each, extra_names=(*each.extra_names, *addresses.get(each.name, ())))
        for each in (*wanted.members, *future)
    )
    return replace(wanted, members=tuple(members))


def future_addresses(wanted: ClusterSpec, folder: RequestFolder, names: Iterable[str]) -> Addresses:
    """The addresses in those of these requests and certificates whose member is not in the cluster
    file. Loopback names are left out if there are others, because many CAs do not sign them."""
    addresses = {}
    for name in names:
        member, _, role = name.rpartition("-")
        if role not in ("server", "peer") or member in wanted.names:
            continue
        hosts: tuple[str, ...] = ()
        if waiting := folder.request(name):
            hosts = request_facts(waiting[0]).hosts
        elif there := folder.pair(name):
            hosts = read_certificate(there[0]).hosts
        if hosts:
            addresses[name] = tuple(host for host in hosts if host not in LOOPBACK) or hosts
    shared: dict[str, tuple[str, ...]] = {}
    for name, hosts in addresses.items():  # what both certificates of a member must cover
        member = name.rpartition("-")[0]
        shared[member] = tuple(host for host in shared.get(member, hosts) if host in hosts) or hosts
    return shared
