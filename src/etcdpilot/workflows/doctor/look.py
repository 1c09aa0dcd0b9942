"""What the probes of one diagnosis share."""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.observing.keys.key_scan"]

import asyncio
from datetime import UTC, datetime, timedelta
from functools import cached_property
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.observing.keys.key_scan import KeyScan
from etcdpilot.state.directory import StateFolder, root_without_file

if TYPE_CHECKING:
    from etcdpilot.etcd.cluster_connection import ClientConfig, ClusterConnection
    from etcdpilot.model.etcd.comparison import Effort
    from etcdpilot.model.plans.plans import PlanningInput
    from etcdpilot.model.reports.diagnosis import Diagnosis
    from etcdpilot.model.spec.host_files import FileSpec
    from etcdpilot.observing.members.signs import Hosts
    from etcdpilot.workflows.context.cluster_context import ClusterContext

SLOW_PROBES_EVERY = timedelta(minutes=5)


class ObservedHosts(Struct, frozen=True):
    hosts: Hosts
    recorded: RecordedState
    files: dict[str, tuple[FileSpec, ...]]  # that each member should have


class Look:
    """One look at a cluster.

    `hosts` and `inputs` have the contents of files, with passwords. So they are kept here, and not
    in the evidence.
    """

    def __init__(
        self,
        context: ClusterContext,
        connection: ClusterConnection,
        depth: Depth,
        earlier: Diagnosis | None,
        effort: Effort | None,
        is_for_repair: bool,
    ) -> None:
        self.context, self.connection, self.depth = context, connection, depth
        self.earlier, self.recent = earlier, recent_evidence(earlier)
        self.effort, self.is_for_repair = effort, is_for_repair
        self.hosts: asyncio.Future[ObservedHosts] | None = None  # once a probe has asked for them
        self.inputs: PlanningInput | None = None  # once the cluster was compared with its file

    @cached_property
    def scan(self) -> KeyScan:
        """Return the scan of a deep look. It begins with the keys that the comparison reads."""
        return KeyScan(only_sizes=False)

    @property
    def is_deep(self) -> bool:
        return self.depth is Depth.DEEP

    @property
    def reads_backups(self) -> bool:
        """Tell whether there is time for that. A repair has none, nor `status` after its glance."""
        follows_glance = self.earlier is not None and self.earlier.depth is Depth.GLANCE
        return not (self.is_for_repair or follows_glance)

    @property
    def access(self) -> ClientConfig:
        """Return the way to the members, for a probe that runs only where we have no records."""
        assert self.context.access is not None
        return self.context.access

    @property
    def own(self) -> ClusterContext | None:
        """Return the context if we write the members' configuration, and so have their drivers."""
        return None if self.context.access else self.context

    def state_of(self, evidence: ClusterEvidence) -> StateFolder | None:
        """Return the state directory. None if it goes by the cluster's ID, and nobody tells it."""
        if self.own:
            return self.context.state
        return external_state(evidence, self.access) if statuses_of(evidence) else None


def external_state(evidence: ClusterEvidence, config: ClientConfig) -> StateFolder:
    """Return the state directory of an external cluster: the given one, or that for its ID."""
    cluster_id = min(each.cluster_id for each in statuses_of(evidence).values())
    return StateFolder(config.state or root_without_file(as_hex(cluster_id)))


def recent_evidence(earlier: Diagnosis | None) -> ClusterEvidence | None:
    """Return the earlier evidence if its certificates were checked in the last five minutes.

    Repeated diagnoses then reuse its slow checks. Each check of a certificate also leaves a line in
    the member's log.
    """
    if earlier is None or earlier.evidence.certificates_at is None:
        return None
    is_recent = datetime.now(UTC) - earlier.evidence.certificates_at < SLOW_PROBES_EVERY
    return earlier.evidence if is_recent else None
