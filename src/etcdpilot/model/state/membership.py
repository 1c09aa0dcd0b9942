"""The members of a cluster, and its quorum."""

from collections.abc import Collection
from copy import replace
from dataclasses import dataclass, field
from enum import Enum, auto

from etcdpilot.model.json_values import Tagged
from etcdpilot.model.state.member_state import Standing, majority

LAGGING = 1000  # log entries behind the most recent member
PAUSE = "With fewer than three members, clients get no answer during a restart."


class MemberState(Enum):
    """Names the states of a member in a plan, from absent to voting."""

    ABSENT = "absent"  # not in the member list
    ADDED = "added"  # in the list as a learner, process never started
    LEARNING = "learning"  # a running learner, copying the log
    VOTING = "voting"  # a voter that answers
    DOWN = "down"  # a voter that a plan cannot use; its `Standing` says why


class Quorum(Tagged, frozen=True):
    """Counts the voters of a cluster, and tells whether enough of them work for a quorum.

    `answering` voters work together; `hidden` of them have not told this machine so. `leaderless`
    further ones run without a leader, and of `unseen` ones nothing is known. Of `unreached` ones,
    neither they nor their hosts have told this machine how they do. `is_listed` is False if a proxy
    hides the member list, and only working voters are counted.
    """

    voters: int
    answering: int
    hidden: int = 0
    leaderless: int = 0
    unseen: int = 0
    is_listed: bool = True
    unreached: int = 0

    def __eq__(self, other: object) -> bool:
        """Compare the voters and those that answer. The other fields only explain them."""
        if not isinstance(other, Quorum):
            return NotImplemented
        return (self.voters, self.answering) == (other.voters, other.answering)

    def __hash__(self) -> int:
        return hash((self.voters, self.answering))

    @classmethod
    def of(cls, voters: Collection[Standing], *, proven: bool, is_listed: bool = True) -> Quorum:
        """Count the voters by their standings.

        If a linearizable read has `proven` a quorum, a majority counts as working even if fewer
        were reached.
        """
        working = sum(voter.works is True for voter in voters)
        gone = sum(voter in (Standing.DOWN, Standing.NEVER_STARTED) for voter in voters)
        if proven:
            working = max(working, min(majority(len(voters)), len(voters) - gone))
        return cls(
            len(voters),
            working,
            hidden=working - sum(voter.answers for voter in voters),
            leaderless=sum(voter.runs_in_vain for voter in voters),
            unseen=max(0, sum(not voter.has_failed for voter in voters) - working),
            is_listed=is_listed,
            unreached=sum(voter in (Standing.SILENT, Standing.UNSEEN) for voter in voters),
        )

    @property
    def needed(self) -> int:
        """Return how many voters must work for the cluster to accept writes."""
        return majority(self.voters)

    @property
    def tolerance(self) -> int:
        """Return how many more voters may fail before writes stop. It is negative if they have."""
        spare = self.answering - self.needed
        return spare if self.is_listed else min(spare, 0)

    @property
    def holds(self) -> bool:
        """Tell whether enough voters work for the cluster to accept writes."""
        return self.voters > 0 and self.tolerance >= 0

    @property
    def may_hold_elsewhere(self) -> bool:
        """Tell whether the voters that were not reached could have a quorum among themselves."""
        return not self.holds and self.unreached >= self.needed

    @property
    def may_be_electing(self) -> bool:
        """Tell whether there is no quorum now, but enough voters run to elect a leader."""
        return not self.holds and self.leaderless >= self.needed

    @property
    def counted(self) -> str:
        """Say in words how many voters work, such as "2 of 3 voters answer"."""
        running = self.answering + self.leaderless
        if self.leaderless and not self.holds:
            return f"{running} of {self.voters} voters up but leaderless"
        verb = "work" if self.hidden else "answer"
        least = "at least " if self.unseen and self.holds else ""
        return f"{least}{self.answering} of {self.voters} voters {verb}"

    @property
    def is_complete(self) -> bool:
        """Tell whether there are voters, and all of them work."""
        return 0 < self.voters == self.answering


@dataclass(frozen=True, slots=True)
class Membership:
    """Holds the state of every known member, as a plan sees it.

    The other fields come from an observation. `standings` says why members cannot be used, and
    `is_proven` that a linearizable read has succeeded. `may_serve` has each voter of any cluster
    that has answered a read, if only with a refusal, or that refuses our TLS.
    """

    states: tuple[tuple[str, MemberState], ...] = ()
    standings: tuple[tuple[str, Standing], ...] = field(default=(), compare=False)
    is_proven: bool = field(default=False, compare=False)
    is_listed: bool = field(default=True, compare=False)
    may_serve: frozenset[str] = field(default=frozenset(), compare=False)

    @classmethod
    def of(cls, **states: MemberState) -> Membership:
        """Make a membership from keyword arguments: the name of each member, and its state."""
        return cls.from_states(states)

    @classmethod
    def from_states(cls, states: dict[str, MemberState]) -> Membership:
        """Make a membership from the state of each name. Absent members are left out."""
        present = {name: state for name, state in states.items() if state is not MemberState.ABSENT}
        return cls(tuple(sorted(present.items())))

    @property
    def names(self) -> frozenset[str]:
        """Return the names of all voters and learners."""
        return frozenset(name for name, _ in self.states)

    @property
    def voters(self) -> frozenset[str]:
        """Return the names of the voters, also of those that are down."""
        return frozenset(
            name for name, state in self.states if state in (MemberState.VOTING, MemberState.DOWN)
        )

    @property
    def learners(self) -> frozenset[str]:
        """Return the names of the learners, also of those that have not started."""
        return frozenset(
            name
            for name, state in self.states
            if state in (MemberState.ADDED, MemberState.LEARNING)
        )

    @property
    def quorum(self) -> Quorum:
        """Count how many voters there are, and how many of them work."""
        voters = [self.standing_of(name) for name in self.voters]
        return Quorum.of(voters, proven=self.is_proven, is_listed=self.is_listed)

    @property
    def directly_reached(self) -> Membership:
        """Return a copy in which only those members work that this machine can send requests to."""
        return Membership(self.states)

    @property
    def unusable(self) -> dict[str, Standing]:
        """Return the voters that a plan cannot use, each with the standing that says why."""
        down = (name for name, state in self.states if state is MemberState.DOWN)
        return {name: self.standing_of(name) for name in down}

    @property
    def out_of_reach(self) -> dict[str, Standing]:
        """Return the members that may well work, but that this machine cannot send requests to."""
        return {name: each for name, each in self.standings if each.is_out_of_reach}

    def state_of(self, name: str) -> MemberState:
        """Return the state of this member, or ABSENT if it is not in the member list."""
        return dict(self.states).get(name, MemberState.ABSENT)

    def is_voting(self, name: str) -> bool:
        """Tell whether this member is a voter that works."""
        return self.state_of(name) is MemberState.VOTING

    def is_down(self, name: str) -> bool:
        """Tell whether this member is a voter that does not work."""
        return self.state_of(name) is MemberState.DOWN

    def is_absent(self, name: str) -> bool:
        return self.state_of(name) is MemberState.ABSENT

    def standing_of(self, name: str) -> Standing:
        """Return the observed standing of this member, or else WORKING or DOWN by its state."""
        answers = self.state_of(name) in (MemberState.VOTING, MemberState.LEARNING)
        return dict(self.standings).get(name, Standing.WORKING if answers else Standing.DOWN)

    def word_for(self, name: str) -> str:
        """Return the word for this member's state that output shows, such as "voting" or "down"."""
        if self.is_absent(name):
            return str(MemberState.ABSENT.value)
        return member_word(self.standing_of(name), is_voter=name in self.voters)

    def with_state(self, name: str, state: MemberState) -> Membership:
        """Return a copy in which this member has that state, as after a step of a plan.

        The proof of the quorum holds only for as long as no working member stops or leaves.
        """
        standings = tuple(each for each in self.standings if each[0] != name)
        keeps_proof = state is MemberState.VOTING or self.standing_of(name).has_failed
        return replace(
            self,
            states=Membership.from_states({**dict(self.states), name: state}).states,
            standings=standings,
            is_proven=self.is_proven and keeps_proof,
        )

    def __str__(self) -> str:
        """Return each member with its state, such as "etcd-0:voting etcd-1:down"."""
        return "  ".join(f"{name}:{self.word_for(name)}" for name, _ in self.states) or "(none)"


def member_word(standing: Standing, *, is_voter: bool) -> str:
    """Return the word for the state of a listed member, such as "voting" or "down"."""
    if standing in (Standing.WORKING, Standing.INDIRECT):
        return str((MemberState.VOTING if is_voter else MemberState.LEARNING).value)
    if not is_voter and standing in (Standing.DOWN, Standing.NEVER_STARTED):
        return str(MemberState.ADDED.value)
    return standing.word


class QuorumRisk(Enum):
    """Says why a step of a plan, or of printed advice, may not be taken."""

    LAST_VOTER = auto()
    NO_MARGIN = auto()  # a working voter leaves while another is down
    LOST = auto()


def quorum_risk(
    start: Membership, meanwhile: Quorum, then: Quorum, *, pauses: bool = False, removes: str = ""
) -> QuorumRisk | None:
    """Return how one step endangers the quorum, or None if it is safe.

    `start` is the membership before the step; `meanwhile` and `then` are the quorum during and
    after it. `pauses`: the members that it stops come back. `removes`: the member that it removes.
    """
    before = start.quorum
    if removes and before.voters and not then.voters:
        return QuorumRisk.LAST_VOTER
    if start.is_voting(removes) and before.answering < before.voters:
        return QuorumRisk.NO_MARGIN
    is_unavoidable = pauses and pauses_at_any_restart(before)
    if before.holds and not (meanwhile.holds and then.holds) and not is_unavoidable:
        return QuorumRisk.LOST
    return None


def pauses_at_any_restart(quorum: Quorum) -> bool:
    """Tell whether this is a healthy cluster of one or two voters, which any restart interrupts."""
    return quorum.voters <= 2 and quorum.is_complete
