"""Gives the keys of a backup as etcd would: in the order of bytes, and with signed leases."""

from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, contextmanager
from copy import replace

from etcdpilot.backups.export_lines import End, ExportPart, Head
from etcdpilot.etcd.api.range_pages import LARGEST_PAGE, PAGE_BYTES
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.key_table import KeyTable, key_table
from etcdpilot.libs.snapshot.mvcc import OutOfRange, read_revisions
from etcdpilot.libs.varint import signed
from etcdpilot.model.errors import SpecError


class SortedKeys:
    """Holds the live keys of one revision. It can be read while its database is open."""

    def __init__(self, table: KeyTable) -> None:
        self._table = table

    def __len__(self) -> int:
        return len(self._table)

    def __iter__(self) -> Iterator[KeyValue]:
        for kv in self._table:
            yield replace(kv, lease=signed(kv.lease)) if kv.lease >> 63 else kv

    def pages(self) -> Iterator[tuple[KeyValue, ...]]:
        page, size = [], 0
        for kv in self:
            page.append(kv)
            size += len(kv.value)
            if size > PAGE_BYTES or len(page) == LARGEST_PAGE:
                yield tuple(page)
                page, size = [], 0
        yield tuple(page)


@contextmanager
def sorted_keys(database: BoltFile, prefix: bytes, revision: int = 0) -> Iterator[SortedKeys]:
    with ExitStack() as stack:
        try:
            table = stack.enter_context(key_table(database, prefix=prefix, at=revision or None))
        except OutOfRange as why:
            what = f"The backup does not have revision {revision}."
            raise SpecError(what, why=str(why)) from None
        yield SortedKeys(table)


async def lines_of_backup(
    database: BoltFile, prefix: bytes, revision: int = 0
) -> AsyncIterator[ExportPart]:
    """Yield an export. Leases are not described: those of a backup have ended."""
    with sorted_keys(database, prefix, revision) as found:
        yield Head(prefix, revision or read_revisions(database).current, len(found))
        for page in found.pages():
            yield page
        yield End(len(found))
