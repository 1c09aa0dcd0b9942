"""Finds the members' own snapshots for the cluster that a command has selected, and shows them."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from copy import replace
from functools import partial
from typing import Any

from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.backups.stream.chains import Chains
from etcdpilot.console.documents import fields_of
from etcdpilot.console.recovery.kept_copy_output import answered_ids
from etcdpilot.console.selecting.cluster_selection import NoClusterFile
from etcdpilot.console.selecting.invocation import Invocation
from etcdpilot.console.shown_advice import say
from etcdpilot.console.text import clean, columns, mark
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.reports.member_snapshots import MemberSnapshot, MemberSnapshots, SnapshotOrigin
from etcdpilot.model.units import size, time_text
from etcdpilot.workflows.backup.latest_on_members import LatestSearch, places_of
from etcdpilot.workflows.context.member_snapshot_search import (
    SnapshotPlaces,
    installed_places,
)

tell = partial(say, err=True)


@asynccontextmanager
async def selected_places(call: Invocation) -> AsyncIterator[SnapshotPlaces]:
    """Yield the places of the selected cluster. No member needs to run."""
    cluster = call.choose_cluster()
    if cluster.owns_configuration:
        async with places_of(cluster) as places:
            yield places
        return
    places = await installed_places(cluster.installed)
    if places.places and (cluster_ids := await answered_ids(cluster)):
        places = replace(places, cluster_ids=cluster_ids)
    yield places


@asynccontextmanager
async def places_if_known(call: Invocation) -> AsyncIterator[SnapshotPlaces]:
    """The same for a command that a store can serve too, so a fault of the state is only named."""
    async with AsyncExitStack() as stack:
        try:
            places = await stack.enter_async_context(selected_places(call))
        except NoClusterFile:
            places = SnapshotPlaces()
        except EtcdpilotError as error:
            tell(f"! The members' hosts are not searched for snapshots. {error.summary}")
            places = SnapshotPlaces()
        yield places


async def latest_on_members(
    call: Invocation, chains: Chains | None, restore: Command | None = None
) -> MemberSnapshot | None:
    """Return the member's snapshot that `latest` means, or None if the store has to answer."""
    async with places_if_known(call) as places:
        return await LatestSearch(places, chains, tell, restore).on_members()


def latest_text(snapshot: MemberSnapshot) -> str:
    where = f" on {snapshot.host}" if snapshot.host else ""
    facts = f"revision {snapshot.revision}, of {time_text(snapshot.taken_at)}"
    return clean(f"The newest snapshot is {snapshot.name}{where}: {facts}.")


@asynccontextmanager
async def selected_snapshot(call: Invocation, name: str) -> AsyncIterator[BackupInput]:
    """Yield a copy of the snapshot with this name. The connections end once it is fetched."""
    async with AsyncExitStack() as stack:
        async with selected_places(call) as places:
            copy = await stack.enter_async_context(places.opened(await places.named(name)))
        yield copy


async def selected_snapshots(call: Invocation) -> MemberSnapshots:
    async with places_if_known(call) as places:
        return await places.search()


def snapshots_text(found: MemberSnapshots) -> str:
    """Word the table and its warnings. Return "" if there is nothing to say."""
    snapshots, lines = found.by_time, []
    if snapshots:
        head = ("taken at", "revision", "size", "host", "SHA-256", "name")
        lines += ["Snapshots on the members' hosts:", columns(head, map(cells_of, snapshots))]
    for origin in (SnapshotOrigin.BEFORE_RESTORE, SnapshotOrigin.OTHER, SnapshotOrigin.UNKNOWN):
        if names := [each.name for each in snapshots if found.origin(each) is origin]:
            lines.append(clean(f"! {ORIGIN_TEXTS[origin]}: {', '.join(names)}"))
    lines += [f"{mark(False)} {each.name}: damaged" for each in snapshots if each.is_damaged]
    lines += [clean(f"! Not searched for snapshots: {x.place}. {x.unread}") for x in found.unread]
    return "\n".join(lines)


ORIGIN_TEXTS = {
    SnapshotOrigin.BEFORE_RESTORE: "From before a restore or rebuild",
    SnapshotOrigin.OTHER: "Of another cluster, or from before a restore",
    SnapshotOrigin.UNKNOWN: "Not known to be of this cluster",
}


def cells_of(snapshot: MemberSnapshot) -> tuple[str, ...]:
    taken_at, revision = time_text(snapshot.taken_at), str(snapshot.revision or "?")
    host = snapshot.host or "this machine"
    return taken_at, revision, size(snapshot.size), host, snapshot.checksum.value, snapshot.name


def snapshots_document(found: MemberSnapshots) -> dict[str, Any]:
    snapshots = [
        fields_of(each, "name", "host", "path", "taken_at", "revision", "size")
        | {"checksum": each.checksum.name.lower(), "origin": found.origin(each).name.lower()}
        for each in found.by_time
    ]
    unread = [{"member": x.member, "host": x.host, "why": x.unread} for x in found.unread]
    return {"member_snapshots": snapshots, "not_searched_for_snapshots": unread}
