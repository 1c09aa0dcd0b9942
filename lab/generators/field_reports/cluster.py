"""A cluster as people build it by hand: etcd with flags, and each member at its own address."""

from __future__ import annotations

import asyncio
import os
import subprocess
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path

from lab.support.local.raw_etcd import Binaries, Pki, found_binaries, free_ports

PATIENCE = 60.0  # seconds
PROOF = "/written/before"  # a key that no advice may lose


class NotRecreated(Exception):
    """etcd did not do what the report describes, or this machine lacks something."""


@dataclass(frozen=True)
class Ended:
    code: int
    out: str
    err: str


def release(line: tuple[int, int]) -> Binaries:
    """The newest release of this minor version."""
    releases = [each for each in found_binaries() if each.line == line]
    if not releases:
        raise NotRecreated(f"etcd {line[0]}.{line[1]} is missing: run lab/bin/binaries")
    return releases[-1]


def clean_environment(home: Path) -> dict[str, str]:
    own = {
        name: value for name, value in os.environ.items() if not name.startswith(("ETCD", "XDG"))
    }
    return own | {"HOME": str(home)}


async def run(words: Sequence[str], folder: Path) -> Ended:
    done = await asyncio.to_thread(
        subprocess.run,
        words,
        cwd=folder,
        env=clean_environment(folder),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=3 * PATIENCE,
    )
    return Ended(done.returncode, done.stdout, done.stderr)


async def until(what: str, holds: Callable[[], Awaitable[bool]]) -> None:
    try:
        async with asyncio.timeout(PATIENCE):
            while not await holds():
                await asyncio.sleep(0.2)
    except TimeoutError:
        raise NotRecreated(f"waited in vain until {what}") from None


@dataclass
class Member:
    """`options` are etcd's flags without the dashes. `prefix` are words before the command."""

    name: str
    address: str
    folder: Path
    etcd: Path
    options: dict[str, str]
    prefix: tuple[str, ...] = ()
    user: str = "root"
    process: subprocess.Popen[bytes] | None = None

    @property
    def data(self) -> Path:
        return Path(self.options["data-dir"])

    @property
    def log(self) -> Path:
        return self.folder / f"{self.name}.log"

    @property
    def client_url(self) -> str:
        return self.options["listen-client-urls"]

    @property
    def peer_url(self) -> str:
        return self.options["initial-advertise-peer-urls"]

    @property
    def command(self) -> list[str]:
        return [str(self.etcd), *(f"--{name}={value}" for name, value in self.options.items())]

    @property
    def has_ended(self) -> bool:
        return self.process is None or self.process.poll() is not None

    def start(self) -> None:
        """The kernel kills the member if this process dies."""
        login = () if self.user == "root" else ("--reuid", self.user, "--clear-groups")
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                [*self.prefix, "setpriv", *login, "--pdeathsig", "KILL", "--", *self.command],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=clean_environment(self.folder),
            )

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    async def stop(self) -> None:
        assert self.process is not None
        self.process.terminate()
        await asyncio.to_thread(self.process.wait, PATIENCE)

    async def logs(self, words: str) -> None:
        async def has_logged() -> bool:
            return words in self.log.read_text(errors="replace")

        await until(f"{self.name} logs {words!r}", has_logged)

    async def fails_to_start(self, words: str) -> None:
        self.start()
        await self.ends_with(words)

    async def ends_with(self, words: str) -> None:
        async def has_ended() -> bool:
            return self.has_ended

        await self.logs(words)
        await until(f"{self.name} ends", has_ended)

    def use_tls(self, pki: Pki) -> None:
        """For clients and peers, with one certificate of this CA."""
        # On loopback, connections to any address come from 127.0.0.1.
        pki.write(self.name, self.address, "127.0.0.1", common_name=self.name)
        self.options = {name: v.replace("http://", "https://") for name, v in self.options.items()}
        for port in ("", "peer-"):
            self.show(pki.folder / self.name, port)
            self.options[f"{port}trusted-ca-file"] = str(pki.folder / "ca.pem")
            self.options[f"{port}client-cert-auth"] = "true"

    def show(self, stem: Path, port: str = "") -> None:
        """Use STEM.pem and STEM-key.pem on the client port, or with "peer-" on the peer port."""
        self.options[f"{port}cert-file"] = f"{stem}.pem"
        self.options[f"{port}key-file"] = f"{stem}-key.pem"


@dataclass
class Cluster:
    """Members at 127.0.0.2, 127.0.0.3 …, all with the same two ports, as on separate hosts."""

    binaries: Binaries
    folder: Path
    cleanup: AsyncExitStack
    members: list[Member] = field(default_factory=list)
    pki: Pki | None = None
    login: tuple[str, ...] = ()
    ports: list[int] = field(default_factory=lambda: free_ports(2))

    def configure(self, count: int = 3, *, tls: bool = False) -> list[Member]:
        """Choose the options of the first members, but do not start them."""
        self.members = [self.new_member(number) for number in range(1, count + 1)]
        for member in self.members:
            member.options["initial-cluster"] = initial_cluster(self.members)
        if tls:
            self.use_tls()
        return self.members

    def new_member(self, number: int) -> Member:
        name, address = f"node{number}", f"127.0.0.{number + 1}"
        client_url, peer_url = (f"http://{address}:{port}" for port in self.ports)
        options = {
            "name": name,
            "data-dir": str(self.folder / name / "data"),
            "listen-client-urls": client_url,
            "advertise-client-urls": client_url,
            "listen-peer-urls": peer_url,
            "initial-advertise-peer-urls": peer_url,
            "initial-cluster-state": "new",
        }
        (self.folder / name).mkdir()
        member = Member(name, address, self.folder, self.binaries.etcd, options)
        self.cleanup.callback(member.kill)
        return member

    def use_tls(self) -> None:
        self.pki = Pki(self.folder)
        self.pki.write("client", "localhost", common_name="root")
        for member in self.members:
            member.use_tls(self.pki)

    async def start(self, *members: Member) -> None:
        """Start these members, or all, and wait until each of them accepts a write."""
        for member in members or self.members:
            member.start()
        for member in members or self.members:
            await self.insist("put", PROOF, "yes", at=member)

    async def running(self, count: int = 3, *, tls: bool = False) -> list[Member]:
        self.configure(count, tls=tls)
        await self.start()
        return self.members

    def access(self, at: Member | None = None) -> tuple[str, ...]:
        """The options with which etcdctl and etcdpilot reach one member, or all."""
        urls = ",".join(each.client_url for each in ([at] if at else self.members))
        files = ("--cacert", "ca.pem", "--cert", "client.pem", "--key", "client-key.pem")
        return ("--endpoints", urls, *(files if self.pki else ()), *self.login)

    async def etcdctl(self, *words: str, at: Member | None = None) -> Ended:
        return await run([str(self.binaries.etcdctl), *self.access(at), *words], self.folder)

    async def insist(self, *words: str, at: Member | None = None) -> None:
        """Repeat a command until it succeeds. etcd refuses membership changes in its first
        seconds."""

        async def succeeds() -> bool:
            return (await self.etcdctl(*words, at=at)).code == 0

        await until(f"etcdctl {' '.join(words)} succeeds", succeeds)

    async def is_refused(self, error: str, *words: str, at: Member | None = None) -> None:
        """Repeat a command until it fails with this error."""

        async def fails() -> bool:
            return error in (await self.etcdctl(*words, at=at)).err

        await until(f"etcdctl {' '.join(words)} fails with {error!r}", fails)

    async def id_of(self, member: Member) -> str:
        lines = (await self.etcdctl("member", "list")).out.splitlines()
        return next(line.split(",")[0] for line in lines if member.peer_url in line)


def initial_cluster(members: Sequence[Member]) -> str:
    return ",".join(f"{each.name}={each.peer_url}" for each in members)
