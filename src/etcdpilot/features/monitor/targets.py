"""What is monitored: the members of one cluster, at the addresses where Prometheus reaches their
metrics."""

from collections.abc import Mapping
from copy import replace

from msgspec import Struct

from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.addresses import MemberUrl, bracketed
from etcdpilot.model.advice import UNSELECTED, Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.selection import Selection
from etcdpilot.model.spec.cluster import ClusterSpec, MemberSpec
from etcdpilot.model.spec.interfaces import is_unread

ANY_ADDRESS = ("0.0.0.0", "::")


class Target(Struct, frozen=True):
    """One member. `address` is HOST:PORT."""

    member: str
    address: str
    secure: bool


class MonitoredCluster(Struct, frozen=True):
    """`selection` works in every directory. `managed`: there is
    a cluster file, and etcdpilot manages the hosts."""

    name: str
    targets: tuple[Target, ...]
    selection: Selection = UNSELECTED
    managed: bool = False

    @property
    def job(self) -> str:
        return f"etcd-{self.name}"

    @property
    def export_job(self) -> str:
        return f"etcdpilot-{self.name}"

    def line(self, command: Command) -> str:
        """A command for this cluster, to be copied."""
        return command.line(self.selection)


def of_cluster_file(wanted: ClusterSpec, selection: Selection) -> MonitoredCluster:
    """SpecError if the address of a member is not known yet."""
    for member in wanted.members:
        if is_unread(member):
            raise SpecError(
                f"The address of {member.name} is not known yet.",
                why=f"It is read from the interface {member.interface} when the cluster is created.",
                remedy=Remedy("Create the cluster first:", Command("apply")),
            )
    targets = tuple(target_of(member) for member in wanted.members)
    return MonitoredCluster(wanted.name, targets, selection, managed=True)


def target_of(member: MemberSpec) -> Target:
    """Its `listen-metrics-urls`, which usually need no certificate, or else its client URL."""
    client = MemberUrl.parse(member.advertise_client_urls[0])
    given = dict(member.options).get("listen-metrics-urls", "")
    for url in map(MemberUrl.parse, filter(None, given.split(","))):
        if url.is_loopback and not client.is_loopback:
            continue  # only for programs on the host of the member
        reached = replace(url, host=client.host) if url.host in ANY_ADDRESS else url
        return at(member.name, reached)
    return at(member.name, client)


def at(member: str, url: MemberUrl) -> Target:
    return Target(member, f"{bracketed(url.host)}:{url.port}", url.scheme == "https")


def of_external_cluster(
    name: str, members: frozenset[str], endpoints: Mapping[str, Endpoint], selection: Selection
) -> MonitoredCluster:
    """At the endpoints where the members were found. Some advertise their own machine by
    mistake."""
    targets = tuple(
        Target(member, endpoint.address, endpoint.secure)
        for member, endpoint in sorted(endpoints.items())
        if member in members
    )
    return MonitoredCluster(name, targets, selection)
