"""What to do next about a broken cluster: a repair, a question, or a task for a person."""

from collections.abc import Collection, Iterable
from dataclasses import field, replace
from enum import Enum, auto
from typing import TYPE_CHECKING, Self

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import (
    REPAIR_ON_HOSTS,
    Advice,
    AdvisedEdit,
    Command,
    Placeholder,
    Remedy,
    Word,
    mention,
)
from etcdpilot.model.consent import NO_CONSENT, Consent
from etcdpilot.model.edits import MemberEdit, Rejoin
from etcdpilot.model.findings import Finding
from etcdpilot.model.repair_picture import Cure, Move

if TYPE_CHECKING:
    from etcdpilot.model.losses import LossReport

RESTORES = ("recover quorum", "recover data", "restore")
DISCARDING = ("member replace", "member remove")
# Code that knows only one fault advises this. Where the next step is known, it takes its place.
REPAIR = Command("repair")
ON_NEW_MEMBERS = f"Write new members into the cluster file, then use {mention('restore')}."
USE_REPAIR = "Repair the cluster: " + REPAIR
# The commands that repair.
PURPOSES = {
    "recover password": "Set a new password for root",
    "pki renew": "Renew the certificates",
    "apply": "Start what is down, and make the cluster match its file",
    "up": "Start the members as they were",
    "restart": "Restart what does not work",
    "pki rescue": "Start the members with new certificates",
    "pki rotate-ca": "Replace the CA",
    "recover nospace": "Free space, and clear the alarm",
    "defrag": "Free space",
    "member update": "Correct the address of the member",
    "member replace": "Replace the member. It copies the data from the others",
    "member remove": "Remove the member. The others keep the data",
    "recover quorum": "Rebuild the cluster from the members that have data",
    "recover data": "Rebuild the cluster from what the databases and WALs hold",
    "restore": "Restore the backup",
}


Option = tuple[Word, ...]  # of `repair`: its name, and its value unless it is a flag
ACCEPT_LOSS: Option = ("--accept-data-loss",)
ACCEPT_GUESS: Option = ("--accept-guess",)
REBUILD: Option = ("--rebuild",)
NEW_HOST: Option = ("--new-host", Placeholder("HOST"))
MENDING_MOVE = Move(Cure.MEND)


class Topic(Enum):
    """Names what only a person knows, or may decide. The values are in JSON."""

    LOST_HOST = "lost-host"
    HISTORY = "history"
    DATA_LOSS = "data-loss"
    STATE = "state"  # where the state, or the key of a CA, is
    CONSENT = "consent"  # to a removal, an interruption, or an edit of the cluster file


class Means(Enum):
    """Says how a repair is carried out."""

    PLAN = auto()  # one that can be tried beforehand
    DATA = auto()  # in the members' data, which must be read before there is a plan
    ADOPTION = auto()
    MORE_HOSTS = auto()  # a look at those that the user has not named
    TLS_CHANGE = auto()  # the others finish a change of `tls.mode`


@dataclass(frozen=True, slots=True)
class Repair:
    """Stands for its `edits`, followed by the change `command`. `remedy` only words them.

    Unless it is the answer to a question, it loses no write and needs no decision.
    """

    cause: Finding
    remedy: Remedy
    command: Command | None = None
    loses: str = ""
    consent: Consent = NO_CONSENT  # what this answer allows the command to give up
    is_offered: bool = True  # otherwise only its option gives this answer
    options: tuple[Option, ...] = ()  # together, they give this answer
    shown_loss: tuple[str, ...] | None = None  # the lines to which a person has said yes
    move: Move = MENDING_MOVE
    rejoining: tuple[str, ...] = ()  # the members for whose rejoin a removal makes way
    is_rollout: bool = False  # of edits in the cluster file, which `repair` leaves to `apply`
    edits: tuple[AdvisedEdit, ...] = ()
    means: Means = Means.PLAN

    @classmethod
    def by(cls, cause: Finding, command: Command, purpose: str = "", loses: str = "") -> Self:
        label = f"{purpose or PURPOSES[command.verb]}. {loses}".rstrip(". ")
        return cls(cause, Remedy(f"{label}:", command), command, loses)

    @classmethod
    def by_edits(cls, cause: Finding, purpose: str, edits: Iterable[AdvisedEdit]) -> Self:
        distinct = tuple(dict.fromkeys(edits))
        return cls(cause, Remedy(f"{purpose}:", REPAIR, edits=distinct), edits=distinct)

    @classmethod
    def through(cls, means: Means, cause: Finding, purpose: str) -> Self:
        return replace(cls.by(cause, REPAIR, purpose), means=means)

    @property
    def member_edits(self) -> tuple[MemberEdit, ...]:
        return tuple(each for each in self.edits if isinstance(each, MemberEdit))

    @property
    def label(self) -> Remedy:
        """Leave out the line with its command, because `repair` runs that."""
        own = [x for x in self.remedy.commands if x == self.command or x.verb == "repair"]
        return Remedy(*(x for x in self.remedy.lines() if not any(each in x for each in own)))

    @property
    def needs_settled_members(self) -> bool:
        """Tell whether a member that is only starting could be mistaken for its fault."""
        return self.means is not Means.PLAN and self.move.cure is not Cure.REMOVE

    def on_host(self, host: str) -> Self:
        """Fill in the new host that a person has named."""
        named = (NEW_HOST[0], host)
        return replace(self, options=tuple(named if x == NEW_HOST else x for x in self.options))

    def is_same(self, other: object) -> bool:
        return isinstance(other, Repair) and self.doing == other.doing

    @property
    def doing(self) -> object:
        return self.move, self.means, self.command, self.edits, self.consent.keeps


@dataclass(frozen=True, slots=True)
class ManualTask:
    """Stands for something that a person must do."""

    cause: Finding
    remedy: Remedy
    facts: dict[str, object] = field(default_factory=dict, compare=False)  # of the obstacle


@dataclass(frozen=True, slots=True)
class Question:
    """Has a step for each answer, the safest first. The remedy of each is its label."""

    cause: Finding
    topic: Topic
    text: str
    answers: tuple[Repair | ManualTask, ...]
    wording: Advice = ""  # of all answers together, if a finding has it already
    caution: str = ""  # what could not be checked; also shown if an option gives the answer
    code: str = "REF-001"  # of the refusal if nobody answers
    loss: "LossReport | None" = field(default=None, compare=False)  # is shown before it

    def answered_by(self, given: Collection[Option]) -> Repair | None:
        """Return the first answer that has all its options. Any member of a history names it."""
        for answer in (each for each in self.answers if isinstance(each, Repair)):
            names = [("--member", name) for name in answer.consent.keeps]
            aliases = names if any(each in given for each in names) else []
            if answer.options and set(answer.options) <= {*given, *aliases}:
                return replace(answer, consent=replace(answer.consent, shown=None))
        return None

    @property
    def covers_later_writes(self) -> bool:
        """Tell whether a person's answer also gives up the writes that arrive after it."""
        return all(x.consent.shown is None for x in self.answers if isinstance(x, Repair))

    def covering_later_writes(self) -> Self:
        answers = (
            replace(x, consent=replace(x.consent, shown=None)) if isinstance(x, Repair) else x
            for x in self.answers
        )
        return replace(self, answers=tuple(answers))

    @property
    def offered(self) -> list[Repair | ManualTask]:
        return [x for x in self.answers if not isinstance(x, Repair) or x.is_offered]

    @property
    def remedy(self) -> Remedy:
        answers = Remedy(*(each.remedy for each in self.offered))
        return Remedy(self.text, self.wording or answers)


NextStep = Repair | Question | ManualTask


def first_repair(advice: Advice) -> Command | None:
    """Return the first of our commands in this advice, if it is a repair."""
    first = next((each for each in Remedy(advice).commands if each.ours), None)
    return Command(words=first.words) if first and first.verb in (*PURPOSES, "repair") else None


def cautions_in(advice: Advice) -> Remedy:
    """Return what this advice says beside USE_REPAIR. That holds for every next step."""
    lines = Remedy(advice).lines() if REPAIR in Remedy(advice).commands else []
    return Remedy(*(line for line in lines if REPAIR not in line))


def agrees(advice: Advice, step: NextStep) -> bool:
    has_edits = set(step.remedy.edits) <= set(Remedy(advice).edits)
    return has_edits and first_repair(advice) == first_repair(step.remedy)


def is_repairable(step: NextStep | None) -> bool:
    """Tell whether `repair` takes this step, if necessary after its question."""
    if isinstance(step, Question):
        return any(map(is_repairable, step.offered))
    return isinstance(step, Repair) and not step.is_rollout


def names_repair(advice: Advice) -> bool:
    return any(each.verb == "repair" for each in Remedy(advice).commands)


def is_by_hand(step: NextStep) -> bool:
    """Tell whether its remedy names other commands for what `repair` would do."""
    return is_repairable(step) and not names_repair(step.remedy)


def ending_with_repair(advice: Advice, step: NextStep | None) -> Advice:
    """Name `repair` after advice for single commands, if its table has the same step."""
    if step is None or not is_by_hand(step) or names_repair(advice):
        return advice
    return Remedy(advice, "Next step: Repair the cluster. This shows its plan first: " + REPAIR)


def next_action(step: NextStep) -> Remedy:
    """Advise `repair` in place of the commands that it would run."""
    repair = Remedy("Repair the cluster. This shows its plan, and asks first:", REPAIR)
    return repair if is_by_hand(step) else step.remedy


def covers(step: NextStep | None, finding: Finding) -> bool:
    """Tell whether this step of `repair` makes the commands of a finding needless."""
    if step is None or not is_repairable(step) or names_repair(finding.remedy):
        return False
    if (
        isinstance(step, Repair)
        and step.command == REPAIR
        and step.move.cure not in (Cure.REMOVE, Cure.DISARM)
    ):
        return False  # such as an adoption, which changes more than the finding asks for
    if REPAIR_ON_HOSTS in step.remedy.commands:
        return False  # without the hosts, it can neither start nor replace a member
    if first_repair(finding.remedy) and agrees(finding.remedy, step):
        return True
    edits = set(Remedy(finding.remedy).edits)
    if any(isinstance(each, Rejoin) for each in edits.intersection(step.remedy.edits)):
        return True  # it rejoins without the edits of options that a person needs
    return finding.rule == step.cause.rule or (bool(edits) and edits <= set(step.remedy.edits))


def notes_in(advice: Advice) -> Remedy:
    """Keep the sentences that stand alone, such as "Do not start it.", and drop the recipe."""
    remedy = Remedy(advice)
    of_edits = Remedy(*remedy.edits).lines()
    prose = (x for x in remedy.lines() if x not in of_edits and not Remedy(x).commands)
    return Remedy(*(x for x in prose if x and not str(x[-1]).endswith(":")), edits=remedy.edits)
