"""The network of a lab: a namespace with a bridge, and one for the controller and for each host,
which are connected to the bridge by veth pairs.

The addresses exist only inside these namespaces. So all labs use the same ones, and no packet
leaves this machine:

    ctl     10.77.0.1    fd00:77::1     the controller, on which etcdpilot runs
    bridge  10.77.0.2    fd00:77::2     with the DNS server
    h1      10.77.0.11   fd00:77::11    the first host
    h2      10.77.0.12   fd00:77::12    the second host, and so on
"""

from __future__ import annotations

import os
import socket
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from lab.support.programs import run, succeeds

BRIDGE = "br0"
DNS_ADDRESS = "10.77.0.2"


@dataclass(frozen=True, slots=True)
class Node:
    """The controller or a host, as a part of the network.

    `name` is also the name of its port on the bridge, and `number` the last part of its
    addresses."""

    name: str
    number: int

    @property
    def address(self) -> str:
        return f"10.77.0.{self.number}"

    @property
    def address6(self) -> str:
        return f"fd00:77::{self.number}"

    def namespace(self, prefix: str) -> str:
        return f"{prefix}-{self.name}"


CONTROLLER = Node("ctl", 1)


def node_of(name: str) -> Node:
    """The node with this name: `ctl`, or `h1`, `h2` and so on."""
    return CONTROLLER if name == CONTROLLER.name else Node(name, 10 + int(name.removeprefix("h")))


def switch_namespace(prefix: str) -> str:
    """The namespace with the bridge, in which packets are delayed and dropped."""
    return f"{prefix}-net"


def build_switch(prefix: str) -> None:
    """Create the bridge and the controller."""
    switch = switch_namespace(prefix)
    run(["ip", "netns", "add", switch])
    _batch(
        switch,
        "link set lo up",
        # Without a fixed MAC address, the bridge uses that of a port, so it changes when ports do.
        # Nodes that still have the old address in their ARP cache would then wait.
        f"link add {BRIDGE} address 02:00:00:77:00:02 type bridge stp_state 0 forward_delay 0 mcast_snooping 0",
        f"link set {BRIDGE} up",
        f"addr add {DNS_ADDRESS}/24 dev {BRIDGE}",
        f"addr add fd00:77::2/64 dev {BRIDGE} nodad",
    )
    plug_in(prefix, [CONTROLLER])


def plug_in(prefix: str, nodes: Iterable[Node]) -> None:
    """Create the namespaces of these nodes, and connect them to the bridge. Their addresses can be
    used at once."""
    nodes = list(nodes)
    for node in nodes:
        run(["ip", "netns", "add", node.namespace(prefix)])
    _batch(switch_namespace(prefix), *(line for node in nodes for line in _cable(prefix, node)))
    for node in nodes:
        _batch(
            node.namespace(prefix),
            "link set lo up",
            "link set eth0 up",
            f"addr add {node.address}/24 dev eth0",
            # without duplicate address detection, which takes a second
            f"addr add {node.address6}/64 dev eth0 nodad",
        )


def set_link(prefix: str, node: Node, state: str) -> None:
    """Disconnect (`down`) or connect (`up`) the cable of a node, which notices this."""
    run(["ip", "-n", switch_namespace(prefix), "link", "set", node.name, state])


def add_address(prefix: str, node: Node, address: str) -> None:
    """Give the node an additional address."""
    run(["ip", "-n", node.namespace(prefix), "addr", "replace", f"{address}/24", "dev", "eth0"])


def drop_address(prefix: str, node: Node, address: str) -> None:
    succeeds(["ip", "-n", node.namespace(prefix), "addr", "del", f"{address}/24", "dev", "eth0"])


def namespaces_of(prefix: str) -> list[str]:
    """The names of the network namespaces of a lab."""
    return [path.name for path in Path("/run/netns").glob(f"{prefix}-*")]


def processes_in(namespace: str) -> list[int]:
    return [int(pid) for pid in run(["ip", "netns", "pids", namespace]).split()]


def delete_namespace(namespace: str) -> None:
    succeeds(["ip", "netns", "delete", namespace])


@contextmanager
def inside(namespace: str) -> Iterator[None]:
    """Move this *thread* into a network namespace. Sockets that it creates belong to the namespace,
    and so do threads that it starts.

    Names are still resolved with the /etc/resolv.conf of this machine. If this matters, use a
    subprocess."""
    with (
        Path("/proc/thread-self/ns/net").open("rb") as home,
        Path(f"/run/netns/{namespace}").open("rb") as away,
    ):
        os.setns(away.fileno(), os.CLONE_NEWNET)
        try:
            yield
        finally:
            os.setns(home.fileno(), os.CLONE_NEWNET)


def sends_banner(address: str, port: int = 22) -> bool:
    """Whether an SSH server answers there. The connection comes from the network namespace of this
    thread."""
    try:
        with socket.create_connection((address, port), timeout=1) as connection:
            return connection.recv(4) == b"SSH-"
    except OSError:
        return False


def _cable(prefix: str, node: Node) -> tuple[str, ...]:
    hardware = f"02:00:00:77:00:{node.number:02x}"
    peer = f"peer name eth0 address {hardware} netns {node.namespace(prefix)}"
    return (f"link add {node.name} type veth {peer}", f"link set {node.name} master {BRIDGE} up")


def _batch(namespace: str, *lines: str) -> None:
    run(["ip", "-n", namespace, "-batch", "-"], stdin="\n".join(lines))
