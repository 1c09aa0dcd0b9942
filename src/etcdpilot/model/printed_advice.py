"""Tells people to run `repair`, in place of the commands that it would run.

The findings and the next step keep those commands, for JSON.
"""

from etcdpilot.model.advice import Remedy
from etcdpilot.model.edits import FileEdit, Rejoin
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import (
    REPAIR,
    SINGLE_REPAIRS,
    ManualTask,
    NextStep,
    Question,
    covers,
    is_by_hand,
    next_action,
    notes_in,
)
from etcdpilot.model.spec.managers import Manager

NEXT_STEP = "Next step: "


def left_to_do(finding: Finding, step: NextStep | None, manager: Manager) -> Remedy:
    """Word a finding below which the next step is printed, without what that step does."""
    if step is None or not is_left_to_repair(finding, step, manager):
        return without_single_repair(finding, step)
    notes = notes_in(finding.remedy)
    diffs = [each for each in notes.edits if isinstance(each, FileEdit)]  # they show the cause
    if any(isinstance(each, Rejoin) for each in notes.edits):  # it needs fewer than a person does
        diffs = [each for each in diffs if each in step.remedy.edits]
    own = None if finding.remedy == step.remedy else notes
    return Remedy(own, *(each.wording for each in diffs), edits=notes.edits)


def whole_advice(finding: Finding, step: NextStep | None, manager: Manager) -> Remedy:
    """Word a finding that is read by itself, as in the dashboard, a report, a mail or an alert."""
    left = left_to_do(finding, step, manager)
    if step is None or not is_left_to_repair(finding, step, manager):
        return left
    notes = notes_of(step) if finding.remedy == step.remedy else Remedy()
    if notes.commands:  # the first command is that of the next step, for every reader
        return Remedy(left, NEXT_STEP + next_action(step), notes)
    return Remedy(left, notes or None, NEXT_STEP + next_action(step))


def notes_of(step: NextStep) -> Remedy:
    """Return the cautions of a step, and the answers that only a person can carry out."""
    if not is_by_hand(step):
        return Remedy()
    lines = notes_in(step.remedy).lines()
    if isinstance(step, Question):
        tasks = (each.remedy for each in step.answers if isinstance(each, ManualTask))
        cautions = [line for line in lines if line not in Remedy(step.text).lines()]
        lines = [*Remedy(f"`repair` will ask: {step.text}", *tasks).lines(), *cautions]
    return Remedy(*dict.fromkeys(lines))


def is_left_to_repair(finding: Finding, step: NextStep, manager: Manager) -> bool:
    """Tell whether the step cures the finding. `repair` runs no command of kubeadm or k3s."""
    return not manager.owns_members and covers(step, finding)


def without_single_repair(finding: Finding, step: NextStep | None = None) -> Remedy:
    """Name `repair` in place of the single repair that cures this finding.

    The command stays for a warning, on which `repair` does not act, and if the next step leaves it
    to a person.
    """
    remedy, ailment = Remedy(finding.remedy), finding.facts.ailment
    if ailment is None or not finding.severity.is_bad:
        return remedy
    single = ailment.command
    if single.verb not in SINGLE_REPAIRS:
        return remedy
    if isinstance(step, ManualTask) and single in step.remedy.commands:
        return remedy
    return remedy.replacing(lambda command: REPAIR if command == single else command)
