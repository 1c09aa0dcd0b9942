"""What a rule states about a fault, as values that code can decide by.

    Finding.error(rule, name, what, why, DRIFT.fix("Write it"))
    Finding.error(rule, name, what, why, Fix(FileEdit(...), "Then start it."))

A `Fix` is made from the facts: an ailment, or edits. Its advice is rendered from them, and nothing
is ever read back from advice. So advice may be reworded, reordered or blanked, and no decision
changes. A command that a rule only prints states nothing, so `repair` never runs it.
"""

from collections.abc import Iterable
from enum import Enum

from msgspec import Struct

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.edits import MemberEdit, Placed, Rejoin


class AilmentKind(Enum):
    """Names a fault that one change of the cluster cures."""

    DRIFT = "drift"  # files, certificates or members differ from what was applied
    ORIGINAL_FILES = "original-files"  # an adopted member still runs with its old files
    FRAGMENTED = "fragmented"
    OLD_PEER_URL = "old-peer-url"  # in the member list
    READY_LEARNER = "ready-learner"
    BAD_CERTIFICATE = "bad-certificate"  # running members can take a new one
    LOCKED_OUT = "locked-out"  # by certificates, so the members must restart with new ones
    AGING_CA = "aging-ca"
    EXPIRED_CA = "expired-ca"
    LOST_QUORUM = "lost-quorum"  # too few members can start with their data
    LOST_DATA = "lost-data"  # no member has any
    # For these, the rule table chooses the move. Their commands hold only if it agrees.
    NOT_CREATED = "not-created"
    EDITED = "edited"  # by hand, so that the next start would fail
    DOWN = "down"
    OBSTRUCTED = "obstructed"  # a member is down, and its own advice says what is in the way
    HUNG = "hung"
    SPOILED = "spoiled"  # the member cannot go on with its data
    SILENT_HOST = "silent-host"
    UNWANTED = "unwanted"  # in the member list, but it does not take part
    FULL = "full"  # the alarm NOSPACE
    UNFINISHED = "unfinished"  # a restore or a recovery
    BLOCKED = "blocked"  # `apply` is refused
    UNDECIDED = "undecided"  # the cure depends on the other members


COMMANDS = {
    AilmentKind.DRIFT: Command("apply"),
    AilmentKind.ORIGINAL_FILES: Command("restart"),
    AilmentKind.FRAGMENTED: Command("defrag"),
    AilmentKind.READY_LEARNER: Command("member promote"),
    AilmentKind.BAD_CERTIFICATE: Command("pki renew"),
    AilmentKind.LOCKED_OUT: Command("pki rescue"),
    AilmentKind.AGING_CA: Command("pki rotate-ca"),
    AilmentKind.EXPIRED_CA: Command("pki rescue --new-ca"),
    AilmentKind.LOST_QUORUM: Command("recover quorum"),
    AilmentKind.LOST_DATA: Command("restore latest"),
    AilmentKind.NOT_CREATED: Command("apply"),
    AilmentKind.EDITED: Command("apply"),
    AilmentKind.DOWN: Command("apply"),
    AilmentKind.OBSTRUCTED: Command("apply"),
    AilmentKind.FULL: Command("recover nospace"),
    AilmentKind.BLOCKED: Command("plan"),
    AilmentKind.UNDECIDED: Command("repair"),
}


class Ailment(Struct, frozen=True):
    """Describes a fault that one command of etcdpilot cures, with the member that it concerns."""

    kind: AilmentKind
    member: str = ""
    peer_url: str = ""  # at which that member listens
    verb: str = ""  # of the command that is unfinished

    @property
    def command(self) -> Command:
        """Return the etcdpilot command that cures this fault."""
        match self.kind:
            case AilmentKind.OLD_PEER_URL:
                return Command("member update {} {}", self.member, self.peer_url)
            case AilmentKind.HUNG:
                return Command("restart --member {}", self.member)
            case AilmentKind.SPOILED:
                return Command("member replace {}", self.member)
            case AilmentKind.SILENT_HOST:
                return Command("member replace {} HOST", self.member)
            case AilmentKind.UNWANTED:
                return Command("member remove {}", self.member)
            case AilmentKind.UNFINISHED:
                return Command.recorded(self.verb)
            case _:
                return COMMANDS[self.kind]

    def advice(self, purpose: str) -> Remedy:
        """Return advice of one line: the purpose, and the command that cures this fault."""
        return f"{purpose}: " + self.command

    def steps(self, purpose: str, *afterwards: Advice | Command) -> Remedy:
        """Return advice of several lines: the purpose, the curing command, and what follows."""
        return Remedy(f"{purpose}:", self.command, *afterwards)

    def fix(self, purpose: str) -> Fix:
        """State this fault for a finding, with advice of one line."""
        return Fix(self.advice(purpose), ailment=self)

    def fix_in_steps(self, purpose: str, *afterwards: Advice | Command) -> Fix:
        """State this fault for a finding, with its command on a line of its own."""
        return Fix(self.steps(purpose, *afterwards), ailment=self)


DRIFT = Ailment(AilmentKind.DRIFT)
ORIGINAL_FILES = Ailment(AilmentKind.ORIGINAL_FILES)
FRAGMENTED = Ailment(AilmentKind.FRAGMENTED)
READY_LEARNER = Ailment(AilmentKind.READY_LEARNER)
BAD_CERTIFICATE = Ailment(AilmentKind.BAD_CERTIFICATE)
LOCKED_OUT = Ailment(AilmentKind.LOCKED_OUT)
AGING_CA = Ailment(AilmentKind.AGING_CA)
EXPIRED_CA = Ailment(AilmentKind.EXPIRED_CA)
LOST_QUORUM = Ailment(AilmentKind.LOST_QUORUM)
LOST_DATA = Ailment(AilmentKind.LOST_DATA)
NOT_CREATED = Ailment(AilmentKind.NOT_CREATED)
EDITED = Ailment(AilmentKind.EDITED)
DOWN = Ailment(AilmentKind.DOWN)
OBSTRUCTED = Ailment(AilmentKind.OBSTRUCTED)
FULL = Ailment(AilmentKind.FULL)
BLOCKED = Ailment(AilmentKind.BLOCKED)
UNDECIDED = Ailment(AilmentKind.UNDECIDED)


class FindingFacts(Struct, frozen=True):
    """Holds what code may know about a finding: its ailment, or the edits that would correct it."""

    ailment: Ailment | None = None
    edits: tuple[MemberEdit, ...] = ()  # how the members' own files and data differ from sound ones
    promise: str = ""  # for which `apply` is refused, such as I29

    @property
    def is_guess(self) -> bool:
        """Tell whether any of the edits is only a guess at the right value."""
        return any(edit.is_guess for edit in self.edits)

    @property
    def rules_out_data(self) -> bool:
        """Tell whether a member cannot take part with the data that it has."""
        return any(isinstance(edit, Rejoin) for edit in self.edits)

    def about(self, member: Placed | None) -> FindingFacts:
        """Return facts with only the edits for this member. For None, they are empty."""
        own = (edit for edit in self.edits if member and edit.target.is_for(member))
        return FindingFacts(edits=tuple(own))


class Fix:
    """Holds what a rule states about the cure of a fault, and the words for a person.

    Each step is a line of the advice. An edit among them words itself, and a `Fix` brings its facts
    along, so no sentence around it can hide them. `edits` are those that the text says already.
    """

    __slots__ = ("advice", "facts")
    advice: Remedy
    facts: FindingFacts

    def __init__(
        self,
        *steps: Advice | Command | MemberEdit | Fix | None,
        edits: Iterable[MemberEdit] = (),
        ailment: Ailment | None = None,
    ) -> None:
        """Collect the facts of the steps, and render the advice."""
        all_edits = list(edits)
        lines: list[Advice | Command | None] = []
        for step in steps:
            if isinstance(step, Fix):
                all_edits += step.facts.edits
                ailment = ailment or step.facts.ailment
                lines.append(step.advice)
            elif isinstance(step, MemberEdit):
                all_edits.append(step)
                lines.append(step.wording)
            else:
                lines.append(step)
        self.facts = FindingFacts(ailment, tuple(dict.fromkeys(all_edits)))
        self.advice = Remedy(*lines, edits=all_edits)

    @property
    def by_hand(self) -> Remedy:
        """Return only the words, for a change that `repair` must leave to a person."""
        return Remedy(self.advice.parts)

    def followed_by(self, text: Advice) -> Fix:
        """Continue the last line of the advice."""
        return Fix(self.advice + text, edits=self.facts.edits, ailment=self.facts.ailment)

    def __str__(self) -> str:
        return str(self.advice)

    def __bool__(self) -> bool:
        return bool(self.advice)
