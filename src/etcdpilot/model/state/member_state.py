"""How each member does, decided from what was seen of it. Every command takes its words from here.

A member is down only if it is known not to run. That this machine gets no answer proves nothing
about the member, and nothing about the quorum.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.sentences import listed

if TYPE_CHECKING:
    from etcdpilot.model.etcd.answers import MemberStatus


def majority(voters: int) -> int:
    """Return how many of so many voters make a quorum."""
    return voters // 2 + 1


class Standing(Enum):
    """Says how a member does: it works, is down, is unreachable, has no leader, and so on.

    Users see three of the values as `unreachable`. They differ in what the quorum can count on.
    """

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
        """Return the short state that tables show, such as "down" or "no leader"."""
        return WORDS[self][0]

    @property
    def clause(self) -> str:
        """Return the words that follow the name of one member, such as "is down"."""
        return WORDS[self][1]

    @property
    def plural_clause(self) -> str:
        """Return the words that follow the names of several members, such as "are down"."""
        return WORDS[self][2]

    @property
    def works(self) -> bool | None:
        """Tell whether the member takes part in the cluster. Return None if that is not known."""
        if self is Standing.UNSEEN:
            return None
        return self is Standing.HIDDEN or self.answers

    @property
    def answers(self) -> bool:
        """Tell whether this machine has heard from the member itself that it works."""
        return self in (Standing.WORKING, Standing.INDIRECT, Standing.REFUSES_LOGIN)

    @property
    def has_failed(self) -> bool:
        """Tell whether the member is known to take no part in the cluster."""
        return self.works is False

    @property
    def is_gone(self) -> bool:
        """Tell whether the member takes no part in the cluster, and gives no sign of life."""
        return self.has_failed and not self.runs_in_vain

    @property
    def is_out_of_reach(self) -> bool:
        """Tell whether the member may well work, but this machine cannot send it a request."""
        return self in (Standing.INDIRECT, Standing.HIDDEN, Standing.UNSEEN)

    @property
    def may_hang(self) -> bool:
        """Tell whether the member's process may be stuck: it is silent, or answers no reads."""
        return self in (Standing.SILENT, Standing.STALLED)

    @property
    def runs_in_vain(self) -> bool:
        """Tell whether the member runs, but has no leader or answers no reads.

        Starting it would not help.
        """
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
    """Says what happened to a connection to a port of a member."""

    NOT_ASKED = auto()
    NO_CONNECTION = auto()  # a firewall, a machine that is off, a tunnel that leads nowhere
    REFUSES = auto()
    TAKEN = auto()  # by another program, or by another etcd
    HANGS = auto()  # the kernel accepts the connection, and no program answers
    RESPONDS = auto()

    @property
    def is_closed(self) -> bool:
        """Tell whether the member is known not to listen there: it is closed or taken."""
        return self in (Port.REFUSES, Port.TAKEN)

    @property
    def accepts(self) -> bool:
        """Tell whether the port accepts connections, whether or not the member then answers."""
        return self in (Port.HANGS, Port.RESPONDS)


@dataclass(frozen=True, slots=True)
class Denial(Unknown):
    """Stands in place of the status of a member that runs, but denies it to this user."""

    explanation: Unknown | None = None  # in whole sentences, for a finding


@dataclass(frozen=True, slots=True)
class DoesNotRead(Unknown):
    """Stands in place of the status of a member that responds, but answers no linearizable read."""

    answer: MemberStatus | None = None
    denial: Denial | None = None


class Signs(Struct, frozen=True):
    """Holds the observations of one member that decide its standing. None means not known."""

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
        """Tell whether this is a voter that has answered a linearizable read, so a quorum serves.

        Every verdict of health rests on this.
        """
        return self.is_voter and self.reads and not (self.answer and self.answer.is_learner)

    @property
    def is_unexplained(self) -> bool:
        """Tell whether the member gave no status for a reason that further probes have to find."""
        is_clear = self.never_started or self.refuses_login or self.has_process is False
        return self.answer is None and not is_clear

    @property
    def lacks_leader(self) -> bool:
        """Tell whether the member's own answers or metrics show that it has no working leader."""
        if self.answer is not None:
            return self.is_voter and not self.reads
        return self.has_leader is False and not self.reads

    @property
    def may_serve_apart(self) -> bool:
        """Tell whether it refuses our login or TLS, but may acknowledge the writes of others.

        It tells nothing about its data, and may be one side of a split.
        """
        refuses_login = self.refuses_login and self.reads
        refuses_tls = self.refuses_tls and not self.lacks_leader
        return self.answer is None and (refuses_login or refuses_tls)


class Viewpoint(Struct, frozen=True):
    """Holds the facts about the whole cluster that matter for the standing of each member."""

    has_quorum: bool  # a linearizable read has proved it
    lacks_quorum: bool  # nothing proves one, and a member says that it has no leader
    is_partial: bool  # the addresses of members are not meant for this machine


def standings(members: Mapping[str, Signs], *, is_indirect: bool = False) -> dict[str, Standing]:
    """Classify each member by its signs and those of the others, and return the results by name.

    `is_indirect`: the cluster is reached through a balancer, a proxy or a forwarded port.
    """
    voters = [each for each in members.values() if each.is_voter]
    has_quorum = any(voter.proves_quorum for voter in voters)
    answering = sum(voter.reads or voter.answer is not None for voter in voters)
    view = Viewpoint(
        has_quorum,
        lacks_quorum=not has_quorum and any(voter.lacks_leader for voter in voters),
        is_partial=is_indirect or (has_quorum and answering < majority(len(voters))),
    )
    return {name: standing_of(signs, view) for name, signs in members.items()}


def standing_of(signs: Signs, view: Viewpoint) -> Standing:
    """Classify one member by the best source: itself, its host, the other members, its ports."""
    if signs.answer is not None:
        return classify_answering(signs, signs.answer, view)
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
        return classify_connected(signs, view)
    return classify_unconnected(signs, view)


def classify_answering(signs: Signs, answer: MemberStatus, view: Viewpoint) -> Standing:
    """Classify a member that gave its status: it works, is stalled, or has no leader."""
    if signs.reads or not signs.is_voter:
        return Standing.INDIRECT if signs.is_indirect else Standing.WORKING
    # For an election timeout, a member still names the leader that it has lost.
    return Standing.STALLED if view.has_quorum and answer.leader else Standing.NO_LEADER


def classify_connected(signs: Signs, view: Viewpoint) -> Standing:
    """Classify a member that gave no status, although another member is connected to it.

    The connections of a process that hangs stay open, so they do not prove that it works.
    """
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


def classify_unconnected(signs: Signs, view: Viewpoint) -> Standing:
    """Classify by its ports a member that gave no status, and to which no peer reports a link."""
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
    """Tell whether the ports of a member show that it does not run.

    One sign is not enough: a firewall can refuse connections too, and behind a forwarded port an
    address may mean another machine.
    """
    if signs.has_process or signs.peer_port.accepts:
        return False
    is_cut_off = signs.is_connected is False
    if view.is_partial:
        return is_cut_off and signs.peer_port.is_closed
    return signs.client_port.is_closed and (is_cut_off or signs.peer_port is not Port.NO_CONNECTION)


def described(members: Mapping[str, Standing]) -> str:
    """Say how these members do, such as "etcd-0 has no leader, and etcd-1 and etcd-2 are down"."""
    groups: dict[tuple[str, str], list[str]] = {}
    for name, standing in members.items():
        groups.setdefault((standing.clause, standing.plural_clause), []).append(name)
    parts = []
    for (singular, plural), names in groups.items():
        parts.append(f"{listed(tuple(names))} {plural if len(names) > 1 else singular}")
    return ", and ".join(parts)
