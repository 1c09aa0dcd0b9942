"""Rebuilds a cluster of containers, which their engine stops and starts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.diagnosing.option_edits import restart_with
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.hosts.foreign_member import ForeignMember
from etcdpilot.hosts.member_data import MemberData
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.members.evidence import look_at_members
from etcdpilot.workflows.change.failed_starts import question_about
from etcdpilot.workflows.context.external import open_members
from etcdpilot.workflows.repair.rebuild import Rebuild

SEPARATE = ("CLU-001", "CLU-002")


@dataclass(frozen=True)
class EngineSupervisor:
    members: Mapping[str, InstalledMember]

    async def stop(self, name: str) -> bool:
        member = self.members[name]
        await ForeignMember(member).tell_engine("stop")
        return bool(member.engine and member.engine.is_up)

    async def start(self, name: str) -> None:
        await ForeignMember(self.members[name]).tell_engine("start")


def rebuild_of(installed: Sequence[InstalledMember]) -> Rebuild | None:
    """Return None unless all are containers that outlast a stop, with volumes and own names."""
    members = {
        x.name: x for x in installed if x.engine and x.engine.is_lasting and not x.is_data_guessed
    }
    if not members or len(members) < len(installed):
        return None
    data = {x.name: MemberData(x.machine.run, question_about(x), x.safe_place) for x in installed}
    return Rebuild(data, EngineSupervisor(members))


async def regained_quorum(config: ClientConfig, earlier: Diagnosis) -> bool:
    """Tell whether a cluster that had no quorum serves now."""
    if not earlier.quorum.holds:
        with suppress(EtcdpilotError):
            async with open_members(config) as (_, connection):
                members = (await look_at_members(connection, effort=Effort.NONE)).members
                return any(isinstance(each.read, Known) for each in members)
    return False


def larger_quota(evidence: ClusterEvidence) -> Remedy:
    largest = max((each.db_size for each in statuses_of(evidence).values()), default=0)
    steps = restart_with({"quota-backend-bytes": str(2 * largest)}, evidence)
    return steps and Remedy("If you need all keys, raise the quota, and run this again.", steps)
