"""Keys of a backup as the lines of an export, so that some of them can be brought back."""

from collections.abc import AsyncIterator
from copy import replace

from etcdpilot.backups.export_lines import End, Head, Line, Pair
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.mvcc import OutOfRange, live_keys, read_revisions
from etcdpilot.libs.varint import signed
from etcdpilot.model.errors import SpecError


async def lines_of_backup(
    database: BoltFile, prefix: bytes, revision: int = 0
) -> AsyncIterator[Line]:
    """In the order of bytes, as an import wants them, so all are in memory at once. Leases are not
    described: those of a backup have ended."""
    found = sorted_keys(database, prefix, revision)
    yield Head(prefix, revision or read_revisions(database).current, len(found))
    for kv in found:
        yield Pair(kv.key, kv.value, kv.lease)
    yield End(len(found))


def sorted_keys(database: BoltFile, prefix: bytes, revision: int = 0) -> list[KeyValue]:
    """As etcd would return them."""
    try:
        found = list(live_keys(database, at=revision or None, prefix=prefix))
    except OutOfRange as why:
        raise SpecError(f"The backup does not have revision {revision}.", why=str(why)) from None
    found = [replace(kv, lease=signed(kv.lease)) if kv.lease >> 63 else kv for kv in found]
    return sorted(found, key=lambda kv: kv.key)
