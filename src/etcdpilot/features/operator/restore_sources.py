"""Gets the snapshot that a requested restore names: a backup, or a recorded moment."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from copy import replace

from msgspec import Struct

from etcdpilot.backups.lineage import ANOTHER_CLUSTER, REQUESTED
from etcdpilot.backups.stream.point_in_time import rebuilt
from etcdpilot.backups.stream.recorded_moments import NewestData, locate
from etcdpilot.backups.verification import snapshot_named
from etcdpilot.features.operator.conditions import timestamp
from etcdpilot.features.operator.requests import KEPT_CLAIM, RESTORE, OperatorRequest
from etcdpilot.model.advice import Advice, Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.workflows.backup.restore_checks import require_newest
from etcdpilot.workflows.backup.snapshot_restore import SnapshotFile, terms_for
from etcdpilot.workflows.context.backup_stores import store_of
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.kept_copies import opened_copy
from etcdpilot.workflows.context.recorded_changes import chains_in
from etcdpilot.workflows.repair.backup_offers import LATEST


class RequestedSnapshot(Struct, frozen=True):
    """`pinned` names the same data when `latest` has become another."""

    snapshot: SnapshotFile
    pinned: OperatorRequest
    warnings: tuple[Advice, ...]


async def newest_restore(cluster: Cluster) -> tuple[str, ...]:
    """Return the request for the newest data. `restore latest` is refused if a recording has it."""
    with suppress(EtcdpilotError):  # the restore says what is wrong with the store
        store = store_of(cluster.wanted, cluster.state)
        chains = chains_in(store, cluster.wanted.name, cluster.state)
        return (RESTORE, *NewestData.of(*await chains.own()).words)
    return LATEST


async def with_newest_data(advice: Remedy, cluster: Cluster) -> Remedy:
    """Complete `restore latest` in advice that was given without a look at the store."""
    newest = await newest_restore(cluster)
    return advice.replacing(
        lambda x: replace(x, words=(*newest, *x.words[2:])) if x.words[:2] == LATEST else x
    )


@asynccontextmanager
async def source_of(request: OperatorRequest, cluster: Cluster) -> AsyncIterator[RequestedSnapshot]:
    if KEPT_CLAIM.fullmatch(request.backup):
        async with cluster.open() as context, opened_copy(context, request.backup) as kept:
            terms = terms_for(cluster.state, None, of_another=request.has("--of-another-cluster"))
            snapshot = SnapshotFile.of(kept, terms)
            yield RequestedSnapshot(snapshot, request, tuple(kept.notes))
        return
    store, name = store_of(cluster.wanted, cluster.state), cluster.wanted.name
    moment, of_another = request.moment, request.has("--of-another-cluster")
    chains = chains_in(store, name, cluster.state)
    async with AsyncExitStack() as stack:
        stack.callback(REQUESTED.reset, REQUESTED.set(ANOTHER_CLUSTER if of_another else ""))
        warnings: list[Advice] = []
        if "latest" in request.text.split():
            await require_newest(
                chains, cluster.state, is_recorded=bool(moment), tell=warnings.append
            )
        if moment is None:
            found = await stack.enter_async_context(snapshot_named(request.backup, store, name))
            assert found.manifest is not None
            pinned = replace(request, backup=found.manifest.name)
            warnings.append(f"All writes since {timestamp(found.manifest.taken_at)} are lost.")
        else:
            located = await locate(chains, moment)
            building = rebuilt(chains, located, ignore_hash=request.has("--ignore-hash"))
            found = await stack.enter_async_context(building)
            # A time stays a time, because an earlier history can have the same revision.
            pinned = request if moment.time else request.at_revision(located.revision)
            warnings.append(f"All writes after revision {located.revision} are lost.")
        terms = terms_for(cluster.state, None if moment else found.manifest, of_another=of_another)
        terms = replace(terms, moment=moment)
        snapshot = SnapshotFile.of(found, terms)
        yield RequestedSnapshot(snapshot, pinned, (*warnings, *found.notes))
