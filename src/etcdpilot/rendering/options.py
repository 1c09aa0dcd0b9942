"""All options of a member, and whether they are set in the environment or as flags.

Each option is in only one of them: since 3.4, etcd does not start if it is in both, even with the
same value.
"""

from typing import Literal

from msgspec import Struct

from etcdpilot.model.spec.cluster_spec import (
    ClusterSpec,
    Discovery,
    Dns,
    MemberSpec,
    ServiceStyle,
    Static,
)
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.rendering.certificate_files import list_options
from etcdpilot.rendering.first_release import TIMERS
from etcdpilot.rendering.security import tls_options

# Names without dashes ("data-dir") with their values, in the order in which they are written.
Options = dict[str, str]

# Only read at the first start, so they never cause a restart.
BOOTSTRAP_ONLY = (
    "initial-advertise-peer-urls",
    "initial-cluster",
    "initial-cluster-state",
    "initial-cluster-token",
    "force-new-cluster",
)
BOOTSTRAP_ONLY_PREFIX = "discovery"

# With these values, a program can register in place of a member. All users of a host see flags.
DISCOVERY_TOKEN = ("discovery", "discovery-token")


class InitialCluster(Struct, frozen=True):
    """Whether a member starts a new cluster or joins an existing one. `peers`: names with peer
    URLs."""

    state: Literal["new", "existing"]
    token: str
    peers: tuple[tuple[str, tuple[str, ...]], ...]

    @property
    def text(self) -> str:
        """For `--initial-cluster`, where a member with two URLs appears twice."""
        return ",".join(f"{name}={url}" for name, urls in self.peers for url in urls)


def member_options(
    spec: ClusterSpec,
    member: MemberSpec,
    initial: InitialCluster,
    recorded: RecordedState | None = None,
) -> Options:
    """All options of a member. Those of the cluster file override the others.
    `strict-reconfig-check` keeps etcd's default, true.

    Without `recorded`, as for a trial, it gets no revocation list.
    """
    options: Options = {
        "name": member.name,
        "data-dir": member.paths.data,
        **({"wal-dir": member.paths.wal} if member.paths.wal else {}),
        "listen-peer-urls": ",".join(member.listen_peer_urls),
        "listen-client-urls": ",".join(member.listen_client_urls),
        "initial-advertise-peer-urls": ",".join(member.advertise_peer_urls),
        "advertise-client-urls": ",".join(member.advertise_client_urls),
    }
    options |= bootstrap_options(spec, initial)
    options |= tls_options(spec, member)
    if recorded is not None:
        options |= list_options(spec, member, recorded)
    if member.has_first_timers:
        options |= TIMERS  # only for their place: the values are among the member's options
    if spec.version is not None and spec.version.line == (3, 4):
        options["logger"] = "zap"  # the default of later releases
    return options | dict(member.options)


def bootstrap_options(spec: ClusterSpec, initial: InitialCluster) -> Options:
    """Options to find the peers at the first start. etcd accepts only one of the three methods."""
    token_and_state = {
        "initial-cluster-token": initial.token,
        "initial-cluster-state": initial.state,
    }
    listed = {"initial-cluster": initial.text} | token_and_state
    if initial.state == "existing":
        return listed
    match spec.bootstrap:
        case Static():
            return listed
        case Discovery(url, endpoints, token) if endpoints:
            found = {"discovery-token": token, "discovery-endpoints": ",".join(endpoints)}
            # etcd does not use TLS for https endpoints by default: this option is true.
            secure = any(endpoint.startswith("https:") for endpoint in endpoints)
            return found | ({"discovery-insecure-transport": "false"} if secure else {})
        case Discovery(url):
            # By default, an additional member of 3.4 and 3.5 would become a proxy permanently.
            old = spec.version is not None and spec.version.line < (3, 6)
            return {"discovery": url} | ({"discovery-fallback": "exit"} if old else {})
        case Dns(domain, name):
            if cannot_ask_dns(spec):
                return listed
            return (
                {"discovery-srv": domain}
                | ({"discovery-srv-name": name} if name else {})
                | token_and_state
            )


def cannot_ask_dns(spec: ClusterSpec) -> bool:
    """etcd 3.4 ignores SRV records for http because of a bug, so the members are listed."""
    return spec.version is not None and spec.version.line == (3, 4) and not spec.encrypted


def split(options: Options, style: ServiceStyle) -> tuple[Options, Options]:
    """The options for the environment, and those for flags."""
    match style:
        case ServiceStyle.ENV_FILE:
            return dict(options), {}
        case ServiceStyle.FLAGS:
            return {}, dict(options)
        case ServiceStyle.MIXED:
            flags = {name: value for name, value in options.items() if is_of_the_cluster(name)}
            return {name: value for name, value in options.items() if name not in flags}, flags


def is_of_the_cluster(option: str) -> bool:
    """Options for certificates and for finding the cluster, which the mixed style writes into the
    unit."""
    if option == "initial-advertise-peer-urls" or option in DISCOVERY_TOKEN:
        return False
    return is_bootstrap_only(option) or option.endswith(
        ("cert-file", "key-file", "-ca-file", "-crl-file", "cert-auth")
    )


def is_bootstrap_only(option: str) -> bool:
    return option in BOOTSTRAP_ONLY or option.startswith(BOOTSTRAP_ONLY_PREFIX)


def initial_cluster(
    wanted: ClusterSpec, recorded: RecordedState, *, formed: bool = True
) -> InitialCluster:
    """`new` until the cluster has formed, then `existing` with all peers."""
    peers = tuple((member.name, member.advertise_peer_urls) for member in wanted.members)
    return InitialCluster("existing" if formed else "new", recorded.token, peers)


def variable(option: str) -> str:
    """`data-dir` as etcd reads it from its environment: ETCD_DATA_DIR."""
    return "ETCD_" + option.upper().replace("-", "_")


def flag(option: str, value: str) -> str:
    """Always with `=`, which Go needs for booleans."""
    return f"--{option}={value}"
