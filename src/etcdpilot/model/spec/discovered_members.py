"""The result of discovery or DNS for a first start.

It is recorded before it is used, because the cluster keeps the peer URLs from its first start.
"""

from copy import replace

from msgspec import Struct

from etcdpilot.model.spec.cluster_spec import ClusterSpec, Discovery, Dns, MemberSpec, Static

FIRST_WITH_V3_DISCOVERY = (3, 6)


class ResolvedBootstrap(Struct, frozen=True):
    """`of`: the bootstrap in the cluster file to which it belongs.

    `peers`: by member, its peer URL in the cluster file and the one in DNS. `listed`: the members
    are listed in etcd's configuration, because etcd cannot find them itself.
    """

    of: str
    url: str = ""  # of a v2 token
    token: str = ""  # of the v3 protocol
    peers: tuple[tuple[str, str, str], ...] = ()
    listed: bool = False


def of_file(wanted: ClusterSpec) -> str:
    """What identifies the bootstrap of a cluster file."""
    return repr(wanted.bootstrap)


def with_settled(wanted: ClusterSpec, settled: ResolvedBootstrap | None) -> ClusterSpec:
    """The cluster file with this result."""
    named = with_domain(wanted)
    if settled is None or settled.of != of_file(wanted):
        return named
    match wanted.bootstrap:
        case Static():
            return wanted
        case Discovery() if settled.listed:
            return replace(named, bootstrap=Static(), token=settled.url or settled.token)
        case Discovery():
            return replace(
                named, bootstrap=replace(wanted.bootstrap, url=settled.url, token=settled.token)
            )
        case Dns():
            return replace(
                named, members=tuple(as_dns_says(member, settled) for member in named.members)
            )


def with_domain(wanted: ClusterSpec) -> ClusterSpec:
    """Add the domain to the certificates: clients that use DNS to find the cluster check it."""
    if not isinstance(wanted.bootstrap, Dns) or not wanted.encrypted:
        return wanted
    domain = wanted.bootstrap.domain
    members = tuple(
        each
        if domain in each.extra_names
        else replace(each, extra_names=(*each.extra_names, domain))
        for each in wanted.members
    )
    return replace(wanted, members=members)


def as_dns_says(member: MemberSpec, settled: ResolvedBootstrap) -> MemberSpec:
    """With DNS, etcd lists a member under its SRV record, even if it advertises an address."""
    for name, own, known in settled.peers:
        if name == member.name and member.advertise_peer_urls == (own,):
            return replace(member, advertise_peer_urls=(known,))
    return member


def runs_discovery_itself(wanted: ClusterSpec) -> bool:
    """Whether etcd can use the v3 discovery protocol itself.

    If it needs a client certificate, etcdpilot does it instead, so that the key is not on the
    hosts.
    """
    if isinstance(wanted.bootstrap, Discovery) and (
        wanted.bootstrap.cacert or wanted.bootstrap.cert
    ):
        return False
    return wanted.version is None or wanted.version.line >= FIRST_WITH_V3_DISCOVERY
