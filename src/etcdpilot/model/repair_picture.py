"""Defines what the rule table of `repair` reads, and what it answers.

A `Picture` is the state of a cluster, reduced to the few facts that decide its repair. A `Move` is
the answer: a `Cure`, such as a start or a rejoin, and the members that get it.
"""

from collections.abc import Callable, Collection
from copy import replace
from enum import Enum, auto
from itertools import chain
from typing import NamedTuple

from msgspec import Struct

from etcdpilot.model.code_names import CRASH_LOOP, POD_CRASH_LOOP

CRASH_LOOPS = (CRASH_LOOP, POD_CRASH_LOOP)  # the codes on all platforms


class HostState(Enum):
    """Says whether the host of a member can be reached."""

    UP = auto()
    SILENT = auto()  # its member may still run, and have the newest data
    LOST = auto()  # a person has said that it is gone for good


class ServiceState(Enum):
    """Says whether a member's etcd works, and if not, whether another start could help."""

    WORKS = auto()
    DOWN = auto()  # stopped, or waiting for a quorum
    HUNG = auto()
    FAILS = auto()  # a start beside a quorum has not helped, and no cause is known
    STUCK = auto()  # it needs a person: a full disk, a maintenance, or a rejoin has not helped


class Data(Enum):
    """Says whether a member can go on with the data that it has, and whether that data is safe."""

    SOUND = auto()  # a quorum that serves has its writes
    UNKNOWN = auto()  # it could not be read, or not be compared
    UNUSABLE = auto()  # missing or damaged
    SUPERSEDED = auto()  # from before a restore
    GIVEN_UP = auto()  # a person has chosen other data


class Seat(Enum):
    """Says how etcd's member list has a member: as a voter, as a learner, or not at all."""

    VOTER = auto()
    LEARNER = auto()
    OUT = auto()


class MemberPicture(NamedTuple):
    """Sums up one member for the rule table: its host, its etcd, its data and its seat.

    It is the same on all platforms. `planning/repair/classifier.py` derives it from a `MemberView`.
    """

    name: str
    host: HostState
    service: ServiceState
    data: Data
    seat: Seat
    stays: bool = True  # False if the cluster file does not have it

    @property
    def works(self) -> bool:
        """Tell whether its etcd runs and takes part in a cluster."""
        return self.service is ServiceState.WORKS

    @property
    def is_well(self) -> bool:
        """Tell whether it works, and no person has given up its data for other data."""
        return self.works and self.data is not Data.GIVEN_UP

    @property
    def may_have_data(self) -> bool:
        """Tell whether its host is up, and its data is sound or at least not known to be bad."""
        return self.host is HostState.UP and self.data in (Data.SOUND, Data.UNKNOWN)

    @property
    def is_idle(self) -> bool:
        """Tell whether its etcd is down or hangs, so that a start or a restart may help."""
        return self.service in (ServiceState.DOWN, ServiceState.HUNG)

    @property
    def can_start(self) -> bool:
        """Tell whether it is a voter that is down or hangs, and may have data to start with."""
        return self.is_idle and self.may_have_data and self.seat is Seat.VOTER

    @property
    def must_rejoin(self) -> bool:
        """Tell whether it can only come back empty, as a new entry in the member list.

        That is so if it is no voter, fails despite a start, or has no usable data. It is never so
        if it is well, needs a person, or its host is not up.
        """
        if self.host is not HostState.UP or self.service is ServiceState.STUCK or self.is_well:
            return False
        return (
            self.seat is not Seat.VOTER
            or self.service is ServiceState.FAILS
            or not self.may_have_data
        )

    @property
    def is_spent(self) -> bool:
        """Tell whether it must rejoin, and its data may be set aside without a question.

        A question is needed only for data that could not be compared: it may have writes that the
        quorum lacks. A learner needs none even then, because it has acknowledged no write.
        """
        return self.must_rejoin and (self.data is not Data.UNKNOWN or self.seat is Seat.LEARNER)


MemberTest = Callable[[MemberPicture], bool]


class Picture(Struct, frozen=True):
    """Sums up a whole cluster at one moment, as the only input of the rule table.

    It holds verdicts, such as "this member's data is unusable", and nothing of a platform. There
    are few enough pictures that a test can check the table's answer to each.
    """

    members: tuple[MemberPicture, ...]
    has_quorum: bool  # a linearizable read has proved it
    histories: tuple[tuple[str, ...], ...] = ()  # groups of members whose data differs
    kept: str = ""  # a member of the history that a person has chosen
    is_rebuilding: bool = False  # a rebuild was interrupted
    mistaken: tuple[str, ...] = ()  # members whose own files have mistakes with known corrections
    at_stake: tuple[str, ...] = ()  # members whose start could choose between histories
    resumable: tuple[str, ...] = ()  # stopped members without a vote that may only need a start
    has_bad_certificates: bool = False  # that may be why a member does not start
    is_expired: bool = False  # certificates keep members or etcdpilot from connecting
    is_full: bool = False  # NOSPACE is raised, or about to be
    is_corrupt: bool = False  # CORRUPT is raised
    has_other_faults: bool = False
    can_learn: bool = True  # False if a start script rules out a join as a learner

    def names(self, test: MemberTest) -> tuple[str, ...]:
        """Return the names of the members that pass the test."""
        return tuple(member.name for member in self.members if test(member))

    def member(self, name: str) -> MemberPicture:
        """Return the member with this name."""
        return next(member for member in self.members if member.name == name)

    def has_majority(self, test: MemberTest) -> bool:
        """Tell whether more than half of the voters pass the test."""
        voters = [member for member in self.members if member.seat is Seat.VOTER]
        return 2 * sum(map(test, voters)) > len(voters)

    @property
    def can_have_quorum(self) -> bool:
        """Tell whether there is a quorum, or enough voters have data to form one if they start.

        No start is safe while a voter has given-up data, because that voter could be elected.
        """
        if self.has_quorum:
            return True
        rivals = self.names(
            lambda member: member.data is Data.GIVEN_UP and member.seat is Seat.VOTER
        )
        return not rivals and self.has_majority(lambda member: member.may_have_data)

    @property
    def has_single_voter(self) -> bool:
        """Tell whether the quorum is one member, so that it would depend on a new voter."""
        voters = self.names(lambda member: member.seat is Seat.VOTER and member.is_well)
        return self.has_quorum and len(voters) == 1

    @property
    def bars_rejoin(self) -> bool:
        """Tell whether the quorum can take a member neither as a learner nor as a spare voter."""
        return self.has_single_voter and not self.can_learn

    def with_lost(self, names: Collection[str]) -> Picture:
        """Return the picture in which the hosts of these members are gone for good."""
        members = (
            member._replace(host=HostState.LOST) if member.name in names else member
            for member in self.members
        )
        return replace(self, members=tuple(members))

    def giving_up(self, names: Collection[str]) -> Picture:
        """Return the picture in which a person has given up the data of these members.

        The quorum is gone too if it needed them. Data from before a restore keeps its verdict.
        """
        given_up = self.names(
            lambda member: member.name in names and member.data is not Data.SUPERSEDED
        )
        members = []
        for member in self.members:
            members.append(
                member._replace(data=Data.GIVEN_UP) if member.name in given_up else member
            )
        after = replace(self, members=tuple(members))
        keeps_quorum = self.has_quorum and after.has_majority(lambda member: member.is_well)
        return replace(after, has_quorum=keeps_quorum)

    def keeping(self, history: tuple[str, ...]) -> Picture:
        """Return the picture in which a person keeps this history, and gives up all others."""
        others = set(chain.from_iterable(self.histories)) - set(history)
        return replace(self.giving_up(others), histories=(), kept=history[0])


class Cure(Enum):
    """Names a kind of thing that `repair` can do: change the cluster, ask, or call a person."""

    # Each platform carries these out in its own way, or leaves them to a person.
    CORRECT = auto()  # edit their own files, and restart them; a rollback needs both
    START = auto()  # or restart, if it hangs
    SET_ASIDE = auto()  # stop it for good, and rename its data
    REMOVE = auto()
    REJOIN = auto()  # remove it, set its data aside, add it as a learner, start and promote it
    REPLACE_HOST = auto()  # remove it, and give it another host or none
    PROMOTE = auto()
    RENEW = auto()
    FREE_SPACE = auto()
    DISARM = auto()  # CORRUPT, once the members are seen to agree
    REBUILD = auto()  # ask, stop all members, and found a cluster from the best copy or a backup
    FINISH_REBUILD = auto()
    MEND = auto()  # what ails a cluster whose members all work
    # The answers to these give another picture.
    ASK_HOST = auto()
    ASK_HISTORY = auto()
    ASK_LOSS = auto()
    CALL_PERSON = auto()


class Move(NamedTuple):
    """Is one answer of the rule table: a cure, and the members that get it.

    For example, `Move(Cure.REJOIN, ("etcd-2",))`. A cure for the whole cluster has no members.
    Those of a rebuild are the lost members, which it leaves out.
    """

    cure: Cure
    members: tuple[str, ...] = ()
