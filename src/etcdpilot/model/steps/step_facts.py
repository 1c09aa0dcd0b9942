"""Defines the properties that each kind of step must declare.

They have no defaults, so the type checker asks for them when a step is added. The bases below
answer several of them at once, but never `effects`.
"""

from abc import abstractmethod
from collections.abc import Iterable, Mapping
from enum import Enum, Flag, auto
from typing import ClassVar

from etcdpilot.model.json_values import Tagged
from etcdpilot.model.state.membership import Membership, MemberState

# Why files are written once more after the first start: from then on members keep their data.
FOR_TIMERS = "members take backups on a schedule"
HAS_FORMED = "the cluster has formed"


class Trait(Flag):
    """What may be true of a kind of step."""

    NONE = 0
    NEEDS_MAJORITY = auto()  # etcd itself has to commit it; without a majority it only hangs
    BLOCKED_BY_ALARM = auto()  # not possible while an alarm is raised
    PAUSES_MEMBER = auto()  # the member does not answer meanwhile
    MEETS_PEERS_AGAIN = auto()  # members have to accept each other's certificates again
    MAY_COST_QUORUM = auto()  # that is its purpose: it is asked for by name
    NEEDS_NO_MEMBERS = auto()  # for another cluster, or at the end of this one
    AFTER_FAILURE = auto()  # undoes an earlier step, so it is also needed if another one fails
    HARMLESS = auto()  # keeps the cluster running as agreed, so the user is not asked again for it
    ONLY_REQUESTS = auto()  # it asks the members that answer, and needs no access to their hosts
    SIGNS = auto()  # always needs the key of a CA
    LOCKS_US_OUT = auto()  # members that run no longer accept our certificate afterwards
    INSTALLS = auto()  # puts files or binaries on the hosts of members
    STARTS = auto()  # a new etcd process runs afterwards
    RESTARTS = auto()  # a running member ends, and must come back with its data
    INTERRUPTS_CLIENTS = auto()  # they must connect or log in again, although no member pauses
    TAKES_ACCESS = auto()  # somebody may read less afterwards
    FOLLOWS_AUTH = auto()  # makes users, roles or authentication match the cluster file
    ENDS_CLUSTER = auto()  # its keys are not served any more afterwards
    SWITCHES_FAILOVER = auto()  # added to a plan according to its other steps
    ONCE_IS_ENOUGH = auto()  # an equal step later in the plan is left out
    HOUSEKEEPING = auto()  # only finishes what was interrupted, so `up` does it too
    SWITCHES_TIMERS = auto()  # starts or stops the members' timers for snapshots
    RESHAPES = auto()  # part of a change of the members, or of their release
    PART_OF_RENEWAL = auto()  # may be due when only certificates expire
    PART_OF_ROTATION = auto()  # may be the rest of an interrupted phase of a CA rotation


class DataEffect(Enum):
    """What a step does to the data of a member. The gate judges a plan by these alone."""

    # Its process. A stop may end in a kill, or in the forced deletion of a pod.
    STOPS = auto()  # it must find its data again
    DISMISSES = auto()  # stops it for good: another step has removed it, or gives its data up
    REOPENS = auto()  # it keeps running, but opens its database again by path
    STARTS = auto()  # with its present data, which a leader may overwrite
    AWAITS = auto()  # it runs already
    CONNECTS = auto()  # it gets certificates, with which it may reach peers that it could not
    # Its seat.
    ADMITS = auto()  # under a new ID, with which no old data can start
    FILLS = auto()  # it copies the leader
    REMOVES = auto()  # from the member list; its data may stay where it is
    # Its files, while the cluster goes on.
    COPIES = auto()
    RESCUES = auto()  # copies deleted files that only its process has
    MOVES = auto()  # to the path at which it starts next
    REPLAYS = auto()  # renames files that its next start builds again from the WAL
    SETS_ASIDE = auto()
    DELETES = auto()  # no copy is kept
    # Its files, when their cluster ends.
    ABANDONS = auto()  # they are kept, but no member serves their writes any more
    RESTORES = auto()  # it has the data of a restore or rebuild in their place
    # The content of all members. These name no member.
    DROPS_HISTORY = auto()
    DROPS_V2_STORE = auto()


Effects = Mapping[DataEffect, tuple[str, ...]]  # in their order, each with its members
NO_EFFECT: Effects = {}


class StepFacts(Tagged, frozen=True, forbid_unknown_fields=True):
    """The base of all steps."""

    # Fields that only explain the others. They are neither compared nor saved.
    explaining: ClassVar[tuple[str, ...]] = ()

    @property
    def compared(self) -> dict[str, object]:
        """Return the fields that tell this step from others of its class."""
        names = (name for name in self.__struct_fields__ if name not in self.explaining)
        return {name: getattr(self, name) for name in names}

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and other.compared == self.compared

    def __hash__(self) -> int:
        return hash(tuple(self.compared.values()))

    @property
    @abstractmethod
    def traits(self) -> Trait:
        """Return the flags by which safety checks and the executor treat this kind of step."""

    @property
    @abstractmethod
    def effects(self) -> Effects:
        """Return what the step does to the members' data, each effect with its members."""

    @property
    def signs(self) -> bool:
        """Tell whether the step issues a certificate, and so needs the key of a CA."""
        return Trait.SIGNS in self.traits

    @property
    @abstractmethod
    def hosts(self) -> tuple[str, ...]:
        """Name the members whose hosts the step changes."""

    @abstractmethod
    def after(self, before: Membership) -> Membership:
        """Predict the membership once the step has succeeded, and the members answer."""

    @property
    def title(self) -> str:
        """Return the step's short name for plans and progress: its sentence without the reason."""
        return str(self)

    @property
    def reason(self) -> str:
        """Return why the plan has this step, or an empty text if the step gives no reason."""
        return ""

    def during(self, before: Membership) -> Membership:
        """Predict the worst membership while the step is under way."""
        if Trait.PAUSES_MEMBER in self.traits:
            return stopped(self.hosts, before)
        return self.after(before)


class HasReason(StepFacts, frozen=True):
    """The base of steps whose sentence says what they do, and why."""

    @property
    @abstractmethod
    def because(self) -> str:
        """Give the reason, as the end of a sentence."""

    @property
    @abstractmethod
    def action(self) -> str:
        """Say what the step does, without the reason, such as `restart etcd-1`."""

    def __str__(self) -> str:
        return f"{self.action}, because {self.because}"

    @property
    def title(self) -> str:
        return self.action

    @property
    def reason(self) -> str:
        """Return why the plan has this step."""
        return self.because


class KeepsMembership(StepFacts, frozen=True):
    """The base of steps after which the same members vote as before."""

    def after(self, before: Membership) -> Membership:
        """Predict the membership after the step, which is unchanged."""
        return before


class OfMember(StepFacts, frozen=True):
    """The base of steps that change the host of one member."""

    @property
    @abstractmethod
    def member(self) -> str:
        """Name the member that the step acts on."""

    @property
    def hosts(self) -> tuple[str, ...]:
        """Name the one member whose host the step changes."""
        return (self.member,)


class OfMembers(StepFacts, frozen=True):
    """The base of steps that change the hosts of several members."""

    @property
    @abstractmethod
    def members(self) -> tuple[str, ...]:
        """Name the members that the step acts on."""

    @property
    def hosts(self) -> tuple[str, ...]:
        """Name the members whose hosts the step changes: all that it acts on."""
        return self.members


def affected(steps: Iterable[StepFacts], *effects: DataEffect) -> frozenset[str]:
    """Name the members on which a step has one of these effects."""
    names: set[str] = set()
    for step in steps:
        for effect in effects:
            names.update(step.effects.get(effect, ()))
    return frozenset(names)


def hosts_with_trait(steps: Iterable[StepFacts], traits: Trait) -> set[str]:
    """Name the members whose hosts are changed by a step with any of these traits."""
    names: set[str] = set()
    for step in steps:
        if step.traits & traits:
            names.update(step.hosts)
    return names


def hosts_changed_by(steps: Iterable[StepFacts], kind: type[StepFacts]) -> set[str]:
    """Name the members whose hosts are changed by a step of this class."""
    names: set[str] = set()
    for step in steps:
        if isinstance(step, kind):
            names.update(step.hosts)
    return names


def has_step(steps: Iterable[StepFacts], kind: type[StepFacts]) -> bool:
    return any(isinstance(step, kind) for step in steps)


def membership_after(steps: Iterable[StepFacts], members: Membership) -> Membership:
    """Predict what these steps make of the `members`."""
    for step in steps:
        members = step.after(members)
    return members


def stopped(members: tuple[str, ...], before: Membership) -> Membership:
    """Predict the membership with these members down, if they are voting now."""
    for member in members:
        if before.is_voting(member):
            before = before.with_state(member, MemberState.DOWN)
    return before
