"""Asks the questions that lead to a recovery or a restore of a cluster with a cluster file."""

from collections.abc import Iterator
from copy import replace

from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.consent import Consent
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import (
    ACCEPT_LOSS,
    REBUILD,
    Deed,
    ManualTask,
    Option,
    Question,
    Repair,
    RepairRequest,
    Topic,
)
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.repair_picture import Data, Picture
from etcdpilot.model.reports.copies import CopyKind, DataCopy
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.salvaged_copies import RECOVERIES
from etcdpilot.model.reports.unused_data import label_of
from etcdpilot.model.reports.way_back import can_be_cancelled, way_to_cancel
from etcdpilot.model.state.observation import BEFORE_RESTORE
from etcdpilot.model.state.restore_record import Restore
from etcdpilot.planning.checks.data_checks import lost_data
from etcdpilot.planning.checks.scattered import moved_members
from etcdpilot.planning.commands.recover_quorum import members_with_former_data, only_writer

LOSSES = {
    Deed.RECOVER_QUORUM: "Writes that no remaining member has are lost.",
    Deed.RECOVER_DATA: "Writes that cannot be read any more are lost.",
    Deed.RESTORE_LATEST: "Writes since the backup are lost.",
}
CONSENTS = {
    REBUILD: "Shall the cluster be rebuilt?",
    ACCEPT_LOSS: "Do you accept a loss of writes?",
}


def rebuild_questions(
    cause: Finding, lost: tuple[str, ...], picture: Picture, inputs: PlanningInput
) -> Iterator[Question]:
    """Yield the questions that lead to a rebuild: from the members' data, then from a backup.

    If the user has chosen a member with data from before a restore, the only question is whether to
    go back to that.
    """
    put_back = {
        each: rebuild_from_put_back(cause, each, lost) for each in members_with_former_data(inputs)
    }
    if picture.kept in put_back and not picture.is_rebuilding:
        text = f"Shall the cluster go back to the data of {picture.kept}?"
        yield Question(cause, Topic.DATA_LOSS, text, (put_back[picture.kept],))
        return
    for option, request in rebuild_requests(picture, inputs).items():
        text = f"Too few members have sound data for a quorum. {CONSENTS[option]}"
        loses = LOSSES[request.deed]
        writers = only_writer(inputs) if request.deed is Deed.RECOVER_QUORUM else None
        if writers:
            text = f"{min(writers)} has every write. Shall it be the only member again?"
            loses = ""
        repair = Repair.asking(cause, replace(request, lost=lost), loses=loses)
        answers = [replace(repair, options=(option,))]
        if option == ACCEPT_LOSS and not picture.is_rebuilding:
            answers = [*put_back.values(), *answers]
        yield Question(cause, Topic.DATA_LOSS, text, tuple(answers))


def rebuild_requests(picture: Picture, inputs: PlanningInput) -> dict[Option, RepairRequest]:
    """Return the requests that could rebuild the cluster, by the option that allows each.

    --rebuild allows `recover quorum`, or `recover data` if members are damaged and no history
    is chosen. It is left out during an interrupted rebuild. --accept-data-loss allows `restore
    latest`, unless a history is chosen.
    """
    recover = RepairRequest(Deed.RECOVER_QUORUM, picture.kept)
    if not picture.kept and damaged_members(picture, inputs):
        recover = RepairRequest(Deed.RECOVER_DATA)
    requests = {}
    if not picture.is_rebuilding:  # otherwise a recovery would only continue
        requests[REBUILD] = recover
    if not picture.kept:
        requests[ACCEPT_LOSS] = RepairRequest(Deed.RESTORE_LATEST)
    return requests


def rebuild_from_put_back(cause: Finding, name: str, lost: tuple[str, ...]) -> Repair:
    """Return the repair that rebuilds from a member whose pre-restore data was put back."""
    request = RepairRequest(Deed.RECOVER_QUORUM, name, lost=lost)
    purpose = f"Rebuild the cluster from the data of {name}, which is {BEFORE_RESTORE}"
    repair = Repair.asking(cause, request, purpose, "Writes since then are lost.")
    return replace(repair, options=(("--member", name),), consent=Consent((name,)))


def finishing_restore(
    cause: Finding,
    lost: tuple[str, ...],
    restore: Restore,
    evidence: ClusterEvidence,
    inputs: PlanningInput,
) -> Repair | Question:
    """Return the repair that finishes an interrupted restore or recovery, or first a question.

    It asks if the old cluster may have accepted writes since the interruption, because no
    consent covers those. It also asks before it replaces a cluster by a backup: whoever has
    stopped that restore may have meant to.
    """
    left_out = dict.fromkeys((*restore.lost, *lost))
    request = RepairRequest(Deed(restore.verb), lost=tuple(left_out))
    logs = restore.source.old_logs
    later = copies_with_later_writes(restore, evidence, inputs)
    if restore.verb not in RECOVERIES and restore.replaced is not None:
        has_gone_on = later and inputs.wanted.abilities.has_shell  # no volume was read
        if can_be_cancelled(restore) or not has_gone_on:
            return question_about_restore(cause, restore, request, lost)
    elif not later:
        return Repair.asking(cause, request, "Finish what was interrupted")
    newest = max(later, key=lambda each: each.revision or 0)
    keeping = Remedy(
        instruct(
            f"To keep them, stop the members, save the data of {newest.name} on its host or volume, and restore that:",
            Act.STOP_ALL,
        ),
        Command("recover data {} --out later.db", newest.place.data if newest.place else "DIR"),
        Command("restore later.db"),
    )
    option = REBUILD if logs else ACCEPT_LOSS
    finish = Repair.asking(cause, request, "To give them up")
    if restore.verb in RECOVERIES and not logs:
        finish = Repair.by(cause, request.command.plus("--accept-data-loss"), "To give them up")
        finish = replace(finish, request=request, shown_loss=())
    finish = replace(finish, loses=LOSSES[Deed.RESTORE_LATEST], options=(option,))
    text = "The old cluster may have accepted writes after the restore began. Do you give them up?"
    return Question(cause, Topic.DATA_LOSS, text, (ManualTask(cause, keeping), finish))


def copies_with_later_writes(
    restore: Restore, evidence: ClusterEvidence, inputs: PlanningInput
) -> list[DataCopy]:
    """Return the old members' data that may have writes from after this restore began.

    Before the restored cluster starts, these are the old members that are up, or have run
    again. A recovery compares the logs by itself, but only after it has stopped their members,
    so only running members of given-up histories count. Once it has no such logs, every
    unsettled old copy counts.
    """
    logs = restore.source.old_logs
    old = [copy for copy in evidence.copies if copy.kind is CopyKind.RETURNED]
    up = {name for name, host in inputs.observed.reachable.items() if host.is_up}
    if logs:
        up &= dict(logs.given_up).keys()
    ran = [copy for copy in old if restore.may_have_run_again(copy.name, copy.log.term)]
    later = [copy for copy in old if copy.name in up or (copy in ran and not logs)]
    if not (logs or inputs.wanted.abilities.has_shell):  # no volume was read
        later = [DataCopy(member.name, member.cluster_id) for member in evidence.returned]
    if restore.verb in RECOVERIES and not logs:
        return [copy for copy in (old or later) if not evidence.copies.of(copy).is_settled]
    return [] if restore.started else later


def question_about_restore(
    cause: Finding, restore: Restore, finishing: RepairRequest, lost: tuple[str, ...]
) -> Question:
    """Ask whether an interrupted restore is wanted. The way back to the old data comes first.

    That way needs the hosts that are `lost` since. Then `undo` can go back after the restore.
    """
    finish = Repair.asking(cause, finishing, "To finish it", loses=LOSSES[Deed.RESTORE_LATEST])
    answers: tuple[ManualTask | Repair, ...] = (replace(finish, options=(ACCEPT_LOSS,)),)
    if set(lost) <= set(restore.lost):
        answers = (ManualTask(cause, way_to_cancel(restore)), *answers)
    name = label_of(restore.source.name)
    text = f"The restore from {name} was interrupted. Shall it replace the cluster's data?"
    return Question(cause, Topic.DATA_LOSS, text, answers)


def damaged_members(picture: Picture, inputs: PlanningInput) -> set[str]:
    """Name the reachable members that have damaged data, and so cannot start.

    Members whose data is lost, or only lists them at another address, are left out.
    """
    unusable = set(picture.names(lambda member: member.data is Data.UNUSABLE))
    unusable = {
        each for each in unusable if inputs.observed.host_name(each) in inputs.observed.reachable
    }
    return unusable - lost_data(inputs).keys() - set(moved_members(inputs))
