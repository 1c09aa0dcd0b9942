"""The members of a cluster, and its quorum."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import field, replace
from enum import Enum, auto

from etcdpilot.libs.values import dataclass
from etcdpilot.model.state.member_state import Standing, majority

LAGGING = 1000  # log entries behind the most recent member
PAUSE = "With fewer than three members, clients get no answer during a restart."


class MemberState(Enum):
    """The states of a member in a plan, from absent to voting."""

    ABSENT = "absent"  # not in the member list
    ADDED = "added"  # in the list as a learner, process never started
    LEARNING = "learning"  # a running learner, copying the log
    VOTING = "voting"  # a voter that answers
    DOWN = "down"  # a voter that a plan cannot use; its `Standing` says why


@dataclass(frozen=True, slots=True)
class Quorum:
    """The majority arithmetic of a set of voters.

    `answering`: the voters that work together. `hidden` of them have not told this machine so.
    `leaderless` further ones run without a leader, and of `unseen` ones nothing is known.
    `unreached`: neither they nor their hosts have told this machine how they do.
    `is_listed`: False if a proxy hides the member list, and only working voters are counted.
    """

    voters: int
    answering: int
    hidden: int = field(default=0, compare=False)
    leaderless: int = field(default=0, compare=False)
    unseen: int = field(default=0, compare=False)
    is_listed: bool = field(default=True, compare=False)
    unreached: int = field(default=0, compare=False)

    @classmethod
    def of(cls, voters: Collection[Standing], *, proven: bool, is_listed: bool = True) -> Quorum:
        """`proven`: by a linearizable read. Then a majority works, whatever can be reached."""
        working = sum(each.works is True for each in voters)
        gone = sum(each in (Standing.DOWN, Standing.NEVER_STARTED) for each in voters)
        if proven:
            working = max(working, min(majority(len(voters)), len(voters) - gone))
        return cls(
            len(voters),
            working,
            hidden=working - sum(each.answers for each in voters),
            leaderless=sum(each.runs_in_vain for each in voters),
            unseen=max(0, sum(not each.has_failed for each in voters) - working),
            is_listed=is_listed,
            unreached=sum(each in (Standing.SILENT, Standing.UNSEEN) for each in voters),
        )

    @property
    def needed(self) -> int:
        return majority(self.voters)

    @property
    def tolerance(self) -> int:
        """How many more voters may fail before writes stop; negative when they have stopped."""
        spare = self.answering - self.needed
        return spare if self.is_listed else min(spare, 0)

    @property
    def holds(self) -> bool:
        return self.voters > 0 and self.tolerance >= 0

    @property
    def may_hold_elsewhere(self) -> bool:
        """Tell whether the voters that were not reached could have a quorum among themselves."""
        return not self.holds and self.unreached >= self.needed

    @property
    def may_be_electing(self) -> bool:
        return not self.holds and self.leaderless >= self.needed

    @property
    def counted(self) -> str:
        """Such as `2 of 3 voters answer`."""
        running = self.answering + self.leaderless
        if self.leaderless and not self.holds:
            return f"{running} of {self.voters} voters up but leaderless"
        verb = "work" if self.hidden else "answer"
        least = "at least " if self.unseen and self.holds else ""
        return f"{least}{self.answering} of {self.voters} voters {verb}"

    @property
    def is_complete(self) -> bool:
        return 0 < self.voters == self.answering


@dataclass(frozen=True, slots=True)
class Membership:
    """The state of every known member.

    The other fields come from an observation. `standings` says why members cannot be used, and
    `is_proven` that a linearizable read has succeeded.
    """

    states: tuple[tuple[str, MemberState], ...] = ()
    standings: tuple[tuple[str, Standing], ...] = field(default=(), compare=False)
    is_proven: bool = field(default=False, compare=False)
    is_listed: bool = field(default=True, compare=False)

    @classmethod
    def of(cls, **states: MemberState) -> Membership:
        return cls.from_states(states)

    @classmethod
    def from_states(cls, states: dict[str, MemberState]) -> Membership:
        present = {name: state for name, state in states.items() if state is not MemberState.ABSENT}
        return cls(tuple(sorted(present.items())))

    @property
    def names(self) -> frozenset[str]:
        return frozenset(name for name, _ in self.states)

    @property
    def voters(self) -> frozenset[str]:
        return frozenset(
            name for name, state in self.states if state in (MemberState.VOTING, MemberState.DOWN)
        )

    @property
    def learners(self) -> frozenset[str]:
        return frozenset(
            name
            for name, state in self.states
            if state in (MemberState.ADDED, MemberState.LEARNING)
        )

    @property
    def quorum(self) -> Quorum:
        voters = [self.standing_of(name) for name in self.voters]
        return Quorum.of(voters, proven=self.is_proven, is_listed=self.is_listed)

    @property
    def directly_reached(self) -> Membership:
        """If no member counts but those that a request from here can be addressed to."""
        return Membership(self.states)

    @property
    def unusable(self) -> dict[str, Standing]:
        """The voters that a plan cannot use, and why."""
        down = (name for name, state in self.states if state is MemberState.DOWN)
        return {name: self.standing_of(name) for name in down}

    @property
    def out_of_reach(self) -> dict[str, Standing]:
        """Voters and learners that may well work."""
        return {name: each for name, each in self.standings if each.is_out_of_reach}

    def state_of(self, name: str) -> MemberState:
        return dict(self.states).get(name, MemberState.ABSENT)

    def standing_of(self, name: str) -> Standing:
        answers = self.state_of(name) in (MemberState.VOTING, MemberState.LEARNING)
        return dict(self.standings).get(name, Standing.WORKING if answers else Standing.DOWN)

    def word_for(self, name: str) -> str:
        """The state that users and programs are told."""
        state, standing = self.state_of(name), self.standing_of(name)
        if state is MemberState.ABSENT:
            return str(state.value)
        is_voter = name in self.voters
        if standing in (Standing.WORKING, Standing.INDIRECT):
            return str((MemberState.VOTING if is_voter else MemberState.LEARNING).value)
        if not is_voter and standing in (Standing.DOWN, Standing.NEVER_STARTED):
            return str(MemberState.ADDED.value)
        return standing.word

    def with_state(self, name: str, state: MemberState) -> Membership:
        """The proof of the quorum holds only for as long as no working member stops or leaves."""
        standings = tuple(each for each in self.standings if each[0] != name)
        keeps_proof = state is MemberState.VOTING or self.standing_of(name).has_failed
        return replace(
            self,
            states=Membership.from_states({**dict(self.states), name: state}).states,
            standings=standings,
            is_proven=self.is_proven and keeps_proof,
        )

    def __str__(self) -> str:
        return "  ".join(f"{name}:{self.word_for(name)}" for name, _ in self.states) or "(none)"


class QuorumRisk(Enum):
    """Why a step of a plan, or of printed advice, may not be taken."""

    LAST_VOTER = auto()
    NO_MARGIN = auto()  # a working voter leaves while another is down
    LOST = auto()


def quorum_risk(
    start: Membership, meanwhile: Quorum, then: Quorum, *, pauses: bool = False, removes: str = ""
) -> QuorumRisk | None:
    """Judge one step. `pauses`: its members come back. `removes`: the member that it removes."""
    before = start.quorum
    if removes and before.voters and not then.voters:
        return QuorumRisk.LAST_VOTER
    if start.state_of(removes) is MemberState.VOTING and before.answering < before.voters:
        return QuorumRisk.NO_MARGIN
    is_unavoidable = pauses and pauses_at_any_restart(before)
    if before.holds and not (meanwhile.holds and then.holds) and not is_unavoidable:
        return QuorumRisk.LOST
    return None


def pauses_at_any_restart(quorum: Quorum) -> bool:
    """A restart in a healthy cluster with one or two members always interrupts it."""
    return quorum.voters <= 2 and quorum.is_complete
