"""Words the commands that open ports in the firewall of a host. etcdpilot never runs them."""

from collections.abc import Sequence
from contextlib import suppress
from ipaddress import ip_address, ip_network
from typing import assert_never

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.reports.host_checks import Firewall, FirewallKind
from etcdpilot.model.sentences import listed

# These keep no rule across a reboot by themselves.
SAVED_BY_HAND = (FirewallKind.NFTABLES, FirewallKind.IPTABLES, FirewallKind.IP6TABLES)


def opening(ports: Sequence[int], hosts: str, firewall: Firewall | None, peer_port: int) -> Remedy:
    """Say how to open these ports. `hosts` is a phrase such as "the host of etcd-1".

    The peer port is opened only for the members and etcdpilot, if their addresses are known.
    """
    if firewall is None:
        return Remedy(
            f"Open TCP port {listed(map(str, ports))} in the packet filter of {hosts}, and in "
            "firewalls and security groups on the way. No active firewall was found there."
        )
    sources = tuple(dict.fromkeys(filter(None, (*firewall.members, firewall.caller))))
    commands, notes = [], []
    for port in ports:
        if port == peer_port and firewall.members:
            commands += [x for source in sources for x in admitting(source, port, firewall)]
            notes.append(
                f"Port {port} then admits only the members, and the address of this "
                "SSH login. A later member needs such a rule too."
            )
        else:
            commands += admitting_all(port, sources, firewall)
            notes.append(f"Port {port} then admits all sources{outside_zones(sources, firewall)}.")
    if firewall.kind is FirewallKind.FIREWALLD:
        # `--reload` would drop the rules that firewalld has only at runtime.
        commands += [each.plus("--permanent") for each in commands]
    if firewall.kind in SAVED_BY_HAND:
        notes.append("Also add these rules to those that are loaded at boot.")
    notes.append("If it does not help, check firewalls and security groups on the way.")
    return Remedy(
        f"{firewall.kind.value} is active on {hosts}. As root there:", *commands, " ".join(notes)
    )


def admitting_all(port: int, known: Sequence[str], firewall: Firewall) -> list[Command]:
    """firewalld gets the port in the interface's zone, and in the zones of the `known` sources."""
    if firewall.kind is not FirewallKind.FIREWALLD:
        return admitting("", port, firewall)
    zones = dict.fromkeys((firewall.zone, *(zone_of(each, firewall) for each in known)))
    return [in_zone(zone).plus("--add-port={}/tcp", port) for zone in zones]


def admitting(source: str, port: int, firewall: Firewall) -> list[Command]:
    """Return the commands that open a port for one IP address, or without one for all."""
    is_v6 = ":" in source
    match firewall.kind:
        case FirewallKind.FIREWALLD:
            family = "ipv6" if is_v6 else "ipv4"
            rule = (
                f"rule family={family} source address={source} port port={port} protocol=tcp accept"
            )
            return [in_zone(zone_of(source, firewall)).plus("--add-rich-rule {}", rule)]
        case FirewallKind.UFW if source:
            return [Command.shell("ufw allow proto tcp from {} to any port {}", source, port)]
        case FirewallKind.UFW:
            return [Command.shell("ufw allow {}/tcp", port)]
        case FirewallKind.IPTABLES | FirewallKind.IP6TABLES:
            program = ("ip6tables" if is_v6 else "iptables") if source else firewall.kind.value
            insert = Command.shell("{} -I INPUT", program).option("-s", source)
            return [insert.plus("-p tcp --dport {} -j ACCEPT", port)]
        case FirewallKind.NFTABLES:
            family = "ip6" if is_v6 else "ip"
            only = (family, "saddr", source) if source else ()
            chains = [each.split() for each in firewall.chains]
            # A table of the other family refuses the address, and never sees its packets.
            chains = [
                x for x in chains if not source or x[0] == family or x[0] not in ("ip", "ip6")
            ]
            rule = "nft insert rule {} {} tcp dport {} accept"
            return [Command.shell(rule, chain, only, port) for chain in chains]
        case _:
            assert_never(firewall.kind)


def in_zone(zone: str) -> Command:
    return Command.shell("firewall-cmd").option("--zone", zone)


def zone_of(source: str, firewall: Firewall) -> str:
    """Name the zone that judges this address: one that is bound to it precedes the interface's."""
    for zone, network in firewall.source_zones:
        with suppress(ValueError):  # a MAC address
            if ip_address(source) in ip_network(network, strict=False):
                return zone
    return firewall.zone


def outside_zones(known: Sequence[str], firewall: Firewall) -> str:
    """Return the end of a sentence that names the zones in which a port stays closed."""
    opened = {firewall.zone, *(zone_of(each, firewall) for each in known)}
    others = sorted({zone for zone, _ in firewall.source_zones} - opened)
    return f", except those that are bound to {listed(others)}" if others else ""
