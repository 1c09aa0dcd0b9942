"""Checks whether a cluster has lost its majority for good, and which members still have data."""

from collections.abc import Collection, Iterable, Iterator
from copy import replace

from msgspec import Struct

from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.code_names import (
    NEEDED_HOST_UNREACHABLE,
    NO_MEMBER_HAS_DATA,
    WOULD_LOSE_QUORUM,
)
from etcdpilot.model.facts import LOST_DATA
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.next_step import ON_NEW_MEMBERS, USE_REPAIR
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.reports.salvaged_copies import RECOVER_DATA
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.member_state import Standing, majority
from etcdpilot.model.state.observation import BEFORE_RESTORE
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.planning.checks.data_checks import lost_data
from etcdpilot.planning.checks.ownership_checks import shared_reason, unreachable_by_cause
from etcdpilot.planning.checks.scattered import moved_members
from etcdpilot.planning.checks.stops import deleted_volumes


class Survivors(Struct, frozen=True):
    """Names the members that still have data, by whether they run."""

    running: tuple[str, ...]
    stopped: tuple[str, ...]

    @property
    def members(self) -> tuple[str, ...]:
        """Return the names of all survivors, the running ones first."""
        return (*self.running, *self.stopped)


def find_survivors(inputs: PlanningInput, lost: tuple[str, ...]) -> Survivors:
    """Return the running members, and the stopped ones with data of this cluster, except the lost.

    One that has missed an earlier restore is no survivor, however far its log goes. One without the
    beginning of its WAL, and so without a cluster ID, may be one.
    """
    hosts = {
        name: host
        for name, host in inputs.observed.reachable.items()
        if name not in lost and host.data.cluster_id not in inputs.recorded.former_ids
    }
    running = tuple(name for name, host in hosts.items() if host.runs)
    own_ids = (inputs.recorded.cluster_id, "")
    own = (name for name, host in hosts.items() if host.data.cluster_id in own_ids)
    return Survivors(running, survivors_among(inputs, own, lost).stopped)


def survivors_among(
    inputs: PlanningInput, names: Iterable[str], lost: tuple[str, ...]
) -> Survivors:
    """Return those of `names` that are reachable, have files, and are not declared lost."""
    hosts = inputs.observed.reachable
    names = [name for name in names if name in hosts and hosts[name].data.has_files]
    names = [name for name in names if name not in lost]
    return Survivors(
        tuple(name for name in names if hosts[name].runs),
        tuple(name for name in names if not hosts[name].runs),
    )


def has_single_copy(inputs: PlanningInput) -> bool:
    """Tell whether only one member has files or a process, so that nothing can be compared."""
    observed = inputs.observed
    if not inputs.wanted.abilities.has_shell or inputs.entries.keys() - dict(observed.hosts).keys():
        return False
    holders = {
        name for name, host in observed.reachable.items() if host.data.has_files or host.runs
    }
    for name, status in observed.etcd.statuses:
        if not (isinstance(status, Unknown) and status.kind is NoAnswer.SILENT):
            holders.add(name)
    return len(holders) == 1


def raft_group(inputs: PlanningInput, name: str) -> tuple[str, ...]:
    """Return the names of this member and of those that follow the same leader now."""
    statuses = inputs.observed.etcd.answers
    own = statuses.get(name)
    if own is None or not own.leader:
        return (name,)
    peers = (
        peer
        for peer, status in statuses.items()
        if (status.cluster_id, status.leader) == (own.cluster_id, own.leader)
        and status.member_id != own.member_id
    )
    return (name, *peers)


def members_with_data(inputs: PlanningInput, cluster_id: str) -> Iterator[str]:
    """Yield the names of the reachable members whose data directory belongs to this cluster ID."""
    for name, host in inputs.observed.reachable.items():
        if host.data.has_member and host.data.cluster_id == cluster_id:
            yield name


def members_with_former_data(inputs: PlanningInput) -> list[str]:
    """Return the members with data from before a restore, even if the cluster file lacks them."""
    names: list[str] = []
    for cluster_id in inputs.recorded.former_ids:
        names += members_with_data(inputs, cluster_id)
    return names


def nothing_to_recover(inputs: PlanningInput) -> Refusal:
    """Return the refusal which says that the cluster has a quorum, and needs no recovery."""
    quorum = inputs.observed.membership.quorum
    return Refusal(
        f"{inputs.wanted.name} has quorum, so there is nothing to recover.",
        f"{quorum.answering} of {quorum.voters} voters answer, {quorum.needed} are needed.",
        USE_REPAIR,
        WOULD_LOSE_QUORUM,
    )


def known_voters(inputs: PlanningInput) -> frozenset[str]:
    """Return the names of the voters as observed, or else of all members in the state."""
    return inputs.observed.membership.voters or frozenset(dict(inputs.recorded.member_ids))


def only_writer(inputs: PlanningInput) -> frozenset[str]:
    """Return the only one of two voters that has ever started, or else an empty set.

    That voter has every acknowledged write.
    """
    members = inputs.observed.membership
    started = {
        name for name in members.voters if members.standing_of(name) is not Standing.NEVER_STARTED
    }
    if len(members.voters) == 2 and len(started) == 1:
        return frozenset(started)
    return frozenset()


def command_with_lost(inputs: PlanningInput, verb: str, lost: tuple[str, ...]) -> Command:
    """Return the recovery command `verb`, with `--lost` for all lost and unreachable members."""
    gone = dict.fromkeys((*lost, *inputs.observed.unreachable))
    return replace(Command.recorded(verb), again=True).option("--lost", *gone)


def quorum_refusals(inputs: PlanningInput, verb: str, lost: tuple[str, ...]) -> Iterator[Refusal]:
    """Refuse a recovery if there is a quorum, a host may be back soon, or no data is left."""
    observed = inputs.observed
    if observed.membership.quorum.holds or observed.membership.is_proven:
        yield still_has_quorum(inputs) if verb == RECOVER_DATA else nothing_to_recover(inputs)
        return
    machine = inputs.wanted.abilities.machine
    for hosts in unreachable_by_cause(observed, observed.unreachable.keys() - lost):
        machines, members = machine, "its member"
        if len(hosts) > 1:
            machines, members = f"{machine}s", "their members"
        yield Refusal(
            f"The {machines} of {listed(tuple(hosts))} cannot be reached: {members} may still run, "
            "or have newer data.",
            shared_reason(hosts),
            Remedy(
                f"Start the {machine}. If its machine is gone for good, pass --lost:",
                command_with_lost(inputs, verb, lost),
            ),
            NEEDED_HOST_UNREACHABLE,
        )
    yield from (volume.refusal for volume in deleted_volumes(inputs))  # no other pod can read them
    if not find_survivors(inputs, lost).members:
        yield no_data_refusal(inputs, verb, lost)


def no_data_refusal(inputs: PlanningInput, verb: str, lost: tuple[str, ...]) -> Refusal:
    """Return the refusal for a cluster in which no member has data, with the way to a restore."""
    gone = dict.fromkeys((*lost, *inputs.observed.unreachable))
    restore = Remedy("Restore the newest backup:", LOST_DATA.command.option("--lost", *gone))
    what = f"No member of {inputs.wanted.name} has data in its data directory."
    if earlier := [name for name in members_with_former_data(inputs) if name not in lost]:
        what = f"The members of {inputs.wanted.name} have only data {BEFORE_RESTORE}."
        commands = (
            command_with_lost(inputs, verb, lost).option("--member", name) for name in earlier
        )
        keeping = f"Or go back to the members' data {BEFORE_RESTORE}, if that was a mistake:"
        restore = Remedy(restore, keeping, *commands)
    has_host = not inputs.wanted.names <= gone.keys()
    return Refusal(
        what,
        "A recovery needs the present data of at least one member that can be reached.",
        restore if has_host else Remedy(ON_NEW_MEMBERS),
        NO_MEMBER_HAS_DATA,
        ailment=LOST_DATA if has_host else None,
    )


def still_has_quorum(inputs: PlanningInput) -> Refusal:
    """Return the refusal of `recover data` while there is a quorum, with how to check the data."""
    if inputs.observed.membership.unusable:
        return nothing_to_recover(inputs)
    remedy = Remedy(
        "To check the data of the members:",
        Command("doctor --deep"),
        "If the data of most members is damaged although they run, stop them:",
        Command("down"),
        THEN_AGAIN,
    )
    return replace(nothing_to_recover(inputs), remedy=remedy)


def majority_refusal(
    inputs: PlanningInput, verb: str, lost: tuple[str, ...], damaged: Collection[str]
) -> Refusal | None:
    """Return a refusal if a majority can start with its own data, so that no recovery is needed.

    Otherwise return None. Members that are `damaged`, or have moved to another address, do not
    count.
    """
    voters, hosts = known_voters(inputs), inputs.observed.reachable
    able = voters - lost_data(inputs).keys() - {*damaged, *moved_members(inputs)}
    startable = [
        name
        for name in find_survivors(inputs, lost).members
        if name in able and (hosts[name].runs or hosts[name].data.cluster_id)
    ]
    if not voters or len(startable) < majority(len(voters)):
        return None
    # An interrupted change may have removed these already.
    leaving = [name for name in startable if name not in inputs.wanted.names]
    recover = command_with_lost(inputs, verb, lost)
    remedy = Remedy("Start them:", Command("apply"))
    if 0 < len(leaving) < len(startable):
        gone = f"If {listed(tuple(leaving))} cannot take part any more, continue with the others:"
        remedy = Remedy(remedy, gone, recover.option("--lost", *leaving))
    if len(startable) > 1:
        without = recover.plus("--lost NAME")
        remedy = Remedy(remedy, "If one of them cannot be started, leave it out:", without)
        what = f"{listed(tuple(startable))} still have their data, and they are a quorum."
    else:
        what = f"{startable[0]} still has its data, and no damage was found in it."
    return Refusal(
        what,
        f"{len(startable)} of {len(voters)} voters; {majority(len(voters))} are needed. "
        "Their data is compared before they start.",
        remedy,
        WOULD_LOSE_QUORUM,
    )
