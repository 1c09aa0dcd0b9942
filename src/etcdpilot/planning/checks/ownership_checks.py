"""Checks that the hosts can be reached, and that they do not belong to another cluster."""

from collections.abc import Collection, Iterator, Sequence

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Act, Advice, Command, Remedy, instruct
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.observation import HostObservation, Observation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import Step
from etcdpilot.planning.checks.adopted_checks import is_untouched
from etcdpilot.planning.checks.data_checks import has_stale_first_start
from etcdpilot.platforms.cluster_marks import is_a_strangers
from etcdpilot.platforms.platform_registry import platform_of


def unreachable_refusals(needed: frozenset[str], observed: Observation) -> Iterator[Refusal]:
    """Refuse for the `needed` hosts that cannot be checked, once for each cause.

    A first start needs all hosts, a change only those of its steps."""
    for hosts in unreachable_by_cause(observed, needed):
        names = tuple(hosts)
        lines: list[Remedy] = []
        for host in hosts.values():
            remedy = host.remedy or "Start the host, or correct its address in the cluster file."
            lines += map(Remedy, Remedy(remedy).lines())
        yield Refusal(
            f"The {'hosts' if names[1:] else 'host'} of {listed(names)} cannot be checked.",
            shared_reason(hosts),
            Remedy(*dict.fromkeys(lines), "Then repeat your command. Nothing was changed."),
            "I18",
        )


def unreachable_by_cause(observed: Observation, names: Collection[str]) -> list[dict[str, Unknown]]:
    """Group those of these hosts that cannot be checked by their cause, in the members' order."""
    groups: dict[str, dict[str, Unknown]] = {}
    for name, host in observed.hosts:
        if name in names and isinstance(host, Unknown):
            groups.setdefault(host.cause or name, {})[name] = host
    return list(groups.values())


def shared_reason(hosts: dict[str, Unknown]) -> str:
    """Give the reason of the first host, and name the others, which have the same cause."""
    first, *others = hosts
    same = f" The same holds for {listed(tuple(others))}." if others else ""
    return hosts[first].why + same


def unreachable_host_refusals(inputs: PlanningInput, steps: Sequence[Step]) -> Iterator[Refusal]:
    """Refuse a plan whose steps need a host that is unreachable."""
    needed: set[str] = set()
    for step in steps:
        if Trait.ONLY_REQUESTS not in step.traits:
            needed.update(step.hosts)
    return unreachable_refusals(frozenset(needed), inputs.observed)


def unseen_warnings(inputs: PlanningInput) -> Iterator[str]:
    """Warn of the unreachable hosts. If a step needs one, the plan is refused instead."""
    for hosts in unreachable_by_cause(inputs.observed, inputs.wanted.names):
        machines = inputs.wanted.abilities.machine + ("s" if len(hosts) > 1 else "")
        yield (
            f"The {machines} of {listed(tuple(hosts))} cannot be checked, so the plan may be "
            f"incomplete: {shared_reason(hosts)}"
        )
    for name in inputs.observed.unreachable:
        if name not in inputs.wanted.names:
            member, host = plain_name(name), inputs.wanted.machine(name).host
            yield (
                f"The old host of {member} ({host}) cannot be reached. "
                "That is expected if the machine is gone."
            )


def ownership_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse hosts that have another etcd, cluster or program which this cluster would disturb."""
    wanted = inputs.wanted
    platform, busy = platform_of(wanted), frozenset[str]()
    if occupation := platform.occupation(inputs):
        refusal, busy = occupation
        yield refusal
    names = (name for name in wanted.names if name not in busy)
    if strangers := tuple(sorted(name for name in names if is_of_another_state(name, inputs))):
        yield of_another_state(inputs, strangers)
    for member, host in inputs.observed.with_hosts(wanted.members):
        if member.name in busy:
            continue
        if is_member_of_others(inputs, member, host):
            yield foreign_member_refusal(inputs, member)
        else:
            yield from of_another_cluster(wanted, member, host)
            yield from platform.start_refusals(inputs, member, host)


def is_member_of_others(inputs: PlanningInput, member: MemberSpec, host: HostObservation) -> bool:
    """Tell whether a member works on a host that etcdpilot has neither set up nor adopted.

    Only a working learner counts, or a working voter that no host's marker lists. It is false on
    platforms without a shell on the hosts.
    """
    entry = inputs.entries.get(member.name)
    is_at_its_address = entry is not None and entry.is_at(member.advertise_peer_urls)
    state = inputs.observed.membership.state_of(member.name)
    is_new_voter = state is MemberState.VOTING and is_unknown_to_markers(inputs, member.name)
    return (
        inputs.wanted.abilities.has_shell
        and (state is MemberState.LEARNING or is_new_voter)
        and entry is not None
        and (host.runs or is_at_its_address)
        and isinstance(host.marker, Absent)
        and not is_untouched(inputs.wanted, host)
    )


def is_unknown_to_markers(inputs: PlanningInput, name: str) -> bool:
    """Tell whether no host's marker file lists this voter, so that somebody else added it.

    One of our voters that has lost its own marker is still listed on the other hosts. It is false
    if no marker lists any member, or if etcd does not list this one.
    """
    voters: dict[str, str] = {}
    for host in inputs.observed.reachable.values():
        if isinstance(host.marker, Known):
            voters.update(host.marker.value.member_ids)
    entry = inputs.entries.get(name)
    if not voters or entry is None:
        return False
    return name not in voters and as_hex(entry.id) not in voters.values()


def foreign_member_refusal(inputs: PlanningInput, member: MemberSpec) -> Refusal:
    """Build the refusal for a running member that etcdpilot has neither set up nor adopted."""
    role = "learner" if inputs.entries[member.name].is_learner else "voter"
    return Refusal(
        f"{member.name} is a {role} that etcdpilot did not set up.",
        "It would have to restart with other files while the quorum depends on it.",
        Remedy(
            "To leave it as it is, take it out of the cluster file.",
            "To manage it with etcdpilot, remove it first. The other members keep the data:",
            Command("ctl -- member remove {}", as_hex(inputs.entries[member.name].id)).doing(
                Act.REMOVE, on=[member.name]
            ),
            instruct(
                f"Stop and disable its service on {member.host}. Then let it rejoin:",
                Act.STOP,
                on=[member.name],
            ),
            Command("apply"),
        ),
        "I24",
        members=(member.name,),
    )


def unreadable_marker(wanted: ClusterSpec, member: MemberSpec, why: str) -> Refusal:
    """Build the refusal for a host whose marker file, which names its cluster, is unreadable."""
    return Refusal(
        f"{platform_of(wanted).marker_place(member)} on {member.host} cannot be read.",
        why,
        "Check this file. It contains the name of the cluster that the host belongs to.",
        "I24",
        members=(member.name,),
    )


def runs_for_another(
    wanted: ClusterSpec, member: MemberSpec, host: HostObservation, recorded: RecordedState
) -> bool:
    """Tell whether this member's service on the host belongs to another cluster."""
    if isinstance(host.marker, Known):
        return host.marker.value.cluster != wanted.name
    return platform_of(wanted).has_foreign_service(member, host, recorded)


def of_another_cluster(
    wanted: ClusterSpec, member: MemberSpec, host: HostObservation
) -> Iterator[Refusal]:
    """Refuse a host whose marker file names another cluster, or cannot be read."""
    match host.marker:
        case Unknown(why):
            yield unreadable_marker(wanted, member, why)
        case Known(marker) if marker.cluster != wanted.name:
            yield Refusal(
                f"The host of {member.name} belongs to the cluster {marker.cluster}.",
                f"This is recorded in {platform_of(wanted).marker_place(member)} on {member.host}. Nothing was changed.",
                Remedy(
                    f"To keep {marker.cluster}, use other hosts for {wanted.name}, or set another service.unit, "
                    f"paths and ports in the cluster file of {wanted.name}.\nIf {marker.cluster} is not needed any "
                    "more, free its hosts with its cluster file:",
                    Command("destroy -f FILE"),
                    f"If {marker.cluster} has no member on this host any more, free only this host:",
                    Command("destroy {} --only-host {}", marker.cluster, member.host),
                ),
                "I24",
                members=(member.name,),
            )


def is_of_another_state(name: str, inputs: PlanningInput) -> bool:
    """Tell whether a host has a cluster of our name that another state directory has created."""
    host = inputs.observed.reachable.get(name)
    # The token of an adopted cluster is in its file, so it does not show whose markers these are.
    is_unknown_here = inputs.wanted.adopted is not None and not inputs.recorded.formed
    return (
        host is not None
        and isinstance(host.marker, Known)
        and host.marker.value.cluster == inputs.wanted.name
        and (is_a_strangers(host.marker.value, inputs.recorded) or is_unknown_here)
    )


def of_another_state(inputs: PlanningInput, names: tuple[str, ...]) -> Refusal:
    """Build the refusal for hosts whose cluster was created with another state directory."""
    from etcdpilot.planning.checks.outdated import THIS_COPY

    wanted = inputs.wanted
    if platform_of(wanted).state_place():
        return lost_state_refusal(wanted, names)
    hosts = "The host of" if len(names) == 1 else "The hosts of"
    from_backup = Remedy(
        "Or take it from the newest backup, with the recovery key:",
        Command("state take-over --decrypt-with FILE"),
    )
    why = "The CA keys of that cluster are in the other state directory."
    without = Remedy("If it is lost for good, create new CAs:", Command("pki rescue --new-ca"))
    if not wanted.issues_certificates and wanted.abilities.records_generation:
        why = "The records of that cluster are in the other state directory."
        without = Remedy("If it is lost for good, take over without it:", THIS_COPY)
        if advice_to_free_hosts(inputs, names):  # that would bring a destroyed cluster back
            without = Remedy()
    return Refusal(
        f"{hosts} {listed(names)} {'has' if len(names) == 1 else 'have'} a cluster {wanted.name} that was created with "
        "another state directory.",
        why,
        Remedy(
            "If it is on this machine, add --state DIR to your command. Otherwise export it where the cluster was "
            "created, and import it here:",
            Command("state export FILE"),
            Command("state import FILE"),
            from_backup if wanted.backup and wanted.backup.recovery_key else "",
            without,
            advice_to_free_hosts(inputs, names),
        ),
        "I1",
        members=names,
    )


def lost_state_refusal(wanted: ClusterSpec, names: tuple[str, ...] = ()) -> Refusal:
    """Build the refusal for members whose platform has lost the only state, with each way back."""
    from etcdpilot.planning.checks.outdated import THIS_COPY

    ways: list[Advice | Command] = []
    if wanted.auth is None:  # otherwise the login for a snapshot was in the state
        ways += ("First save a snapshot:", Command("backup save FILE"))
    if wanted.backup and wanted.backup.recovery_key:
        ways += (
            "Take the state from the newest backup, with the recovery key:",
            Command("state take-over --decrypt-with FILE"),
        )
    ways += ("If you have an export of the state, import it:", Command("state import FILE"))
    if wanted.issues_certificates:
        ways += (
            "Without a copy, create new CAs. All members restart together, and keep their data. "
            "Clients need new certificates:",
            Command("pki rescue --new-ca"),
        )
    else:
        ways += ("Without a copy, read the state from the members. None restarts:", THIS_COPY)
    place = platform_of(wanted).state_place()
    return Refusal(
        f"The members of {wanted.name} exist, but {place} does not have their state.",
        "It was deleted or replaced. Members keep running, but nothing is backed up, renewed or "
        "repaired.",
        Remedy(*ways),
        "I1",
        members=names,
    )


def advice_to_free_hosts(inputs: PlanningInput, names: tuple[str, ...]) -> Advice:
    """Advise how to free hosts that `destroy --lost` has left behind, or return an empty text.

    That is suggested only if they are too few for a quorum, and the others are empty. Otherwise the
    cluster may work, with only its state directory missing.
    """
    wanted, hosts = inputs.wanted, inputs.observed.reachable
    others = wanted.names.difference(names)
    are_empty = all(name in hosts and not hosts[name].data.has_member for name in others)
    is_left_behind = are_empty and len(names) <= len(others)
    if not is_left_behind or not wanted.abilities.uses_ssh:
        return ""
    return Remedy(
        "If that cluster was destroyed while a host could not be reached, free the host:",
        *(Command("destroy {} --only-host {}", wanted.name, wanted.machine(n).host) for n in names),
    )


def foreign_cluster_refusals(
    inputs: PlanningInput, steps: Sequence[Step] = ()
) -> Iterator[Refusal]:
    """Refuse if a member answers with the ID of another cluster."""
    if steps and not (inputs.recorded.formed and inputs.recorded.cluster_id):
        return  # requests to a cluster need no state directory, and without it its ID is not known
    changed = (
        "If you changed the discovery token in the cluster file, write the old one again. Otherwise:\n"
        if inputs.recorded.tried
        else ""
    )
    for name, status in inputs.observed.etcd.answers.items():
        is_foreign = as_hex(status.cluster_id) != inputs.recorded.cluster_id
        if is_foreign and not has_stale_first_start(
            inputs, name
        ):  # `data_refusals` says what to do
            yield Refusal(
                f"{name} belongs to another cluster.",
                f"Its cluster ID is {as_hex(status.cluster_id)}. The ID of {inputs.wanted.name} is "
                f"{inputs.recorded.cluster_id}.",
                Remedy(
                    f"{changed}Find out which cluster uses the data of {name} before you change anything:",
                    Command("status"),
                ),
                "I1",
                members=(name,),
            )
