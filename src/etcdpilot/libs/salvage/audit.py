"""Compares the file that a salvage has written with its inputs and with its report.

The audit reads the files again. It uses neither the salvage's history and gaps nor its replay, so
that a mistake there cannot hide itself. It reports only what the inputs prove.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from contextlib import ExitStack, closing
from itertools import chain, groupby, islice, zip_longest
from operator import itemgetter
from pathlib import Path

from google.protobuf.message import DecodeError

from etcdpilot.libs.salvage.expected_keys import ExpectedKeys, parse_record
from etcdpilot.libs.salvage.pages import DamagedFile, PlacedLeaf
from etcdpilot.libs.salvage.results import DamageKind, Salvage
from etcdpilot.libs.salvage.roots import INDEX, loose_roots, root_at
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.mvcc import KEYS, read_revisions, records
from etcdpilot.libs.snapshot.records import is_tombstone, revision_of
from etcdpilot.libs.snapshot.tables import read_progress
from etcdpilot.libs.snapshot.writer import ByteCounter
from etcdpilot.libs.wal.entries import WalEntries

NamedRecord = tuple[bytes, bytes]  # name, content
WRITTEN, BASE, DATABASE = "the result", "the base", "the database"


class Audit:
    def __init__(
        self,
        out: Path,
        report: Salvage,
        wal: WalEntries | None,
        stack: ExitStack,
        count: ByteCounter,
    ) -> None:
        self._count = count
        self._report, self._wal, self._stack = report, wal, stack
        self._written = stack.enter_context(BoltFile.open(out))
        self._keys = ExpectedKeys(self._written, out.parent, stack)

    def discrepancies(
        self, database: Path | None, base: Path | None, last: int, most: int
    ) -> tuple[str, ...]:
        """Return what is wrong, as words that follow "it". `last` is the last entry to apply."""
        report = self._report
        has_gap = any(x.first <= report.revision and not x.is_compacted for x in report.lost)
        written = self._read_result()
        lacking: list[str] = []
        if not (report.guessed or has_gap):  # otherwise the report says that any key may be missing
            of_records = self._compare_records(written, database, base)
            lacking += islice(chain(of_records, self._compare_keys(base)), most)
        for _ in written:  # the count of keys needs the rest
            pass
        return (*self._compare_report(last), *lacking)[:most]

    def _read_result(self) -> Iterator[NamedRecord]:
        for record in self._keys.read_result():
            self._count(len(record[1]))
            yield record

    def _compare_keys(self, base: Path | None) -> Iterator[str]:
        report = self._report
        if self._wal is not None:
            is_rebuilt = bool(report.damage or base)
            after = 0 if is_rebuilt else report.database_index
            complete_after = after if report.is_consistent else report.database_index
            self._keys.follow(self._wal, after, complete_after, report.consistent_index)
        yield from self._keys.missing()

    def _compare_report(self, last: int) -> Iterator[str]:
        report = self._report
        if (revision := read_revisions(self._written).current) != report.revision:
            yield f"has revision {revision} instead of {report.revision}"
        if self._keys.written != report.certain + report.doubtful:
            yield f"has a key count of {self._keys.written} instead of {report.certain + report.doubtful}"
        if (index := read_progress(self._written).consistent_index) < last and not report.lost:
            yield f"ends at raft index {index} instead of {last}"

    def _compare_records(
        self, written: Iterator[NamedRecord], database: Path | None, base: Path | None
    ) -> Iterator[str]:
        """Look for each record of the inputs. One that a compaction can have removed needs a later
        change of its key, which can be checked only if the WAL continues that input."""
        report = self._report
        sources = {WRITTEN: written}
        indexes = {}
        if base is not None:
            opened = self._stack.enter_context(BoltFile.open(base))
            sources[BASE], indexes[BASE] = records(opened), read_progress(opened).consistent_index
        if database is not None:
            sources[DATABASE] = readable_records(database, report.database_index)
            has_noise = any(
                x.kind in (DamageKind.VALUE, DamageKind.CHECKSUM) for x in report.damage
            )
            if not has_noise and report.database_index > indexes.get(BASE, -1):
                indexes[DATABASE] = report.database_index
        continued = {source for source, index in indexes.items() if self._is_continued(index)}
        for name, contents in side_by_side(after_common_records(sources)):
            source = BASE if BASE in contents else DATABASE
            if source not in contents:
                continue
            if is_tombstone(name):
                self._keys.allow_deletion(parse_record(contents[source]).key)
            if contents.get(WRITTEN) == contents[source]:
                continue
            revision, _ = revision_of(name)
            is_corrected = WRITTEN in contents and source == DATABASE and not report.is_sound
            if is_corrected or any(
                x.first <= revision <= (x.last or revision) for x in report.lost
            ):
                continue
            if WRITTEN in contents or revision > report.compact_revision:
                yield f"lacks a change of revision {revision} that is in {source}"
            elif not continued.isdisjoint(contents):
                self._keys.expect_successor(contents[source], source)

    def _is_continued(self, index: int) -> bool:
        end, wal = self._report.consistent_index, self._wal
        return index == end or (index < end and wal is not None and wal.has_all(index, end))


def after_common_records(
    sources: dict[str, Iterator[NamedRecord]],
) -> dict[str, Iterator[NamedRecord]]:
    """Pass the first records that are equal in all sources. Of sound data, that is most.

    Their deletions do not matter, because no key is expected yet.
    """
    for heads in zip_longest(*sources.values()):
        if heads.count(heads[0]) < len(heads):
            pairs = zip(sources, heads, strict=True)
            return {name: chain([head], sources[name]) for name, head in pairs if head}
    return {}


def side_by_side(
    sources: dict[str, Iterator[NamedRecord]],
) -> Iterator[tuple[bytes, dict[str, bytes]]]:
    """Yield the name of each record in order, with its content in each source that has it."""

    def labelled(source: str) -> Iterator[tuple[bytes, str, bytes]]:
        return ((name, source, content) for name, content in sources[source])

    for name, copies in groupby(heapq.merge(*map(labelled, sources)), itemgetter(0)):
        yield name, {source: content for _, source, content in copies}


def readable_records(database: Path, index: int) -> Iterator[NamedRecord]:
    """Yield the records in the intact leaves of the state with this raft index, or a newer one."""
    with closing(DamagedFile(database)) as file:
        roots = chain((root_at(file, each.root) for each in file.metas), loose_roots(file))
        root = next((each for each in roots if each and each.number(INDEX) >= index), None)
        for leaf in file.bucket_leaves(root.buckets[KEYS]) if root else ():
            items = leaf.items() if isinstance(leaf, PlacedLeaf) else []
            if all(is_record(*each) for each in items):
                yield from items


def is_record(name: bytes, content: bytes) -> bool:
    try:
        revision, _ = revision_of(name)
        has_revision = bool(content) and not is_tombstone(name)
        return bool(parse_record(content).mod_revision == (revision if has_revision else 0))
    except Corrupt, DecodeError:
        return False
