"""The cluster that a command is about: its file, and its state directory."""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Problem, SpecError
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.places import RecordPlaces
from etcdpilot.state.records import IMPORTING

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext


class Cluster(Struct, frozen=True):
    """A cluster file with its contents and its state directory."""

    file: Path
    wanted: ClusterSpec
    state: Path
    warnings: tuple[Problem, ...]

    @property
    def places(self) -> RecordPlaces:
        return StateFolder(self.state).places

    def open(self) -> AbstractAsyncContextManager[ClusterContext]:
        from etcdpilot.workflows.context.cluster_context import open_cluster

        return open_cluster(self.wanted, self.state, self.warnings)


def lacks_state(wanted: ClusterSpec, root: Path) -> bool:
    """Tell whether the cluster needs the records of the machine that built it, and has none."""
    return wanted.has_hosts and wanted.adopted is None and StateFolder(root).identity() is None


def require_records(chosen: Cluster, impossible: str) -> None:
    """Raise SpecError if this machine has not built the cluster. `impossible` says what cannot be
    done without the records of it."""
    if lacks_state(chosen.wanted, chosen.state):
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
