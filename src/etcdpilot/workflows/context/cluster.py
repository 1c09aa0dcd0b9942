"""The cluster that a command is about, however the user has selected it."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from copy import replace
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Problem, SpecError
from etcdpilot.model.spec.cluster_spec import ClientAccess, ClusterSpec
from etcdpilot.model.spec.managers import Manager
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import IMPORTING
from etcdpilot.state.store import RecordPlaces

if TYPE_CHECKING:
    from etcdpilot.etcd.cluster_connection import ClientConfig
    from etcdpilot.model.state.installed import InstalledMember
    from etcdpilot.workflows.context.cluster_context import ClusterContext
    from etcdpilot.workflows.context.over_pods import FoundPods


def no_login() -> tuple[str | None, str]:
    return None, ""


class Cluster(Struct, frozen=True):
    """Holds what is known of a cluster before any member is asked.

    Ask it for the ability that you need: `has_file`, `owns_configuration`, the `installed` members
    whose machines can be read, or its `pods`.
    """

    path: Path | None  # of its cluster file
    wanted: ClusterSpec  # without a file, it has no name, and says nothing about the members
    root: Path | None  # its state directory; without a file, that is named after its ID
    warnings: tuple[Problem, ...] = ()
    access: ClientAccess | None = (
        None  # endpoints and certificate files, unless our records have them
    )
    found: ClientConfig | None = None  # on its hosts, or in its containers or pods
    pods: FoundPods | None = None
    login: Callable[[], tuple[str | None, str]] = no_login  # user and password; it may ask a person
    ca_key: str = ""  # a file on this machine, with which a repair can sign certificates

    @classmethod
    def without_file(cls, access: ClientAccess) -> Cluster:
        from etcdpilot.model.spec.external_cluster import external_cluster

        return cls(None, external_cluster("", access), None, access=access)

    @classmethod
    def at(cls, config: ClientConfig) -> Cluster:
        """Return the cluster that a client with this configuration reaches."""
        return cls.without_file(ClientAccess(config.endpoints)).reached_by(config)

    @property
    def name(self) -> str:
        return self.wanted.name

    @property
    def has_file(self) -> bool:
        return self.path is not None

    @property
    def owns_configuration(self) -> bool:
        """Tell whether etcdpilot writes the members' files and services, from the cluster file."""
        return self.wanted.has_hosts

    @property
    def file(self) -> Path:
        assert self.path is not None, "ask `has_file` first"
        return self.path

    @property
    def state(self) -> Path:
        assert self.root is not None, "ask `has_file` first"
        return self.root

    @property
    def places(self) -> RecordPlaces:
        return StateFolder(self.state).places

    @property
    def config(self) -> ClientConfig:
        """Read the files of `access` and the password. Raises SpecError if one is missing."""
        from etcdpilot.workflows.context.external import config_of, with_given

        assert self.access is not None, "our records lead to this cluster"
        user, password = self.login()
        access = replace(self.access, user=user or "")
        if self.found is None:
            return replace(config_of(access, password), state=self.root)
        return with_given(self.found, config_of(replace(access, endpoints=()), password))

    @property
    def installed(self) -> tuple[InstalledMember, ...]:
        """List the members that somebody else has installed, as far as their machines are read."""
        return self.without_login().config.installed if self.access else ()

    @property
    def manager(self) -> Manager:
        from etcdpilot.model.state.installed import manager_of

        return manager_of(self.installed) if self.access else self.wanted.manager

    def without_login(self) -> Cluster:
        """Return the cluster for a command that must not ask for a password."""
        return replace(self, login=no_login)

    def reached_by(self, config: ClientConfig) -> Cluster:
        return replace(self, access=ClientAccess(config.endpoints), found=config, login=no_login)

    def as_found_now(self) -> Cluster:
        """Read `config` once, so that all later uses see the same members and certificates."""
        return self.reached_by(self.config) if self.access else self

    @asynccontextmanager
    async def open(self, *, needs_members: bool = True) -> AsyncIterator[ClusterContext]:
        """Connect to the cluster. This writes nothing.

        If no cluster file lists the members, one of them has to answer. Without `needs_members`,
        none is asked, and the endpoints stand for them.
        """
        from etcdpilot.workflows.context.cluster_context import open_cluster, open_without_records

        if self.access is None:
            async with open_cluster(self.wanted, self.state, self.warnings) as context:
                user, password = self.login()
                if user:
                    context.connection.log_in_as(user, password)
                yield context
        else:
            async with open_without_records(
                self.config, self.name, self.root, needs_members=needs_members
            ) as context:
                yield context


def lacks_state(wanted: ClusterSpec, root: Path) -> bool:
    """Tell whether the cluster needs the records of the machine that built it, and has none."""
    return wanted.has_hosts and wanted.adopted is None and StateFolder(root).identity() is None


def require_records(chosen: Cluster, impossible: str) -> None:
    """Raise SpecError if this machine has not built the cluster. `impossible` says what cannot be
    done without the records of it."""
    if chosen.owns_configuration and lacks_state(chosen.wanted, chosen.state):
        if operation := StateFolder(chosen.state).read(IMPORTING):
            why = f"The {operation.kind.value} is not finished."
            raise SpecError(impossible, why=why, remedy=Remedy("Finish it:", operation.command))
        from_backups = Remedy()
        if chosen.wanted.backup and chosen.wanted.backup.recovery_key:
            from_backups = Remedy("Or take it from the backups:", Command("state take-over"))
        raise SpecError(
            impossible,
            why=f"There are no records of {chosen.wanted.name} in {chosen.places.whole}.",
            remedy=Remedy(
                "If the cluster exists, import its state:",
                Command("state import FILE"),
                from_backups,
                "If it does not exist yet, build it:",
                Command("apply"),
            ),
        )


def need_credentials(chosen: Cluster, command: str) -> None:
    """See `fetch_credentials`. Other clusters are spared its imports."""
    if chosen.wanted.adopted is not None:
        from etcdpilot.workflows.context.cluster_context import fetch_credentials

        fetch_credentials(chosen.wanted, chosen.state, command)
