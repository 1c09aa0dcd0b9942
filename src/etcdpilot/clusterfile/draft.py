"""A cluster file with its defaults, before it is checked."""

from dataclasses import dataclass

from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster_spec import HostKind, MemberSpec, Source, TlsMode, TlsSpec
from etcdpilot.model.spec.consumers import ConsumerSpec
from etcdpilot.model.spec.pod_spec import PodsSpec
from etcdpilot.model.spec.users import AuthSpec


@dataclass
class ClusterDraft:
    """The parts of a ClusterSpec that depend on each other. Unlike that, it may be contradictory,
    as with two members of one name, so that all problems can be reported at once."""

    name: str
    kind: HostKind
    version: Version | None
    source: Source
    tls: TlsSpec
    timers: str
    members: list[MemberSpec]
    consumers: list[ConsumerSpec]
    auth: AuthSpec | None = None
    pods: PodsSpec | None = None
    unset_timers: tuple[str, ...] = ()

    @property
    def encrypted(self) -> bool:
        return self.tls.mode is TlsMode.MUTUAL
