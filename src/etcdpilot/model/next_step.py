"""What to do next about a broken cluster: a repair, a question, or a task for a person."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from copy import replace
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import TYPE_CHECKING, Self

from msgspec import Struct

from etcdpilot.model.advice import (
    REPAIR_ON_HOSTS,
    THEN_AGAIN,
    Advice,
    AdvisedEdit,
    Command,
    Part,
    Placeholder,
    Remedy,
    Word,
    mention,
)
from etcdpilot.model.consent import NO_CONSENT, Consent
from etcdpilot.model.edits import MemberEdit, Rejoin
from etcdpilot.model.facts import EXPIRED_CA, FULL, LOCKED_OUT, LOST_QUORUM
from etcdpilot.model.findings import Finding
from etcdpilot.model.lost_writes import Loss
from etcdpilot.model.repair_picture import Cure, Move

if TYPE_CHECKING:
    from etcdpilot.model.losses import LossReport

RESTORES = ("recover quorum", "recover data", "restore")
DISCARDING = ("member replace", "member remove")
# Code that knows only one fault advises this. Where the next step is known, it takes its place.
REPAIR = Command("repair")
ON_NEW_MEMBERS = f"Write new members into the cluster file, then use {mention('restore')}."
# People are told to run `repair` in place of these. `next_step` in JSON has them.
SINGLE_REPAIRS = ("recover nospace", "recover quorum", "pki rescue")
SINGLE_CURES = {
    FULL: "Make room in the database, and allow writes again",
    LOST_QUORUM: "Rebuild the cluster from the members that have data",
    LOCKED_OUT: "Start the members with new certificates",
    EXPIRED_CA: "Create a new CA, which issues all certificates again",
}
USE_REPAIR = "Repair the cluster: " + REPAIR
NO_SAFE_REJOIN = (
    "Beside a single voter, a rejoin races with the start script, and can cost the quorum."
)
STOPS_CLUSTER = "A rebuild stops the whole cluster until its members have restarted."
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
WITHOUT_AUTH: Option = ("--without-auth",)
REBUILD: Option = ("--rebuild",)
NEW_HOST: Option = ("--new-host", Placeholder("HOST"))
MENDING_MOVE = Move(Cure.MEND)


class Topic(Enum):
    """Names the subject of a question: what only a person knows, or may decide.

    The values are in JSON.
    """

    LOST_HOST = "lost-host"
    HISTORY = "history"
    DATA_LOSS = "data-loss"
    STATE = "state"  # where the state, or the key of a CA, is
    CONSENT = "consent"  # to a removal, an interruption, or an edit of the cluster file


class Means(Enum):
    """Says how a repair is carried out: by a plan, in the members' data, or after a preparation."""

    PLAN = auto()  # one that can be tried beforehand
    DATA = auto()  # in the members' data, which must be read before there is a plan
    RENEWAL = auto()  # of certificates in place. No trial reads the key of their CA
    MORE_HOSTS = auto()  # a look at those that the user has not named
    TLS_CHANGE = auto()  # the others finish a change of `tls.mode`


class Deed(Enum):
    """Names a change that a repair can ask for. Its value is how a person would type it."""

    APPLY = "apply"
    UP = "up"
    RESTART = "restart"
    DEFRAGMENT = "defrag"
    COMPACT_OLD = "recover nospace"
    COMPACT_ALL = "recover nospace --keep-history 0"
    DISARM = "repair"  # it has no command of its own
    REMOVE_MEMBER = "member remove"
    REPLACE_MEMBER = "member replace"
    UPDATE_MEMBER = "member update"
    PROMOTE = "member promote"
    RENEW = "pki renew"
    RESCUE = "pki rescue"
    RESCUE_WITH_NEW_CA = "pki rescue --new-ca"
    ROTATE_CA = "pki rotate-ca"
    RESET_PASSWORD = "recover password"
    RECOVER_QUORUM = "recover quorum"
    RECOVER_DATA = "recover data"
    RESTORE_LATEST = "restore latest"
    FINISH_RESTORE = "restore"


class RepairRequest(Struct, frozen=True):
    """Describes the change that a repair makes. Its command is derived, and only for people."""

    deed: Deed
    member: str = ""
    host: str = ""  # or a peer URL
    lost: tuple[str, ...] = ()
    awaits_host: bool = False  # a person has yet to name one

    @property
    def verb(self) -> str:
        """Return the name of its change, as the lock and the records have it."""
        return Command.recorded(self.deed.value).verb

    @property
    def command(self) -> Command:
        command = Command.recorded(self.deed.value)
        if self.deed in (Deed.REMOVE_MEMBER, Deed.REPLACE_MEMBER, Deed.UPDATE_MEMBER):
            command = command.plus("{}", [each for each in (self.member, self.host) if each])
            return command.plus("HOST") if self.awaits_host else command
        return command.option("--member", self.member).option("--lost", *self.lost)


class Repair(Struct, frozen=True):
    """Describes a change that `repair` can make: its `edits` of files, followed by its `request`.

    `cause` is the finding that it cures, and `remedy` and `command` only word it. Unless it is the
    answer to a question, it loses no write and needs no decision.
    """

    cause: Finding
    remedy: Remedy
    command: Command | None = None
    loses: str = ""
    consent: Consent = NO_CONSENT  # what this answer allows the command to give up
    is_offered: bool = True  # otherwise only its option gives this answer
    options: tuple[Option, ...] = ()  # together, they give this answer
    shown_loss: tuple[Loss, ...] | None = None  # to which a person has said yes
    move: Move = MENDING_MOVE
    rejoining: tuple[str, ...] = ()  # the members for whose rejoin a removal makes way
    is_rollout: bool = False  # of edits in the cluster file, which `repair` leaves to `apply`
    edits: tuple[AdvisedEdit, ...] = ()
    means: Means = Means.PLAN
    single: Command | None = None  # its own command, if the advice names `repair` instead
    stops_quorum: bool = False  # a rebuild in place of a rejoin, which no other answer allows
    request: RepairRequest | None = None

    @classmethod
    def asking(
        cls, cause: Finding, request: RepairRequest, purpose: str = "", loses: str = ""
    ) -> Self:
        """Make a repair that carries out a request, and advises its command."""
        return replace(cls.by(cause, request.command, purpose, loses), request=request)

    @classmethod
    def by(cls, cause: Finding, command: Command, purpose: str = "", loses: str = "") -> Self:
        """Make a repair that advises a command. Its label gives the `purpose`, and what it `loses`.

        Without a `purpose`, the label has the standard one of that command.
        """
        label = f"{purpose or PURPOSES[command.verb]}. {loses}".rstrip(". ")
        return cls(cause, Remedy(f"{label}:", command), command, loses)

    @classmethod
    def by_edits(cls, cause: Finding, purpose: str, edits: Iterable[AdvisedEdit]) -> Self:
        """Make a repair that consists of these edits, such as a corrected line or a start."""
        distinct = tuple(dict.fromkeys(edits))
        return cls(cause, Remedy(f"{purpose}:", REPAIR, edits=distinct), edits=distinct)

    @classmethod
    def through(cls, means: Means, cause: Finding, purpose: str) -> Self:
        """Make a repair without a command of its own, such as a rebuild in place."""
        return replace(cls.by(cause, REPAIR, purpose), means=means)

    @property
    def deed(self) -> Deed | None:
        return self.request.deed if self.request else None

    @property
    def member_edits(self) -> tuple[MemberEdit, ...]:
        """Return the edits of members' files and services, without those of the cluster file."""
        return tuple(edit for edit in self.edits if isinstance(edit, MemberEdit))

    @property
    def label(self) -> Remedy:
        """Return the remedy without the lines that have this repair's command, or `repair`.

        It describes the repair to a reader for whom `repair` runs that command.
        """
        own = [
            command
            for command in self.remedy.commands
            if command == self.command or command.verb == "repair"
        ]

        def has_own_command(line: Iterable[object]) -> bool:
            """Tell whether this line of the remedy holds a command that `repair` runs itself."""
            return any(command in line for command in own)

        return Remedy(*(line for line in self.remedy.lines() if not has_own_command(line)))

    @property
    def needs_settled_members(self) -> bool:
        """Tell whether this repair must wait until recently started members are up.

        That holds for all that cannot be planned beforehand, such as a rebuild, except removals.
        Otherwise a member that is only starting could be mistaken for a failed one.
        """
        return self.means is not Means.PLAN and self.move.cure is not Cure.REMOVE

    def on_host(self, host: str) -> Self:
        """Return this repair with the host that a person has named for `--new-host HOST`."""
        options = ((NEW_HOST[0], host) if option == NEW_HOST else option for option in self.options)
        return replace(self, options=tuple(options))

    def is_same(self, other: object) -> bool:
        """Tell whether the other is a repair that does the same, however it is worded."""
        return isinstance(other, Repair) and self.doing == other.doing

    @property
    def doing(self) -> object:
        """Return the fields that decide what this repair does, for comparing two repairs."""
        return self.move, self.means, self.command, self.edits, self.consent.keeps


@dataclass(frozen=True, slots=True)
class ManualTask:
    """Describes something that a person must do, because `repair` cannot: `remedy` says what."""

    cause: Finding
    remedy: Remedy
    facts: dict[str, object] = field(default_factory=dict, compare=False)  # of the obstacle
    refusal_code: str = field(default="", compare=False)  # if the obstacle is a refusal


@dataclass(frozen=True, slots=True)
class Question:
    """Describes a question for a person, with a repair or a task for each answer.

    The safest answer comes first. The remedy of each answer is its label.
    """

    cause: Finding
    topic: Topic
    text: str
    answers: tuple[Repair | ManualTask, ...]
    wording: Advice = ""  # of all answers together, if a finding has it already
    caution: str = ""  # what could not be checked; also shown if an option gives the answer
    code: str = "REF-001"  # of the refusal if nobody answers
    loss: LossReport | None = field(default=None, compare=False)  # is shown before it

    def answered_by(self, given: Collection[Option]) -> Repair | None:
        """Return the first repair whose options the user has all passed, or None.

        An answer without options is never chosen. `--member` may name any member of the history
        that an answer keeps. The returned consent is not limited to the writes that a question has
        shown.
        """
        for answer in self.answers:
            if not isinstance(answer, Repair) or not answer.options:
                continue
            accepted = set(given)
            naming_history = {("--member", name) for name in answer.consent.keeps}
            if naming_history & accepted:
                accepted |= naming_history
            if set(answer.options) <= accepted:
                return replace(answer, consent=replace(answer.consent, shown=None))
        return None

    @property
    def covers_later_writes(self) -> bool:
        """Tell whether a person's answer also gives up the writes that arrive after it."""
        return all(
            answer.consent.shown is None for answer in self.answers if isinstance(answer, Repair)
        )

    def covering_later_writes(self) -> Self:
        """Return this question with answers that also give up writes that arrive later."""
        answers = []
        for answer in self.answers:
            if isinstance(answer, Repair):
                answer = replace(answer, consent=replace(answer.consent, shown=None))
            answers.append(answer)
        return replace(self, answers=tuple(answers))

    @property
    def offered(self) -> list[Repair | ManualTask]:
        """Return the answers to show to a person, without those that only an option can give."""
        return [
            answer for answer in self.answers if not isinstance(answer, Repair) or answer.is_offered
        ]

    @property
    def remedy(self) -> Remedy:
        """Return the question and its offered answers as printable advice."""
        answers = Remedy(*(answer.remedy for answer in self.offered))
        return Remedy(self.text, self.wording or answers)


NextStep = Repair | Question | ManualTask


def first_repair(advice: Advice) -> Command | None:
    """Return the first etcdpilot command in this advice, or None if that one repairs nothing."""
    first = next((command for command in Remedy(advice).commands if command.ours), None)
    return Command(words=first.words) if first and first.verb in (*PURPOSES, "repair") else None


def unless_circular(advice: Advice, otherwise: Advice) -> Remedy:
    """Choose for a reader who is running `repair`: the advice, if it leads anywhere else."""
    return Remedy(advice if advice and first_repair(advice) != REPAIR else otherwise)


def repairs_in(advice: Advice) -> set[str]:
    """Return the verbs of its commands that change members."""
    return {each.verb for each in Remedy(advice).commands} & {*PURPOSES, "repair"}


def cautions_in(advice: Advice) -> Remedy:
    """Return the other lines of advice that names `repair`, or nothing if it does not.

    They stand beside USE_REPAIR, and hold for every next step.
    """
    lines = Remedy(advice).lines() if REPAIR in Remedy(advice).commands else []
    return Remedy(*(line for line in lines if REPAIR not in line))


def agrees(advice: Advice, step: NextStep) -> bool:
    """Tell whether this advice has the step's edits, and the same first repairing command."""
    has_edits = set(step.remedy.edits) <= set(Remedy(advice).edits)
    return has_edits and first_repair(advice) == first_repair(step.remedy)


def moves_in(step: NextStep | None) -> list[Move]:
    """Return the move of a repair, or those of the answers to a question."""
    answers = step.answers if isinstance(step, Question) else (step,)
    return [each.move for each in answers if isinstance(each, Repair)]


def is_repairable(step: NextStep | None) -> bool:
    """Tell whether `repair` can take this step, or one of the offered answers of a question.

    It cannot take a manual task, or a rollout of edits in the cluster file.
    """
    if isinstance(step, Question):
        return any(map(is_repairable, step.offered))
    return isinstance(step, Repair) and not step.is_rollout


def names_repair(advice: Advice) -> bool:
    """Tell whether one of the commands in this advice is `etcdpilot repair`."""
    return any(command.verb == "repair" for command in Remedy(advice).commands)


def names_single_repair(advice: Advice) -> bool:
    """Tell whether one of the commands in this advice is one of the SINGLE_REPAIRS."""
    return any(command.verb in SINGLE_REPAIRS for command in Remedy(advice).commands)


def is_by_hand(step: NextStep) -> bool:
    """Tell whether `repair` could take this step, but its remedy names other commands for it."""
    return is_repairable(step) and not names_repair(step.remedy)


def ending_with_repair(advice: Advice, step: NextStep | None) -> Advice:
    """Append a pointer to `repair` to this advice, if `repair` can take the step.

    Nothing is appended if the advice or the step's remedy names `repair` already.
    """
    if step is None or not is_by_hand(step) or names_repair(advice):
        return advice
    effect = "This shows its plan first"
    commands = set(Remedy(advice).commands)
    if commands and commands <= set(step.remedy.commands):
        effect = "This replaces the commands above, and shows its plan first"
    return Remedy(advice, f"Next step: Repair the cluster. {effect}: " + REPAIR)


def next_action(step: NextStep) -> Remedy:
    """Return the advice to print for a step: `repair`, in place of the commands it would run.

    A step that `repair` cannot take, or whose remedy names it already, keeps its own remedy. So
    does the start after `down`, since nothing is broken.
    """
    repair = Remedy("Repair the cluster. This shows its plan, and asks first:", REPAIR)
    return repair if is_by_hand(step) and not step.cause.is_intended else step.remedy


def for_people(finding: Finding, step: NextStep | None = None) -> Remedy:
    """Return the advice of a finding, or `repair` for an ailment that a single repair cures.

    A warning keeps its own, because `repair` does not act on it. So does a finding whose command
    the next step leaves to a person.
    """
    own, ailment = Remedy(finding.remedy), finding.facts.ailment
    if ailment not in SINGLE_CURES or not finding.severity.is_bad:
        return own
    is_task = isinstance(step, ManualTask) and ailment.command in step.remedy.commands
    if is_task or ailment.command not in own.commands:
        return own
    return Remedy(notes_in(own), f"{SINGLE_CURES[ailment]}: " + REPAIR)


def covers(step: NextStep | None, finding: Finding) -> bool:
    """Tell whether `repair` cures this finding by this step, so that its commands are needless.

    That is so if the finding has the code of the step's cause, advises the same command, or its
    edits or its rejoin are among the step's. It is never so if the finding names `repair` itself,
    if the step lacks access to the hosts, or if it does more than the cure, as a rebuild does.
    """
    if step is None or not is_repairable(step) or names_repair(finding.remedy):
        return False
    if isinstance(step, Repair) and step.command == REPAIR:
        is_only_the_cure = step.move.cure in (Cure.REMOVE, Cure.DISARM)
        if not is_only_the_cure:
            return False  # such as a rebuild, which changes more than the finding asks for
    if REPAIR_ON_HOSTS in step.remedy.commands:
        return False  # without the hosts, it can neither start nor replace a member
    if first_repair(finding.remedy) and agrees(finding.remedy, step):
        return True
    edits = set(Remedy(finding.remedy).edits)
    if any(isinstance(each, Rejoin) for each in edits.intersection(step.remedy.edits)):
        return True  # it rejoins without the edits of options that a person needs
    return finding.rule == step.cause.rule or (bool(edits) and edits <= set(step.remedy.edits))


def notes_in(advice: Advice) -> Remedy:
    """Return the sentences of this advice that stand alone, such as "Do not start it."

    Commands, the lines that lead to them or follow them, and the wording of edits are dropped. A
    line that leads to an indented list stays with it.
    """
    remedy = Remedy(advice)
    of_steps = Remedy(*(each.wording for each in remedy.edits), THEN_AGAIN).lines()
    notes: list[tuple[Part, ...]] = []
    precedes_list = False
    for line in reversed(remedy.lines()):
        is_prose = bool(line) and line not in of_steps and not Remedy(line).commands
        is_note = is_prose and (precedes_list or not str(line[-1]).endswith(":"))
        if is_note:
            notes.insert(0, line)
        precedes_list = is_note and str(line[0]).startswith(" ")
    return Remedy(*notes, edits=remedy.edits)
