"""Words the edits that `repair` makes, and asks about those that are guesses."""

from collections.abc import Iterable

from etcdpilot.model.advice import Advice, AdvisedEdit, Command, Remedy
from etcdpilot.model.edits import AccessEdit, Rejoin, ServiceEdit, SpecEdit
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import ACCEPT_GUESS, ACCEPT_LOSS, REPAIR, Question, Repair, Topic


def question_about_guess(fault: Finding, edits: tuple[AdvisedEdit, ...] = ()) -> Question:
    """Ask about these edits, or else about those of the finding."""
    edits = edits or fault.facts.edits
    command = Command("apply") if any(isinstance(each, SpecEdit) for each in edits) else None
    may_lose = any(isinstance(each, Rejoin) and each.is_guess for each in edits)
    remedy = Remedy(wording_of(edits), command, edits=edits)
    answers = (
        Repair(
            fault,
            remedy,
            command,
            options=(ACCEPT_LOSS if may_lose else ACCEPT_GUESS,),
            edits=edits,
        ),
    )
    wording = Remedy(answers[0].remedy, "To answer, run:", REPAIR)
    if may_lose:
        text = f"{fault.where} may have writes that the others lack. Do you accept their loss?"
        return Question(fault, Topic.DATA_LOSS, text, answers, wording)
    text = "This correction is a guess. Is it right?"
    return Question(fault, Topic.CONSENT, text, answers, wording)


def wording_of(edits: Iterable[AdvisedEdit]) -> Remedy:
    """Word edits that `repair` makes itself, so without commands to copy. Plans show the starts."""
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
