"""The open problems for those who look at a cluster more often than its timer does."""

from contextlib import suppress
from pathlib import Path

from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.maintenance import UpkeepRecord
from etcdpilot.model.reports.problems import AcceptedWarning, ProblemList
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.upkeep import ACCEPTED, TASKS
from etcdpilot.workflows.context.cluster import Cluster


def current_problems(
    state: StateFolder, diagnosis: Diagnosis, cluster: Cluster | None = None
) -> ProblemList:
    """Update the recorded problems with a new diagnosis, in memory.

    A check that only this look has skipped opens no problem: the timer decides whether that lasts.
    A `cluster` with a file can also have problems with its timer.
    """
    from etcdpilot.diagnosing.summary.upkeep_result import doctor_result  # `doctor` has to be quick
    from etcdpilot.workflows.upkeep.overview import with_timer_problems

    record = UpkeepRecord()
    accepted: tuple[AcceptedWarning, ...] = ()
    with suppress(EtcdpilotError):  # the diagnosis reports a state that cannot be read
        record, accepted = state.read(TASKS), state.read(ACCEPTED)
    recorded = {each.key for each in record.open_problems}
    updated = record.with_result(doctor_result(diagnosis), diagnosis.evidence.now)
    if cluster is not None and cluster.has_file:
        with suppress(EtcdpilotError, OSError):
            updated = with_timer_problems(updated, cluster, diagnosis.evidence.now)
    skipped = {each.key for each in updated.open_problems if each.trouble.is_skipped_check}
    return ProblemList.of(updated.without_problems(skipped - recorded), accepted)


def with_open_problems(diagnosis: Diagnosis, root: Path) -> Diagnosis:
    """Add what the maintenance has found, and the diagnosis could not decide."""
    state = StateFolder(root)
    try:
        if not state.read(TASKS).open_problems:
            return diagnosis
    except EtcdpilotError, OSError:  # the diagnosis reports a state that cannot be read
        return diagnosis
    from etcdpilot.diagnosing.recorded_problems import with_recorded_problems

    return with_recorded_problems(diagnosis, current_problems(state, diagnosis))
