"""A real TLS cluster on this machine, whose members a test can kill, pause and restart."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import signal
import tempfile
import time
from collections.abc import Callable, Coroutine
from copy import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from etcdpilot.clusterfile.local_cluster_file import LocalClusterOptions
from etcdpilot.etcd.core_client import TIMEOUT_SECONDS
from etcdpilot.etcd.transport.channels import Tls
from etcdpilot.hosts.local_host import LocalHost
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.releases.etcdctl_program import EtcdctlConnection, environment_for, find_etcdctl
from etcdpilot.state.directory import StateFolder
from etcdpilot.testing.content import Content, read_content, remove_the_rest, restore_keys

if TYPE_CHECKING:
    from etcdpilot.etcd.asyncio_client import Client
    from etcdpilot.etcd.sync_client import SyncClient
    from etcdpilot.model.reports.status import Status


READY_SECONDS = 30.0


class Member(Struct, frozen=True):
    name: str
    client_url: str
    peer_url: str


class LocalCluster:
    """A cluster on this machine: `with LocalCluster() as cluster:`

    `etcd` is a release, such as "3.6.18", or the path of a binary. Methods that take a member also
    take its name, in its place or as `name=`. Every method blocks until it is complete. In an
    async test, write `await asyncio.to_thread(cluster.restart, member)`.
    """

    def __init__(
        self,
        *,
        members: int = 3,
        etcd: str | None = None,
        tls: bool = True,
        directory: Path | None = None,
        timers: str = "loopback",
        options: dict[str, str] | None = None,
        address: str = "127.0.0.1",
        port: int | None = None,
    ) -> None:
        self._cluster_options = LocalClusterOptions(
            "test", members, path_of(etcd), port, address, timers, tls
        )
        self._owns_directory = directory is None
        self.directory = Path(directory or tempfile.mkdtemp(prefix="etcdpilot-test-"))
        self.options = options or {}
        self._broken: set[str] = set()
        self._cleaner: Client | None = None

    @property
    def file(self) -> Path:
        """Its cluster file, for the command line: etcdpilot -f FILE …"""
        return self.directory / "cluster.yaml"

    @property
    def wanted(self) -> ClusterSpec:
        from etcdpilot.workflows.context import cluster_file

        return cluster_file.read_file(self.file)[0]

    @property
    def endpoints(self) -> tuple[str, ...]:
        return self.wanted.client_urls

    @property
    def members(self) -> tuple[Member, ...]:
        return tuple(
            Member(each.name, each.advertise_client_urls[0], each.advertise_peer_urls[0])
            for each in self.wanted.members
        )

    @property
    def leader(self) -> Member:
        """The present leader. Waits for an election if necessary."""
        deadline = time.monotonic() + READY_SECONDS
        while (name := self.status().leader) is None:
            if time.monotonic() > deadline:
                raise TimeoutError("no member leads")
        return next(each for each in self.members if each.name == name)

    @property
    def etcdctl(self) -> str:
        """The path of the etcdctl of this cluster's version."""
        return find_etcdctl(self.wanted)

    @property
    def environment(self) -> dict[str, str]:
        """The environment for a child process, with the variables that etcdctl needs for this
        cluster, and no others of etcd."""
        kept = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(("ETCD_", "ETCDCTL_"))
        }
        access = EtcdctlConnection(
            self.endpoints, self.directory if self.wanted.encrypted else None
        )
        found = kept | environment_for(access, use_v2=False)
        # This is the default since etcdctl 3.4, and 3.6 warns about the variable.
        del found["ETCDCTL_API"]
        return found

    def client(self, *, timeout: float = TIMEOUT_SECONDS) -> Client:
        """A new client for all members. It belongs to the event loop that uses it first. Close it
        there."""
        from etcdpilot.etcd.asyncio_client import Client

        return Client(self.endpoints, self.tls, timeout=timeout)

    def sync_client(self, *, timeout: float = TIMEOUT_SECONDS) -> SyncClient:
        """A new client for a test without asyncio."""
        from etcdpilot.etcd.sync_client import SyncClient

        return SyncClient(self.endpoints, self.tls, timeout=timeout)

    @property
    def tls(self) -> Tls | None:
        """The certificates of a client with all permissions. None for a cluster without TLS."""
        if not self.wanted.encrypted:
            return None
        state = StateFolder(self.directory)
        return Tls.from_files(state.client_ca, state.operator_certificate, state.operator_key)

    def start(self) -> None:
        """Start the cluster, and wait until it is healthy. After `stop`, it still has its data."""
        from etcdpilot.workflows.context import new_local_cluster

        if not self.file.exists():
            new_local_cluster.begin_local(self.file, self._cluster_options, self.options)
        self._run(self._apply)
        self._broken.clear()

    def stop(self) -> None:
        self._broken.update(each.name for each in self.members)
        self._run(self._stop)

    def kill(self, member: str | Member = "", *, name: str = "") -> None:
        """Kill a member with SIGKILL. Returns when the process has ended."""
        name = self._name(member or name)
        self._broken.add(name)
        self._run(lambda: self._host(name)._signal(signal.SIGKILL, READY_SECONDS))

    def pause(self, member: str | Member = "", *, name: str = "") -> None:
        """Pause a member with SIGSTOP. It keeps its connections, but does not answer."""
        name = self._name(member or name)
        self._broken.add(name)
        self._host(name).kill(signal.SIGSTOP)

    def resume(self, member: str | Member = "", *, name: str = "") -> None:
        """Continue a member after `pause`."""
        self._host(self._name(member or name)).kill(signal.SIGCONT)

    def restart(self, *members: str | Member, name: str | None = None) -> None:
        """Start members again if they were killed or paused, else restart them. Returns when they
        answer. Without a majority no member answers: then restart several at once."""
        names = [self._name(each) for each in (*members, name) if each is not None]
        for each in names:
            self.resume(each)
        self._run(lambda: self._restart(names))
        self._broken.difference_update(names)

    def reset(self) -> None:
        """Start members that were killed or paused, and delete all keys, leases, users and roles.
        Raises ClusterFailed if members were added or removed, or if there is an alarm."""
        self._reset_to(Content())

    def status(self) -> Status:
        from etcdpilot.workflows.change.first_answers import status_of_cluster
        from etcdpilot.workflows.context import cluster_context

        async def ask() -> Status:
            async with cluster_context.open_cluster(self.wanted, self.directory) as context:
                found: Status = with_advice_as_text(await status_of_cluster(context))
                return found

        return self._run(ask)

    def wait_until_healthy(self) -> Status:
        """Wait until all members vote, answer and have the same leader. Raises TimeoutError after
        half a minute."""
        deadline = time.monotonic() + READY_SECONDS
        while not (found := self.status()).healthy:
            if time.monotonic() > deadline:
                raise TimeoutError(f"not healthy: {found}")
        return found

    def close(self) -> None:
        """Stop all members. Removes the directory if this object has created it."""
        if self._cleaner is not None:
            self._run(self._cleaner.close)
            self._cleaner = None
        if self.file.exists():
            for member in self.members:
                self.kill(member)
        if self._owns_directory:
            shutil.rmtree(self.directory, ignore_errors=True)

    def __enter__(self) -> LocalCluster:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def _apply(self) -> None:
        from etcdpilot.workflows.change import operations
        from etcdpilot.workflows.change.cluster_lock import at_work
        from etcdpilot.workflows.context import cluster_context

        async with (
            cluster_context.open_cluster(self.wanted, self.directory) as opened,
            at_work(opened, "test") as context,
        ):
            agreed = await operations.plan(context)
            if agreed.refusals:
                raise AssertionError(str(agreed.refusals))
            async for _ in operations.apply(context, agreed):
                pass

    def _content(self) -> Content:
        return self._run(lambda: read_content(self._own_client(), frozenset(self._broken)))

    def _reset_to(self, kept: Content) -> None:
        self.restart(*sorted(self._broken - kept.stopped))
        self._run(lambda: restore_keys(self._own_client(), kept, READY_SECONDS))
        self._run(self._require_undamaged)
        self._run(lambda: remove_the_rest(self._own_client(), kept))

    def _build_again(self) -> None:
        """Replace the cluster by a new one in the same directory."""
        self.close()
        shutil.rmtree(self.directory, ignore_errors=True)
        self.directory.mkdir(mode=0o700)
        self.start()

    def _own_client(self) -> Client:
        if self._cleaner is None:
            self._cleaner = self.client()
        return self._cleaner

    async def _require_undamaged(self) -> None:
        client = self._own_client()
        found, alarms = await asyncio.gather(client.cluster.list(), client.maintenance.alarms())
        present = sorted((member.name, member.is_learner) for member in found.members)
        if present != sorted((member.name, False) for member in self.members):
            raise ClusterFailed("The members of this cluster were changed. Start a new cluster.")
        if alarms:  # after disarming a full database, the next write would raise the alarm again
            raise ClusterFailed("This cluster has an alarm. Start a new cluster.")

    def _name(self, member: str | Member) -> str:
        name = member.name if isinstance(member, Member) else member
        names = [each.name for each in self.members]
        if name not in names:
            raise ValueError(f"there is no member {name!r}, only {', '.join(names)}")
        return name

    async def _stop(self) -> None:
        for member in self.members:
            await self._host(member.name).stop("")

    async def _restart(self, names: list[str]) -> None:
        from etcdpilot.observing.members.member_status import ask
        from etcdpilot.observing.state_reading import open_connection

        await asyncio.gather(*(self._host(name).restart("") for name in names))
        connection = open_connection(self.wanted, StateFolder(self.directory))
        silent = names
        try:
            async with asyncio.timeout(READY_SECONDS):
                while silent:
                    found = await ask(connection)
                    silent = [name for name in names if not isinstance(found.status(name), Known)]
                    await asyncio.sleep(0.02 if silent else 0)
        except TimeoutError:
            raise TimeoutError(
                f"{', '.join(silent)} did not answer within {READY_SECONDS:.0f} s. Without quorum "
                "no member answers: restart several at once, as in restart(*cluster.members)."
            ) from None
        finally:
            await connection.close()

    def _host(self, name: str) -> LocalHost:
        member = self.wanted.member(name)
        return LocalHost(name, member.paths.config, member.paths.data)

    @staticmethod
    def _run[Result](make: Callable[[], Coroutine[Any, Any, Result]]) -> Result:
        """Run a coroutine in a separate event loop, so that it also works in an async test."""
        from etcdpilot.etcd.sync_client import shared_loop

        return asyncio.run_coroutine_threadsafe(make(), shared_loop(os.getpid())).result()


def path_of(etcd: str | None) -> str | None:
    """The directory of a release, or `etcd` itself if it is a path. Raises SpecError if the release
    is not available."""
    if etcd is None or not re.fullmatch(r"v?\d+\.\d+\.\d+", etcd):
        return etcd
    from etcdpilot.releases.automatic import find_release
    from etcdpilot.releases.local_binaries import HERE

    return str(find_release(Version.parse(etcd.removeprefix("v")), HERE).directory)


def with_advice_as_text(value: Any) -> Any:
    """Programs get `remedy` and `command` as strings."""
    if isinstance(value, Remedy | Command):
        return str(value)
    if type(value) is tuple:
        return tuple(map(with_advice_as_text, value))
    fields = getattr(type(value), "__match_args__", ())  # of a Struct or a dataclass
    parts = {name: with_advice_as_text(getattr(value, name)) for name in fields}
    return replace(value, **parts) if parts else value
