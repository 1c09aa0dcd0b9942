"""Real etcd processes on loopback with mutual TLS, started without etcdpilot.

    async with RawCluster(binaries, folder) as cluster:
        cluster.members["a"].kill()

Members start in parallel and with short election timeouts. If the test process dies, the kernel
kills them too."""

from __future__ import annotations

import asyncio
import datetime
import ipaddress
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from types import TracebackType

import trustme

from lab.support.etcd_versions import Etcd, all_versions, usual_lines
from lab.support.local.ports import take_port

TIMERS = ("--heartbeat-interval", "50", "--election-timeout", "300")
UP_SECONDS = 60.0
# etcd is "ready" a moment earlier, but then still reads its certificates, which tests overwrite.
SERVING_LINE = re.compile(rb"serving (insecure )?client (traffic|requests)")


@dataclass(frozen=True)
class Binaries:
    """One version of etcd; `etcdutl` is None for 3.4, which has none."""

    version: str
    etcd: Path
    etcdctl: Path
    etcdutl: Path | None

    def __str__(self) -> str:
        return self.version

    @property
    def line(self) -> tuple[int, int]:
        major, minor = self.version.split(".")[:2]
        return int(major), int(minor)


def found_binaries() -> list[Binaries]:
    """Every release that this machine has, oldest first."""
    return [binaries_of(each) for each in all_versions()]


def usual_binaries() -> list[Binaries]:
    """The newest release of the oldest and of the newest line. `usual_lines` has the exceptions."""
    return [binaries_of(each) for each in usual_lines()]


def binaries_of(found: Etcd) -> Binaries:
    folder = found.directory
    etcdutl = folder / "etcdutl"
    return Binaries(
        found.version,
        folder / "etcd",
        folder / "etcdctl",
        etcdutl if etcdutl.exists() else None,
    )


def free_ports(count: int) -> list[int]:
    """Ports that are not in use, outside the range that the kernel gives to outgoing connections.

    While a member is down, its ports are free. If an outgoing connection or another process of this
    test run took one, the member could not start again. So the ports are also reserved.
    """
    found: list[int] = []
    start = 12000 + os.getpid() % 1500 * 12
    for port in range(start, start + 18000):
        candidate = 12000 + (port - 12000) % 18000
        if take_port(candidate):
            found.append(candidate)
        if len(found) == count:
            return found
    raise RuntimeError("no free ports between 12000 and 30000")


def adjacent_ports() -> list[int]:
    pairs = (free_ports(2) for _ in range(1000))
    return next(pair for pair in pairs if pair[1] == pair[0] + 1)


@dataclass
class Pki:
    """One CA for clients and peers, a certificate for all members, and one for the client
    `root`."""

    folder: Path
    ca: trustme.CA = field(default_factory=lambda: trustme.CA(key_type=trustme.KeyType.ECDSA))

    def __post_init__(self) -> None:
        self.ca.cert_pem.write_to_path(str(self.folder / "ca.pem"))
        self.write("server", "localhost", "127.0.0.1", "::1")
        self.write("client", common_name="root")

    def write(self, name: str, *hosts: str, common_name: str | None = None) -> tuple[bytes, bytes]:
        """Issue a certificate, write it and its key to the folder, and return both."""
        # trustme requires at least one host name.
        leaf = self.ca.issue_cert(*(hosts or (f"{name}.invalid",)), common_name=common_name)
        chain, key = (
            b"".join(blob.bytes() for blob in leaf.cert_chain_pems),
            leaf.private_key_pem.bytes(),
        )
        (self.folder / f"{name}.pem").write_bytes(chain)
        (self.folder / f"{name}-key.pem").write_bytes(key)
        return chain, key

    @property
    def authority(self) -> bytes:
        return self.ca.cert_pem.bytes()


@dataclass
class RawMember:
    """One member. `process` is None while it does not run."""

    name: str
    binaries: Binaries
    folder: Path
    client_port: int
    peer_port: int
    pki: Pki | None
    extra: tuple[str, ...] = ()
    process: subprocess.Popen[bytes] | None = None
    paused: bool = False
    log_start: int = 0  # the offset in its log at which the latest start begins

    @property
    def scheme(self) -> str:
        return "https" if self.pki else "http"

    @property
    def client_url(self) -> str:
        return f"{self.scheme}://127.0.0.1:{self.client_port}"

    @property
    def peer_url(self) -> str:
        return f"{self.scheme}://127.0.0.1:{self.peer_port}"

    @property
    def log_file(self) -> Path:
        return self.folder / f"{self.name}.log"

    @property
    def log(self) -> str:
        return self.log_file.read_text(errors="replace")

    def start(self, initial_cluster: str, state: str = "new", *more: str) -> None:
        """Start the process and return at once. Its output goes to NAME.log."""
        assert self.process is None, f"{self.name} is already running"
        environment = {
            key: value for key, value in os.environ.items() if not key.startswith("ETCD")
        }
        with self.log_file.open("ab") as log:
            self.log_start = log.tell()
            self.process = subprocess.Popen(
                [
                    *kill_with_parent(),
                    str(self.binaries.etcd),
                    *self._flags(initial_cluster, state),
                    *self.extra,
                    *more,
                ],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=environment,
                start_new_session=True,
            )

    def _flags(self, initial_cluster: str, state: str) -> Iterable[str]:
        yield from ("--name", self.name, "--data-dir", str(self.folder / f"{self.name}.etcd"))
        yield from (
            "--listen-client-urls",
            self.client_url,
            "--advertise-client-urls",
            self.client_url,
        )
        yield from (
            "--listen-peer-urls",
            self.peer_url,
            "--initial-advertise-peer-urls",
            self.peer_url,
        )
        yield from ("--initial-cluster", initial_cluster, "--initial-cluster-state", state)
        yield from ("--initial-cluster-token", "raw", *TIMERS)
        if self.pki:
            own = [
                f"{self.pki.folder}/{file}" for file in ("server.pem", "server-key.pem", "ca.pem")
            ]
            yield from (
                "--cert-file",
                own[0],
                "--key-file",
                own[1],
                "--trusted-ca-file",
                own[2],
                "--client-cert-auth",
            )
            yield from (
                "--peer-cert-file",
                own[0],
                "--peer-key-file",
                own[1],
                "--peer-trusted-ca-file",
                own[2],
            )
            yield "--peer-client-cert-auth"

    def kill(self) -> None:
        """Send SIGKILL, and wait until the process has ended."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
        self.process, self.paused = None, False

    def pause(self) -> None:
        """Send SIGSTOP: connections stay open, but the member does not answer."""
        assert self.process is not None
        self.process.send_signal(signal.SIGSTOP)
        if self.process.returncode is None:  # its threads go on until one has seen the signal
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        self.paused = True

    def go_on(self) -> None:
        assert self.process is not None
        self.process.send_signal(signal.SIGCONT)
        self.paused = False

    async def up(self) -> None:
        """Wait until the member serves clients: it has a leader, and has published its URLs.

        etcd opens the client port earlier. If an election drops the publication, that is seconds
        earlier, and meanwhile the member list says that the member has never started.
        """
        await self._wait_until(self._serves)

    async def listening(self) -> None:
        """Wait until the client port accepts connections, for a member that may find no leader."""
        await self._wait_until(self._accepts)

    async def _wait_until(self, condition: Callable[[], Awaitable[bool]]) -> None:
        deadline = asyncio.get_running_loop().time() + UP_SECONDS
        while not await condition():
            assert self.process is not None and self.process.poll() is None, (
                f"{self.name} ended:\n{self.log[-2000:]}"
            )
            assert asyncio.get_running_loop().time() < deadline, (
                f"{self.name} is not up:\n{self.log[-2000:]}"
            )
            await asyncio.sleep(0.02)

    async def _serves(self) -> bool:
        with self.log_file.open("rb") as log:
            log.seek(self.log_start)
            return SERVING_LINE.search(log.read()) is not None

    async def _accepts(self) -> bool:
        try:
            _, writer = await asyncio.open_connection("127.0.0.1", self.client_port)
        except OSError:
            return False
        writer.close()
        return True


class RawCluster:
    """Members a, b, c … of one version. All their files are in one folder, which is deleted at the
    end."""

    def __init__(
        self,
        binaries: Binaries,
        folder: Path,
        *,
        members: int = 3,
        tls: bool = True,
        extra: tuple[str, ...] = (),
    ) -> None:
        self.folder = folder
        folder.mkdir(parents=True, exist_ok=True)
        self.pki = Pki(folder) if tls else None
        # The advice for a new member assumes the same distance between the ports of each one.
        ports = (port for _ in range(members) for port in adjacent_ports())
        names = "abcdefg"[:members]
        self.members = {
            name: RawMember(name, binaries, folder, next(ports), next(ports), self.pki, extra)
            for name in names
        }
        self._binaries, self._extra = binaries, extra

    @property
    def initial_cluster(self) -> str:
        return ",".join(f"{member.name}={member.peer_url}" for member in self.members.values())

    @property
    def endpoints(self) -> list[str]:
        return [member.client_url for member in self.members.values()]

    def new_member(self, name: str) -> RawMember:
        """Choose ports for one more member. The caller adds it to the cluster and starts it."""
        client_port, peer_port = adjacent_ports()
        member = RawMember(
            name, self._binaries, self.folder, client_port, peer_port, self.pki, self._extra
        )
        self.members[name] = member
        return member

    def start(self, *names: str) -> None:
        for name in names or tuple(self.members):
            self.members[name].start(self.initial_cluster)

    async def up(self, *names: str) -> None:
        await asyncio.gather(*(self.members[name].up() for name in names or tuple(self.members)))

    async def __aenter__(self) -> RawCluster:
        try:
            self.start()
            await self.up()
        except BaseException:
            self.destroy()
            raise
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.destroy()

    def destroy(self) -> None:
        for member in self.members.values():
            member.kill()
        shutil.rmtree(self.folder, ignore_errors=True)


def kill_with_parent() -> tuple[str, ...]:
    """Words before a command that make the kernel kill it when this process ends.

    `preexec_fn` could do the same, but it runs Python code between fork and exec. That has crashed
    in a process with busy gRPC threads.
    """
    return ("setpriv", "--pdeathsig", "KILL", "--") if shutil.which("setpriv") else ()


def expired_certificate(pki: Pki, name: str) -> tuple[bytes, bytes]:
    """A certificate of this CA that expired yesterday, and its key."""
    yesterday = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=1)
    leaf = pki.ca.issue_cert(str(ipaddress.ip_address("127.0.0.1")), not_after=yesterday)
    chain, key = (
        b"".join(blob.bytes() for blob in leaf.cert_chain_pems),
        leaf.private_key_pem.bytes(),
    )
    (pki.folder / f"{name}.pem").write_bytes(chain)
    (pki.folder / f"{name}-key.pem").write_bytes(key)
    return chain, key
