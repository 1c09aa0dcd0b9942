"""What `adopt` finds on the hosts, and writes a cluster file from."""

import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import field

from etcdpilot.libs.values import dataclass
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.model.state.installed import LogSource


@dataclass(frozen=True, slots=True)
class FoundMember:
    """A member as it runs or would start, and how its host is reached. Paths are absolute."""

    login: HostArgument
    unit: str  # its systemd service, or its manifest; empty if it runs without one
    user: str
    data: str
    options: Mapping[str, str]
    runs: bool = True
    program: str = ""  # empty in a container
    log: LogSource = LogSource()
    foreign_start: str = ""  # how it is started, if etcdpilot cannot do that: "in a container"
    is_script: bool = False  # its program, which may start a container
    signed_by: str = ""  # the CA of its server certificate, if no option names it
    is_read: bool = True  # False: its host is missing, and it is modelled on another member
    uses_files_of_others: bool = False  # as root, which a sandbox would not let it do

    @property
    def name(self) -> str:
        return self.options.get("name", "default")

    def urls(self, option: str) -> list[str]:
        """Of an option that lists URLs, or etcd's defaults."""
        port = 2379 if "client" in option else 2380
        value = self.options.get(option) or f"http://localhost:{port}"
        return [url.strip() for url in value.split(",")]

    @property
    def peer_urls(self) -> tuple[str, ...]:
        return tuple(self.urls("initial-advertise-peer-urls"))

    @property
    def is_static_pod(self) -> bool:
        """Whether `unit` is a manifest, with which the kubelet starts it."""
        return self.unit.startswith("/")

    @property
    def is_encrypted(self) -> bool:
        urls = (*self.urls("listen-client-urls"), *self.urls("listen-peer-urls"))
        return any(url.startswith("https:") for url in urls)

    @property
    def authority(self) -> str:
        """The file with which clients check it; empty if there is none."""
        return self.options.get("trusted-ca-file") or self.signed_by

    def needs_client_certificates(self, release: Version) -> bool:
        """Since 3.4, `trusted-ca-file` alone makes etcd ask for them."""
        is_implied = "trusted-ca-file" in self.options and release.line >= (3, 4)
        return is_implied or self.takes_users_from_certificates

    @property
    def takes_users_from_certificates(self) -> bool:
        return self.options.get("client-cert-auth", "").lower() in ("true", "t", "1")

    @property
    def wal(self) -> str:
        """Empty if its WAL is in the usual place."""
        path = posixpath.normpath(self.options.get("wal-dir") or f"{self.data}/member/wal")
        return "" if path == f"{self.data}/member/wal" else path


@dataclass(frozen=True, slots=True)
class AdoptedCluster:
    """What the cluster file is written from. `ca_key`: its path, or empty. `api_servers`: members
    beside which the kubelet runs a kube-apiserver."""

    name: str
    cluster_id: str
    version: str
    members: tuple[FoundMember, ...]
    ca_key: str = ""
    ca_key_here: bool = False  # a file on this machine
    identity: str = ""
    accept_new: bool = False
    api_servers: tuple[FoundMember, ...] = ()
    member_ids: tuple[tuple[str, str], ...] = ()  # of the voters: name, hex ID
    ca_key_lost: bool = False  # and the certificates have expired, so a new CA is needed
    user: str = ""  # of etcd, if etcdpilot must log in with a password
    etcd_dir: str = ""
    separate: tuple[str, ...] = ()  # the cluster IDs, if the members are separate clusters
    certificate_names: Mapping[str, Sequence[str]] = field(default_factory=dict)  # SANs by member
    common_name: str = ""  # of all members' certificates
    unit_settings: Mapping[str, Mapping[str, str]] = field(default_factory=dict)  # by member
