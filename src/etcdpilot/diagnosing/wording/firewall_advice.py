"""Words the commands that open ports in the firewall of a host. etcdpilot never runs them."""

from collections.abc import Sequence
from typing import assert_never

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.reports.host_checks import Firewall, FirewallKind
from etcdpilot.model.sentences import listed

# These keep no rule across a reboot by themselves.
SAVED_BY_HAND = (FirewallKind.NFTABLES, FirewallKind.IPTABLES, FirewallKind.IP6TABLES)


def opening(ports: Sequence[int], hosts: str, firewall: Firewall | None) -> Remedy:
    """Say how to open these ports. `hosts` is a phrase such as "the host of etcd-1"."""
    if firewall is None:
        return Remedy(
            f"Open TCP port {listed(tuple(map(str, ports)))} in the packet filter of {hosts}, and in "
            "firewalls and security groups on the way. No active firewall was found there."
        )
    saving = " Also add it to the rules that are loaded at boot."
    return Remedy(
        f"{firewall.kind.value} is active on {hosts}. As root there:",
        *commands_to_open(ports, firewall),
        f"This admits all sources.{saving if firewall.kind in SAVED_BY_HAND else ''} "
        "If it does not help, check firewalls and security groups on the way.",
    )


def commands_to_open(ports: Sequence[int], firewall: Firewall) -> list[Command]:
    match firewall.kind:
        case FirewallKind.FIREWALLD:
            # `--reload` would drop the rules that firewalld has only at runtime.
            add = Command.shell("firewall-cmd").option("--zone", firewall.zone)
            add = add.plus("{}", [f"--add-port={port}/tcp" for port in ports])
            return [add, add.plus("--permanent")]
        case FirewallKind.UFW:
            return [Command.shell("ufw allow {}/tcp", port) for port in ports]
        case FirewallKind.IPTABLES | FirewallKind.IP6TABLES:
            rule = "{} -I INPUT -p tcp --dport {} -j ACCEPT"
            return [Command.shell(rule, firewall.kind.value, port) for port in ports]
        case FirewallKind.NFTABLES:
            rule = "nft insert rule {} tcp dport {} accept"
            return [Command.shell(rule, x.split(), port) for x in firewall.chains for port in ports]
        case _:
            assert_never(firewall.kind)
