"""What keeps machines from running a cluster well, before there is one."""

from collections.abc import Iterator
from ipaddress import ip_address

from etcdpilot.diagnosing.cluster_state import refusal_finding
from etcdpilot.diagnosing.routes import refused_forwarding
from etcdpilot.diagnosing.speed import FOR_LATENCY, wrong_clock
from etcdpilot.diagnosing.thresholds import DISK_RESERVE, SLOW_ROUND_TRIP
from etcdpilot.model.addresses import is_address, is_own_machine
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.reports.hardware import RECOMMENDED, Load, shortcomings
from etcdpilot.model.reports.host_checks import (
    HERE,
    Firewall,
    FirewallKind,
    HostCheck,
    Link,
    percentile,
)
from etcdpilot.model.reports.routes import NeededTunnel
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.restore_record import DEFAULT_QUOTA
from etcdpilot.model.units import milliseconds, size

VERY_SLOW_SYNC = 0.100  # from here on members miss heartbeats
BY_CLOCKS = "Certificates that are valid elsewhere can be refused there, and leases expire at the wrong time."


def host_findings(
    hosts: tuple[HostCheck, ...],
    links: tuple[Link, ...],
    refusals: tuple[Refusal, ...],
    load: Load,
    quota: int = DEFAULT_QUOTA,
    tunnels: tuple[NeededTunnel, ...] = (),
) -> tuple[Finding, ...]:
    """The worst first. `quota`: how large the database may become. `links`: also those from this
    machine."""
    found = [refusal_finding(refusal) for refusal in refusals]
    for host in hosts:
        found += weak_machine(host, load)
        found += slow_disk(host, load)
        found += little_space(host, quota)
        found += wrong_clock(host.name, {each.name: each.clock_ahead for each in hosts}, BY_CLOCKS)
        found += unknown_names(host)
    misplaced = [finding for host in hosts for finding in foreign_address(host)]
    found = [*misplaced, *refused_forwarding(tunnels), *found]
    links = tuple(x for x in links if all(x.target != each.where for each in misplaced))
    for target in dict.fromkeys(link.target for link in links):
        blocked = [link for link in links if link.target == target and link.blocked]
        found += blocked_ports(blocked, next((x for x in hosts if x.name == target), None))
    found += unchecked_ports(links)
    found += slow_links(links)
    return tuple(sorted(found, key=lambda finding: finding.severity.rank))


def weak_machine(host: HostCheck, load: Load) -> Iterator[Finding]:
    for shortcoming in shortcomings(host.machine, load):
        yield Finding.warning(
            "HOST-007",
            host.name,
            f"{shortcoming[0].upper()}{shortcoming[1:]}.",
            f"That is etcd's recommendation for a {load.value} load.",
            "Use another machine, or give this one more resources.",
        )


def slow_disk(host: HostCheck, load: Load) -> Iterator[Finding]:
    if not host.writes:
        return
    slowest, wanted = percentile(host.writes, 0.99), RECOMMENDED[load].sync
    if slowest > wanted:
        yield Finding(
            "DISK-002",
            Severity.ERROR if slowest > VERY_SLOW_SYNC else Severity.WARNING,
            host.name,
            f"The disk is slow: fsync p99 is above {milliseconds(slowest)}; "
            f"etcd needs {milliseconds(wanted)} or less for a {load.value} load.",
            "Every write of the cluster waits for the disks of a quorum. If the disks stall, the members elect a new leader.",
            "Give etcd an SSD of its own. On a virtual machine, check the storage of the hypervisor, and the limits "
            "that it sets.",
        )


def little_space(host: HostCheck, quota: int) -> Iterator[Finding]:
    """A database at its quota, a second copy of it while it is defragmented, and the log."""
    free, needed = host.machine.free_bytes, 2 * quota + DISK_RESERVE
    if free < needed:
        yield Finding(
            "DATA-012",
            Severity.ERROR if free < DISK_RESERVE else Severity.WARNING,
            host.name,
            f"The disk of its data directory has {size(free)} left.",
            f"A full database of {size(quota)} and a copy for defragmenting need {size(needed)}, with some reserve.",
            "Free space, choose another disk with `paths.data`, or set a smaller `quota-backend-bytes`.",
        )


def unknown_names(host: HostCheck) -> Iterator[Finding]:
    if host.unresolved:
        yield Finding.error(
            "HOST-012",
            host.name,
            f"It finds no address for {listed(host.unresolved)}.",
            "The member there could not reach the others.",
            "Add the names to DNS or to /etc/hosts, or use IP addresses in the cluster file.",
        )


def foreign_address(host: HostCheck) -> Iterator[Finding]:
    own = set(map(ip_address, host.addresses))
    wanted = (ip_address(x) for x in host.listeners if is_address(x) and not is_own_machine(x))
    missing = tuple(str(each) for each in wanted if each not in own and not each.is_link_local)
    if own and missing:
        yield Finding.error(
            "HOST-014",
            host.name,
            f"Its host does not have the address {listed(missing)}, so etcd cannot listen there.",
            f"It has {listed(host.addresses)}. Behind NAT, the public address is on no interface.",
            f"Keep `host`, and give {host.name} the address at which the other members reach it, such as "
            f"`address: {host.addresses[0]}`. etcdpilot then uses SSH if it has no direct route.",
        )


def blocked_ports(links: list[Link], target: HostCheck | None) -> Iterator[Finding]:
    """One finding for all `links` to one member, because its firewall is the usual cause."""
    if not links:
        return
    first, sources = links[0], tuple(link.source for link in links)
    ports = sorted({port for link in links for port, _ in link.blocked})
    reasons = dict.fromkeys(why.rstrip(".") for link in links for _, why in link.blocked)
    closed = (
        f"{first.address}, port{'s' if len(ports) > 1 else ''} {listed(tuple(map(str, ports)))}"
    )
    is_of_one_member = len(links) == 1 and first.source != HERE
    is_optional = sources == (HERE,) and target is not None and ports == [target.peer_port]
    yield Finding(
        "CLU-011",
        Severity.WARNING if is_optional else Severity.ERROR,
        first.source if is_of_one_member else first.target,
        f"It cannot reach {first.target} at {closed}: {'; '.join(reasons)}."
        if is_of_one_member
        else f"It cannot be reached from {listed(sources)} at {closed}: {'; '.join(reasons)}.",
        "Members must reach each other in both directions."
        if sources != (HERE,)
        else "etcdpilot needs the client port, and checks peer certificates at the peer port.",
        opening(ports, first.target, target.firewall if target else None),
    )


def opening(ports: list[int], name: str, firewall: Firewall | None) -> Advice:
    """Without `--reload`, which would drop the rules that firewalld has only at runtime."""
    if firewall is None:
        return (
            f"Open TCP port {listed(tuple(map(str, ports)))} in the packet filter of the host of {name}, and in "
            "firewalls and security groups on the way. No active firewalld or ufw was found there."
        )
    match firewall.kind:
        case FirewallKind.FIREWALLD:
            add = Command.shell("firewall-cmd").option("--zone", firewall.zone)
            add = add.plus("{}", [f"--add-port={port}/tcp" for port in ports])
            commands = [add, add.plus("--permanent")]
        case FirewallKind.UFW:
            commands = [Command.shell("ufw allow {}/tcp", port) for port in ports]
    return Remedy(
        f"{firewall.kind.value} is active on the host of {name}. As root there:",
        *commands,
        "This admits all sources. If it does not help, check firewalls and security groups on the way.",
    )


def unchecked_ports(links: tuple[Link, ...]) -> Iterator[Finding]:
    for source in dict.fromkeys(link.source for link in links if not link.ports_checked):
        yield Finding.warning(
            "CLU-011",
            source,
            "It was not checked whether it reaches the ports of the other members.",
            "Its sshd forwards no connections.",
            "Check the firewalls by hand, or set `AllowTcpForwarding local` in its sshd_config.",
        )


def slow_links(links: tuple[Link, ...]) -> Iterator[Finding]:
    slow = [link for link in links if link.round_trip and link.round_trip > SLOW_ROUND_TRIP]
    if slow:
        worst = max(slow, key=lambda link: link.round_trip or 0)
        took = milliseconds(worst.round_trip or 0)
        yield Finding.warning(
            "CLU-019",
            "cluster",
            f"A round trip from {worst.source} to {worst.target} takes {took}.",
            "Each write needs a round trip to a quorum. Delayed heartbeats cause elections.",
            FOR_LATENCY,
        )
    for link in links:
        if link.loss:
            yield Finding(
                "CLU-019",
                Severity.ERROR if link.loss >= 0.1 else Severity.WARNING,
                link.source,
                f"{link.loss:.0%} of the packets to {link.target} are lost.",
                "Each lost packet delays writes and heartbeats.",
                "Check the network cards, cables and virtual switches between the two hosts.",
            )
