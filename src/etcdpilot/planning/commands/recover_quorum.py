"""Checks whether a cluster has lost its majority for good, and which members still have data."""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, replace

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.facts import LOST_DATA
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.next_step import ON_NEW_MEMBERS, USE_REPAIR
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.reports.survivors import RECOVER_DATA
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.member_state import Standing, majority
from etcdpilot.model.state.returned import BEFORE
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.planning.checks.data import lost_data
from etcdpilot.planning.checks.ownership import shared_reason, unreachable_by_cause
from etcdpilot.planning.checks.scattered import moved_members
from etcdpilot.planning.checks.stops import deleted_volumes


@dataclass(frozen=True, slots=True)
class Survivors:
    """Members that still have data."""

    running: tuple[str, ...]
    stopped: tuple[str, ...]

    @property
    def members(self) -> tuple[str, ...]:
        return (*self.running, *self.stopped)


def find_survivors(inputs: PlanningInput, lost: tuple[str, ...]) -> Survivors:
    """Running members, and stopped ones with data of this cluster. One that has missed an earlier
    restore is none of them, however far its log goes. Without the beginning of its WAL, a member
    may be one."""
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
    hosts = inputs.observed.reachable
    names = [x for x in names if x in hosts and hosts[x].data.has_files and x not in lost]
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
    """Name this member, and those that follow the same leader now: they have its history."""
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


def with_data(inputs: PlanningInput, cluster_id: str) -> Iterator[str]:
    for name, host in inputs.observed.reachable.items():
        if host.data.has_member and host.data.cluster_id == cluster_id:
            yield name


def with_former_id(inputs: PlanningInput) -> list[str]:
    """Name the hosts with data from before a restore, also those that the cluster file lacks."""
    return [name for each in inputs.recorded.former_ids for name in with_data(inputs, each)]


def nothing_to_recover(inputs: PlanningInput) -> Refusal:
    now = inputs.observed.membership.quorum
    return Refusal(
        f"{inputs.wanted.name} has quorum, so there is nothing to recover.",
        f"{now.answering} of {now.voters} voters answer, {now.needed} are needed.",
        USE_REPAIR,
        "I2",
    )


def voters_of(inputs: PlanningInput) -> frozenset[str]:
    return inputs.observed.membership.voters or frozenset(dict(inputs.recorded.member_ids))


def only_writer(inputs: PlanningInput) -> frozenset[str]:
    """Name the one voter that has ever started, or none. It has every acknowledged write."""
    members = inputs.observed.membership
    started = {x for x in members.voters if members.standing_of(x) is not Standing.NEVER_STARTED}
    return frozenset(started if len(started) == 1 and len(members.voters) == 2 else ())


def again(inputs: PlanningInput, verb: str, lost: tuple[str, ...]) -> Command:
    gone = dict.fromkeys((*lost, *inputs.observed.unreachable))
    return replace(Command.recorded(verb), again=True).option("--lost", *gone)


def quorum_refusals(inputs: PlanningInput, verb: str, lost: tuple[str, ...]) -> Iterator[Refusal]:
    """Refused if the cluster has a quorum, if a host may be back soon, or if no member has data."""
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
                again(inputs, verb, lost),
            ),
            "I18",
        )
    yield from (each.refusal for each in deleted_volumes(inputs))  # no other pod can read them
    if not find_survivors(inputs, lost).members:
        gone = dict.fromkeys((*lost, *observed.unreachable))
        restore = Remedy("Restore the newest backup:", LOST_DATA.command.option("--lost", *gone))
        what = f"No member of {inputs.wanted.name} has data in its data directory."
        if earlier := [name for name in with_former_id(inputs) if name not in lost]:
            what = f"The members of {inputs.wanted.name} have only data {BEFORE}."
            ways = (again(inputs, verb, lost).option("--member", name) for name in earlier)
            restore = Remedy(restore, "Or keep that data, as after a wrong restore:", *ways)
        has_host = not inputs.wanted.names <= gone.keys()
        yield Refusal(
            what,
            "A recovery needs the present data of at least one member that can be reached.",
            restore if has_host else Remedy(ON_NEW_MEMBERS),
            "REF-042",
            ailment=LOST_DATA if has_host else None,
        )


def still_has_quorum(inputs: PlanningInput) -> Refusal:
    if inputs.observed.membership.unusable:
        return nothing_to_recover(inputs)
    remedy = Remedy(
        "To check the data of the members:",
        Command("doctor --deep"),
        "If the data of most members is damaged although they run, stop them, and run this again:",
        Command("down"),
    )
    return replace(nothing_to_recover(inputs), remedy=remedy)


def majority_refusal(
    inputs: PlanningInput, verb: str, lost: tuple[str, ...], damaged: Collection[str]
) -> Refusal | None:
    """Refuse if enough members can start with their data and meet. The `damaged` cannot start."""
    voters, hosts = voters_of(inputs), inputs.observed.reachable
    able = voters - lost_data(inputs).keys() - {*damaged, *moved_members(inputs)}
    have = [
        name
        for name in find_survivors(inputs, lost).members
        if name in able and (hosts[name].runs or hosts[name].data.cluster_id)
    ]
    if not voters or len(have) < majority(len(voters)):
        return None
    # An interrupted change may have removed these already.
    leaving = [name for name in have if name not in inputs.wanted.names]
    recover = again(inputs, verb, lost)
    remedy = Remedy("Start them:", Command("apply"))
    if 0 < len(leaving) < len(have):
        gone = f"If {listed(tuple(leaving))} cannot take part any more, continue with the others:"
        remedy = Remedy(remedy, gone, recover.option("--lost", *leaving))
    if len(have) > 1:
        without = recover.plus("--lost NAME")
        remedy = Remedy(remedy, "If one of them cannot be started, leave it out:", without)
    return Refusal(
        f"{listed(tuple(have))} still have their data, and they are a quorum."
        if len(have) > 1
        else f"{have[0]} still has its data, and no damage was found in it.",
        f"{len(have)} of {len(voters)} voters; {majority(len(voters))} are needed. Their data is compared before they start.",
        remedy,
        "I2",
    )
