"""Other etcds on the host of a systemd service: what they would share with it, and how to get rid
of them."""

from collections.abc import Iterator, Sequence
from copy import replace

from msgspec import Struct

from etcdpilot.model.advice import Act, Advice, Command, Remedy
from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.managers import setting_aside
from etcdpilot.model.state.observation import HostObservation, InstalledEtcd
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.platforms.cluster_marks import belongs_to


class InTheWay(Struct, frozen=True):
    """Another etcd on the host of `member`, and what both would use, by key of the cluster file."""

    member: MemberSpec
    etcd: InstalledEtcd
    shared: tuple[tuple[str, str], ...]


def others_in_the_way(inputs: PlanningInput) -> Iterator[InTheWay]:
    """Another etcd is not in the way if it has its own service, ports, data and program."""
    for member, host in inputs.observed.with_hosts(inputs.wanted.members):
        for etcd in host.etcds:
            shared = tuple(shared_things(inputs.wanted, member, host, etcd))
            if shared and not belongs_to(inputs.wanted, etcd, inputs.recorded):
                yield InTheWay(member, etcd, shared)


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
    taken = [str(port) for port in member.ports if port in etcd.ports]
    if taken and (etcd.running or etcd.enabled):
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
    stop = Command.shell("kill {}", etcd.pid).doing(Act.STOP)
    if etcd.unit:
        stop = Command.shell("systemctl disable --now {}", etcd.unit).doing(Act.STOP)
    if etcd.data and etcd.has_data:
        return stop.then(setting_aside(etcd.data))
    return stop


def renamed_service(
    wanted: ClusterSpec, member: MemberSpec, host: HostObservation, recorded: RecordedState
) -> Iterator[Refusal]:
    """The member runs with another service name than in the cluster file."""
    for etcd in host.etcds:
        is_member = isinstance(etcd.marker, Known) and etcd.marker.value.member == member.name
        if is_member and etcd.running and etcd.unit and belongs_to(wanted, etcd, recorded):
            yield Refusal(
                f"{member.name} runs as {etcd.unit}, but the cluster file names the service {member.service.unit}.service.",
                "The service of an existing member cannot be renamed.",
                f"Set service.unit of {member.name} to {etcd.unit.removesuffix('.service')} again in the cluster file.",
                "REF-012",
                members=(member.name,),
            )
            return
