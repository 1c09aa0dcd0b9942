"""Gets the snapshot that a requested restore names: a backup, or a recorded moment."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from etcdpilot.backups.lineage import ANOTHER_CLUSTER, REQUESTED
from etcdpilot.backups.stream.moments import locate
from etcdpilot.backups.stream.point_in_time import rebuilt
from etcdpilot.backups.verification import snapshot_named
from etcdpilot.features.operator.conditions import timestamp
from etcdpilot.workflows.backup.backups import store_of
from etcdpilot.workflows.backup.restore import SnapshotFile, terms_for
from etcdpilot.workflows.context.recorded_changes import chains_in

if TYPE_CHECKING:
    from etcdpilot.features.operator.requests import OperatorRequest
    from etcdpilot.model.moments import PastMoment
    from etcdpilot.workflows.context.selected_cluster import SelectedCluster


@dataclass(frozen=True, slots=True)
class RequestedSnapshot:
    """`pinned` names the same data when `latest` has become another."""

    snapshot: SnapshotFile
    pinned: OperatorRequest
    warnings: tuple[str, ...]


def source_of(
    request: OperatorRequest, cluster: SelectedCluster
) -> AbstractAsyncContextManager[RequestedSnapshot]:
    moment = request.moment
    return of_backup(request, cluster) if moment is None else of_moment(request, moment, cluster)


@asynccontextmanager
async def of_backup(
    request: OperatorRequest, cluster: SelectedCluster
) -> AsyncIterator[RequestedSnapshot]:
    store = store_of(cluster.wanted, cluster.state)
    of_another = request.has("--of-another-cluster")
    async with AsyncExitStack() as stack:
        stack.callback(REQUESTED.reset, REQUESTED.set(ANOTHER_CLUSTER if of_another else ""))
        opening = snapshot_named(request.backup, store, cluster.wanted.name)
        found = await stack.enter_async_context(opening)
        assert found.manifest is not None
        terms = terms_for(cluster.state, found.manifest, of_another=of_another)
        yield RequestedSnapshot(
            SnapshotFile(found.path, found.name, terms, found.is_temporary),
            replace(request, backup=found.manifest.name),
            (f"All writes since {timestamp(found.manifest.taken_at)} are lost.",),
        )


@asynccontextmanager
async def of_moment(
    request: OperatorRequest, moment: PastMoment, cluster: SelectedCluster
) -> AsyncIterator[RequestedSnapshot]:
    """A time stays a time, because an earlier history can have the same revision."""
    chains = chains_in(store_of(cluster.wanted, cluster.state), cluster.wanted.name, cluster.state)
    located = await locate(chains, moment)
    async with rebuilt(chains, located, ignore_hash=request.has("--ignore-hash")) as found:
        terms = replace(terms_for(cluster.state, None), moment=moment)
        yield RequestedSnapshot(
            SnapshotFile(found.path, found.name, terms, found.is_temporary),
            request if moment.time else request.at_revision(located.revision),
            (f"All writes after revision {located.revision} are lost.", *found.notes),
        )
