"""What the rule table of `repair` knows about a cluster, and what it can ask for."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace
from enum import Enum, auto
from typing import NamedTuple

from etcdpilot.libs.values import dataclass


class HostState(Enum):
    """Describes the host of a member."""

    UP = auto()
    SILENT = auto()  # its member may still run, and have the newest data
    LOST = auto()  # a person has said that it is gone for good


class ServiceState(Enum):
    WORKS = auto()
    DOWN = auto()  # stopped, or waiting for a quorum
    HUNG = auto()
    FAILS = auto()  # a start beside a quorum has not helped, and no cause is known
    STUCK = auto()  # it needs a person: a full disk, a maintenance, or a rejoin has not helped


class Data(Enum):
    SOUND = auto()  # a quorum that serves has its writes
    UNKNOWN = auto()  # it could not be read, or not be compared
    UNUSABLE = auto()  # missing or damaged
    SUPERSEDED = auto()  # from before a restore
    GIVEN_UP = auto()  # a person has chosen other data


class Seat(Enum):
    """Describes the entry in the member list."""

    VOTER = auto()
    LEARNER = auto()
    OUT = auto()


class MemberPicture(NamedTuple):
    name: str
    host: HostState
    service: ServiceState
    data: Data
    seat: Seat
    stays: bool = True  # False if the cluster file does not have it

    @property
    def works(self) -> bool:
        return self.service is ServiceState.WORKS

    @property
    def is_well(self) -> bool:
        return self.works and self.data is not Data.GIVEN_UP

    @property
    def may_have_data(self) -> bool:
        return self.host is HostState.UP and self.data in (Data.SOUND, Data.UNKNOWN)

    @property
    def is_idle(self) -> bool:
        return self.service in (ServiceState.DOWN, ServiceState.HUNG)

    @property
    def can_start(self) -> bool:
        return self.is_idle and self.may_have_data and self.seat is Seat.VOTER

    @property
    def must_rejoin(self) -> bool:
        if self.host is not HostState.UP or self.service is ServiceState.STUCK or self.is_well:
            return False
        return (
            self.seat is not Seat.VOTER
            or self.service is ServiceState.FAILS
            or not self.may_have_data
        )

    @property
    def is_spent(self) -> bool:
        """Tell whether only a rejoin helps it, and a quorum can do without its data."""
        return self.must_rejoin and (self.data is not Data.UNKNOWN or self.seat is Seat.LEARNER)


MemberTest = Callable[[MemberPicture], bool]


@dataclass(frozen=True, slots=True)
class Picture:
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

    def names(self, test: MemberTest) -> tuple[str, ...]:
        return tuple(each.name for each in self.members if test(each))

    def member(self, name: str) -> MemberPicture:
        return next(each for each in self.members if each.name == name)

    def has_majority(self, test: MemberTest) -> bool:
        voters = [each for each in self.members if each.seat is Seat.VOTER]
        return 2 * sum(map(test, voters)) > len(voters)

    @property
    def can_have_quorum(self) -> bool:
        """Tell whether enough members can start. One whose data was given up could be elected."""
        has_rival = self.names(lambda x: x.data is Data.GIVEN_UP and x.seat is Seat.VOTER)
        return self.has_quorum or (not has_rival and self.has_majority(lambda x: x.may_have_data))

    def with_lost(self, names: Collection[str]) -> Picture:
        members = (x._replace(host=HostState.LOST) if x.name in names else x for x in self.members)
        return replace(self, members=tuple(members))

    def giving_up(self, names: Collection[str]) -> Picture:
        names = self.names(lambda x: x.name in names and x.data is not Data.SUPERSEDED)
        members = (x._replace(data=Data.GIVEN_UP) if x.name in names else x for x in self.members)
        after = replace(self, members=tuple(members))
        holds = self.has_quorum and after.has_majority(lambda x: x.is_well)
        return replace(after, has_quorum=holds)

    def keeping(self, history: tuple[str, ...]) -> Picture:
        others = {name for each in self.histories for name in each} - set(history)
        return replace(self.giving_up(others), histories=(), kept=history[0])


class Cure(Enum):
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
    cure: Cure
    members: tuple[str, ...] = ()
