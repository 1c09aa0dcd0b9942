"""What the maintenance has recorded, and what it has proposed."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from etcdpilot.model.reports.maintenance import UpkeepRecord
from etcdpilot.model.reports.problems import AcceptedWarning, ProblemList
from etcdpilot.model.spec.upkeep_policy import Proposal
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.upkeep import ACCEPTED, TASKS, read_proposals


@dataclass(frozen=True, slots=True)
class UpkeepOverview:
    record: UpkeepRecord
    proposals: Sequence[Proposal]
    accepted: Sequence[AcceptedWarning] = ()

    @property
    def problems(self) -> ProblemList:
        return ProblemList.of(self.record, self.accepted)

    @property
    def needs_person(self) -> bool:
        return bool(self.record.troubles or self.proposals)


def overview_of(root: Path) -> UpkeepOverview:
    state = StateFolder(root)
    return UpkeepOverview(state.read(TASKS), read_proposals(state), state.read(ACCEPTED))
