"""Changes keys: one, many, or a whole export."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass, field

from etcdpilot.backups.export_lines import Head, LeaseLine, Line, Pair
from etcdpilot.etcd.api.txn import Aspect, Get, If, Put
from etcdpilot.etcd.call_errors import EtcdError, NotFound, Rejected, UnknownOutcome
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.errors import Refused
from etcdpilot.model.etcd.answers import Header, Lease, RangeResult
from etcdpilot.model.etcd.v2_api import V2Logins

# etcd's own limits are 128 operations a transaction and 1.5 MiB a request, unless its options say
# otherwise.
MOST_OPERATIONS, MOST_BYTES = 128, 1024 * 1024
AT_ONCE = 8
# Of etcd, and of the gRPC library inside it: their code alone (RESOURCE_EXHAUSTED) also means a
# full database.
TOO_BIG = ("request is too large", "larger than max", "too many operations")
TRIES, PAUSE_SECONDS, CALL_SECONDS = 20, 0.5, 15.0


async def put(
    client: CoreClient, key: bytes, value: bytes, *, lease: int = 0, if_revision: int | None = None
) -> Header:
    """Refused where `if_revision` (0: there must be no such key) is not the key's revision."""
    if if_revision is None:
        return (await client.kv.put(key, value, lease=lease)).header
    answer = await client.kv.txn(
        [If(key, Aspect.MOD_REVISION, "=", if_revision)], [Put(key, value, lease)], [Get(key)]
    )
    if not answer.succeeded:
        found = found_key(answer.results[0])
        there = found.mod_revision if found else 0
        raise Refused(
            "The key was not written.",
            why=f"The key is at revision {there}, not at {if_revision}. Revision 0 means that it does not exist.",
            code="REF-051",
        )
    return answer.header


@dataclass(slots=True)
class Imported:
    """How far an import is. `same`: already there, so not written; `leaseless`: had a lease
    once."""

    written: int = 0
    overwritten: int | None = 0  # of those, with another value; None if this user may not read them
    same: int = 0
    leaseless: int = 0
    expected: int = 0
    size: int = 0
    v2_users: tuple[str, ...] = ()  # that the export names

    @property
    def keys(self) -> int:
        return self.written + self.same


@dataclass
class KeyImport:
    """Writes an export's keys in transactions as big as this etcd takes, several on their way at
    once.

    Every transaction is whole or not at all. One whose outcome is unknown is compared with the
    cluster and only what is missing is written: the same that `resume` does with all.
    `only_missing`: keep the value of every key that exists. `with_leases`: grant a new lease for
    each old one.
    """

    client: CoreClient
    resume: bool = False
    only_missing: bool = False
    with_leases: bool = False
    progress: Callable[[Imported], None] = lambda done: None
    done: Imported = field(default_factory=Imported)
    _operations: int = MOST_OPERATIONS
    _bytes: int = MOST_BYTES
    _leases: dict[int, Lease] = field(default_factory=dict)  # new ones, by the ID in the export
    _running: set[asyncio.Task[None]] = field(default_factory=set)

    async def run(self, blocks: AsyncIterator[Sequence[Line]]) -> Imported:
        """Write the keys of all lines, which may be those of several exports."""
        try:
            await self._take(blocks)
            await self._drain()
        except BaseException:
            await cancel_all(*self._running)
            raise
        return self.done

    @property
    def again(self) -> list[str]:
        """The options that continue, and overwrite no more than this import."""
        option = "--only-missing" if self.only_missing else "--resume"
        return [option, "--leases"] if self.with_leases else [option]

    async def _take(self, blocks: AsyncIterator[Sequence[Line]]) -> None:
        chunk: list[Pair] = []
        size, last = 0, b""
        async for lines in blocks:
            for line in lines:
                if not isinstance(line, Pair):
                    await self._note(line)
                    continue
                more, is_in_order = line.size, line.key > last
                has_room = len(chunk) < self._operations and size + more <= self._bytes
                if chunk and not (has_room and is_in_order):
                    await self._begin(chunk, size)
                    if not is_in_order:  # in joined exports, the later line of a key must win
                        await self._drain()
                    chunk, size = [], 0
                chunk.append(line)
                size, last = size + more, line.key
        await self._begin(chunk, size)

    async def _note(self, line: Line) -> None:
        """Take a line that is no key. v3 has no directories, and after an end more may follow."""
        match line:
            case Head():
                self.done.expected += line.keys
            case LeaseLine():
                await self._grant(line)
            case V2Logins():
                self.done.v2_users += tuple(name for name, _ in line.users)

    async def _grant(self, line: LeaseLine) -> None:
        if self.with_leases and line.granted_ttl > 0 and line.lease not in self._leases:
            self._leases[line.lease] = await self.client.leases.grant(line.granted_ttl)

    async def _grant_again(self, chunk: Sequence[Pair]) -> None:
        """Replace the leases of these keys that have ended."""
        for old in self._leases.keys() & {pair.lease for pair in chunk}:
            lease = self._leases[old]
            if (await self.client.leases.time_to_live(lease)).ttl < 0:
                self._leases[old] = await self.client.leases.grant(lease.ttl)

    async def _begin(self, chunk: list[Pair], size: int) -> None:
        """Start writing a chunk, once fewer than AT_ONCE are on their way; raises what one of them
        met."""
        while len(self._running) >= AT_ONCE:
            await self._finish_one()
        if chunk:
            self._running.add(asyncio.create_task(self._chunk(chunk, size)))

    async def _finish_one(self) -> None:
        finished, self._running = await asyncio.wait(
            self._running, return_when=asyncio.FIRST_COMPLETED
        )
        errors = [error for task in finished if (error := task.exception()) is not None]
        if errors:
            raise errors[0]

    async def _drain(self) -> None:
        while self._running:
            await self._finish_one()

    async def _chunk(self, chunk: Sequence[Pair], size: int) -> None:
        missing = await self._missing(chunk) if self.resume or self.only_missing else chunk
        kept = await self._write(missing)
        self.done.same += len(chunk) - len(missing) + kept
        self.done.written += len(missing) - kept
        self.done.size += size
        self.done.leaseless += sum(
            1 for pair in missing if pair.lease and pair.lease not in self._leases
        )
        self.progress(self.done)

    async def _write(self, chunk: Sequence[Pair]) -> int:
        """Returns how many keys of another client were kept, which came in between."""
        kept = unclear = 0
        while chunk:
            new = (If(pair.key, Aspect.VERSION, "=", 0) for pair in chunk)
            try:
                answer = await self.client.kv.txn(
                    tuple(new) if self.only_missing else (),
                    [Put(pair.key, pair.value, self._leases.get(pair.lease)) for pair in chunk],
                    timeout=CALL_SECONDS,
                )
                if answer.succeeded:
                    break
                before, chunk = len(chunk), await self._missing(chunk)
                kept += before - len(chunk)
            except UnknownOutcome:
                unclear += 1
                if unclear == TRIES:
                    raise
                await asyncio.sleep(PAUSE_SECONDS)
                chunk = await self._missing(chunk)
            except NotFound:  # a lease ended before its last key was written
                await self._grant_again(chunk)
            except Rejected as no:
                return kept + await self._in_halves(chunk, no)
        return kept

    async def _in_halves(self, chunk: Sequence[Pair], no: Rejected) -> int:
        """This etcd takes less than others do: so will the next chunks be smaller."""
        if not any(words in no.text for words in TOO_BIG):
            raise no
        if len(chunk) == 1:
            raise self._too_big(chunk[0], no)
        half = len(chunk) // 2
        if "operations" in no.text:
            self._operations = max(1, min(self._operations, half))
        else:
            self._bytes = max(1, min(self._bytes, sum(pair.size for pair in chunk) // 2))
        return await self._write(chunk[:half]) + await self._write(chunk[half:])

    def _too_big(self, pair: Pair, no: EtcdError) -> Refused:
        return Refused(
            f"The value of {pair.key[:200]!r} is too large for this etcd: {len(pair.value)} bytes.",
            why=no.text,
            remedy=f"Set a larger max-request-bytes for the members, then import with {' '.join(self.again)}.",
            code="REF-052",
        )

    async def require_fits(self, pair: Pair) -> None:
        """Raise Refused if this key is too large for etcd, without writing it."""
        never = [If(pair.key, Aspect.VERSION, "<", 0)]
        try:
            await self.client.kv.txn(never, [Put(pair.key, pair.value)], timeout=CALL_SECONDS)
        except Rejected as no:
            if any(words in no.text for words in TOO_BIG):
                raise self._too_big(pair, no) from None
        except UnknownOutcome:
            pass  # the writes try again, and report a cluster that stays away

    async def _missing(self, chunk: Sequence[Pair]) -> Sequence[Pair]:
        """Those whose key is not there, or has another value that is to be replaced."""
        return [
            pair
            for pair, found in zip(chunk, await self.present(chunk), strict=True)
            if found is None or not (self.only_missing or found.value == pair.value)
        ]

    async def present(self, chunk: Sequence[Pair]) -> list[KeyValue | None]:
        """Return each of these keys as the cluster has it now, or None if it is missing."""
        try:
            answer = await self.client.kv.txn(
                (), [Get(pair.key) for pair in chunk], timeout=CALL_SECONDS
            )
        except Rejected as no:
            if len(chunk) < 2 or not any(words in no.text for words in TOO_BIG):
                raise
            half = len(chunk) // 2
            if "operations" in no.text:
                self._operations = max(1, min(self._operations, half))
            return [*await self.present(chunk[:half]), *await self.present(chunk[half:])]
        return list(map(found_key, answer.results))


def found_key(answer: object) -> KeyValue | None:
    """Return the key that a read in a transaction has found."""
    return answer.kvs[0] if isinstance(answer, RangeResult) and answer.kvs else None
