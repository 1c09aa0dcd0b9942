"""Says what a diagnosis could not read of the members that do not work."""

from collections.abc import Iterator
from copy import replace

from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.etcd.transport.probe_deadlines import IF_SLOW
from etcdpilot.model.advice import Remedy
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.next_step import ManualTask, NextStep
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.starts import Probe


def failed_probes(diagnosis: Diagnosis) -> Iterator[str]:
    """Yield a sentence for each log and each data directory whose probe has failed."""
    for member in failed_members(diagnosis.evidence):
        if member.works:
            continue
        seen = member.examination
        if isinstance(seen.log, Unknown) and Probe.LOG in seen.failed_probes:
            yield f"The log of {member.name} could not be read: {seen.log.why}."
        if isinstance(seen.data, Unknown) and seen.failed_probes - {Probe.LOG}:
            yield f"The data of {member.name} could not be read: {seen.data.why}."


def with_failed_probes(step: NextStep | None, diagnosis: Diagnosis) -> NextStep | None:
    """Add to a person's task what could not be read, because that may have hidden a repair."""
    failures = list(failed_probes(diagnosis))
    if not (failures and isinstance(step, ManualTask)):
        return step
    again = f"That may hide a repair. Check the host, and run this again. {IF_SLOW}"
    return replace(step, remedy=Remedy(step.remedy, *failures, again))
