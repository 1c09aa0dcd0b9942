"""Words the edits that `repair` makes, and asks about those that are guesses."""

from collections.abc import Iterable

from etcdpilot.model.advice import Advice, AdvisedEdit, Remedy
from etcdpilot.model.edits import AccessEdit, Rejoin, ServiceEdit, SpecEdit
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import (
    ACCEPT_GUESS,
    ACCEPT_LOSS,
    REPAIR,
    Deed,
    Question,
    Repair,
    RepairRequest,
    Topic,
)


def question_about_guess(fault: Finding, edits: tuple[AdvisedEdit, ...] = ()) -> Question:
    """Return the question whether to make these uncertain edits, by default those of the finding.

    If one is a guessed rejoin, it asks to accept a loss of writes, and otherwise whether the guess
    is right.
    """
    edits = edits or fault.facts.edits
    edits_cluster_file = any(isinstance(edit, SpecEdit) for edit in edits)
    request = RepairRequest(Deed.APPLY) if edits_cluster_file else None
    command = request.command if request else None
    may_lose = any(isinstance(edit, Rejoin) and edit.is_guess for edit in edits)
    remedy = Remedy(wording_of(edits), command, edits=edits)
    option = ACCEPT_LOSS if may_lose else ACCEPT_GUESS
    answers = (Repair(fault, remedy, command, options=(option,), edits=edits, request=request),)
    wording = Remedy(answers[0].remedy, "To answer, run:", REPAIR)
    if may_lose:
        text = f"{fault.where} may have writes that the others lack. Do you accept their loss?"
        return Question(fault, Topic.DATA_LOSS, text, answers, wording)
    text = "This correction is a guess. Is it right?"
    return Question(fault, Topic.CONSENT, text, answers, wording)


def wording_of(edits: Iterable[AdvisedEdit]) -> Remedy:
    """Describe the edits that `repair` is about to make, without commands to copy.

    An edit of a service, such as a start, is described only if it is a guess: plans show the
    others.
    """
    lines: list[Advice] = []
    for edit in dict.fromkeys(edits):
        if isinstance(edit, AccessEdit):
            lines += [f"Runs `{each}`{edit.target.on_host}." for each in map(str, edit.commands)]
        elif not isinstance(edit, ServiceEdit):
            lines.append(edit.wording)
        elif edit.is_guess:
            verb = "Unmasks and starts" if edit.unmasks else "Starts"
            lines.append(f"{verb} {edit.target.name}{edit.target.on_host}.")
    return Remedy(*lines)
