"""Gives the keys of a backup as etcd would: in the order of bytes, and with signed leases."""

from collections.abc import AsyncIterator

from etcdpilot.backups.export_lines import End, ExportPart, Head
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.key_table import KeyTable, key_table
from etcdpilot.libs.snapshot.mvcc import OutOfRange, read_revisions
from etcdpilot.model.errors import SpecError
from etcdpilot.observing.probes.served_records import as_served


async def sorted_keys(database: BoltFile, prefix: bytes, revision: int = 0) -> KeyTable:
    """Return the live keys of a revision, or of the last one. Raise SpecError if it lacks that."""
    try:
        return await key_table(database, prefix, revision or None)
    except OutOfRange as why:
        raise SpecError(f"The backup does not have revision {revision}.", why=str(why)) from None


async def decoded_pages(keys: KeyTable) -> AsyncIterator[tuple[KeyValue, ...]]:
    async for page in keys.pages():
        yield tuple(map(as_served, page))


async def lines_of_backup(
    database: BoltFile, prefix: bytes, revision: int = 0
) -> AsyncIterator[ExportPart]:
    """Yield an export. Leases are not described: those of a backup have ended."""
    keys = await sorted_keys(database, prefix, revision)
    count = len(keys)
    yield Head(prefix, revision or read_revisions(database).current, count)
    async for page in decoded_pages(keys):
        yield page
    yield End(count)
