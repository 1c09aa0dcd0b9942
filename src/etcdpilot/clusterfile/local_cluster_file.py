"""Creates the cluster file of a new local cluster, with free ports."""

import errno
import fcntl
import os
import socket
import tempfile
from collections.abc import Iterator
from ipaddress import ip_address
from itertools import islice
from pathlib import Path

from msgspec import Struct

from etcdpilot.files.atomic_writes import write_private
from etcdpilot.model.addresses import is_address
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import SpecError
from etcdpilot.releases.local_binaries import LocalBinary, named
from etcdpilot.state.store import RecordDirectory, alone_in

_HELD: dict[Path, int] = {}  # kept open, because closing the file would release all locks

FIRST_PORT = 2379
# The kernel uses higher ports for outgoing connections, which could take the port of a stopped
# member.
HIGHEST_PORT = 32000


# Reserves ports until members listen on them, so that two `up` at once choose different ports.
#
# For each port, the process that has chosen it locks one byte of a file. The kernel releases the
# lock when the process ends.


class Reservations:
    """If the file cannot be used, no port counts as reserved."""

    def __init__(self) -> None:
        self._handle = opened(Path(tempfile.gettempdir()) / f"etcdpilot-ports-{os.geteuid()}")

    def reserve(self, port: int) -> bool:
        """Whether the port is now reserved for this process."""
        if self._handle is None:
            return True
        try:
            fcntl.lockf(self._handle, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
        except OSError:
            return False
        return True


def opened(path: Path) -> int | None:
    if path not in _HELD:
        try:
            handle = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
        except OSError:
            return None
        # The owner of another file could lock all ports.
        if os.fstat(handle).st_uid != os.geteuid():
            os.close(handle)
            return None
        _HELD[path] = handle
    return _HELD[path]


class LocalClusterOptions(Struct, frozen=True):
    """Options of `up`. `port` is the first port; None selects free ones."""

    name: str
    members: int
    etcd: str | None
    port: int | None
    address: str
    timers: str
    tls: bool


def find_binary(options: LocalClusterOptions) -> LocalBinary:
    if options.etcd is not None:
        return named(options.etcd)
    from etcdpilot.releases.automatic import choose_etcd

    return choose_etcd()


def find_ports(options: LocalClusterOptions) -> tuple[int, ...]:
    """Two free ports for each member: for clients and for peers. Raises SpecError if the requested
    ones are in use."""
    require_loopback(options.address)
    needed = 2 * options.members
    if options.port is not None:
        wanted = tuple(range(options.port, options.port + needed))
        taken = [port for port in wanted if not is_free(options.address, port)]
        if taken:
            raise SpecError(
                f"Port {', '.join(map(str, taken))} is already in use.",
                why=f"{options.members} members need the {needed} ports from {options.port} on.",
                remedy="Choose another --port, or run it without --port to use free ones.",
            )
        return wanted
    found = tuple(islice(free_ports(options.address), needed))
    if len(found) < needed:
        raise SpecError(
            "There are not enough free ports on this machine.",
            remedy="Stop a program that uses ports.",
        )
    return found


def free_ports(address: str) -> Iterator[int]:
    """Free ports, reserved for this process, so that two `up` at once do not choose the same
    one."""
    reservations = Reservations()
    return (
        port
        for port in range(FIRST_PORT, HIGHEST_PORT)
        if is_free(address, port) and reservations.reserve(port)
    )


def is_free(address: str, port: int) -> bool:
    """Whether a member can listen on this port, and no program uses it on the other loopback
    address."""
    others = {"127.0.0.1", "::1"} - {address}
    return bind_error(address, port) is None and all(
        bind_error(other, port) != errno.EADDRINUSE for other in others
    )


def bind_error(address: str, port: int) -> int | None:
    """The number of the error if it is not possible to listen there, else None."""
    try:
        with socket.socket(
            socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_STREAM
        ) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind((address, port))
    except OSError as error:
        return error.errno or errno.EINVAL
    return None


def require_loopback(address: str) -> None:
    if not is_address(address) or not ip_address(address).is_loopback:
        raise SpecError(
            f"{address} is not a loopback address.",
            why="A local cluster can only be reached from this machine.",
            remedy="Use 127.0.0.1 or ::1; for members on other machines write a cluster file: "
            + Command("init HOST…"),
        )


def begin(file: Path, text: str) -> bool:
    """Write the cluster file of a new local cluster, unless another `up` has just written it.
    Returns whether this one wrote it.

    Raises SpecError if the file cannot be written."""
    RecordDirectory(file.parent).make()
    try:
        with alone_in(file.parent):
            if file.exists():
                return False
            write_private(file, text.encode(), mode=0o644)
            return True
    except OSError as error:
        raise SpecError(
            f"{file} cannot be written.",
            why=f"{error.strerror}.",
            remedy="Free space, or choose another directory with --dir.",
        ) from error
