"""What Kubernetes says about the pods of members."""

import re
from datetime import datetime, timedelta
from enum import Enum, auto

from msgspec import Struct

from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.member_blocks import NO_EXCERPT, FailedProbe, LogExcerpt
from etcdpilot.model.reports.starts import LogReport
from etcdpilot.model.spec.pod_manager import Kubectl

UNRESOLVED = re.compile(r"does not have an IP per initial member|no such host|failed to resolve")
START_TIME = timedelta(minutes=2)  # for a start script
PROBE_TIME = timedelta(minutes=1)  # in which a probe that still fails has another event


class PodCondition(Enum):
    RUNNING = auto()
    STARTING = auto()  # and nothing is known to be in its way
    MISSING = auto()
    UNSCHEDULED = auto()
    NO_IMAGE = auto()
    BLOCKED = auto()  # by a volume, a Secret or an init container
    ENDED = auto()  # etcd has run, and the kubelet waits before it starts it again
    STOPPING = auto()
    NODE_SILENT = auto()  # so its status is old

    @property
    def has_process(self) -> bool | None:
        if self in (PodCondition.STOPPING, PodCondition.NODE_SILENT, PodCondition.STARTING):
            return None
        return self is PodCondition.RUNNING


class ContainerEnd(Struct, frozen=True):
    code: int
    reason: str  # Kubernetes' word, such as OOMKilled
    at: datetime | None

    @property
    def is_out_of_memory(self) -> bool:
        return self.reason == "OOMKilled"


class PodLiveness(Struct, frozen=True):
    asks: str  # a path, a command or a port
    needs_quorum: bool | None  # None: it runs a script
    has_killed: bool  # as an event says


class Unreadiness(Struct, frozen=True):
    """Describes a pod whose etcd container runs, and that is not ready."""

    since: datetime
    patience: timedelta  # which its probe may need after a start
    message: str


class PodReport(Struct, frozen=True):
    """`message`: Kubernetes' words for its condition. `log` is not read for a sound pod.
    `data_volume`: `emptyDir` or `container` if its data ends with the pod, else empty."""

    name: str
    member: str
    condition: PodCondition
    message: str = ""
    workload: str = ""  # such as statefulset/etcd
    container: str = "etcd"
    image: str = ""
    node: str = ""
    restarts: int = 0
    last_end: ContainerEnd | None = None
    memory_limit: int = 0  # bytes
    log: Known[LogReport] | Unknown | None = None
    last_line: str = ""
    liveness: PodLiveness | None = None
    has_readiness: bool = False
    unready: Unreadiness | None = None
    has_login: bool = True  # False: its container is given no password and no certificate
    lacking: tuple[str, ...] = ()  # keys of Secrets and ConfigMaps that its variables need
    leaves_on_stop: bool = False  # a preStop hook removes its member
    data_volume: str = ""
    is_stranger: bool = False  # its log says that the others do not know its member or its cluster
    script_step: str = ""  # the last line of Bitnami's start script, while etcd has logged nothing
    starts_empty: bool = False  # that script has found no data
    started: datetime | None = None  # its present container
    # For its block of evidence.
    created: datetime | None = None
    command: tuple[str, ...] = ()
    failed_probes: tuple[FailedProbe, ...] = ()  # the last event of each kind
    excerpt: LogExcerpt = NO_EXCERPT

    def is_failing(self, probe: FailedProbe, now: datetime) -> bool:
        """Tell whether this is its liveness probe, and has just failed for this container."""
        at = probe.output.at
        is_present = at is not None and now - at < PROBE_TIME and at >= (self.started or at)
        return probe.name == "liveness" and is_present

    def has_had_its_chance(self, now: datetime) -> bool:
        """Tell whether waiting is in vain, if it does not work. One failed start may be bad luck,
        but without a claim it leaves files that keep the script from joining."""
        return self.is_overdue(now) or self.restarts >= (1 if self.data_volume else 2)

    def is_overdue(self, now: datetime) -> bool:
        """Tell whether its present container has run for longer than a start takes."""
        return self.started is not None and now - self.started > START_TIME

    def is_stuck(self, now: datetime) -> bool:
        """Tell whether it halts a rollout, if it does not work."""
        is_leaving = self.condition is PodCondition.STOPPING
        return not is_leaving and (bool(self.message) or self.has_had_its_chance(now))

    @property
    def last_error(self) -> str:
        crash = self.log.value.crash if isinstance(self.log, Known) else None
        return crash.line if crash else self.last_line

    @property
    def lacks_dns(self) -> bool:
        return bool(UNRESOLVED.search(self.last_error)) and '"level":"warn"' not in self.last_error


class PodBudget(Struct, frozen=True):
    name: str
    may_stop: int  # of these pods, while all run


class PodRollout(Struct, frozen=True):
    """Describes an unfinished one. `revision` and `image` are those from before it."""

    revision: int
    image: str
    updated: tuple[str, ...]  # the pods that have left that revision


class PodsEvidence(Struct, frozen=True):
    """`selector`: of the pods, as kubectl takes it. `budgets`: those that cover them. `unread`:
    what could not be read, each with the reason."""

    kubectl: Kubectl
    selector: str
    pods: tuple[PodReport, ...] = ()
    budgets: Known[tuple[PodBudget, ...]] | Unknown = Unknown("they were not read")
    unread: tuple[str, ...] = ()
    is_under_repair: bool = False
    dns_domain: str = ""  # of Kubernetes; read only if a pod lacks DNS
    rollout: PodRollout | None = None
    naming: str = ""  # why the pods' Service may not give them names; read if one is not ready
    claimed: frozenset[str] = frozenset()  # members of a chart whose claims were read

    def of(self, member: str) -> PodReport | None:
        """The newest pod, if an old one is still stopping."""
        own = [each for each in self.pods if member in (each.member, each.name)]
        return min(own, key=lambda each: each.condition is PodCondition.STOPPING, default=None)
