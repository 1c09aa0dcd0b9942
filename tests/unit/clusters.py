"""Cluster specifications for tests of plans. By default, a cluster has three members and all
default settings. Keyword arguments change the fields."""

from __future__ import annotations

from copy import replace
from datetime import UTC, datetime, timedelta
from typing import Any, Literal

from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.spec.cluster_spec import (
    Archive,
    CertificateFiles,
    ClusterSpec,
    HostKeys,
    HostKind,
    MemberSpec,
    Paths,
    Profile,
    Service,
    ServiceStyle,
    Ssh,
    Static,
    Subject,
    TlsMode,
    TlsSpec,
)
from etcdpilot.model.spec.issuers import own_issuer
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.state.observation import EtcdObservation, HostObservation, Marker, Observation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.platforms.member_files import all_files
from etcdpilot.rendering.options import InitialCluster

PATHS = Paths("/etc/etcd", "/var/lib/etcd", "/usr/local/bin", "/etc/etcd/tls", "/etc/etcd/etcd.env")
SERVICE = Service("etcd", ServiceStyle.ENV_FILE, "etcd", True, "/var/lib/etcd", ())
TLS = TlsSpec(
    mode=TlsMode.MUTUAL,
    profile=Profile.PER_MEMBER,
    single_authority=False,
    authority_name="etcd-ca",
    key="ecdsa-p256",
    authority_key="ecdsa-p256",
    authority_lifetime=timedelta(days=3650),
    leaf_lifetime=timedelta(days=365),
    subject=Subject("", ()),
    extra_names=(),
    loopback_names=True,
    files=CertificateFiles(),
    client_file="",
    issuer=own_issuer(),
)


def member(number: int, **changes: Any) -> MemberSpec:
    address = f"10.0.0.{11 + number}"
    made = MemberSpec(
        name=f"etcd-{number}",
        host=address,
        ssh=Ssh("", 22, "", HostKeys.STRICT, ""),
        paths=PATHS,
        service=SERVICE,
        listen_peer_urls=(f"https://{address}:2380",),
        advertise_peer_urls=(f"https://{address}:2380",),
        listen_client_urls=(f"https://{address}:2379", "https://127.0.0.1:2379"),
        advertise_client_urls=(f"https://{address}:2379",),
        options=(),
        interface="",
        retire="",
        zone="",
    )
    return replace(made, **changes)


def without_tls(number: int) -> MemberSpec:
    address = f"http://10.0.0.{11 + number}"
    return member(
        number,
        listen_peer_urls=(f"{address}:2380",),
        advertise_peer_urls=(f"{address}:2380",),
        listen_client_urls=(f"{address}:2379",),
        advertise_client_urls=(f"{address}:2379",),
    )


def cluster(*members: MemberSpec, tls: dict[str, Any] | None = None, **changes: Any) -> ClusterSpec:
    made = ClusterSpec(
        name="prod",
        kind=HostKind.SSH,
        version=Version(3, 5, 30),
        source=Archive("https://releases.example/etcd.tar.gz", ()),
        bootstrap=Static(),
        token="",
        tls=replace(TLS, **(tls or {})),
        timers="default",
        members=members or (member(0), member(1), member(2)),
    )
    return replace(made, **changes)


def initial(
    spec: ClusterSpec, state: Literal["new", "existing"] = "new", token: str = "t0k3n"
) -> InitialCluster:
    return InitialCluster(
        state, token, tuple((each.name, each.advertise_peer_urls) for each in spec.members)
    )


def planning_input(
    wanted: ClusterSpec,
    observed: Observation,
    recorded: RecordedState,
    now: datetime = datetime(2026, 3, 1, tzinfo=UTC),
) -> PlanningInput:
    return PlanningInput(wanted, observed, recorded, now, all_files(wanted, recorded))


UNFORMED = Marker("prod", "etcd-0", "", (), "hash", 0)


def observation(*hosts: HostObservation) -> Observation:
    """The observation of a cluster whose hosts answer, but whose members do not."""
    named = tuple((f"etcd-{number}", Known(each)) for number, each in enumerate(hosts))
    return Observation(named, EtcdObservation(Unknown("no member answers"), ()), Membership())
