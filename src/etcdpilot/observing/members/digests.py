"""Gets a digest of each member's data, without delaying writes.

Small databases are hashed by etcd. Of the others, the keys are read from a snapshot or page by
page, which blocks nothing. Only one member at a time works for us.
"""

from __future__ import annotations

__lazy_modules__ = [  # small databases are not read
    "etcdpilot.etcd.api.range_pages",
    "etcdpilot.observing.probes.served_records",
]

import asyncio
import math
import time
from array import array
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import AsyncExitStack, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING
from zlib import crc32

from google_crc32c import extend
from google_crc32c import value as crc32c
from msgspec import Struct

from etcdpilot.etcd.api.range_pages import FIRST_PAGE, SENDING_SECONDS, Pager
from etcdpilot.etcd.call_errors import Compacted, Denied, NotFound, Unsupported
from etcdpilot.etcd.keys import key_range
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import MemberStatus
from etcdpilot.model.etcd.capabilities import Capability
from etcdpilot.model.etcd.comparison import (
    ALONE,
    TOO_LARGE,
    Digests,
    Effort,
    HashOfPresentKeys,
    HashOfTables,
    LastRevision,
    comparable,
    differences,
    is_quick_to_hash,
)
from etcdpilot.model.etcd.space import seconds_for
from etcdpilot.model.knowledge import Known, Unknown, known_values
from etcdpilot.model.reports.progress import DownloadProgress, report
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.members.member_status import cause_of, read_a_key
from etcdpilot.observing.probes.served_records import records_in

if TYPE_CHECKING:
    from etcdpilot.etcd import etcd_pb2 as pb
    from etcdpilot.etcd.core_client import CoreClient

ANSWER_SECONDS, PATIENT_SECONDS = 2.0, 60.0  # for one call
TABLE_SECONDS = 10.0  # for one request for users or roles, which needs the quorum
BRIEF_SECONDS, LARGEST_FOR_BRIEF = 3.0, 256 * 2**20
# Large values can follow small ones, and a member holds a whole page in its memory.
KEYS_OF_A_PAGE = 5000
COMPACTIONS = 5  # in a row, each of which takes away the revision that was just chosen

READINGS = 3
AT_ONCE = 16  # requests to one member

Entry = tuple[str, str]  # a title such as `user alice`, and what that user or role is granted
Reading = frozenset[Entry]
type OfferPage = Callable[[CoreClient, bytes, bytes, pb.RangeResponse], Awaitable[None]]
type Pages = dict[str, pb.RangeResponse]  # one range of keys, from each member


class AnsweringMember(Struct, frozen=True):
    """A member that answers. `client` talks only to this one."""

    client: CoreClient
    status: MemberStatus
    snapshot: Path | None = None  # that it has sent since that status, and need not send again
    offer: OfferPage | None = None  # gets the pages that are read from it, to spare another read


async def digests_of(
    members: Mapping[str, AnsweringMember],
    effort: Effort,
    *,
    writes_are_refused: bool = False,
    reads_keys: bool = False,
) -> Digests:
    """`writes_are_refused`: by the alarm CORRUPT. Then no write can be delayed, and only etcd's
    hash finds a difference in old revisions, which may have raised the alarm.

    `reads_keys`: also of small databases, because a learner does not compute etcd's hash.
    """
    if len({each.status.cluster_id for each in members.values()}) > 1:
        return dict.fromkeys(members, Unknown("they belong to different clusters"))
    hashes = await hashes_at_one_revision(
        members, effort, writes_are_refused=writes_are_refused, reads_keys=reads_keys
    )
    known = known_values(hashes.items())
    if any(differences(known)):
        return hashes
    ends = await last_revisions(members)
    if any(differences(ends)):
        return hashes | {name: Known(each) for name, each in ends.items()}
    if effort is Effort.NONE or writes_are_refused:
        return hashes
    within = scaled(TABLE_SECONDS if effort is Effort.COMPLETE else ANSWER_SECONDS)
    return hashes | await digests_of_tables({name: members[name] for name in known}, within)


async def digests_of_tables(members: Mapping[str, AnsweringMember], within: float) -> Digests:
    """Return digests that replace those of equal keys: if users, roles or leases differ, or could
    not be read. Only voters with a leader tell theirs."""

    voters = {
        name: (each.client, each.status)
        for name, each in members.items()
        if each.status.leader and not each.status.is_learner
    }
    digests: Digests = {}
    if len(voters) > 1:
        for name, each in (await differing_tables(voters, within)).items():
            digests[name] = without_digest(each) if isinstance(each, ClusterFailed) else each
    return digests


async def last_revisions(members: Mapping[str, AnsweringMember]) -> dict[str, LastRevision]:
    """Hashes are taken at the lowest revision, so they miss a member that lacks only its latest
    writes. A member that merely lags catches up before it answers a linearizable read. It is asked
    twice, because some releases can give one stale answer after a pause."""
    newest = max(each.status.revision for each in members.values())

    async def of(member: AnsweringMember) -> LastRevision | None:
        reached = member.status.revision
        for _ in range(2):
            if reached >= newest:
                break
            if member.status.is_learner or not member.status.leader:
                return None
            try:
                await read_a_key(member.client, scaled(ANSWER_SECONDS))
                answer = await member.client.maintenance.status(timeout=scaled(ANSWER_SECONDS))
                reached = answer.revision
            except ClusterFailed:
                return None
        return LastRevision(min(reached, newest), newest)

    found = await asyncio.gather(*map(of, members.values()))
    return {name: each for name, each in zip(members, found, strict=True) if each is not None}


async def hashes_at_one_revision(
    members: Mapping[str, AnsweringMember],
    effort: Effort,
    *,
    writes_are_refused: bool,
    reads_keys: bool,
) -> Digests:
    statuses = [each.status for each in members.values()]
    is_complete = effort is Effort.COMPLETE
    is_small = all(map(is_quick_to_hash, statuses))
    within = PATIENT_SECONDS if is_complete else scaled(ANSWER_SECONDS)
    may_hash = (is_small and not reads_keys) or (writes_are_refused and is_complete)
    if may_hash and (hashes := await etcds_hashes(members, within)):
        return hashes
    is_too_large = max(status.most_in_use for status in statuses) > LARGEST_FOR_BRIEF
    if not is_small and (effort is Effort.NONE or (is_too_large and not is_complete)):
        return dict.fromkeys(members, TOO_LARGE)
    if is_too_large and len(members) > 1 and (hashes := await hashes_of_snapshots(members)):
        return hashes
    reading = PageByPage(members, within)
    return await reading.digests(math.inf if is_complete else BRIEF_SECONDS)


async def etcds_hashes(members: Mapping[str, AnsweringMember], within: float) -> Digests | None:
    """None if they cannot be compared: after a compaction meanwhile, or with etcd before 3.3."""
    revision = min(each.status.revision for each in members.values())
    # For the revision of a compaction, etcd returns the hash that it stored then. 0 avoids that.
    is_idle = all(each.status.revision == revision for each in members.values())
    hashes: Digests = {}
    for name, member in members.items():
        limit = within + seconds_for(member.status.most_in_use)
        try:
            hash_at = partial(member.client.maintenance.hash_of_keys, timeout=limit)
            answer = await hash_at(0) if is_idle else None
            if answer is None or answer.revision != revision:
                is_idle, answer = False, await hash_at(revision)
            hashes[name] = Known(answer)
        except Compacted, Unsupported:
            return None
        except ClusterFailed as error:
            hashes[name] = without_digest(error)
    known = known_values(hashes.items())
    return hashes if len(known) < 2 or known in comparable(known) else None


def without_digest(error: ClusterFailed) -> Unknown:
    kind = NoAnswer.PERMISSION_DENIED if isinstance(error, Denied) else None
    return Unknown(cause_of(error), error.advice, kind=kind)


async def hashes_of_snapshots(members: Mapping[str, AnsweringMember]) -> Digests | None:
    """Compute the same hashes as PageByPage. None if that is the better or the only way."""
    from etcdpilot.observing.probes import snapshot_keys

    revision = min(each.status.revision for each in members.values())
    first_pages, hashes = {}, Digests()
    try:
        for name, member in members.items():
            first_pages[name] = await member.client.kv.range(
                b"",
                prefix=True,
                limit=FIRST_PAGE,
                revision=revision,
                serializable=True,
                keys_only=True,
            )
            if not snapshot_keys.prefers_snapshot(member.status, b"", first_pages[name]):
                return None
        for name, first in first_pages.items():
            file, value, what = members[name].snapshot, 0, f"reading the keys of {name}"
            snapshot = (
                snapshot_keys.SavedStream(file)
                if file
                else members[name].client.maintenance.snapshot()
            )
            keys = snapshot_keys.measured_keys(snapshot, b"", revision, first, checksum_of, what)
            async for _, checksums in keys:
                value = with_checksums(value, checksums)
            hashes[name] = Known(HashOfPresentKeys(value, revision))
    except snapshot_keys.USE_RANGE_READS:
        return None
    finally:
        report(None)
    return hashes


class PageByPage:
    """Reads each page from all members before the next one.

    Members must agree at every revision, so each page may have its own. That is why a compaction
    does not end the comparison, although Kubernetes makes one every five minutes. The first member
    decides where a page ends, and the others are asked for exactly that range. The ranges leave no
    gap, so a key that only the others have is found too.
    """

    def __init__(self, members: Mapping[str, AnsweringMember], within: float) -> None:
        self._clients = {name: each.client for name, each in members.items()}
        self._offers = {name: each.offer for name, each in members.items() if each.offer}
        self._revision = min(each.status.revision for each in members.values())
        self._hashes = dict.fromkeys(members, 0)
        self._failed: Digests = {}
        self._within = within
        # The pages of all members are in memory at once.
        whole_size = len(members) * max(each.status.most_in_use for each in members.values())
        self._pager = Pager(*key_range(b"", True, b""), KEYS_OF_A_PAGE, whole_size)
        self._pager.limit = 1  # until the number of keys is known

    async def digests(self, seconds: float) -> Digests:
        """After `seconds`, only a difference in the keys so far is a result."""
        end = time.monotonic() + seconds
        pages: Pages = {}
        try:
            while not self._pager.is_done and len(self._clients) > 1 and time.monotonic() < end:
                hashing = soon(partial(self._add_to_hashes, pages))
                pages, _ = await asyncio.gather(self._next_pages(), hashing)
            await self._add_to_hashes(pages)
        finally:
            report(None)
        hashes = {name: self._hashes[name] for name in self._clients}
        if self._pager.is_done or len(set(hashes.values())) > 1:
            return self._failed | {
                name: Known(HashOfPresentKeys(value, self._revision))
                for name, value in hashes.items()
            }
        return self._failed | dict.fromkeys(hashes, TOO_LARGE if len(hashes) > 1 else ALONE)

    async def _next_pages(self) -> Pages:
        for _ in range(COMPACTIONS):
            try:
                pages = await self._read_page()
                break
            except Compacted:
                await self._choose_revision()
        else:
            for name in list(self._clients):
                self._give_up(name, Unknown("a member is behind the compaction of the others"))
            return {}
        if pages:
            self._pager.turn(next(iter(pages.values())))
            self._report()
        return pages

    async def _add_to_hashes(self, pages: Pages) -> None:
        """Empty `pages` into the hashes."""
        if not pages:
            return
        first = next(iter(pages.values()))
        of_first = checksums_in(first)
        for name, page in pages.items():
            for field in ("header", "count", "more"):
                page.ClearField(field)
            checksums = of_first if page == first else checksums_in(page)
            self._hashes[name] = with_checksums(self._hashes[name], checksums)
        pages.clear()

    async def _read_page(self) -> Pages:
        pages: Pages = {}
        request = self._pager.request()
        request.revision, request.serializable = self._revision, True
        async with AsyncExitStack() as stack:
            for name, client in list(self._clients.items()):
                try:
                    page = await client.ranges.read(request, self._within)
                except Compacted:
                    raise
                except ClusterFailed as error:
                    self._give_up(name, without_digest(error))
                    continue
                if not pages:  # one more key than the first member has is enough to differ
                    request.range_end, request.limit = self._pager.end_of(page), len(page.kvs) + 1
                    if offer := self._offers.get(name):
                        offering = soon(
                            partial(offer, client, request.key, request.range_end, page)
                        )
                        stack.push_async_callback(asyncio.gather, asyncio.create_task(offering))
                pages[name] = page
        return pages

    async def _choose_revision(self) -> None:
        """The newest one that all members have."""
        revisions = []
        for name, client in list(self._clients.items()):
            try:
                revisions.append((await client.maintenance.status(timeout=self._within)).revision)
            except ClusterFailed as error:
                self._give_up(name, without_digest(error))
        self._revision = min(revisions, default=self._revision)

    def _give_up(self, name: str, why: Unknown) -> None:
        del self._clients[name]
        self._failed[name] = why

    def _report(self) -> None:
        pager = self._pager
        left = pager.bytes_read * max(0, pager.keys_left) // max(1, pager.keys_read)
        what = "comparing the keys of the members"
        report(DownloadProgress(what, pager.bytes_read, pager.bytes_read + left))


async def soon(work: Callable[[], Awaitable[None]]) -> None:
    """Let the next request leave first, so that its member works meanwhile."""
    await asyncio.sleep(SENDING_SECONDS)
    await work()


def checksums_in(page: pb.RangeResponse) -> array[int]:
    return array("I", map(crc32c, records_in(page)))


def checksum_of(kv: pb.KeyValue) -> int:
    """Return the checksum of a stored key, in the encoding of `records_in`."""
    kv.DiscardUnknownFields()
    return int(crc32c(kv.SerializeToString()))


def with_checksums(value: int, checksums: Iterable[int]) -> int:
    return int(extend(value, array("I", checksums).tobytes()))


# Compares the users, roles and leases of members that answer. No hash of keys covers them.
#
# etcd puts each request for users and roles into the Raft log, and the member that was asked
# answers from its own tables when it applies that entry. So each reading is at least as new as its
# request. Passwords cannot be compared: etcd does not tell their hashes.


async def differing_tables(
    members: Mapping[str, tuple[CoreClient, MemberStatus]], within: float
) -> Mapping[str, Known[HashOfTables] | ClusterFailed]:
    """Return a hash for each member if they differ, or else the errors of those that failed.

    The tables have no revisions, and may change all the time. But an entry that one member has in
    its first and its third reading must be in the second reading of every other member.
    """
    statuses = [status for _, status in members.values()]
    has_leases = not any(Capability.LIST_LEASES.is_missing_in(each.version) for each in statuses)
    readings: dict[str, list[Reading]] = {name: [] for name in members}
    failed: dict[str, ClusterFailed] = {}

    async def read(name: str) -> None:
        try:
            readings[name].append(
                await read_tables(members[name][0], within, has_leases=has_leases)
            )
        except ClusterFailed as error:
            failed[name] = error
            del readings[name]

    for _ in range(READINGS):
        await asyncio.gather(*map(read, list(readings)))
        disputed = disputed_entries(list(readings.values()))
        if not disputed:
            return failed

    titles = tuple(sorted({title for title, _ in disputed}))
    revision = min(each.revision for each in statuses)
    hashes = {}
    for name, own in readings.items():
        value = crc32(repr(sorted(disputed & own[-1])).encode())
        hashes[name] = Known(HashOfTables(value, revision, titles))
    return {**failed, **hashes}


def disputed_entries(readings: Sequence[Sequence[Reading]]) -> Reading:
    """Return the entries that one member has in all its readings, and another in none."""
    lasting = frozenset[Entry]().union(*(frozenset.intersection(*own) for own in readings))
    seen = [frozenset[Entry]().union(*own) for own in readings]
    return frozenset(entry for entry in lasting if any(entry not in each for each in seen))


async def read_tables(client: CoreClient, within: float, *, has_leases: bool) -> Reading:
    """Read the entries of one member. Leases come last, because their list needs no Raft entry."""
    auth, entries, gate = client.auth, set[Entry](), asyncio.Semaphore(AT_ONCE)

    async def read_user(user: str) -> None:
        async with gate:
            with suppress(NotFound):  # it was just deleted
                roles = await auth.roles_of(user, timeout=within)
                entries.add((f"user {user}", repr(sorted(roles))))

    async def read_role(role: str) -> None:
        async with gate:
            with suppress(NotFound):
                permissions = await auth.permissions_of(role, timeout=within)
                entries.add((f"role {role}", repr(sorted(map(repr, permissions)))))

    users, roles = await gather_all(auth.users(timeout=within), auth.roles(timeout=within))
    await gather_all(*map(read_user, users), *map(read_role, roles))
    if has_leases:
        leases = await client.leases.list(timeout=within)
        entries.update((f"lease {as_hex(lease)}", "") for lease in leases)
    return frozenset(entries)
