"""The open problems for those who look at a cluster more often than its timer does."""

from collections.abc import Sequence
from contextlib import suppress
from copy import replace
from datetime import datetime
from pathlib import Path

from msgspec import Struct

from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.findings import Severity
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.upkeep_tasks import (
    AcceptedWarning,
    OpenProblem,
    ProblemList,
    Task,
    Trouble,
    UpkeepRecord,
    is_lasting,
)
from etcdpilot.model.spec.upkeep_policy import Proposal
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.upkeep_notes import ACCEPTED, TASKS, read_proposals
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.doctor.running_change_probe import running_change
from etcdpilot.workflows.doctor.timer_probes import TIMER_CODES, timer_findings


def current_problems(
    state: StateFolder, diagnosis: Diagnosis, cluster: Cluster | None = None
) -> ProblemList:
    """Update the recorded problems with a new diagnosis, in memory.

    A check that only this look has skipped opens no problem: the timer decides whether that lasts.
    A `cluster` with a file can also have problems with its timer.
    """
    from etcdpilot.diagnosing.summary.upkeep_result import doctor_result  # `doctor` has to be quick

    record = UpkeepRecord()
    accepted: tuple[AcceptedWarning, ...] = ()
    with suppress(EtcdpilotError):  # the diagnosis reports a state that cannot be read
        record, accepted = state.read(TASKS), state.read(ACCEPTED)
    recorded = {each.key for each in record.problems}
    updated = record.with_result(doctor_result(diagnosis), diagnosis.evidence.now)
    if cluster is not None and cluster.has_file:
        with suppress(EtcdpilotError, OSError):
            updated = with_timer_problems(updated, cluster, diagnosis.evidence.now)
    skipped = {each.key for each in updated.problems if each.trouble.is_skipped_check}
    return ProblemList.of(updated.without_problems(skipped - recorded), accepted)


def with_open_problems(diagnosis: Diagnosis, root: Path) -> Diagnosis:
    """Add what the maintenance has found, and the diagnosis could not decide."""
    state = StateFolder(root)
    try:
        if not state.read(TASKS).problems:
            return diagnosis
    except EtcdpilotError, OSError:  # the diagnosis reports a state that cannot be read
        return diagnosis
    from etcdpilot.diagnosing.recorded_problems import with_recorded_problems

    return with_recorded_problems(diagnosis, current_problems(state, diagnosis))


class UpkeepOverview(Struct, frozen=True):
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


def current_overview(chosen: Cluster, now: datetime) -> UpkeepOverview:
    overview = overview_of(chosen.state)
    return replace(overview, record=with_timer_problems(overview.record, chosen, now))


def with_timer_problems(record: UpkeepRecord, chosen: Cluster, now: datetime) -> UpkeepRecord:
    """Replace what is recorded about the timer by a new look: a dead one records nothing.

    A change that a run has met is left out once it has ended. One that has lasted may be that of
    another machine, which only the next run can tell.
    """
    met = [x.key for x in record.problems if x.trouble.is_about_change and not is_lasting(x)]
    if met and running_change(StateFolder(chosen.state), now) is None:
        record = record.without_problems(met)
    since = {each.key: each.since for each in record.problems}
    findings = timer_findings(chosen.wanted, chosen.state, now)
    troubles = [Trouble.of(each) for each in findings if each.severity is not Severity.INFO]
    of_timer = [OpenProblem(x, Task.DOCTOR, since.get(x.key, now), now) for x in troubles]
    others = [each for each in record.problems if each.trouble.code not in TIMER_CODES]
    return replace(record, problems=(*of_timer, *others))
