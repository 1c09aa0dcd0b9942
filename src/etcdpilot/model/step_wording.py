"""Words findings and errors for the next step, once the rule table has chosen it.

A rule sees one fault, and the table sees the whole cluster. So a rule states an ailment, and the
command for that ailment is printed as it is only if the table has chosen it too.
"""

from collections.abc import Sequence
from copy import replace

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import EtcdpilotError, HostFailed
from etcdpilot.model.facts import BLOCKED, OBSTRUCTED, UNDECIDED, Ailment
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import (
    REPAIR,
    RESTORES,
    ManualTask,
    NextStep,
    Question,
    Repair,
    agrees,
    cautions_in,
    first_repair,
    is_by_hand,
    names_single_repair,
    next_action,
    notes_in,
)

AFTERWARDS = "Only if this remains after the next step:"


def worded_for(step: NextStep, findings: Sequence[Finding]) -> tuple[Finding, ...]:
    """Give the findings, of which the worst is the first, their advice beside this step."""
    return tuple(each.reworded(advice_beside(step, each, findings[0])) for each in findings)


def advice_beside(step: NextStep, finding: Finding, first: Finding) -> Advice:
    """Word a finding by its ailment: the step cures it, or its own command must wait.

    The step's cause and `first`, the worst finding, show the step.
    """
    ailment, shows_step = finding.facts.ailment, finding in (first, step.cause)
    if ailment is None or not finding.severity.is_bad or ailment.command == command_of(step):
        return finding.remedy
    if ailment in (BLOCKED, OBSTRUCTED):
        return with_obstacle(step, finding.remedy, shows_step=shows_step)
    if shows_step:
        return step.remedy
    if ailment == UNDECIDED or awaits_same_person(ailment, step):
        return finding.remedy
    if ailment.command.verb in RESTORES:
        return f"First follow the finding {first.rule} of {first.where}."
    return Remedy(AFTERWARDS, finding.remedy)


def command_of(step: NextStep) -> Command | None:
    """Return the command that takes a step, if that needs no answer and no edit before."""
    if not isinstance(step, Repair) or step.edits:
        return None
    return Command(words=(step.command or REPAIR).words)


def awaits_same_person(ailment: Ailment, step: NextStep) -> bool:
    """Tell whether the next step asks a person about the same kind of ailment."""
    asked = step.cause.facts.ailment
    return not isinstance(step, Repair) and asked is not None and asked.kind is ailment.kind


def with_obstacle(step: NextStep, own: Advice, *, shows_step: bool) -> Advice:
    """Word a finding whose own advice says what is in the way. That advice is never dropped."""
    if isinstance(step, ManualTask):
        return own
    defers = not own or REPAIR in Remedy(own).commands  # to whatever the table chooses
    if not shows_step:
        return own if defers else Remedy(AFTERWARDS, own)
    if defers or set(Remedy(own).lines()) <= set(step.remedy.lines()):
        return step.remedy
    return Remedy(step.remedy, AFTERWARDS, own)


def in_words_of_cause(step: NextStep) -> NextStep:
    """Return the step with the remedy of its cause, which has more details, if both agree.

    They must have the same first repairing command, and no edits. If the cause advises `repair`,
    only its cautions are added. Tasks and steps without a repairing command stay as they are.
    """
    remedy = Remedy(step.cause.remedy)
    if isinstance(step, ManualTask) or not first_repair(step.remedy):
        return step
    if cautions := cautions_in(remedy):
        answers = step.offered if isinstance(step, Question) else (step,)
        remedy = Remedy(*(answer.remedy for answer in answers), cautions)
    elif not agrees(remedy, step) or remedy.edits:
        return step
    if isinstance(step, Question):
        return replace(step, wording=step.wording or remedy)
    return replace(step, remedy=remedy)


def would_hide_way_out(step: NextStep | None, error: EtcdpilotError) -> bool:
    """Tell whether the error names a command that changes members, and the step names none."""
    has_way_out = first_repair(error.advice) and not names_single_repair(error.advice)
    return bool(has_way_out) and isinstance(step, ManualTask) and not first_repair(step.remedy)


def add_step(error: EtcdpilotError, step: NextStep, failed: Command) -> None:
    """Add the cluster's next step to the error of the command `failed`, changing it in place.

    The error stays as it is if that step would only repeat the command.
    """
    if not agrees(error.advice, step):
        has_news = step.remedy.edits or isinstance(error, HostFailed)
        if repeats(first_repair(step.remedy), failed) and not has_news:
            return  # the command has found out more than its trial
        kept = None if first_repair(error.advice) else error.advice
        place = step.cause.place_name or step.cause.where
        cause = f"{place}: {step.cause.what}" if isinstance(step, Repair) else None
        lead = "By hand: " if is_by_hand(step) else "Next step: "
        error.advice = Remedy(kept, cause, lead + step.remedy)
    advised = {each.words for each in error.advice.commands}
    is_in_step = advised <= {each.words for each in step.remedy.commands}
    if is_in_step and is_by_hand(step) and names_single_repair(error.advice):
        error.advice = Remedy(notes_in(error.advice), "Next step: " + next_action(step))
    error.next_step = step


def repeats(suggested: Command | None, failed: Command) -> bool:
    """Tell whether the suggested command would only repeat the command that has just failed.

    That is so if their first three words are equal, if both are `recover nospace`, or if a recovery
    is suggested after a recovery or a restore.
    """
    if suggested is None:
        return False
    is_recovery_again = suggested.verb != "restore" and {suggested.verb, failed.verb} <= set(
        RESTORES
    )
    is_recovery_again |= suggested.verb == failed.verb == "recover nospace"
    return is_recovery_again or suggested.words[:3] == failed.words[:3]
