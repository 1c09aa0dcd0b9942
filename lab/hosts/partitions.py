"""Drops packets between nodes with nftables rules on the bridge. The sender gets no error."""

from __future__ import annotations

from collections.abc import Iterable

from lab.hosts.latency import tap
from lab.hosts.network import Node, switch_namespace
from lab.support.programs import run

# Neighbour discovery always passes, and `cut` does not drop ARP. Otherwise, if packets from a to b
# are dropped, b could not find the MAC address of a, and could send nothing to it either.
_EMPTY_TABLE = """
table bridge lab {}
delete table bridge lab
table bridge lab {
  chain cuts {
    type filter hook forward priority 0; policy accept;
    icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept
  }
}
"""


def heal(prefix: str) -> None:
    """Remove all rules, so that no packets are dropped."""
    _nft(prefix, _EMPTY_TABLE)


def cut(prefix: str, pairs: Iterable[tuple[Node, Node]]) -> None:
    """Drop everything that the first node of a pair sends to the second, also in connections that
    are already open."""
    _add(prefix, (rule for source, target in pairs for rule in _drops(source, target)))


def lose(prefix: str, percent: float) -> None:
    """Drop this share of all packets between nodes at random."""
    _add(prefix, [f"numgen random mod 1000 < {round(percent * 10)} drop"])


def _drops(source: Node, target: Node) -> tuple[str, ...]:
    return (
        # The first rule selects ports of the bridge, because a node may have additional addresses.
        f"iifname {_ports(source)} oifname {_ports(target)} ether type ip drop",
        f"ip saddr {source.address} ip daddr {target.address} drop",
        f"ip6 saddr {source.address6} ip6 daddr {target.address6} drop",
    )


def _ports(node: Node) -> str:
    """With a delay, a node has another port."""
    return f'{{ "{node.name}", "{tap(node)}" }}'


def _add(prefix: str, rules: Iterable[str]) -> None:
    _nft(prefix, "".join(f"add rule bridge lab cuts {rule}\n" for rule in rules))


def _nft(prefix: str, script: str) -> None:
    run(["ip", "netns", "exec", switch_namespace(prefix), "nft", "-f", "-"], stdin=script)
