"""Decides which members join, leave and move, and in which order.

The steps depend only on the present state, not on an earlier plan. So after an interruption, a new
plan continues.
"""

from collections.abc import Iterable, Iterator, Sequence
from copy import replace

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.etcd.capabilities import Capability, HiddenLearner
from etcdpilot.model.knowledge import Known
from etcdpilot.model.member_refs import MemberRole, plain_name, retired, role_of
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.host_files import FileSpec
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.state.observation import HostObservation, Observation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.steps.member_steps import (
    AddLearner,
    MoveLeader,
    ProbePeer,
    RemoveMember,
    StartLearner,
)
from etcdpilot.model.steps.steps import (
    DisableService,
    EnableServices,
    InstallBinaries,
    SaveSnapshot,
    Step,
    WriteFiles,
)
from etcdpilot.planning.checks.data_checks import set_aside
from etcdpilot.planning.checks.file_differences import differing
from etcdpilot.planning.checks.ownership_checks import runs_for_another
from etcdpilot.planning.checks.running_releases import last_run_of, releases
from etcdpilot.planning.checks.stopped import is_started
from etcdpilot.planning.converge.rejoin import Departure, Joiner, rejoin_steps
from etcdpilot.platforms.cluster_marks import is_a_strangers
from etcdpilot.platforms.member_files import wanted_files
from etcdpilot.platforms.platform_registry import platform_of
from etcdpilot.rendering.options import InitialCluster

PeerUrls = dict[str, tuple[str, ...]]


def membership_steps(inputs: PlanningInput, prepared: Sequence[Step] = ()) -> Iterator[Step]:
    """Yield the steps that add, replace and remove members, in an order that keeps the quorum.

    Stopped members and learners leave first. Then each new member replaces one that leaves.

    A stopped voter still counts: with 2 of 3 running, adding a member first would need 3 of 4 for
    the next change. A healthy voter leaves only after its replacement votes, and before the next
    member joins. So the cluster never has more than one additional member.

    A member joins with the release that the cluster file names. `prepared` makes the cluster ready
    for that release, and comes before the first member that is started with it.
    """
    for name, why in learners_to_add_again(inputs).items():
        yield from departure_of(name, inputs, why).steps
        inputs = replace(inputs, observed=without_member(name, inputs))
    peers: PeerUrls = {name: entry.peer_urls for name, entry in inputs.entries.items()}
    unreachable = out_of_reach(inputs)
    leave_first, leave_last = leaving(inputs)
    leave_last = [name for name in leave_last if not waits_for(name, unreachable, inputs)]
    for name in leave_first:
        yield from leave(name, inputs)
        peers.pop(name, None)
    joined: list[str] = []
    voters = len(inputs.observed.membership.voters - set(leave_first))
    for member in in_joining_order(inputs.wanted.members, inputs.observed.membership):
        if member in unreachable:
            continue
        if leave_last and voters > len(inputs.wanted.members):
            replaced = leave_last.pop(0)
            yield from leave(replaced, inputs, joined)
            peers.pop(replaced, None)
            voters -= 1
        peers[member.name] = member.advertise_peer_urls
        if inputs.observed.membership.state_of(member.name) is not MemberState.LEARNING:
            yield from prepared
            prepared = ()
        yield from rejoin_steps(inputs.observed.membership, (), OwnJoiner(member, peers, inputs))
        joined.append(member.name)
        voters += 1
    for name in leave_last:
        yield from leave(name, inputs, joined)


def out_of_reach(inputs: PlanningInput) -> list[MemberSpec]:
    """Return the members that have yet to join, and whose hosts cannot be reached.

    The others do not wait for them: after a recovery, several hosts may be gone for good, and are
    replaced one by one. A member that was already added is waited for, because no other member
    restarts during that time.
    """
    return [
        member
        for member in inputs.wanted.members
        if inputs.observed.membership.is_absent(member.name)
        and member.name in inputs.observed.unreachable
    ]


def replaces(member: MemberSpec, leaving: str, inputs: PlanningInput) -> bool:
    """Tell whether the healthy member `leaving` must stay until the new `member` votes.

    If the predecessor of `member` still votes, only that one must. Otherwise every leaving member
    must, except those that have a replacement of their own.
    """
    old = retired(member.name)
    if inputs.observed.membership.is_voting(old):
        return leaving == old
    return role_of(leaving) is not MemberRole.RETIRED


def waits_for(name: str, newcomers: Sequence[MemberSpec], inputs: PlanningInput) -> bool:
    """Tell whether this leaving member must stay until one of the `newcomers` votes."""
    return any(replaces(member, name, inputs) for member in newcomers)


def learners_to_add_again(inputs: PlanningInput) -> dict[str, str]:
    """Return the learners that must be removed and added again, each with the reason.

    The leader knows how much data a learner had, and etcd exits if it has less. Its address cannot
    be updated: older releases then list it as a voter, and never promote it (etcd#21694).
    """
    reasons = {}
    for member in sorted(inputs.wanted.members, key=lambda each: each.name):
        name, host = member.name, inputs.observed.reachable.get(member.name)
        entry = inputs.entries.get(name)
        is_added = inputs.observed.membership.state_of(name) is MemberState.ADDED
        if host and isinstance(entry, HiddenLearner):
            reasons[name] = "etcd lists it as a voter, but raft keeps it as a learner"
        if not is_added or host is None or entry is None:
            continue
        # Only a member that has run before has a name in the list.
        if entry.name and not has_own_data(name, host, inputs):
            reasons[name] = "it has lost the data that it copied"
        elif not entry.is_at(member.advertise_peer_urls):
            reasons[name] = "its address has changed before it could vote"
    return reasons


def has_own_data(name: str, host: HostObservation, inputs: PlanningInput) -> bool:
    """Tell whether the host has data with this member's present ID, or with an unknown ID.

    The data of a removed member, in whose place somebody has added this one, does not count.
    """
    entry = inputs.entries.get(name)
    own = ("", as_hex(entry.id)) if entry else ("",)
    return host.data.has_member and host.data.member_id in own


def without_member(name: str, inputs: PlanningInput) -> Observation:
    """Predict the observation after this member has been removed from the member list."""
    observed, gone = inputs.observed, inputs.entries[name]
    assert isinstance(observed.etcd.members, Known)
    left = Known(tuple(entry for entry in observed.etcd.members.value if entry != gone))
    membership = observed.membership.with_state(name, MemberState.ABSENT)
    return replace(observed, etcd=replace(observed.etcd, members=left), membership=membership)


def leaving(inputs: PlanningInput) -> tuple[list[str], list[str]]:
    """Split the members that must leave: those that go before others join, and those that go after.

    Learners and stopped members leave first, and also a healthy one if its replacement needs the
    same host, which the user has confirmed.
    """
    observed = inputs.observed.membership
    # The leader last, because then there is more often a member that can take over.
    unwanted = leader_last(observed.names - inputs.wanted.names, inputs)
    in_the_way = {
        retired(member.name)
        for member in inputs.wanted.members
        if replaces_on_same_host(member, inputs)
    }
    healthy = [name for name in unwanted if observed.is_voting(name) and name not in in_the_way]
    return [name for name in unwanted if name not in healthy], healthy


def replaces_on_same_host(member: MemberSpec, inputs: PlanningInput) -> bool:
    """Tell whether a new member needs the very host of the member that it replaces.

    It does if the old one runs there, or if no other host is recorded for the old one.
    """
    if not member.retire:
        return False
    host = inputs.observed.reachable.get(member.name)
    if host is not None and host.runs and host.data.member_id == member.retire:
        return True
    return all(machine.name != retired(member.name) for machine in inputs.wanted.former)


def in_joining_order(members: Sequence[MemberSpec], observed: Membership) -> list[MemberSpec]:
    """Return the members that do not vote yet, in the order in which they join.

    Learners come first, because etcd allows one at a time.
    """
    rank = {MemberState.LEARNING: 0, MemberState.ADDED: 1, MemberState.ABSENT: 2}
    joining = [member for member in members if observed.state_of(member.name) in rank]
    return sorted(joining, key=lambda member: (rank[observed.state_of(member.name)], member.name))


class OwnJoiner(Joiner):
    """Joins a member of the cluster file. `peers` is the member list once it was added."""

    def __init__(self, member: MemberSpec, peers: PeerUrls, inputs: PlanningInput) -> None:
        self.name = member.name
        self.member, self.peers, self.inputs = member, peers, inputs
        self.host = inputs.observed.reachable.get(member.name)
        self.is_enabled = self.host is not None and self.host.is_enabled

    def vacate(self, state: MemberState) -> Iterator[Step]:
        """Yield the steps that prepare the member's host, and note if they disable its service."""
        for step in prepare(self.member, self.peers, self.host, state, self.inputs):
            if isinstance(step, DisableService):
                self.is_enabled = False
            yield step

    def admit(self, *, as_voter: bool) -> Iterator[Step]:
        """Yield the steps that probe the member's peer connections, and add it as a learner."""
        voters = peers_when_joining(self.member, self.peers, self.inputs)
        if voters and self.inputs.wanted.abilities.has_shell:
            yield ProbePeer(self.name, self.member.advertise_peer_urls, voters)
        yield AddLearner(self.name, self.member.advertise_peer_urls)

    def start(self, state: MemberState) -> Iterator[Step]:
        """Yield the steps that enable and start the learner, unless it runs already."""
        if state is MemberState.LEARNING:
            return
        if self.inputs.wanted.abilities.starts_at_boot and not self.is_enabled:
            yield EnableServices((self.name,))
        yield StartLearner(self.name)


def peers_when_joining(
    member: MemberSpec, peers: PeerUrls, inputs: PlanningInput
) -> tuple[tuple[str, tuple[str, ...]], ...]:
    """Return the names and peer URLs of the members that vote when this one joins.

    These are the voters that work now, and new members that join before it. Members that are in no
    present or earlier cluster file are left out.
    """
    observed = inputs.observed.membership
    ours = {each.name for each in inputs.wanted.machines} - {member.name}
    listed_peers = (name for name in sorted(peers) if name in ours)
    return tuple(
        (name, peers[name])
        for name in listed_peers
        if observed.state_of(name) in (MemberState.VOTING, MemberState.ABSENT)
    )


def prepare(
    member: MemberSpec,
    peers: PeerUrls,
    host: HostObservation | None,
    state: MemberState,
    inputs: PlanningInput,
) -> Iterator[Step]:
    """Yield the steps that prepare a joiner's host: rename old data, install etcd, write files.

    A learner keeps its own data, and a snapshot is saved first if its release changes. There are no
    steps if `host` is None, which means unreachable.
    """
    if host is None:
        return  # the plan refuses steps on hosts that cannot be reached
    absent = state is MemberState.ABSENT
    why = "a new member takes its place"
    sets_aside = host.data.has_files and (absent or not has_own_data(member.name, host, inputs))
    if sets_aside:
        if host.is_up or host.is_stopping:  # a pod on a silent node never ends by itself
            yield DisableService(member.name, because=why)
        yield set_aside(inputs.wanted, member.name, why)
    elif absent and host.is_up and inputs.wanted.adopted:  # its own unit has no guard
        yield DisableService(member.name, because=why)
    elif (
        host.data.has_member
        and (before := last_run_of(inputs, member.name))
        and inputs.wanted.version not in (None, before.release)
    ):
        change = f"from {before.release} to {inputs.wanted.version}"
        yield SaveSnapshot(because=f"{member.name} goes {change}")
    if needs_binary(inputs.wanted, host):
        yield InstallBinaries((member.name,), str(inputs.wanted.version))
    all_files = joining_files(member, peers, inputs)
    files = differing(all_files, host, inputs.recorded, inputs.now)
    if not files and (sets_aside or not host.data.exists):
        # A write also creates the data directory, which etcd cannot do in its sandbox.
        files = all_files[-1:]  # the marker
    if files:
        yield WriteFiles(((member.name, files),), because=f"{member.name} joins")


def joining_files(
    member: MemberSpec, peers: PeerUrls, inputs: PlanningInput
) -> tuple[FileSpec, ...]:
    """Return the files with which a new member joins the existing cluster.

    Its marker has no member ID, which is not known yet. So the guard lets it start without data.
    """
    ids = tuple(pair for pair in inputs.recorded.member_ids if pair[0] != member.name)
    initial = InitialCluster("existing", inputs.recorded.token, tuple(sorted(peers.items())))
    recorded = replace(inputs.recorded, member_ids=ids)
    return wanted_files(inputs.wanted, member, recorded, initial=initial)


def needs_binary(wanted: ClusterSpec, host: HostObservation) -> bool:
    """Tell whether etcdpilot must install the wanted etcd release on this host."""
    return (
        wanted.abilities.installs_binaries
        and wanted.version is not None
        and not host.has_installed(wanted.version)
    )


def leave(name: str, inputs: PlanningInput, joined: Sequence[str] = ()) -> Iterator[Step]:
    """Yield the steps that remove a member from the cluster, and clean up its host if reachable.

    `joined` names the new members that vote by then, and so can take over as leader.
    """
    entry = inputs.entries.get(name)
    is_replaced = entry is None or role_of(name) is MemberRole.RETIRED
    why = "another member replaces it" if is_replaced else "it is no longer in the cluster file"
    has_host = name in inputs.wanted.former_names
    if entry and is_replaced and not has_host and plain_name(name) in voting(inputs.observed):
        why = f"the move to {entry.peer_urls[0]} is reverted"
    yield from departure_of(name, inputs, why, joined).steps


def departure_of(
    name: str, inputs: PlanningInput, because: str, joined: Sequence[str] = ()
) -> Departure:
    """Plan a member's removal: a handover if it leads, the removal, and its host's clean-up."""
    entry = inputs.entries.get(name)
    # If no member answers, the list is the recorded one, and `proof.py` refuses the removal.
    member_id = as_hex(entry.id) if entry else dict(inputs.recorded.member_ids).get(name, "")
    return Departure(
        tuple(hand_over(name, inputs, joined)),
        RemoveMember(name, member_id, because),
        tuple(clear(name, inputs)),
    )


def clear(name: str, inputs: PlanningInput) -> Iterator[Step]:
    """Yield the steps that clean a removed member's host: disable etcd, rename data, delete files.

    Otherwise systemd would keep restarting the removed member. A host that is used again is left
    alone.
    """
    host = inputs.observed.reachable.get(name)
    if (
        host is None
        or name in inputs.wanted.names
        or is_used_again(name, host, inputs.wanted, inputs.recorded)
    ):
        return
    why = f"{name} was removed"
    if is_started(inputs.wanted, host):
        yield DisableService(name, because=why)
    if host.data.has_files:
        yield set_aside(inputs.wanted, name, why)
    machine = inputs.wanted.machine(name)
    if is_left_behind(machine, host, inputs):
        from etcdpilot.planning.converge.destroy_plan import free_hosts

        yield free_hosts(inputs, [machine])


def is_used_again(
    name: str, host: HostObservation, wanted: ClusterSpec, recorded: RecordedState
) -> bool:
    """Tell whether the service and the data of a former member now belong to somebody else.

    That is another member of the cluster file, perhaps the same one renamed, or another cluster.
    """
    machine = wanted.machine(name)
    if any(platform_of(wanted).is_same_place(machine, member) for member in wanted.members):
        return True
    if isinstance(host.marker, Known) and is_a_strangers(host.marker.value, recorded):
        return True
    return runs_for_another(wanted, machine, host, recorded)


def is_left_behind(machine: MemberSpec, host: HostObservation, inputs: PlanningInput) -> bool:
    """Tell whether the host still has files of this former member that no other member needs."""
    if not platform_of(inputs.wanted).needs_freeing(machine):
        return False
    from etcdpilot.planning.converge.destroy_plan import is_ours

    return is_ours(inputs.wanted, machine, host, inputs.recorded)


def leftovers(inputs: PlanningInput) -> Iterator[Step]:
    """Yield the steps that clean up hosts of members which an interrupted run has removed."""
    members = {as_hex(entry.id) for entry in inputs.entries.values()}
    for member in inputs.wanted.former:
        host = inputs.observed.reachable.get(member.name)
        if host is None or host.data.member_id in members:
            continue
        if member.name not in inputs.observed.membership.names:
            is_in_use = is_started(inputs.wanted, host) or host.data.has_member
            if is_in_use or is_left_behind(member, host, inputs):
                yield from clear(member.name, inputs)


def leads(name: str, inputs: PlanningInput) -> bool:
    """Tell whether this member is the leader, counting a handover that is already planned."""
    if inputs.handed_to:
        return name == inputs.handed_to
    entry = inputs.entries.get(name)
    leaders = {status.leader for status in inputs.observed.etcd.answers.values()}
    return entry is not None and entry.id in leaders


def successor(name: str, inputs: PlanningInput, joined: Sequence[str] = ()) -> str | None:
    """Choose the member that takes over from this leader, or return None if there is none.

    Members that stay come first: a working voter, then one that has `joined`, then one that the
    plan starts. Failing those, it is a leaving voter that waits for an unreachable new member.
    """
    observed = inputs.observed
    down = [other for other, state in observed.membership.states if state is MemberState.DOWN]
    started = [other for other in down if other in observed.reachable]
    unreachable = out_of_reach(inputs)
    excluded = {name, *(member.name for member in unreachable)}
    voting_now = [other for other in voting(observed) if other != name]
    for candidate in (*voting_now, *joined, *started):
        if candidate not in excluded and candidate in inputs.wanted.names:
            return candidate
    for candidate in voting_now:
        if waits_for(candidate, unreachable, inputs):
            return candidate
    return None


def leader_last(names: Iterable[str], inputs: PlanningInput) -> list[str]:
    """Sort these members by name, with the leader at the end."""
    return sorted(names, key=lambda name: (leads(name, inputs), name))


def hand_over(name: str, inputs: PlanningInput, joined: Sequence[str] = ()) -> Iterator[MoveLeader]:
    """Yield a step that moves the leadership away from this member, if it is the leader.

    Otherwise writes would wait for an election. There is no step without a successor, or if that
    one follows another leader. Nor is there one for a release without `move-leader`, which hands
    over by itself when it is stopped.
    """
    hands_over = leads(name, inputs) and can_hand_over(name, inputs)
    if hands_over and (to := successor(name, inputs, joined)):
        answers = inputs.observed.etcd.answers
        leaders = {answers[each].leader for each in (name, to) if each in answers} - {0}
        if len(leaders) < 2:  # otherwise it leads a cluster of its own
            yield MoveLeader(name, to)


def can_hand_over(name: str, inputs: PlanningInput) -> bool:
    """Tell whether this member's etcd release supports `move-leader`, or is unknown."""
    release = releases(inputs).get(name)
    return release is None or not Capability.MOVE_LEADER.is_missing_in(release)


def voting(observed: Observation) -> list[str]:
    """Name the voters that are up and answer."""
    return [name for name, state in observed.membership.states if state is MemberState.VOTING]
