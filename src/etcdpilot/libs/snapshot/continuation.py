"""Writes a snapshot that continues another one with later records.

The records of later revisions sort after all those in a snapshot, so the new file takes one pass.
No etcd takes part: no lease can expire meanwhile, and no limit on requests applies.
"""

from collections.abc import Iterable, Mapping
from itertools import chain
from pathlib import Path

from etcdpilot.libs.etcd_messages import MESSAGES
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.event_records import record_name
from etcdpilot.libs.snapshot.mvcc import KEYS, META, SCHEDULED
from etcdpilot.libs.snapshot.writer import Item, fill_snapshot, write_snapshot

LEASES = b"lease"
# In place of a TTL: the lease had ended when it was asked for, or etcd did not answer.
ENDED, NOT_KNOWN = 0, -1
# Keys whose lease has no record would never expire. A lease that had ended was a short one.
ASSUMED_TTL = {ENDED: 60, NOT_KNOWN: 3600}


def write_extended(
    base: Path, target: Path, records: Iterable[Item], ttls: Mapping[int, int]
) -> int:
    """`ttls`: of the leases in `records`. Returns how many of them are assumed.

    `target` is a new path, or an empty temporary file.
    Corrupt if `base` is damaged; ValueError if the records do not follow its own in order.
    """
    with BoltFile.open(base) as database:
        buckets = buckets_with(database, records)
        leases, assumed = dict(buckets.get(LEASES, ())), 0
        for lease, ttl in ttls.items():
            name = lease.to_bytes(8, "big", signed=True)
            if ttl > 0 or name not in leases:
                record = MESSAGES["Lease"](id=lease, ttl=ASSUMED_TTL.get(ttl, ttl))
                leases[name] = record.SerializeToString()
                assumed += ttl == NOT_KNOWN
        buckets[LEASES] = sorted(leases.items())
        is_prepared = target.exists() and not target.stat().st_size
        (fill_snapshot if is_prepared else write_snapshot)(target, buckets)
    return assumed


def write_raised(base: Path, target: Path, revision: int) -> None:
    """Raise the revision, for releases whose restore tool cannot. `base` must be verified.

    Like later tools, this adds an empty record, and schedules a compaction, which etcd carries out
    at its start. It stays below `revision`: these releases give no hash of keys at a compacted one.
    """
    target.unlink(missing_ok=True)
    with BoltFile.open(base) as database:
        buckets = buckets_with(database, [(record_name(revision, 0), b"")])
        meta = dict(buckets.get(META, ())) | {SCHEDULED: record_name(revision - 1, 0)}
        write_snapshot(target, buckets | {META: sorted(meta.items())})


def buckets_with(database: BoltFile, records: Iterable[Item]) -> dict[bytes, Iterable[Item]]:
    database.require_whole()
    buckets = {each.name: database.items(each) for each in database.buckets()}
    return {**buckets, KEYS: chain(buckets[KEYS], records)}
