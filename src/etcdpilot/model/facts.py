"""What a finding states in a form that code can decide by. Its advice is rendered from that.

    Finding.error(rule, name, what, why, DRIFT.advice("Write it"))
    Finding.error(rule, name, what, why, Remedy(FileEdit(...), "Then start it."))

Either finding keeps the fact from which its advice was rendered. From then on the two are separate:
the advice may be reworded, reordered or blanked, and no decision changes. A command that a rule
only prints states nothing, so `repair` never runs it.
"""

from __future__ import annotations

from enum import Enum

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.edits import MemberEdit, Placed, Rejoin, member_edits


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
}


@dataclass(frozen=True, slots=True)
class Ailment:
    """Describes a fault that one command of etcdpilot cures, with the member that it concerns."""

    kind: AilmentKind
    member: str = ""
    peer_url: str = ""  # at which that member listens

    @property
    def command(self) -> Command:
        """Return the etcdpilot command that cures this fault."""
        if self.kind is AilmentKind.OLD_PEER_URL:
            return Command("member update {} {}", self.member, self.peer_url)
        return COMMANDS[self.kind]

    def advice(self, purpose: str) -> Prescription:
        """Return advice of one line: the purpose, and the command that cures this fault."""
        return Prescription(self, f"{purpose}: " + self.command)

    def steps(self, purpose: str, *afterwards: Advice | Command) -> Prescription:
        """Return advice of several lines: the purpose, the curing command, and what comes
        afterwards.
        """
        return Prescription(self, Remedy(f"{purpose}:", self.command, *afterwards))


class Prescription(Remedy):
    """Holds advice with its ailment, so that a finding or an error can state that as a fact."""

    __slots__ = ("ailment",)

    def __init__(self, ailment: Ailment, wording: Advice) -> None:
        """Keep the wording as the text of the remedy, and the ailment beside it."""
        super().__init__(wording)
        self.ailment = ailment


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


@dataclass(frozen=True, slots=True)
class FindingFacts:
    """Holds what code may know about a finding: its ailment, or the edits that would correct it."""

    ailment: Ailment | None = None
    edits: tuple[MemberEdit, ...] = ()  # how the members' own files and data differ from sound ones
    promise: str = ""  # for which `apply` is refused, such as I29

    @classmethod
    def behind(cls, advice: Advice) -> FindingFacts:
        """Extract the ailment and the edits from which a rule has just rendered this advice."""
        ailment = advice.ailment if isinstance(advice, Prescription) else None
        return cls(ailment, member_edits(advice))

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
