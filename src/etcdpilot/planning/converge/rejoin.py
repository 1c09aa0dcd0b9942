"""Orders the steps with which a member joins or rejoins, on every platform.

    remove the old ID -> set the data aside -> add a new ID -> start -> promote

The invariant: no member ID ever votes with less data than it has acknowledged. Raft counts on each
voter to remember its log and its vote. One that came back empty could help elect a leader that
lacks acknowledged writes. So the old ID leaves before the data does, and the empty member gets an
ID that has never run.

The quorum must not depend on the newcomer either, whose first start may fail. So it joins as a
learner. Where a platform cannot run a learner, it votes at once. `volume_plan` refuses that unless
the others are a quorum of the larger cluster without it.

The member list shows how far an interrupted rejoin has come, so a new plan has the remaining steps.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence

from msgspec import Struct

from etcdpilot.model.state.membership import Membership, MemberState, Quorum
from etcdpilot.model.steps.member_steps import MoveLeader, PromoteLearner, RemoveMember
from etcdpilot.model.steps.steps import Step


class Departure(Struct, frozen=True):
    """The steps that take a member's ID out of the member list.

    `clean_up` frees a host that no member uses again.
    """

    hand_over: tuple[MoveLeader, ...]
    removal: RemoveMember
    clean_up: tuple[Step, ...] = ()

    @property
    def steps(self) -> tuple[Step, ...]:
        """Return the steps in order: hand over the leadership, remove the member, clean up."""
        return (*self.hand_over, self.removal, *self.clean_up)


class Joiner(ABC):
    """Supplies one platform's steps for each stage of a member's join.

    In its methods, `state` is the member's state when the plan begins.
    """

    name: str
    can_learn = True  # False if its platform would take a learner for a voter

    def resumes_from(self, listed: MemberState) -> MemberState:
        """Return the state from which the join goes on: by default, the listed one."""
        return listed

    @abstractmethod
    def vacate(self, state: MemberState) -> Iterable[Step]:
        """Stop the member, set its old data aside, and prepare its host."""

    @abstractmethod
    def admit(self, *, as_voter: bool) -> Iterable[Step]:
        """Return the steps that add the member to the cluster under a new ID.

        `as_voter` is set unless it `can_learn`.
        """

    @abstractmethod
    def start(self, state: MemberState) -> Iterable[Step]:
        """Return the steps that start the member with its new ID, unless that is done."""

    def promote(self) -> Iterable[Step]:
        """Return the step that promotes the learner to a voter."""
        return (PromoteLearner(self.name),)


def rejoin_steps(
    members: Membership, departures: Sequence[Departure], joiner: Joiner | None
) -> Iterator[Step]:
    """Yield the remaining steps of a rejoin: remove the old ID, empty, add, start and promote.

    Without a `joiner`, only the departures are planned, and a later plan adds the member.
    """
    for departure in departures:
        yield from departure.steps
        members = departure.removal.after(members)
    if joiner is None:
        return
    state = joiner.resumes_from(members.state_of(joiner.name))
    if state in (MemberState.ABSENT, MemberState.ADDED):
        yield from joiner.vacate(state)
    if state is MemberState.ABSENT:
        yield from joiner.admit(as_voter=not joiner.can_learn)
    yield from joiner.start(state)
    if state not in (MemberState.VOTING, MemberState.DOWN):
        yield from joiner.promote()


def can_add_voter(listed: int, working: int) -> bool:
    """Tell whether the `working` voters are still a quorum if one more is added and never starts.

    `listed` is the number of members before that.
    """
    return Quorum(listed + 1, working).holds
