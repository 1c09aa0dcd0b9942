"""Judges whether hosts can run new members. An error keeps `apply` from installing anything."""

from collections.abc import Iterator, Mapping, Sequence
from ipaddress import ip_address

from etcdpilot.diagnosing.client_side.client_access import refused_forwarding
from etcdpilot.diagnosing.wording.firewall_advice import opening
from etcdpilot.model.addresses import is_address, is_own_machine
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import FOREIGN_ADDRESS, UNFIT_DIRECTORY
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.client_path_results import NeededTunnel
from etcdpilot.model.reports.host_checks import HERE, Firewall, HostConditions, Link
from etcdpilot.model.sentences import listed
from etcdpilot.model.units import size

SMALLEST_RELEASE = 40 * 2**20  # etcd and etcdctl of 3.4


def findings(
    hosts: Sequence[HostConditions],
    links: Sequence[Link],
    firewalls: Mapping[str, Firewall],
    peer_ports: Mapping[str, int],
    tunnels: Sequence[NeededTunnel] = (),
) -> tuple[Finding, ...]:
    """Return all problems. A port is not called blocked if its address or its name is wrong."""
    misplaced = [finding for host in hosts for finding in foreign_address(host)]
    unresolved = {(host.name, name) for host in hosts for name in host.unresolved}
    links = [x for x in links if all(x.target != each.where for each in misplaced)]
    links = [x for x in links if (x.source, x.address) not in unresolved]
    found = [*misplaced, *blocked_ports(links, firewalls, peer_ports)]
    found += refused_forwarding(tunnels)
    for host in hosts:
        found += unknown_names(host)
        found += unfit_mounts(host)
    return (*found, *of_directories(hosts), *unchecked_ports(links))


def of_directories(hosts: Sequence[HostConditions]) -> tuple[Finding, ...]:
    """Report the directories that a member's service could not enter."""
    found = []
    for host in hosts:
        if not host.closed:
            continue
        names = tuple(each.name for each in hosts if each.closed == host.closed)
        found.append(
            Finding.error(
                UNFIT_DIRECTORY,
                host.name,
                f"Its service could not enter {listed(host.closed)}.",
                f"It runs as {host.user}, who has no permission for that.",
                Remedy(
                    f"Choose other paths in the cluster file, or run this as root on {hosts_of(names)}:",
                    Command.shell("chmod o+x {}", host.closed),
                ),
            )
        )
    return tuple(found)


def hosts_of(names: tuple[str, ...]) -> str:
    return f"the host{'s' if names[1:] else ''} of {listed(names)}"


def unfit_mounts(host: HostConditions) -> Iterator[Finding]:
    other_bin = (
        "choose another directory below hosts.paths in the cluster file, such as `bin: /opt/bin`."
    )
    if host.noexec:
        yield Finding.error(
            UNFIT_DIRECTORY,
            host.name,
            f"etcd could not run from {host.noexec}: it is mounted with noexec.",
            "The binaries are installed in `libexec` beside `paths.bin`.",
            f"Mount it without that option, or {other_bin}",
        )
    if host.room_for_binaries is not None and host.room_for_binaries < SMALLEST_RELEASE:
        yield Finding.error(
            UNFIT_DIRECTORY,
            host.name,
            f"The disk for etcd's binaries has only {size(host.room_for_binaries)} left.",
            "They are installed in `libexec` beside `paths.bin`, and need about 100 MiB.",
            f"Free space there, or {other_bin}",
        )
    if host.read_only:
        yield Finding.error(
            UNFIT_DIRECTORY,
            host.name,
            f"root cannot write to {listed(host.read_only)}.",
            "The member's configuration or data would be there.",
            "Mount it for writing, or choose other directories below hosts.paths in the cluster file.",
        )


def unknown_names(host: HostConditions) -> Iterator[Finding]:
    if host.unresolved:
        yield Finding.error(
            "HOST-012",
            host.name,
            f"It finds no address for {listed(host.unresolved)}.",
            "The member there could not reach the others.",
            "Add the names to DNS or to /etc/hosts, or use IP addresses in the cluster file.",
        )


def foreign_address(host: HostConditions) -> Iterator[Finding]:
    own = set(map(ip_address, host.addresses))
    wanted = (ip_address(x) for x in host.listeners if is_address(x) and not is_own_machine(x))
    missing = tuple(str(each) for each in wanted if each not in own and not each.is_link_local)
    if own and missing:
        yield Finding.error(
            FOREIGN_ADDRESS,
            host.name,
            f"Its host does not have the address {listed(missing)}, so etcd cannot listen there.",
            "Behind NAT, the public address is on no interface.",
            f"The host of {host.name} has {listed(host.addresses)}. Keep `host`, and add the address at which the "
            f"other members reach it, such as `address: {host.addresses[0]}`. etcdpilot then uses SSH if it has no "
            "direct route.",
        )


def blocked_ports(
    links: Sequence[Link], firewalls: Mapping[str, Firewall], peer_ports: Mapping[str, int]
) -> Iterator[Finding]:
    """Report all links to a member as one finding, because its firewall is the usual cause.

    Members that need the same commands get the same remedy, so that a reader sees it once.
    """
    blocked: dict[str, list[Link]] = {}
    for name in peer_ports:
        if own := [link for link in links if link.target == name and link.blocked]:
            blocked[name] = own
    cures = {
        name: (
            sorted({port for link in own for port, _ in link.blocked}),
            firewalls.get(name),
            peer_ports[name],
        )
        for name, own in blocked.items()
    }
    for name, (ports, firewall, peer_port) in cures.items():
        alike = tuple(each for each in cures if cures[each] == cures[name])
        remedy = opening(ports, hosts_of(alike), firewall, peer_port)
        yield blocked_member(blocked[name], ports, peer_port, remedy)


def blocked_member(links: list[Link], ports: list[int], peer_port: int, remedy: Remedy) -> Finding:
    """It is an error if the peer port is closed to a member. The client port may be meant to be."""
    first, sources = links[0], tuple(link.source for link in links)
    reasons = "; ".join(dict.fromkeys(why.rstrip(".") for x in links for _, why in x.blocked))
    closed = f"{first.address}, port{'s' if ports[1:] else ''} {listed(map(str, ports))}"
    between_members = [link for link in links if link.source != HERE]
    if any(peer_port in dict(link.blocked) for link in between_members):
        severity, why = Severity.ERROR, "Members must reach each other in both directions."
    elif between_members:
        severity, why = Severity.WARNING, "Clients on these machines could not connect to it."
    else:
        severity = Severity.WARNING
        why = "etcdpilot needs the client port, and checks peer certificates at the peer port."
    if sources[1:] or not between_members:
        what = f"It cannot be reached from {listed(sources)} at {closed}: {reasons}."
        return Finding("CLU-011", severity, first.target, what, why, remedy)
    what = f"{first.source} cannot reach {first.target} at {closed}: {reasons}."
    return Finding("CLU-011", severity, first.source, what, why, remedy)


def unchecked_ports(links: Sequence[Link]) -> Iterator[Finding]:
    for source in dict.fromkeys(link.source for link in links if not link.ports_checked):
        yield Finding.warning(
            "CLU-011",
            source,
            "It was not checked whether it reaches the ports of the other members.",
            "Neither its sshd nor bash on its host could try a connection.",
            "Check the firewalls by hand, or set `AllowTcpForwarding local` in its sshd_config.",
        )
