"""The specification of a cluster that somebody else runs: its members as etcd lists them, and
nothing about their machines."""

from datetime import timedelta

from etcdpilot.model.spec.cluster_spec import (
    Automatic,
    CertificateFiles,
    ClientAccess,
    ClusterSpec,
    HostKeys,
    HostKind,
    MemberSpec,
    Paths,
    Profile,
    RosterEntry,
    Service,
    ServiceStyle,
    Ssh,
    Static,
    Subject,
    TlsMode,
    TlsSpec,
)
from etcdpilot.model.spec.issuers import external_issuer

NO_SSH = Ssh("", 22, "", HostKeys.STRICT, "")
NO_PATHS = Paths("", "", "", "", "")
NO_SERVICE = Service("", ServiceStyle.FLAGS, "", False, "", ())
NO_TIME = timedelta()
UNKNOWN = RosterEntry("unknown", (), ())


def external_cluster(
    name: str, access: ClientAccess, members: tuple[RosterEntry, ...] = ()
) -> ClusterSpec:
    """Until the `members` are known, the endpoints stand for them."""
    if not members:
        members = tuple(RosterEntry(url, (), (url,)) for url in dict.fromkeys(access.endpoints))
    encrypted = any(url.startswith("https:") for url in access.endpoints)
    return ClusterSpec(
        name=name,
        kind=HostKind.EXTERNAL,
        version=None,
        source=Automatic(),
        bootstrap=Static(),
        token="",
        tls=certificates_of_others(TlsMode.MUTUAL if encrypted else TlsMode.OFF),
        timers="default",
        members=tuple(external_member(entry) for entry in members or (UNKNOWN,)),
        access=access,
    )


def external_member(entry: RosterEntry) -> MemberSpec:
    """What etcd says of a member. Where it listens is not known."""
    return MemberSpec(
        name=entry.name,
        host="",
        ssh=NO_SSH,
        paths=NO_PATHS,
        service=NO_SERVICE,
        listen_peer_urls=(),
        advertise_peer_urls=entry.peer_urls,
        listen_client_urls=(),
        advertise_client_urls=entry.client_urls,
        options=(),
        interface="",
        retire="",
        zone="",
    )


def certificates_of_others(mode: TlsMode) -> TlsSpec:
    """None of them is made or renewed here."""
    return TlsSpec(
        mode=mode,
        profile=Profile.PER_MEMBER,
        single_authority=True,
        authority_name="",
        key="",
        authority_key="",
        authority_lifetime=NO_TIME,
        leaf_lifetime=NO_TIME,
        subject=Subject("", ()),
        extra_names=(),
        loopback_names=False,
        files=CertificateFiles(),
        client_file="",
        issuer=external_issuer(),
    )
