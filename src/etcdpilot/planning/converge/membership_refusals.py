"""Refuses changes of members that are not clear or not possible."""

from collections.abc import Iterator

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Act, Advice, Command, Remedy, instruct, mention
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.facts import LOST_QUORUM
from etcdpilot.model.knowledge import Known
from etcdpilot.model.member_refs import retired
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.state.member_state import described, majority
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.steps.member_steps import RemoveMember, StartLearner
from etcdpilot.model.steps.steps import Step
from etcdpilot.planning.checks.data_checks import lost_data, once_others_run
from etcdpilot.planning.checks.ownership_checks import foreign_cluster_refusals
from etcdpilot.planning.checks.planned_ways import ways_for
from etcdpilot.planning.checks.proof import start_first
from etcdpilot.planning.converge.member_changes import out_of_reach, replaces_on_same_host
from etcdpilot.planning.converge.service_order import leaving_but_needed
from etcdpilot.platforms.platform_registry import platform_of

# a healthy member may be removed before its replacement has joined
REDUCED_REDUNDANCY = "reduced-redundancy"
ABSENT = "absent"  # members that are to join may be out of reach although nothing else is to do


def membership_refusals(inputs: PlanningInput, waived: frozenset[str]) -> Iterator[Refusal]:
    """Yield every reason why the members cannot be changed as the cluster file asks."""
    yield from duplicate_name_refusals(inputs)
    yield from removal_refusals(inputs)
    yield from foreign_cluster_refusals(inputs)
    yield from unknown_member_refusals(inputs)
    yield from moved_member_refusals(inputs)
    yield from occupied_host_refusals(inputs)
    yield from stopped_cluster_refusals(inputs)
    yield from only_voter_refusals(inputs)
    yield from loopback_refusals(inputs)
    if REDUCED_REDUNDANCY not in waived:
        yield from same_host_refusals(inputs)


def client_urls(inputs: PlanningInput) -> set[str]:
    """Return the client URLs in etcd's member list. There are none if no member answers."""
    return {url for entry in inputs.entries.values() for url in entry.client_urls}


def urls_of_rejoining(inputs: PlanningInput) -> set[str]:
    """Return the client URLs of the members that come back at the address that they had.

    The member list has none of a member between its removal and its start. But the markers of the
    other hosts still name one.
    """
    noted: set[str] = set()
    for name, host in inputs.observed.reachable.items():
        if name in inputs.observed.membership.voters and isinstance(host.marker, Known):
            noted.update(host.marker.value.peer_endpoints)
    urls: set[str] = set()
    for member in inputs.wanted.members:
        entry = inputs.entries.get(member.name)
        if not (entry and entry.client_urls) and noted.intersection(member.advertise_client_urls):
            urls.update(member.advertise_client_urls)
    return urls


def changes_client_urls(inputs: PlanningInput, steps: tuple[Step, ...]) -> bool:
    """Tell whether clients need other URLs after these steps.

    Behind a load balancer, only a change of the scheme counts. It is false without steps, or if no
    member answers.
    """
    if not (steps and client_urls(inputs)):
        return False
    known = client_urls(inputs) | urls_of_rejoining(inputs)
    wanted = {url for member in inputs.wanted.members for url in member.advertise_client_urls}
    if inputs.wanted.abilities.balances_clients:  # their address stays, so only the scheme counts
        known = {url.partition(":")[0] for url in known}
        wanted = {url.partition(":")[0] for url in wanted}
    return known != wanted


def client_warnings(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Advice]:
    """Warn if the client URLs change, or if a learner starts at a URL that clients already use."""
    if changes_client_urls(inputs, steps):
        others = " that are not listed under `consumers`" if inputs.wanted.consumers else ""
        yield f"The client URLs change. Clients{others} need the new ones: " + Command("env")
    if inputs.wanted.abilities.balances_clients:  # no client reaches a learner
        return
    known = client_urls(inputs) | urls_of_rejoining(inputs)
    for step in steps:
        if not isinstance(step, StartLearner):
            continue
        learner = inputs.wanted.member(step.member)
        if known.intersection(learner.advertise_client_urls):
            yield (
                f"Clients already use the address of {step.member}. While it copies the data, it rejects their requests "
                "(rpc not supported for learner). They must then use another member."
            )


def removal_warnings(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[str]:
    """Warn of each removed member whose host is unreachable, so that its service stays enabled."""
    for step in steps:
        if isinstance(step, RemoveMember) and step.member in inputs.observed.unreachable:
            yield (
                f"etcdpilot cannot stop the etcd of {step.member}, because its host cannot be reached. When the "
                f"host is back, {mention('doctor')} says how to free it."
            )


def removal_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse to remove members from a stopped cluster that cannot regain its quorum.

    Otherwise the members start first, even those that leave.
    """
    gone = sorted(inputs.observed.membership.names - inputs.wanted.names)
    lost = lost_data(inputs)
    stopped = inputs.recorded.formed and not isinstance(inputs.observed.etcd.members, Known)
    if gone and stopped and not once_others_run(lost, inputs.observed).holds:
        yield Refusal(
            f"{', '.join(gone)} cannot be removed, because the cluster has no quorum.",
            "A quorum of the members must agree to the removal, but too few of them can be started.",
            Remedy(
                "Start the hosts that cannot be reached, then the members:",
                Command("up"),
                "If the cluster does not start, and the other members are gone for good:",
                LOST_QUORUM.command,
            ),
            "I2",
            ailment=LOST_QUORUM,
        )


def unreachable_joiner_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Yield a refusal for each member that cannot join because its host is unreachable."""
    for member in out_of_reach(inputs):
        yield Refusal(
            f"{member.name} cannot join the cluster, because its {inputs.wanted.abilities.machine} cannot be reached.",
            inputs.observed.unreachable[member.name],
            Remedy(f"{platform_of(inputs.wanted).wording.reach_machine}, if you can.", USE_REPAIR),
            "I18",
        )


def duplicate_name_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse a cluster file that gives a member the name of another one in the cluster."""
    if not isinstance(inputs.observed.etcd.members, Known):
        return
    ids_by_name: dict[str, list[str]] = {}
    for entry in inputs.observed.etcd.members.value:
        ids_by_name.setdefault(inputs.wanted.roster.name_of(entry), []).append(as_hex(entry.id))
    for name, ids in sorted(ids_by_name.items()):
        if len(ids) == 1:
            continue
        yield Refusal(
            f"Two members would be called {name}.",
            f"The members {' and '.join(ids)} are in the cluster. One has this name, and the cluster file "
            "gives the name to the other.",
            "Restore the old names in the cluster file. If you want to give a member the name of another one, remove "
            "the other one from the cluster first, and rename the member afterwards.",
            "I1",
        )


def is_added_by_others(name: str, inputs: PlanningInput) -> bool:
    """Tell whether a listed member is neither in the cluster file nor in the state."""
    ours = {*inputs.wanted.names, *(machine.name for machine in inputs.wanted.former)}
    ours |= {retired(name) for name in inputs.wanted.names}
    ids = set(dict(inputs.recorded.member_ids).values())
    entry = inputs.entries.get(name)
    return entry is not None and name not in ours and as_hex(entry.id) not in ids


def unknown_member_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse to go on while the cluster has a member that etcdpilot did not add.

    Such a member is never removed without asking.
    """
    for name, entry in inputs.entries.items():
        if is_added_by_others(name, inputs):
            remove = Remedy(
                Command("ctl -- member remove {}", as_hex(entry.id)).doing(Act.REMOVE, on=[name]),
                "" if inputs.observed.membership.quorum.is_complete else start_first(inputs.wanted),
            )
            ailment = None
            if not entry.client_urls and len(inputs.entries) == 2 and not entry.is_learner:
                ailment = LOST_QUORUM
                remove = Remedy(ailment.command)  # it has never started, and is needed
            advice = (
                "If your cluster file is outdated, add it there with this peer URL. To remove it:"
            )
            if entry.is_learner:
                advice = "It is a learner. Ask whoever added it. To remove it:"
            yield Refusal(
                f"{name} is a member of the cluster, but etcdpilot did not add it.",
                f"Its ID is {as_hex(entry.id)}, its peer URL {', '.join(entry.peer_urls)}; it is neither in the "
                "cluster file nor in the state directory.",
                Remedy(advice, remove),
                "I24",
                ailment=ailment,
            )


def moved_member_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse if a member runs on another host than the cluster file says.

    The sign is that it works, while the named host has neither its process nor a data directory.
    """
    for member in inputs.wanted.members:
        host = inputs.observed.reachable.get(member.name)
        state = inputs.observed.membership.state_of(member.name)
        if host is None or state not in (MemberState.VOTING, MemberState.LEARNING):
            continue
        if not host.runs and not host.data.has_member and not host.data.exists:
            place = platform_of(inputs.wanted).data_place(member)
            old_host = MemberUrl.parse(inputs.entries[member.name].peer_urls[0]).host
            yield Refusal(
                f"{member.name} runs on another host than {member.host}, which the cluster file names.",
                f"{member.host} has no data of it. To move a member to another host, either copy its data there, "
                "or replace the member with a new one.",
                Remedy(
                    "To replace it, restore its old host in the cluster file, then run:",
                    ways_for(inputs).to(Command("member replace {} {}", member.name, member.host)),
                    instruct(
                        f"To move it, stop it, copy {place} to the new host, and run this again.",
                        Act.STOP,
                    ),
                    edits=[SpecEdit("host", old_host, member.name, is_guess=True)],
                ),
                "I7",
                members=(member.name,),
                facts={"on_another_host": [member.name]},
                discards=member.name,
            )


def occupied_host_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse a new member on a host where another member of the cluster still is."""
    observed = inputs.observed.membership
    for member in inputs.wanted.members:
        if not observed.is_absent(member.name):
            continue
        for old in sorted(members_on_same_host(member, inputs) - {retired(member.name)}):
            yield Refusal(
                f"{member.name} cannot join on {member.host} while {old} is a member there.",
                "Both would use the same service or the same data directory.",
                Remedy(
                    f"Choose another host for {member.name}, or leave it out of the cluster file until {old} is "
                    f"removed. To remove {old}:",
                    Command("apply --allow-removal {}", old),
                    f"If {member.name} is only a new name for {old}, keep its peer URL as it was.",
                    edits=[SpecEdit("", None, member.name, is_guess=True)],
                ),
                "I2",
                facts={"not_joined": [member.name]},
            )


def members_on_same_host(member: MemberSpec, inputs: PlanningInput) -> frozenset[str]:
    """Name the members that occupy the host of `member`, by an earlier file or by its data."""
    former, host = inputs.wanted.former, inputs.observed.reachable.get(member.name)
    places = {old.name for old in former if platform_of(inputs.wanted).is_same_place(old, member)}
    data = host.data.member_id if host is not None else ""
    owners = {name for name, entry in inputs.entries.items() if as_hex(entry.id) == data}
    owners = {name for name in owners if not lives_elsewhere(name, member, inputs)}
    return frozenset(places & inputs.observed.membership.names | owners)


def lives_elsewhere(owner: str, member: MemberSpec, inputs: PlanningInput) -> bool:
    """Tell whether the data of `owner` was only copied or moved to the place of `member`.

    Otherwise their two addresses may lead to one machine, where `owner` needs that data. So it is
    false if the host of `owner` is unreachable.
    """
    wanted, hosts = inputs.wanted, inputs.observed.reachable
    here, there = hosts[member.name], hosts.get(inputs.observed.host_name(owner))
    if there is None:
        return False
    home = wanted.machine(inputs.observed.host_name(owner))
    if platform_of(wanted).is_same_place(home, member):
        return False
    if isinstance(here.marker, Known):
        return here.marker.value.member == member.name
    return (here.data.member_id, here.runs) != (there.data.member_id, there.runs)


def stopped_cluster_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse to replace a member that a stopped cluster needs to regain its quorum."""
    lost = lost_data(inputs)
    needed = leaving_but_needed(inputs, lost, ())
    for member in inputs.wanted.members:
        if retired(member.name) in inputs.observed.membership.names and member.name in needed:
            yield Refusal(
                f"{member.name} cannot be replaced now: the cluster is down, and cannot start without it.",
                "A quorum of the members must agree to every change of members, and this member still has its data.",
                Remedy("Start the cluster first:", Command("up")),
                "I2",
                members=(member.name,),
            )


def only_voter_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse to replace the only voter on its own host, which would lose all data."""
    for member in inputs.wanted.members:
        only = inputs.observed.membership.voters == {retired(member.name)}
        if only and replaces_on_same_host(member, inputs):
            needs_host = inputs.wanted.abilities.needs_host
            yield Refusal(
                f"{member.name} is the only voter, so it cannot be replaced {in_place(inputs)}.",
                "It would have to leave before the new one can start there, and all data would be lost.",
                Remedy(
                    "Add another member first:",
                    ways_for(inputs).to(
                        Command("member add NAME").plus("HOST" if needs_host else "")
                    ),
                ),
                "I2",
            )


def loopback_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse a member with only loopback peer URLs in a cluster that spans several hosts.

    A cluster with one member may have begun on the loopback address, as in a quick start.
    """
    members = inputs.wanted.members
    if (
        not inputs.wanted.abilities.has_separate_machines
        or len({each.host for each in members}) == 1
    ):
        return
    for member in members:
        if all(MemberUrl.parse(url).is_loopback for url in member.advertise_peer_urls):
            yield Refusal(
                f"Members on other hosts cannot reach {member.name} at {member.advertise_peer_urls[0]}.",
                "This address is valid only on its own host.",
                Remedy(
                    "Give it another address first:",
                    Command("member update {} {}", member.name, member.host),
                ),
                "REF-017",
            )


def same_host_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse to replace a running member on its own host, which lowers the fault tolerance.

    It would have to leave before the new one joins. `--allow-reduced-redundancy` waives this. The
    only voter is left to `only_voter_refusals`.
    """
    observed = inputs.observed.membership
    if len(observed.voters) == 1:
        return
    for member in inputs.wanted.members:
        old_one_votes = observed.is_voting(retired(member.name))
        if not (old_one_votes and replaces_on_same_host(member, inputs)):
            continue
        if observed.unusable:
            yield degraded_cluster_refusal(member, inputs)
        else:
            yield reduced_redundancy_refusal(member, inputs)


def degraded_cluster_refusal(member: MemberSpec, inputs: PlanningInput) -> Refusal:
    """Build the refusal to replace a running member in place while other members are down."""
    observed = inputs.observed.membership
    remedy = Remedy("First see what the other members need:", Command("doctor"))
    if inputs.wanted.abilities.retires_in_file:
        remedy = Remedy(
            f"Keep {member.name} for now: remove `retire` from its entry in the cluster file, then run:",
            Command("apply"),
            edits=[SpecEdit("retire", None, member.name)],
        )
    return Refusal(
        f"{member.name} is running, and cannot be replaced {in_place(inputs)} while {described(observed.unusable)}.",
        f"{observed.directly_reached.quorum.counted}, and one less would answer meanwhile.",
        remedy,
        "I3",
    )


def reduced_redundancy_refusal(member: MemberSpec, inputs: PlanningInput) -> Refusal:
    """Build the refusal that asks for `--allow-reduced-redundancy` to replace a member in place."""
    other_voters = len(inputs.observed.membership.voters) - 1
    tolerated = max(0, other_voters - majority(other_voters))
    opening: Advice = "Accept"
    if inputs.wanted.abilities.needs_host:
        opening = Remedy(
            "Replace it on another host:",
            ways_for(inputs).to(Command("member replace {} HOST", member.name)),
            "Or accept",
        )
    to_keep = ""
    if inputs.wanted.abilities.retires_in_file:
        to_keep = "To keep the member, change nothing. If its entry in the cluster file contains `retire`, remove that."
    return Refusal(
        f"{member.name} is running. Replacing it {in_place(inputs)} lowers the fault tolerance for a while.",
        f"It must leave before the new one can start there. The other {other_voters} voters tolerate "
        f"{tolerated} failures meanwhile.",
        Remedy(
            opening + " the lower fault tolerance:",
            ways_for(inputs).to(
                Command("member replace {} --allow-reduced-redundancy", member.name, again=True)
            ),
            to_keep,
        ),
        "I3",
    )


def in_place(inputs: PlanningInput) -> str:
    """Return this platform's words for "on the same host", for a message."""
    return platform_of(inputs.wanted).wording.same_place
