"""Reads from /proc which etcd listens at a port, and who is connected to it."""

import ipaddress
import os
import re
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from etcdpilot.model.reports.reachability import OpenConnections

PROC = Path("/proc")
# States in /proc/net/tcp. A connection that the client has closed takes a file until etcd does too.
LISTEN, OPEN = "0A", ("01", "08")
MOST_FILES = re.compile(r"^Max open files +(\d+)", re.MULTILINE)
ANY_ADDRESS = ("0.0.0.0", "::")


class TcpSocket(Struct, frozen=True):
    host: str
    port: int
    remote_host: str
    state: str
    file: str  # as /proc/PID/fd names it


def tcp_sockets(proc: Path) -> Iterator[TcpSocket]:
    for table in ("net/tcp", "net/tcp6"):
        with suppress(OSError):
            for fields in map(str.split, (proc / table).read_text().splitlines()[1:]):
                host, port = fields[1].split(":")
                remote = address_in(fields[2].partition(":")[0])
                file = f"socket:[{fields[9]}]"
                yield TcpSocket(address_in(host), int(port, 16), remote, fields[3], file)


def address_in(text: str) -> str:
    """The kernel prints each group of four bytes as a number."""
    groups = (int(text[at : at + 8], 16) for at in range(0, len(text), 8))
    address = ipaddress.ip_address(b"".join(each.to_bytes(4, sys.byteorder) for each in groups))
    return str(getattr(address, "ipv4_mapped", None) or address)


def listening_etcd(
    host: str, port: int, sockets: list[TcpSocket], proc: Path
) -> tuple[Path, list[TcpSocket]] | None:
    """Its folder in /proc, and all its listeners. None unless it is called etcd, and this user may
    look into it. Several members can have one port at different addresses."""
    listeners = [each for each in sockets if each.state == LISTEN]
    at_port = [each for each in listeners if each.port == port]
    exact = [each for each in at_port if each.host == host]
    wanted = {each.file for each in exact or at_port}
    for process in proc.glob("[0-9]*") if wanted else ():
        with suppress(OSError):
            if (process / "comm").read_text().startswith("etcd"):
                files = {Path(os.path.realpath(each)).name for each in (process / "fd").iterdir()}
                if files & wanted:
                    return process, [each for each in listeners if each.file in files]
    return None


def ports_beside(host: str, port: int, proc: Path = PROC) -> list[int]:
    """The other ports of the etcd that listens at this one."""
    found = listening_etcd(host, port, list(tcp_sockets(proc)), proc)
    return sorted({each.port for each in found[1]} - {port}) if found else []


def connections_at(host: str, port: int, proc: Path = PROC) -> OpenConnections | None:
    """Those of the listener at this address, including those that it has not accepted yet."""
    sockets = list(tcp_sockets(proc))
    found = listening_etcd(host, port, sockets, proc)
    if found is None:
        return None
    process, listeners = found
    hosts = {each.host for each in listeners if each.port == port}
    clients = Counter(
        each.remote_host
        for each in sockets
        if each.state in OPEN and each.port == port
        if each.host in hosts or hosts.intersection(ANY_ADDRESS)
    )
    with suppress(OSError):
        return open_connections(clients, (process / "limits").read_text())
    return None


def open_connections(clients: Counter[str], limits: str) -> OpenConnections | None:
    limit = MOST_FILES.search(limits)
    if limit is None:
        return None
    busiest, of_busiest = clients.most_common(1)[0] if clients else ("", 0)
    return OpenConnections(clients.total(), int(limit[1]), busiest, of_busiest)


def busiest_listener(counted: str, listeners: Sequence[tuple[str, str]]) -> Counter[str]:
    """Count its connections by client: etcd limits each listener by itself.

    `counted` is from a host. Each line has a number, and the two ends as in /proc/net/tcp.
    """
    clients = {each: Counter[str]() for each in listeners}
    for count, host, port, remote in re.findall(r"(\d+) (\w+):(\w+) (\w+)", counted):
        for own in (address_in(host), "*"):
            if (listener := (own, str(int(port, 16)))) in clients:
                clients[listener][address_in(remote)] += int(count)
    return max(clients.values(), key=Counter.total, default=Counter[str]())
