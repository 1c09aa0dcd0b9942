"""Keys as they were: from etcd's own history, from a backup, or from the recorded changes."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from copy import replace
from itertools import pairwise

import click
from msgspec import Struct

from etcdpilot.backups.lineage import Lineage, request_running_cluster
from etcdpilot.console.recovery.moment_options import chains_of, snapshot_or_moment
from etcdpilot.console.recovery.store_selection import opened_snapshot
from etcdpilot.console.selecting.cluster_selection import NoClusterFile, find_file
from etcdpilot.console.shown_advice import warn
from etcdpilot.console.text import clean
from etcdpilot.etcd.call_errors import Compacted, Unavailable
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.features.keys.arguments import KeyCluster
from etcdpilot.features.keys.queries import (
    CompactedGap,
    KeyPage,
    KeySelection,
    keys_in_etcd,
    one_page,
)
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.cluster_identity import is_of_cluster
from etcdpilot.libs.snapshot.key_table import KeyTable
from etcdpilot.libs.snapshot.mvcc import read_revisions
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError, SpecError
from etcdpilot.model.etcd.answers import Header, WatchEvent
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.reports.unused_data import is_kept_name
from etcdpilot.observing.keys.key_history import oldest_revision
from etcdpilot.observing.probes.served_records import RecordPages, served_records
from etcdpilot.workflows.keys.backup_keys import decoded_pages, sorted_keys
from etcdpilot.workflows.keys.undo_writes import header_for

USE_REVISION = Remedy(
    "Until it is compacted, etcd itself has the history, by revision and without times. Use "
    "--revision REVISION in place of the time. To see the revisions of a key:",
    Command("kv history KEY"),
)


class PastState(Struct, frozen=True):
    """A backup or a recorded moment. With neither, etcd itself."""

    where: KeyCluster
    moment: PastMoment | None = None
    backup: str | None = None
    ignore_hash: bool = False

    async def outside_etcd(self, revision: int) -> PastState | None:
        """None if etcd is to be asked for this revision; 0 is the present one."""
        if self.moment is not None or self.backup is not None:
            return self
        if await is_only_recorded(self.where, revision):
            return replace(self, moment=PastMoment(revision=revision))
        return None

    async def limit_to_cluster(self, client: CoreClient, key: bytes) -> None:
        """Make `latest` and moments mean those of the cluster that answers."""
        if self.moment is not None or self.backup == "latest":
            header = await header_for(client, key)
            request_running_cluster(self.where.finder.keyring().state, header.cluster_id)

    @asynccontextmanager
    async def database(self) -> AsyncIterator[BoltFile]:
        from etcdpilot.backups.stream.recorded_moments import NotRecorded

        if self.moment is not None and self.where.call.external.is_named:
            raise SpecError(
                "Recorded changes are found through the cluster file, not through --endpoints, --host or --pods.",
                remedy="Name the cluster with -f, or name a revision that etcd still has, or a backup.",
            )
        finder, backup = self.where.finder, self.backup or ""
        opening = snapshot_or_moment(finder, backup, self.moment, ignore_hash=self.ignore_hash)
        try:
            async with opening as snapshot:
                with opened_snapshot(snapshot) as database:
                    yield database
        except NotRecorded as error:
            if self.moment is not None and not self.moment.revision:
                error.advice = Remedy(USE_REVISION, error.advice)
            raise


def has_cluster_file(where: KeyCluster) -> bool:
    """If options name a cluster, the cluster file that lies here may be that of another."""
    try:
        return not where.call.external.is_named and bool(where.call.file or find_file())
    except NoClusterFile:
        return False


async def is_only_recorded(where: KeyCluster, revision: int) -> bool:
    """Whether etcd has compacted this revision or does not answer, and changes are recorded."""
    if not revision or not has_cluster_file(where):
        return False
    try:
        async with where.client() as client:
            await client.kv.range(b"\0", revision=revision, count_only=True)
    except Compacted, Unavailable:
        with suppress(EtcdpilotError):  # then etcd's answer is the error to report
            chains = chains_of(where.finder)
            await chains.look()
            return bool(chains.sizes)
    except EtcdpilotError:  # the read itself reports it
        pass
    return False


@asynccontextmanager
async def keys_then(past: PastState, wanted: KeySelection) -> AsyncIterator[KeyPage]:
    """From etcd if it still has `wanted.revision`. A backup is read at that revision."""
    if offline := await past.outside_etcd(wanted.revision):
        async with offline.database() as database:
            keys = await sorted_keys(database, wanted.key, wanted.revision)
            header = Header(0, 0, wanted.revision or read_revisions(database).current, 0)
            yield await page_of(keys, wanted, header)
    else:
        async with keys_in_etcd(past.where, wanted) as found:
            yield found


@asynccontextmanager
async def records_then(
    past: PastState, client: CoreClient, prefix: bytes, revision: int
) -> AsyncIterator[tuple[RecordPages, int]]:
    """Provide the keys that `keys_then` would, as records, and their revision.

    Warn of a backup that another cluster has made than that of `client`.
    """
    offline = await past.outside_etcd(revision)
    if offline is None:
        yield served_records(client, prefix, revision), revision
        return
    async with offline.database() as database:
        if past.backup:
            warn_if_foreign(past.backup, database, (await header_for(client, prefix)).cluster_id)
        keys = await sorted_keys(database, prefix, revision)
        yield keys.pages(), revision or read_revisions(database).current


def warn_if_foreign(name: str, database: BoltFile, cluster_id: int) -> None:
    """Warn if the members in a backup cannot have founded this cluster. Kept copies never have."""
    tables = read_tables(database)
    if name != "latest" and not is_kept_name(name) and is_of_cluster(tables, cluster_id) is False:
        members = ", ".join(url for each in tables.members for url in each.peer_urls)
        warn(f"{name} is of another cluster, or from before a restore. Its members: {members}")


async def page_of(below: KeyTable, wanted: KeySelection, header: Header) -> KeyPage:
    """Select from the keys that begin with the wanted one."""
    pages = decoded_pages(below)
    if not wanted.prefix:
        found = tuple(kv for kv in (await anext(pages))[:1] if kv.key == wanted.key)
        return KeyPage(header, len(found), one_page(found))

    async def limited(left: int) -> AsyncIterator[tuple[KeyValue, ...]]:
        while left > 0 and (page := await anext(pages, ())):
            yield page[:left]
            left -= len(page)

    return KeyPage(header, len(below), limited(wanted.limit) if wanted.limit else pages)


async def with_recorded(
    where: KeyCluster, client: CoreClient, key: bytes, live: tuple[WatchEvent, ...]
) -> list[WatchEvent | CompactedGap]:
    """Add the changes that etcd has compacted, and mark the gaps between the recorded periods."""
    from etcdpilot.backups.stream.point_in_time import recorded_history

    if not has_cluster_file(where):
        return list(live)
    try:
        chains = chains_of(where.finder)
        header = (await client.kv.range(key, count_only=True)).header
        own = Lineage.of(chains.store.keyring.state).timeline(header.cluster_id)
        chain = next((each for each in await chains.all() if each.cluster_id == own), None)
        oldest = await oldest_revision(client) if chain else 1
        if chain is None or oldest <= 1:
            return list(live)
        recorded = await recorded_history(chains, chain, key, oldest)
    except EtcdpilotError as error:
        click.echo(clean(f"! Recorded changes are left out: {error.why or error.what}"), err=True)
        return list(live)
    for problem in chain.problems:
        click.echo(clean(f"! {problem}"), err=True)
    if recorded.has_unsigned:
        warn("Changes that are not signed are left out. --without-signature shows them.")
    spans = sorted((*recorded.covered, (oldest, oldest)))
    gaps = [
        (end + 1, CompactedGap(end + 1, max(start, end + 2)))
        for (_, end), (start, _) in pairwise(spans)
        if end < start <= oldest
    ]
    events = {each.revision: each for each in (*recorded.events, *live)}
    ordered: list[tuple[int, WatchEvent | CompactedGap]] = [*gaps, *events.items()]
    return [each for _, each in sorted(ordered, key=lambda each: each[0])] if events else []
