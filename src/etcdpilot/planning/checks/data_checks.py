"""Checks data directories. Data is never deleted, and a member only starts with its own."""

from collections.abc import Collection, Iterator, Sequence
from copy import replace

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.facts import LOST_QUORUM
from etcdpilot.model.knowledge import Absent, Known
from etcdpilot.model.member_refs import plain_name, retired
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.state.membership import MemberState, Quorum
from etcdpilot.model.state.observation import BEFORE_RESTORE, HostObservation, Observation
from etcdpilot.model.steps.steps import MoveDataAside, RestartMember, Step, WriteFiles
from etcdpilot.planning.checks.planned_ways import upgrade_first, ways_for
from etcdpilot.planning.checks.running_releases import last_run_of
from etcdpilot.platforms.platform_registry import platform_of


def data_refusals(
    inputs: PlanningInput, *, formed: bool, only_starting: bool = False
) -> Iterator[Refusal]:
    """Refuse a plan if a member's data is foreign, lost, or cannot be moved as the file asks.

    If the other members are a majority, they can start without one that has lost its data. With
    `only_starting`, nothing else will be done, so the others always start: the recorded members may
    be out of date, and a smaller cluster needs fewer of them.
    """
    wanted, observed = inputs.wanted, inputs.observed
    lost = lost_data(inputs) if formed and not only_starting else {}
    # Several members without data are replaced one after the other.
    replacing = any(retired(member.name) in observed.membership.names for member in wanted.members)
    # Without learners they cannot be replaced, and are removed one after the other.
    removing = upgrade_first(inputs) is not None and bool(observed.membership.voters - wanted.names)
    has_quorum = observed.membership.quorum.holds
    can_wait = (replacing or removing) if has_quorum else once_others_run(lost, observed).holds
    elsewhere = data_elsewhere(wanted, observed) if formed else {}
    if formed:
        yield from occupied_directory_refusals(wanted, observed)
    yield from data_move_refusals(inputs, elsewhere)
    begun = tuple(each.name for each in wanted.members if has_stale_first_start(inputs, each.name))
    if begun:
        yield stale_first_start_refusal(begun, wanted)
    for member, host in observed.with_hosts(wanted.members):
        if host.data.foreign:
            yield foreign(wanted, member)
        elif not formed and host.data.has_member and not ours(wanted, host):
            yield of_somebody(wanted, member, host)
        elif member.name in lost and member.name not in elsewhere and not can_wait:
            refusal = lost_refusal(inputs, member, lost[member.name])
            if any(old.name == member.name and old.host != member.host for old in wanted.before):
                what = f"{member.host} is a new host for {member.name}, and has no data yet."
                refusal = replace(refusal, what=what)
            yield refusal


def set_aside(wanted: ClusterSpec, name: str, because: str) -> MoveDataAside:
    """Return the step that renames this member's data directory."""
    platform = platform_of(wanted)
    place = platform.data_place(wanted.machine(name))
    return MoveDataAside(name, place, because, platform.wording)


def ours(wanted: ClusterSpec, host: HostObservation) -> bool:
    """Tell whether the host's marker file names this cluster."""
    return isinstance(host.marker, Known) and host.marker.value.cluster == wanted.name


def has_stale_first_start(inputs: PlanningInput, name: str) -> bool:
    """Tell whether a member's data is from an unfinished first start with other URLs or token.

    etcd computes all IDs from the peer URLs and the token.
    """
    host = inputs.observed.reachable.get(name)
    return (
        not inputs.has_formed
        and host is not None
        and ours(inputs.wanted, host)
        and host.data.has_member
        and not host.data.blank
        and host.data.cluster_id not in ("", inputs.recorded.cluster_id)
    )


def stale_first_start_refusal(names: tuple[str, ...], wanted: ClusterSpec) -> Refusal:
    """Build the refusal for members whose data is from a first start with other settings."""
    has = "has" if len(names) == 1 else "have"
    return Refusal(
        f"{listed(names)} {has} data from an earlier first start, which had other peer URLs or another token.",
        "etcd computes the IDs of the cluster and its members from them, so this data does not fit the cluster file.",
        Remedy(
            "Write the old ones in the cluster file again. Or begin again without this data:",
            Command("destroy"),
            Command("up") if wanted.abilities.is_created_by_up else Command("apply"),
        ),
        "I7",
        members=names,
    )


def foreign(wanted: ClusterSpec, member: MemberSpec) -> Refusal:
    """Build the refusal for a data directory that has files which are not etcd's."""
    return Refusal(
        f"{platform_of(wanted).data_place(member)} of {member.name} contains files that do not belong to etcd.",
        "A data directory must only contain the data of one member.",
        f"Set another directory in paths.data of {member.name}. Or, if the files are not needed, "
        + platform_of(wanted).way_to_set_aside(member),
        "I7",
        members=(member.name,),
    )


def of_somebody(wanted: ClusterSpec, member: MemberSpec, host: HostObservation) -> Refusal:
    """Build the refusal for a data directory that has the data of another cluster."""
    place = platform_of(wanted).observed_data_place(member, host)
    whose = f"Its cluster ID is {host.data.cluster_id}. " if host.data.cluster_id else ""
    return Refusal(
        f"The data directory of {member.name} contains the data of another cluster: {place}.",
        f"{whose}A member that starts with it would serve the keys of that cluster.",
        Remedy(
            "If it belongs to this cluster, but its state directory was lost, import your copy of the state "
            "directory:",
            Command("state import FILE"),
            "If the data is not needed, " + platform_of(wanted).way_to_set_aside(member),
        ),
        "I7",
        members=(member.name,),
    )


def lost_data(inputs: PlanningInput) -> dict[str, str]:
    """Return the members that are down without usable data, each with what is wrong with it.

    The data is missing, too old, from before a restore, or that of another member. Members on
    unreachable hosts are left out, and so are those whose data only has to move.
    """
    wanted, observed = inputs.wanted, inputs.observed
    problems = {}
    elsewhere = data_elsewhere(wanted, observed)
    for member in wanted.machines:
        host = observed.reachable.get(member.name)
        is_down = observed.membership.is_down(member.name)
        if host is None or not is_down or member.name in elsewhere:
            continue
        if host.data.cluster_id in inputs.recorded.former_ids:
            problems[member.name] = BEFORE_RESTORE
        elif owner := other_owner(inputs, member.name):
            problems[member.name] = f"that of {owner}"
        elif host.runs:
            continue
        elif not host.data.has_member:
            problems[member.name] = "missing"
        elif host.data.last_index < expected_index(inputs, member.name):
            problems[member.name] = "older than when it was last observed"
    return problems


def missing_or_old_data(inputs: PlanningInput) -> dict[str, str]:
    """Return the members whose data is missing or too old, each with what is wrong with it.

    Those with another member's data are left out, because a diagnosis has its own finding for that.
    """
    return {
        name: problem
        for name, problem in lost_data(inputs).items()
        if not other_owner(inputs, name)
    }


def other_owner(inputs: PlanningInput, name: str) -> str:
    """Name the other member whose data lies on this member's host, or return an empty text.

    A start with that data would give its ID two votes.
    """
    ids, data = dict(inputs.recorded.member_ids), inputs.observed.reachable[name].data
    if name not in ids or data.cluster_id != inputs.recorded.cluster_id:
        return ""
    owners = (plain_name(each) for each in ids if ids[each] == data.member_id != ids[name])
    return next((each for each in owners if each != plain_name(name)), "")


def crashing_members(inputs: PlanningInput) -> set[str]:
    """Name the cluster file's voters that are down: crash-looping, or with no node to run on."""
    observed = inputs.observed
    trying = {
        name
        for name, host in observed.reachable.items()
        if host.is_between_crashes or host.is_stranded
    }
    return trying & inputs.wanted.names & observed.membership.unusable.keys()


def expected_index(inputs: PlanningInput, name: str) -> int:
    """Return the raft index that this member's log is recorded to have reached, or 0.

    A record of an earlier member with the same name does not count.
    """
    host, run = inputs.observed.reachable[name], last_run_of(inputs, name)
    noted = host.marker.value.last_index if isinstance(host.marker, Known) else 0
    own = dict(inputs.recorded.member_ids).get(name, "")
    return max(noted, run.last_index if run is not None and own and run.member_id == own else 0)


def once_others_run(lost: Collection[str], observed: Observation) -> Quorum:
    """Predict the quorum once all voters have started that are reachable, and not `lost`."""
    voters = observed.membership.voters
    running = [
        name
        for name in voters
        if observed.membership.is_voting(name) or (can_start(name, observed) and name not in lost)
    ]
    return Quorum(len(voters), len(running))


def can_start(name: str, observed: Observation) -> bool:
    """Tell whether this member's host is reachable, so that it can be started.

    If it shares that host with its replacement, the host must also have data.
    """
    host = observed.reachable.get(observed.host_name(name))
    return host is not None and (name in observed.reachable or host.data.has_member)


def lost_refusal(inputs: PlanningInput, member: MemberSpec, what: str) -> Refusal:
    """Build the refusal to start a member that has lost its data, with how to replace it."""
    wanted, observed = inputs.wanted, inputs.observed
    remedy = Remedy(
        "Replace the member. It copies the data from the others:",
        ways_for(inputs).to(Command("member replace {}", member.name)),
    )
    recover = LOST_QUORUM.steps("Too few members have their data. Recover")
    has_quorum = observed.membership.quorum.holds
    return Refusal(
        f"The data of {member.name} in {platform_of(wanted).data_place(member)} is {what}.",
        "If it started without its data, it could help elect a leader that lacks acknowledged writes, and they would be lost.",
        remedy if has_quorum else recover,
        "I7",
        members=(member.name,),
        ailment=None if has_quorum else LOST_QUORUM,
        discards=member.name if has_quorum else "",
    )


def place_warnings(inputs: PlanningInput) -> Iterator[Advice]:
    """Yield the platform's warnings about where each member keeps its data."""
    for member, host in inputs.observed.with_hosts(inputs.wanted.members):
        yield from platform_of(inputs.wanted).place_warnings(member, host)


def lost_warnings(inputs: PlanningInput, advice: Advice = USE_REPAIR) -> Iterator[Advice]:
    """Warn of members that have lost their data, and so stay stopped while the others start.

    There is no warning if the cluster has a quorum.
    """
    for name, what in lost_data(inputs).items():
        if name in inputs.wanted.names and not inputs.has_quorum:
            warning = f"The data of {name} is {what}, so it is not started."
            yield f"{warning} " + advice if advice else warning


# Data that is in another directory than the cluster file says is moved before the member starts.
#
# Otherwise the member would start without its data (I7).


def moved_data(wanted: ClusterSpec, observed: Observation) -> dict[str, str]:
    """Return the members whose data is not where the cluster file says, with its present place.

    Only voters and working learners on reachable hosts count. Such a learner is promoted before it
    restarts, while a stopped one rejoins.
    """
    platform, hosts = platform_of(wanted), observed.reachable
    places = {}
    for member in wanted.members:
        is_learning = observed.membership.state_of(member.name) is MemberState.LEARNING
        if member.name in hosts and (is_learning or member.name in observed.membership.voters):
            place = platform.present_data_place(member, hosts[member.name])
            if place not in ("", platform.data_place(member)):
                places[member.name] = place
    return places


def data_elsewhere(wanted: ClusterSpec, observed: Observation) -> dict[str, str]:
    """Return the members whose data must move to a new, free directory, with its present place."""
    moved = moved_data(wanted, observed).items()
    return {name: place for name, place in moved if not observed.reachable[name].data.has_member}


def empty_restart_refusals(inputs: PlanningInput, steps: Sequence[Step]) -> Iterator[Refusal]:
    """Refuse to restart a member with new files that name a directory without its data.

    Nothing moves the data if its place is unknown, as with a unit that has no --data-dir. This
    judges the steps and not the member list, which earlier steps may change.
    """
    if not inputs.wanted.abilities.has_shell:
        return
    hosts = inputs.observed.reachable
    running = {name for name, host in hosts.items() if host.runs and not host.runs_on_deleted_data}
    empty = {name for name in running & inputs.wanted.names if not hosts[name].data.has_member}
    empty -= data_elsewhere(inputs.wanted, inputs.observed).keys()
    configured: set[str] = set()
    for step in steps:
        if isinstance(step, WriteFiles):
            configured.update(step.hosts)
        elif isinstance(step, RestartMember) and step.member in empty & configured:
            place = platform_of(inputs.wanted).data_place(inputs.wanted.member(step.member))
            yield Refusal(
                f"{step.member} would restart without its data.",
                f"{place} does not contain it, and its options do not say where it is.",
                f"Set paths.data of {step.member} to the directory that it uses now.",
                "I7",
                members=(step.member,),
            )
            return


def of_other_clusters(inputs: PlanningInput) -> set[str]:
    """Name the members whose hosts' markers have another cluster ID, as from before a restore."""
    markers = ((name, host.marker) for name, host in inputs.observed.reachable.items())
    ids = {name: each.value.cluster_id for name, each in markers if isinstance(each, Known)}
    return {
        name
        for name, cluster_id in ids.items()
        if cluster_id and cluster_id != inputs.recorded.cluster_id
    }


def data_move_refusals(inputs: PlanningInput, elsewhere: dict[str, str]) -> Iterator[Refusal]:
    """Refuse to move data that is another cluster's, or whose member still has its original unit.

    Only our unit guards against a start in the old directory. That directory is not read, so only
    a member that runs is known to have data there.
    """
    for name, place in elsewhere.items():
        host = inputs.observed.reachable[name]
        advice = f"Set paths.data back to {place}, and change it again after this:"
        if name in of_other_clusters(inputs):
            what = f"The data on the host of {name} cannot be moved: it is of another cluster."
            why, command = "It may be from before a restore.", Command("apply")
        elif inputs.wanted.adopted and isinstance(host.marker, Absent):
            what = f"The data of {name} cannot be moved before etcdpilot has installed its own files there."
            why = f"Its present service would start without data in {place} if the move were interrupted."
            command = Command("restart")
            if not host.runs:
                advice = (
                    f"Set paths.data back to {place} until it runs again. Then see what it needs:"
                )
                command = Command("doctor")
        else:
            continue
        edits = [SpecEdit("hosts.paths.data", place, is_guess=True)]
        remedy = Remedy(advice, command, edits=edits)
        yield Refusal(
            what, why, remedy, "I7", members=(name,), facts={"present": {"paths.data": place}}
        )


def occupied_directory_refusals(wanted: ClusterSpec, observed: Observation) -> Iterator[Refusal]:
    """Refuse to move a member's data to a directory that already has other data."""
    for name, place in moved_data(wanted, observed).items():
        member, host = wanted.member(name), observed.reachable[name]
        wanted_place = platform_of(wanted).data_place(member)
        if host.runs and host.data.has_member:
            yield Refusal(
                f"{wanted_place} of {member.name} already contains the data of a member.",
                f"{member.name} has its data in {place} now. It would be moved to {wanted_place}, because the "
                "cluster file names this directory.",
                f"Set another directory in paths.data. Or, if you do not need the data in {wanted_place}, "
                + platform_of(wanted).way_to_set_aside(member),
                "I7",
                members=(member.name,),
            )
