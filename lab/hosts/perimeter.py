"""Puts the controller outside the network of the hosts: behind a firewall, or behind NAT.

The hosts still reach each other. So do clients in the namespace of the bridge, which stand for the
programs that use etcd.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from lab.hosts import keys, network
from lab.hosts.host import Host
from lab.hosts.laboratory import Lab
from lab.support.programs import run

DROP, REJECT = "drop", "reject with tcp reset"
_BEFORE_NAT = "type filter hook output priority raw"


def only_ssh(lab: Lab, verdict: str = DROP) -> AbstractContextManager[None]:
    """Within the block, the controller reaches only port 22 of the hosts."""
    rule = f'oifname "eth0" tcp dport != 22 {verdict}'
    return _table(
        lab, "firewall", f"chain closed {{ type filter hook output priority 0; {rule}; }}"
    )


@contextmanager
def closed_to_all(lab: Lab, *hosts: Host, packets: str = "tcp dport 2379") -> Iterator[None]:
    """Within the block, these hosts drop such packets from all other machines."""
    rule = f"type filter hook input priority 0; iifname eth0 {packets} drop;"
    for host in hosts:
        with lab.inside_host(host.name):
            run(["nft", "-f", "-"], stdin=f"table inet site {{\nchain input {{ {rule} }}\n}}\n")
    try:
        yield
    finally:
        for host in hosts:
            with lab.inside_host(host.name):
                run(["nft", "delete", "table", "inet", "site"])


def public_address(host: Host | network.Node) -> str:
    """Return the address of a host behind NAT. The host neither has it nor reaches it."""
    return f"10.77.0.{200 + network.node_of(host.name).number}"


@contextmanager
def behind_nat(lab: Lab) -> Iterator[None]:
    """Within the block, the controller reaches the hosts only at their public addresses."""
    private = {public_address(host): host.address for host in lab.hosts}
    nodes = [network.node_of(host.name) for host in lab.hosts]
    with (lab.home / ".ssh/known_hosts").open("a", encoding="utf-8") as known:
        known.write(keys.known_hosts(lab.folder / "keys", nodes, private))
    translations = "".join(f"ip daddr {x} dnat ip to {own}; " for x, own in private.items())
    drops = "".join(f"ip daddr {x.address} drop; ip6 daddr {x.address6} drop; " for x in nodes)
    chains = (
        f"chain unrouted {{ {_BEFORE_NAT}; {drops}}}\n"
        f"chain translated {{ type nat hook output priority -100; {translations}}}"
    )
    with _table(lab, "gateway", chains):
        yield


def forbid_forwarding(host: Host) -> None:
    host.run("echo 'DisableForwarding yes' >/etc/ssh/sshd_config.d/00-forwarding.conf")
    host.run("systemctl restart ssh")


def client_argv(lab: Lab, argv: Sequence[str | Path]) -> list[str]:
    """Return the command line that runs a program in the network of the hosts."""
    return ["ip", "netns", "exec", network.switch_namespace(lab.prefix), *map(str, argv)]


def as_client(lab: Lab) -> AbstractContextManager[None]:
    """Move this thread into the network of the hosts."""
    return network.inside(network.switch_namespace(lab.prefix))


@contextmanager
def _table(lab: Lab, name: str, chains: str) -> Iterator[None]:
    run(lab.controller_argv(["nft", "-f", "-"]), stdin=f"table inet {name} {{\n{chains}\n}}\n")
    try:
        yield
    finally:
        run(lab.controller_argv(["nft", "delete", "table", "inet", name]))
