"""How each member does, decided from what was seen of it. Every command takes its words from here.

A member is down only if it is known not to run. That this machine gets no answer proves nothing
about the member, and nothing about the quorum.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto
from typing import TYPE_CHECKING

from etcdpilot.libs.values import dataclass
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.sentences import listed

if TYPE_CHECKING:
    from etcdpilot.model.etcd.answers import MemberStatus


def majority(voters: int) -> int:
    return voters // 2 + 1


class Standing(Enum):
    """Three of them are called `unreachable`. They differ in what the quorum can count on."""

    WORKING = auto()  # it answers a linearizable read, or it is a learner that answers
    INDIRECT = auto()  # the same, but only when a load balancer or a proxy chooses it
    REFUSES_LOGIN = auto()  # etcd checks a login after a linearizable read, so it works
    HIDDEN = auto()  # unreachable from here, but a quorum serves and is connected to it
    UNSEEN = auto()  # unreachable from here, and nothing tells how it does
    SILENT = auto()  # unreachable, and it takes no part: it hangs, or is off, or is cut off
    NO_LEADER = auto()  # it runs, but belongs to no majority
    STALLED = auto()  # it follows a working leader, but does not answer reads
    DOWN = auto()  # it does not run
    NEVER_STARTED = auto()

    @property
    def word(self) -> str:
        return WORDS[self][0]

    @property
    def clause(self) -> str:
        """Follows the name of one member."""
        return WORDS[self][1]

    @property
    def plural_clause(self) -> str:
        return WORDS[self][2]

    @property
    def works(self) -> bool | None:
        """Whether it takes part in the cluster; None if that is not known."""
        if self is Standing.UNSEEN:
            return None
        return self is Standing.HIDDEN or self.answers

    @property
    def answers(self) -> bool:
        """Whether this machine has heard from the member itself that it works."""
        return self in (Standing.WORKING, Standing.INDIRECT, Standing.REFUSES_LOGIN)

    @property
    def has_failed(self) -> bool:
        return self.works is False

    @property
    def is_gone(self) -> bool:
        """It takes no part, and gives no sign of life."""
        return self.has_failed and not self.runs_in_vain

    @property
    def is_out_of_reach(self) -> bool:
        """Nothing is known against it, but no request from here can be addressed to it."""
        return self in (Standing.INDIRECT, Standing.HIDDEN, Standing.UNSEEN)

    @property
    def may_hang(self) -> bool:
        return self in (Standing.SILENT, Standing.STALLED)

    @property
    def runs_in_vain(self) -> bool:
        """Starting it would not help."""
        return self in (Standing.NO_LEADER, Standing.STALLED)


FROM_HERE = ("unreachable", "is unreachable from here", "are unreachable from here")
WORDS = {
    Standing.WORKING: ("works", "works", "work"),
    Standing.INDIRECT: ("works", "cannot be reached directly", "cannot be reached one by one"),
    Standing.REFUSES_LOGIN: ("refuses login", "refuses our login", "refuse our login"),
    Standing.HIDDEN: FROM_HERE,
    Standing.UNSEEN: FROM_HERE,
    Standing.SILENT: ("unreachable", "is unreachable", "are unreachable"),
    Standing.NO_LEADER: ("no leader", "has no leader", "have no leader"),
    Standing.STALLED: ("does not read", "does not answer reads", "do not answer reads"),
    Standing.DOWN: ("down", "is down", "are down"),
    Standing.NEVER_STARTED: ("down", "has never started", "have never started"),
}


class Port(Enum):
    """What a connection to a port of a member met."""

    NOT_ASKED = auto()
    NO_CONNECTION = auto()  # a firewall, a machine that is off, a tunnel that leads nowhere
    REFUSES = auto()
    TAKEN = auto()  # by another program, or by another etcd
    HANGS = auto()  # the kernel accepts the connection, and no program answers
    RESPONDS = auto()

    @property
    def is_closed(self) -> bool:
        """Whether the member is known not to listen there."""
        return self in (Port.REFUSES, Port.TAKEN)

    @property
    def accepts(self) -> bool:
        return self in (Port.HANGS, Port.RESPONDS)


@dataclass(frozen=True, slots=True)
class Denial(Unknown):
    """In place of a member's status: it runs, but tells this user nothing."""

    explanation: Unknown | None = None  # in whole sentences, for a finding


@dataclass(frozen=True, slots=True)
class DoesNotRead(Unknown):
    """In place of a member's status: it gives or denies one, but answers no linearizable read."""

    answer: MemberStatus | None = None
    denial: Denial | None = None


@dataclass(frozen=True, slots=True)
class Signs:
    """What was seen of one member. None: it is not known."""

    is_voter: bool = True
    never_started: bool = False  # the member list has no client URL for it
    answer: MemberStatus | None = None  # what it says of itself
    reads: bool = False  # it answered a linearizable read, if only with a refusal
    is_indirect: bool = False  # `answer` came through a load balancer or a proxy
    refuses_login: bool = False
    refuses_tls: bool = False  # the handshake with this client fails
    has_process: bool | None = None  # on its host
    client_port: Port = Port.NOT_ASKED
    peer_port: Port = Port.NOT_ASKED
    is_connected: bool | None = None  # to another member, as that one says
    # From its metrics or its peer port, which need neither a login nor a quorum:
    has_leader: bool | None = None
    version: str | None = None
    raft_index: int | None = None
    # What a mute client port beside an awake peer port means:
    may_await_leader: bool = True
    is_saturated: bool = False  # it has as many client connections as it accepts

    @property
    def proves_quorum(self) -> bool:
        """Tell whether a quorum serves. Every verdict of health rests on this."""
        return self.is_voter and self.reads and not (self.answer and self.answer.is_learner)

    @property
    def is_unexplained(self) -> bool:
        """Whether further questions can tell more."""
        is_clear = self.never_started or self.refuses_login or self.has_process is False
        return self.answer is None and not is_clear

    @property
    def lacks_leader(self) -> bool:
        """By its own account."""
        if self.answer is not None:
            return self.is_voter and not self.reads
        return self.has_leader is False and not self.reads


@dataclass(frozen=True, slots=True)
class Viewpoint:
    """What holds for all members of one look."""

    has_quorum: bool  # a linearizable read has proved it
    lacks_quorum: bool  # nothing proves one, and a member says that it has no leader
    is_partial: bool  # the addresses of members are not meant for this machine


def standings(members: Mapping[str, Signs], *, is_indirect: bool = False) -> dict[str, Standing]:
    """`is_indirect`: the cluster is reached through a balancer, a proxy or a forwarded port."""
    voters = [each for each in members.values() if each.is_voter]
    has_quorum = any(each.proves_quorum for each in voters)
    answering = sum(each.reads or each.answer is not None for each in voters)
    view = Viewpoint(
        has_quorum,
        lacks_quorum=not has_quorum and any(each.lacks_leader for each in voters),
        is_partial=is_indirect or (has_quorum and answering < majority(len(voters))),
    )
    return {name: standing_of(signs, view) for name, signs in members.items()}


def standing_of(signs: Signs, view: Viewpoint) -> Standing:
    """From the best source: the member itself, its host, the other members, its ports."""
    if signs.answer is not None:
        return of_answering(signs, signs.answer, view)
    if signs.never_started and not signs.has_process:
        return Standing.NEVER_STARTED
    if signs.has_process is False:
        return Standing.DOWN
    if signs.lacks_leader:
        return Standing.NO_LEADER
    if signs.refuses_login and (signs.reads or not signs.is_voter):
        return Standing.REFUSES_LOGIN
    if signs.refuses_login:  # etcd denies a status also without a quorum
        return Standing.STALLED if view.has_quorum else Standing.UNSEEN
    if signs.is_saturated and not view.has_quorum and signs.peer_port is not Port.HANGS:
        return Standing.UNSEEN  # it may well serve the clients that it has
    if signs.is_connected:
        return of_connected(signs, view)
    return of_unconnected(signs, view)


def of_answering(signs: Signs, answer: MemberStatus, view: Viewpoint) -> Standing:
    if signs.reads or not signs.is_voter:
        return Standing.INDIRECT if signs.is_indirect else Standing.WORKING
    # For an election timeout, a member still names the leader that it has lost.
    return Standing.STALLED if view.has_quorum and answer.leader else Standing.NO_LEADER


def of_connected(signs: Signs, view: Viewpoint) -> Standing:
    """The connections of a process that hangs stay open, so they do not prove that it works."""
    is_awake = signs.peer_port is Port.RESPONDS
    if signs.peer_port is Port.HANGS:
        return Standing.SILENT
    if view.lacks_quorum and is_awake:
        return Standing.NO_LEADER
    if view.lacks_quorum:  # connections also outlast the beginning of a partition
        return Standing.SILENT if signs.client_port.accepts else Standing.UNSEEN
    if signs.client_port.accepts and not signs.refuses_tls and not view.is_partial:
        return Standing.SILENT
    return Standing.HIDDEN if view.has_quorum else Standing.UNSEEN


def of_unconnected(signs: Signs, view: Viewpoint) -> Standing:
    is_cut_off = signs.is_connected is False
    if is_stopped(signs, view):
        return Standing.DOWN
    may_work = (view.is_partial or signs.refuses_tls) and not is_cut_off
    # etcd serves its peer port at once, and its client port only after it has had a leader.
    waits = signs.client_port is Port.HANGS and signs.peer_port is Port.RESPONDS
    if waits and signs.may_await_leader and not (may_work and view.has_quorum):
        return Standing.NO_LEADER
    return Standing.UNSEEN if may_work and signs.peer_port is not Port.HANGS else Standing.SILENT


def is_stopped(signs: Signs, view: Viewpoint) -> bool:
    """Whether its ports show that it does not run. A firewall can refuse connections too, and
    behind a forwarded port an address may mean another machine. So one sign is not enough."""
    if signs.has_process or signs.peer_port.accepts:
        return False
    is_cut_off = signs.is_connected is False
    if view.is_partial:
        return is_cut_off and signs.peer_port.is_closed
    return signs.client_port.is_closed and (is_cut_off or signs.peer_port is not Port.NO_CONNECTION)


def described(members: Mapping[str, Standing]) -> str:
    """Such as `etcd-0 has no leader, and etcd-1 and etcd-2 are down`."""
    groups: dict[tuple[str, str], list[str]] = {}
    for name, each in members.items():
        groups.setdefault((each.clause, each.plural_clause), []).append(name)
    return ", and ".join(
        f"{listed(tuple(names))} {clauses[len(names) > 1]}" for clauses, names in groups.items()
    )
