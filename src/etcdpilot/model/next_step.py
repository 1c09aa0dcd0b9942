"""What to do next about a broken cluster: a repair, a question, or a task for a person."""

from __future__ import annotations

from enum import Enum

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.findings import Finding


class Topic(Enum):
    """Names what only a person knows, or may decide. The values are in JSON."""

    LOST_HOST = "lost-host"
    HISTORY = "history"
    DATA_LOSS = "data-loss"
    STATE = "state"  # where the state, or the key of a CA, is
    CONSENT = "consent"  # to a removal, an interruption, or an edit of the cluster file


@dataclass(frozen=True, slots=True)
class Repair:
    """Stands for the edits of `remedy`, followed by `command`.

    Unless it is the answer to a question, it loses no write and needs no decision.
    """

    cause: Finding
    remedy: Remedy
    command: Command | None = None
    loses: str = ""


@dataclass(frozen=True, slots=True)
class Task:
    """Stands for something that a person must do."""

    cause: Finding
    remedy: Remedy


@dataclass(frozen=True, slots=True)
class Question:
    """Has a step for each answer, least loss first. The remedy of each is its label."""

    cause: Finding
    topic: Topic
    text: str
    answers: tuple[Repair | Task, ...]
    wording: Advice = ""  # of all answers together, if a finding has it already

    @property
    def remedy(self) -> Remedy:
        answers = Remedy(*(each.remedy for each in self.answers))
        return Remedy(self.text, self.wording or answers)


NextStep = Repair | Question | Task
