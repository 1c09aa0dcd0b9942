"""Says whose data is missing or damaged, and where: the cause behind a lost quorum."""

from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.model.losses import DataTrouble, LossCause
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.histories import histories_of
from etcdpilot.model.reports.starts import DAMAGES, StartFault

OF_OTHER_HISTORY = (StartFault.FOREIGN_DATA, StartFault.REMOVED)


def data_faults(evidence: ClusterEvidence) -> list[LossCause]:
    """Data that only has another history is no fault: a person may choose it."""
    causes = []
    is_split = len(histories_of(evidence.copies)) > 1
    for member in (each for each in failed_members(evidence) if not each.works):
        place = member.location
        crash = next((each for each in member.faults if each.fault.spoils_data), None)
        if member.is_empty and not place.is_data_guessed:
            detail = (
                member.examination.unmounted and f"{member.examination.unmounted} is not mounted"
            )
            causes.append(
                LossCause(member.name, DataTrouble.MISSING, place.data, place.host, detail)
            )
        elif crash is not None and not (is_split and crash.fault in OF_OTHER_HISTORY):
            trouble = DataTrouble.DAMAGED if crash.fault in DAMAGES else DataTrouble.UNUSABLE
            causes.append(LossCause(member.name, trouble, place.data, place.host, crash.sentence))
    return causes
