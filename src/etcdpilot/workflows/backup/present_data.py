"""Finds the data that a cluster has now, also in an outage, to compare kept copies with it."""

from collections.abc import AsyncIterator, Collection, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import NamedTuple

from etcdpilot.backups.source_member import statuses_of
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.knowledge import known_values
from etcdpilot.model.reports.pruned_copies import PresentData
from etcdpilot.model.reports.unused_data import kept_name
from etcdpilot.observing.keys.prefix_comparison import REQUEST_SECONDS, Side
from etcdpilot.observing.keys.snapshot_comparison import OWN
from etcdpilot.observing.starts.kept_copy_search import layout_at
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.copy_sites import CopySite, impatient_shell
from etcdpilot.workflows.context.kept_copies import opened_at, present_copy


class PresentSide(NamedTuple):
    data: PresentData
    keys: Side


@asynccontextmanager
async def present_side(
    context: ClusterContext | None, sites: Sequence[CopySite]
) -> AsyncIterator[PresentSide | None]:
    """Yield a member that answers, or else the newest data directory that can be read."""
    perishable = perishable_members(context, sites) if context else set()
    sites = [each for each in sites if each.place.name not in perishable]
    present = await answering_member(context, sites, perishable) if context else None
    async with AsyncExitStack() as stack:
        for site in () if present else await newest_first(sites):
            with suppress(EtcdpilotError):
                opening = opened_at([site], kept_name(site.place.name, site.place.data))
                snapshot = await stack.enter_async_context(opening)
                present = PresentSide(PresentData(site.place.name, serves=False), snapshot.path)
                break
        yield present


def perishable_members(context: ClusterContext, sites: Sequence[CopySite]) -> set[str]:
    """Name those in a container without a volume, or on a claim that is deleted or was not read."""
    names = {x.name for x in context.installed if x.engine and x.engine.stop_deletes_data}
    if context.wanted.abilities.provisions_volumes:
        names |= context.wanted.names - {each.place.name for each in sites if not each.claim}
    return names


async def lacks_files(name: str, sites: Sequence[CopySite]) -> bool:
    """Tell whether its site shows that a running member has lost its database or its WAL."""
    for site in (each for each in sites if each.place.name == name and not each.claim):
        async with impatient_shell(site) as run:
            live = (await layout_at(run, site.place)).live
        return not (live.database and live.logs)
    return False


async def answering_member(
    context: ClusterContext, sites: Sequence[CopySite], perishable: Collection[str]
) -> PresentSide | None:
    """Return the member that has got furthest, if we may read its keys, and they outlast it."""
    connection = context.connection
    if not await connection.listening():
        return None
    statuses = known_values((await statuses_of(connection)).items())
    ranks = {name: (bool(each.leader), each.revision) for name, each in statuses.items()}
    for name in sorted(ranks, key=ranks.__getitem__, reverse=True):
        member = connection.client().at(connection.endpoints[name])
        with suppress(EtcdpilotError):
            if name in perishable or await lacks_files(name, sites):
                continue
            serves = await has_keys(member) and bool(statuses[name].leader)
            return PresentSide(PresentData(name, serves, statuses[name].revision), member)
    return None


async def has_keys(member: CoreClient) -> bool:
    async def count(prefix: bytes) -> int:
        result = await member.kv.range(
            prefix, prefix=True, count_only=True, serializable=True, timeout=REQUEST_SECONDS
        )
        return result.count

    return await count(b"") > await count(OWN)


async def newest_first(sites: Sequence[CopySite]) -> list[CopySite]:
    """Order the members that have data by their revisions. Damaged ones come last."""
    ranked = []
    for site in (each for each in sites if not each.claim):
        with suppress(EtcdpilotError):
            if data := await present_copy(site):
                ranked.append((data.revision or 0, site))
    return [site for _, site in sorted(ranked, key=lambda pair: -pair[0])]
