"""Checks that the hosts can be reached, and that they do not belong to another cluster."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.cluster import ClusterSpec, HostKind, MemberSpec
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.observation import HostObservation, InstalledEtcd, Marker, Observation
from etcdpilot.model.plans import PlanningInput, Refusal
from etcdpilot.model.recorded_state import RecordedState
from etcdpilot.model.sentences import listed
from etcdpilot.model.step_facts import Trait
from etcdpilot.model.steps import Step
from etcdpilot.planning.adopted import started_by_hand
from etcdpilot.planning.data import began_otherwise


def unreachable_refusals(
    needed: frozenset[str], observed: Observation, *, can_replace: bool = False
) -> Iterator[Refusal]:
    """A first start needs all hosts, a change only those of its steps. `can_replace`: the cluster
    works without this host."""
    for name, host in observed.hosts:
        if name in needed and isinstance(host, Unknown):
            remedy = host.remedy or "Start the host, or correct its address in the cluster file."
            if can_replace:
                remedy += Remedy(
                    "\nIf the machine is gone for good:",
                    Command("member replace {} --host HOST", name),
                )
            yield Refusal(
                f"The host of {name} cannot be checked.",
                host.why,
                Remedy(remedy, "Then repeat your command. Nothing was changed."),
                "I18",
            )


def unreachable_host_refusals(inputs: PlanningInput, steps: Sequence[Step]) -> Iterator[Refusal]:
    on_hosts = (step for step in steps if Trait.ONLY_REQUESTS not in step.traits)
    needed = frozenset(name for step in on_hosts for name in step.hosts)
    return unreachable_refusals(needed, inputs.observed)


def unseen_warnings(inputs: PlanningInput) -> Iterator[str]:
    """Hosts that cannot be reached, but are not needed by a step."""
    for name, why in inputs.observed.unreachable.items():
        if name in inputs.wanted.names:
            yield f"The host of {name} cannot be checked, so the plan may be incomplete: {why}"
        else:
            member, host = plain_name(name), inputs.wanted.machine(name).host
            yield (
                f"The old host of {member} ({host}) cannot be reached. "
                "That is expected if the machine is gone."
            )


def ownership_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Hosts with another etcd, cluster or program that this cluster would disturb."""
    wanted = inputs.wanted
    in_the_way = [found for member in wanted.members for found in others_in_the_way(inputs, member)]
    if in_the_way:
        yield of_other_etcds(wanted, in_the_way)
    busy = {found.member.name for found in in_the_way}
    names = (name for name in wanted.names if name not in busy)
    if strangers := tuple(sorted(name for name in names if is_of_another_state(name, inputs))):
        yield of_another_state(wanted, strangers)
    for member in wanted.members:
        host = inputs.observed.reachable.get(member.name)
        if host is not None and member.name not in busy:
            yield from of_another_cluster(wanted, member, host)
            yield from renamed_members(inputs, member, host) or taken_ports(
                wanted, member, host, inputs.recorded
            )


def renamed_members(
    inputs: PlanningInput, member: MemberSpec, host: HostObservation
) -> tuple[Refusal, ...]:
    """The directory of a local member has its name, so the renamed one seems to run elsewhere."""
    entry = inputs.entries.get(member.name)
    is_renamed = entry is not None and entry.name not in ("", member.name)
    if entry is None or not is_renamed or inputs.wanted.kind is not HostKind.LOCAL:
        return ()
    if host.process is not None or host.data.has_member:
        return ()
    return (
        Refusal(
            f"{entry.name} is called {member.name} in the cluster file, but a local member cannot be renamed.",
            "Its data is in a directory with its name. Nothing was changed.",
            f"Call it {entry.name} again in the cluster file.",
        ),
    )


@dataclass(frozen=True, slots=True)
class InTheWay:
    """Another etcd on the host of `member`, and what both would use, by key of the cluster file."""

    member: MemberSpec
    etcd: InstalledEtcd
    shared: tuple[tuple[str, str], ...]


def others_in_the_way(inputs: PlanningInput, member: MemberSpec) -> Iterator[InTheWay]:
    """Another etcd is not in the way if it has its own service, ports, data and program."""
    host = inputs.observed.reachable.get(member.name)
    if host is None:
        return
    for etcd in host.etcds:
        shared = tuple(shared_things(inputs.wanted, member, host, etcd))
        if shared and not belongs_to(inputs.wanted, etcd, inputs.recorded):
            yield InTheWay(member, etcd, shared)


def belongs_to(wanted: ClusterSpec, etcd: InstalledEtcd, recorded: RecordedState) -> bool:
    """Decided by the marker in its unit, or by its data."""
    if isinstance(etcd.marker, Known):
        return etcd.marker.value.cluster == wanted.name and not is_a_strangers(
            etcd.marker.value, recorded
        )
    known = {recorded.cluster_id, *(former.cluster_id for former in recorded.former)}
    return recorded.formed and etcd.cluster_id in known - {""}


def shared_things(
    wanted: ClusterSpec, member: MemberSpec, host: HostObservation, etcd: InstalledEtcd
) -> Iterator[tuple[str, str]]:
    """What both would use. Empty if the other etcd neither runs nor has data."""
    if not (etcd.running or etcd.has_data):
        return
    if etcd.unit == f"{member.service.unit}.service":
        yield "hosts.service.unit", f"the service {etcd.unit}"
    if is_same_data(member, host, etcd):
        yield "hosts.paths.data", f"the data directory {member.paths.data}"
    ports = sorted(
        {
            MemberUrl.parse(url).port
            for url in (*member.listen_client_urls, *member.listen_peer_urls)
        }
    )
    if taken := [
        str(port) for port in ports if port in etcd.ports and (etcd.running or etcd.enabled)
    ]:
        yield (
            "client-port and peer-port of each member",
            f"{'ports' if len(taken) > 1 else 'port'} {', '.join(taken)}",
        )
    needs_other = wanted.version is not None and not host.has_installed(wanted.version)
    if etcd.program == f"{member.paths.bin}/etcd" and needs_other:
        yield "hosts.paths.bin", f"the program {etcd.program}"


def is_same_data(member: MemberSpec, host: HostObservation, etcd: InstalledEtcd) -> bool:
    """In a container the directory may have another path, so the IDs in the data are compared."""
    if not etcd.in_container and f"{etcd.data}/".startswith(f"{member.paths.data}/"):
        return True
    return bool(etcd.member_id) and (etcd.member_id, etcd.cluster_id) == (
        host.data.member_id,
        host.data.cluster_id,
    )


def of_other_etcds(wanted: ClusterSpec, found: Sequence[InTheWay]) -> Refusal:
    """One refusal for all hosts, which usually have the same other cluster."""
    shared = {key: words for each in found for key, words in each.shared}
    keys = listed(tuple(shared))
    return Refusal(
        "\n".join(described(each) for each in found),
        f"It does not belong to {wanted.name}, and {wanted.name} would take {listed(tuple(shared.values()))} from it. "
        "Nothing was changed.",
        Remedy(
            how_to_adopt(found),
            f"To keep it apart, use other hosts for {wanted.name}, or set other values for {keys} in the cluster file.\n"
            f"If it is not needed any more, remove it like this, then repeat your command:",
            *removal(found),
        ),
        "I24",
    )


def how_to_adopt(found: Sequence[InTheWay]) -> Advice:
    """Empty unless it is one running cluster that etcdpilot does not know and can manage."""
    clusters = {each.etcd.cluster_id for each in found}
    members = {each.etcd.member_id for each in found}  # each default etcd has the same IDs
    is_one = len(clusters) == 1 and "" not in clusters and len(members) == len(found)
    can_adopt = all(
        each.etcd.running
        and each.etcd.unit
        and not each.etcd.in_container
        and not isinstance(each.etcd.marker, Known)
        for each in found
    )
    if not is_one or not can_adopt:
        return ""
    hosts = list(dict.fromkeys(each.member.host for each in found))
    return Remedy("To manage it with etcdpilot, adopt it:", Command("adopt {}", hosts))


def described(found: InTheWay) -> str:
    """Such as `etcd 3.5.16 is running on 10.0.0.1 as etcd.service, data in /var/lib/etcd`."""
    etcd = found.etcd
    state = "running" if etcd.running else "installed"
    parts = [
        f"{f'etcd {etcd.version}' if etcd.version else 'etcd'} is {state} on {found.member.host}"
    ]
    if etcd.in_container:
        parts[0] += " in a container"
    elif etcd.unit:
        parts[0] += f" as {etcd.unit}"
    else:
        parts[0] += f" as process {etcd.pid}"
    if etcd.data:
        parts.append(f"data in {etcd.data}")
    if etcd.cluster_id:
        parts.append(f"cluster ID {etcd.cluster_id}")
    if isinstance(etcd.marker, Known):
        parts.append(f"a member of the etcdpilot cluster {etcd.marker.value.cluster}")
    return f"{', '.join(parts)}."


def removal(found: Sequence[InTheWay]) -> Iterator[Command | str]:
    """The commands to remove it. They rename the data, so that a mistake can be undone."""
    where: dict[Command | None, list[str]] = {}
    for each in found:
        where.setdefault(removal_of(each.etcd), []).append(each.member.host)
    for command, hosts in where.items():
        on = f"on {listed(tuple(hosts))}"
        if command is None:
            yield f"    ({on}: use the program that started the container, such as Kubernetes)"
        else:
            yield replace(command, remark=command.remark or f"({on})")


def removal_of(etcd: InstalledEtcd) -> Command | None:
    """None if it runs in a container."""
    if isinstance(etcd.marker, Known):
        remark = f"(with the cluster file of {etcd.marker.value.cluster})"
        return Command("destroy -f FILE", remark=remark)
    if etcd.in_container or etcd.unit.startswith("/"):
        return None
    stop = Command.shell("kill {}", etcd.pid)
    if etcd.unit:
        stop = Command.shell("systemctl disable --now {}", etcd.unit)
    if etcd.data and etcd.has_data:
        return stop.plus("&& mv -T {} {}.old", etcd.data, etcd.data)
    return stop


def unreadable_marker(member: MemberSpec, why: str) -> Refusal:
    return Refusal(
        f"{member.paths.marker} on {member.host} cannot be read.",
        why,
        "Check this file. It contains the name of the cluster that the host belongs to.",
        "I24",
        members=(member.name,),
    )


def runs_for_another(
    wanted: ClusterSpec, member: MemberSpec, host: HostObservation, recorded: RecordedState
) -> bool:
    """Whether another cluster uses the service with this member's name."""
    if isinstance(host.marker, Known):
        return host.marker.value.cluster != wanted.name
    unit = f"{member.service.unit}.service"
    return any(etcd.unit == unit and not belongs_to(wanted, etcd, recorded) for etcd in host.etcds)


def of_another_cluster(
    wanted: ClusterSpec, member: MemberSpec, host: HostObservation
) -> Iterator[Refusal]:
    match host.marker:
        case Unknown(why):
            yield unreadable_marker(member, why)
        case Known(marker) if marker.cluster != wanted.name:
            yield Refusal(
                f"The host of {member.name} belongs to the cluster {marker.cluster}.",
                f"This is recorded in {member.paths.marker} on {member.host}. Nothing was changed.",
                Remedy(
                    f"To keep {marker.cluster}, use other hosts for {wanted.name}, or set another service.unit, "
                    f"paths and ports in the cluster file of {wanted.name}.\nIf {marker.cluster} is not needed any "
                    "more, free its hosts with its cluster file:",
                    Command("destroy -f FILE"),
                    f"If {marker.cluster} has no member on this host any more, free only this host:",
                    Command("destroy {} --host {}", marker.cluster, member.host),
                ),
                "I24",
                members=(member.name,),
            )
        case _:
            return


def is_of_another_state(name: str, inputs: PlanningInput) -> bool:
    host = inputs.observed.reachable.get(name)
    return (
        host is not None
        and isinstance(host.marker, Known)
        and host.marker.value.cluster == inputs.wanted.name
        and is_a_strangers(host.marker.value, inputs.recorded)
    )


def of_another_state(wanted: ClusterSpec, names: tuple[str, ...]) -> Refusal:
    hosts = "The host of" if len(names) == 1 else "The hosts of"
    return Refusal(
        f"{hosts} {listed(names)} {'has' if len(names) == 1 else 'have'} a cluster {wanted.name} that was created with "
        "another state directory.",
        "The CA keys of that cluster are in the other state directory.",
        Remedy(
            "If it is on this machine, add --state DIR to your command. Otherwise export it where the cluster was "
            "created, and import it here:",
            Command("state export FILE"),
            Command("state import FILE"),
            "If it is lost for good, create new authorities:",
            Command("pki rescue --new-ca"),
        ),
        "I1",
        members=names,
    )


def is_a_strangers(marker: Marker, recorded: RecordedState) -> bool:
    if not marker.cluster_id and marker.token_hash in recorded.tried:
        return False
    if any(each.token_hash == marker.token_hash for each in recorded.former):
        return False  # this cluster's own, from before it was restored
    return marker.token_hash != hashlib.sha256(recorded.token.encode()).hexdigest()


def taken_ports(
    wanted: ClusterSpec, member: MemberSpec, host: HostObservation, recorded: RecordedState
) -> Iterator[Refusal]:
    """Another program listens on a port of this member."""
    if host.process is not None or not host.busy_ports or may_hold_port(host):
        return
    if started_by_hand(wanted, host):
        return
    renamed = tuple(renamed_service(wanted, member, host, recorded))
    yield from renamed
    if not renamed:
        ports = ", ".join(str(port) for port in host.busy_ports)
        yield Refusal(
            f"Port {ports} of {member.host} is already in use, but {member.name} needs it.",
            "Another program listens there.",
            f"Stop that program, or change client-port or peer-port of {member.name} in the cluster file.",
            members=(member.name,),
        )


def renamed_service(
    wanted: ClusterSpec, member: MemberSpec, host: HostObservation, recorded: RecordedState
) -> Iterator[Refusal]:
    """The member runs with another service name than in the cluster file."""
    if own := next(
        (etcd for etcd in host.etcds if is_this_member(wanted, member, etcd, recorded)), None
    ):
        yield Refusal(
            f"{member.name} runs as {own.unit}, but the cluster file names the service {member.service.unit}.service.",
            "The service of an existing member cannot be renamed.",
            f"Set service.unit of {member.name} to {own.unit.removesuffix('.service')} again in the cluster file.",
            members=(member.name,),
        )


def is_this_member(
    wanted: ClusterSpec, member: MemberSpec, etcd: InstalledEtcd, recorded: RecordedState
) -> bool:
    """Whether this is the member itself, with another service name."""
    is_it = isinstance(etcd.marker, Known) and etcd.marker.value.member == member.name
    return etcd.running and bool(etcd.unit) and is_it and belongs_to(wanted, etcd, recorded)


def may_hold_port(host: HostObservation) -> bool:
    """Whether systemd is restarting it. Then its last process may still use the port."""
    return host.service.active in ("activating", "deactivating", "active")


def foreign_cluster_refusals(
    inputs: PlanningInput, steps: Sequence[Step] = ()
) -> Iterator[Refusal]:
    """Members that belong to another cluster, which only its ID shows."""
    if steps and not (inputs.recorded.formed and inputs.recorded.cluster_id):
        return  # requests to a cluster need no state directory, and without it its ID is not known
    changed = (
        "If you changed the discovery token in the cluster file, write the old one again. Otherwise:\n"
        if inputs.recorded.tried
        else ""
    )
    for name, status in inputs.observed.etcd.statuses:
        if (
            isinstance(status, Known)
            and not began_otherwise(inputs, name)  # `data_refusals` says what to do
            and as_hex(status.value.cluster_id) != inputs.recorded.cluster_id
        ):
            yield Refusal(
                f"{name} belongs to another cluster.",
                f"Its cluster ID is {as_hex(status.value.cluster_id)}. The ID of {inputs.wanted.name} is "
                f"{inputs.recorded.cluster_id}.",
                Remedy(
                    f"{changed}Find out which cluster uses the data of {name} before you change anything:",
                    Command("status"),
                ),
                "I1",
                members=(name,),
            )
