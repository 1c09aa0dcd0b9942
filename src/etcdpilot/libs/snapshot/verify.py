"""Verifies a snapshot file, and finds everything that is wrong with it. Needs no etcd.

`snapshot status` is not enough: it ignores the checksum, and crashes with SIGBUS if the file is
truncated."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.libs.snapshot.arrival import Arrival
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt, TooShort
from etcdpilot.libs.snapshot.cluster_identity import is_of_cluster
from etcdpilot.libs.snapshot.hashes import LeafListener, hash_of_keys, read_snapshot
from etcdpilot.libs.snapshot.mvcc import OutOfRange, key_bucket, read_revisions
from etcdpilot.libs.snapshot.snapshot_values import (
    Expected,
    Fault,
    FaultKind,
    KeysHash,
    Manifest,
    Snapshot,
    Verdict,
)
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.libs.snapshot.trailer import Trailer, read_trailer

NOTHING = Expected()


@dataclass(slots=True)
class PageReading:
    """What could be read of the database, and what was wrong."""

    faults: list[Fault] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    snapshot: Snapshot | None = None
    hash_of_keys: KeysHash | None = None
    same_cluster: bool | None = None


def verify(
    path: Path,
    expected: Expected = NOTHING,
    *,
    hash_keys: bool = False,
    arrival: Arrival | None = None,
    on_keys: LeafListener | None = None,
) -> Verdict:
    """Read the file twice at the same time: for its checksum in a thread, and its pages here.
    Memory: a few MB, whatever its size.

    `hash_keys` also computes the server's hash of keys. Of a file in `arrival` each page is read as
    soon as it is there, and the checksum is the one that the download has computed. Content
    never raises an error. `on_keys` gets each leaf of the key bucket, in order.
    """
    try:
        with BoltFile.open(path, arrival) as database, ThreadPoolExecutor(1) as thread:
            checksum = thread.submit(arrival.trailer if arrival else lambda: read_trailer(path))
            reading = _read(database, expected, hash_keys, on_keys)
            return _verdict(reading, checksum.result(), expected.manifest)
    except Corrupt as wrong:
        return Verdict((Fault(FaultKind.NOT_A_SNAPSHOT, str(wrong)),))
    except OSError as failure:
        return Verdict((Fault(FaultKind.UNREADABLE, f"{path}: {failure.strerror or failure}"),))


def _verdict(reading: PageReading, trailer: Trailer, manifest: Manifest | None) -> Verdict:
    return Verdict(
        faults=(
            *_faults_of_checksum(trailer),
            *reading.faults,
            *_faults_of_manifest(reading, trailer, manifest),
        ),
        size=trailer.size,
        sha256=trailer.whole.hex(),
        snapshot=reading.snapshot,
        hash_of_keys=reading.hash_of_keys,
        same_cluster=reading.same_cluster,
        notes=tuple(reading.notes),
    )


def _read(
    database: BoltFile, expected: Expected, hash_keys: bool, on_keys: LeafListener | None
) -> PageReading:
    reading = PageReading()
    try:
        key_bucket(database)
        if wanted := expected.hash_of_keys:  # the same pass gives only that of its own revision
            own = read_revisions(database)
            hash_keys = (wanted.revision, wanted.compact_revision) == (own.current, own.compacted)
        reading.snapshot, reading.hash_of_keys = read_snapshot(
            database, hash_keys=hash_keys, on_keys=on_keys
        )
        reading.faults.extend(_faults_of_revision(reading.snapshot, expected))
        _compare_cluster(database, expected, reading)
        _compare_keys(database, expected, reading)
    except TooShort as wrong:
        reading.faults.append(Fault(FaultKind.TRUNCATED, str(wrong)))
    except Corrupt as wrong:
        reading.faults.append(Fault(FaultKind.BROKEN, str(wrong)))
    return reading


def _faults_of_checksum(trailer: Trailer) -> Iterator[Fault]:
    if not trailer.present:
        yield Fault(
            FaultKind.NO_CHECKSUM,
            "the file does not end with a SHA-256, as snapshots do. Its end is missing, or it is a copy of member/snap/db, "
            "which can lack the newest writes",
        )
    elif not trailer.fits:
        yield Fault(
            FaultKind.CHANGED,
            f"the SHA-256 at the end of the file is {trailer.written.hex()}, but that of its content is "
            f"{trailer.content.hex()}",
        )


def _faults_of_revision(snapshot: Snapshot, expected: Expected) -> Iterator[Fault]:
    current = snapshot.current_revision
    if expected.at_least is not None and current < expected.at_least:
        yield Fault(
            FaultKind.OLDER,
            f"it ends at revision {current}, but the member was already at revision "
            f"{expected.at_least} before the backup began",
        )


def _faults_of_manifest(
    reading: PageReading, trailer: Trailer, manifest: Manifest | None
) -> Iterator[Fault]:
    if manifest is None:
        return
    differences = [
        ("size", manifest.size, trailer.size),
        ("SHA-256", manifest.sha256, trailer.whole.hex()),
    ]
    if snapshot := reading.snapshot:
        differences += [
            ("revision", manifest.revision, snapshot.current_revision),
            ("hash", f"{manifest.hash:x}", snapshot.hash_text),
        ]
    for name, written, found in differences:
        if written != found:
            yield Fault(
                FaultKind.NOT_AS_SAVED, f"its {name} is {found}; the manifest says {written}"
            )


def _compare_cluster(database: BoltFile, expected: Expected, reading: PageReading) -> None:
    tables = read_tables(database)  # read in any case: an entry that does not parse is a fault
    if (wanted := expected.cluster_id) is None:
        return
    reading.same_cluster = is_of_cluster(tables, wanted)
    written = expected.manifest.cluster_id if expected.manifest else None
    if reading.same_cluster is False or written not in (None, wanted):
        names = ", ".join(member.name or f"{member.id:x}" for member in tables.members)
        reading.same_cluster = False
        what = f"its member list ({names}) does not belong to the cluster ID {wanted:x}"
        reading.faults.append(Fault(FaultKind.WRONG_CLUSTER, what))
    elif reading.same_cluster is None:
        reading.notes.append("its members do not show from which cluster it is")


def _compare_keys(database: BoltFile, expected: Expected, reading: PageReading) -> None:
    if (wanted := expected.hash_of_keys) is None:
        return
    try:
        found = reading.hash_of_keys or hash_of_keys(
            database, revision=wanted.revision, compact_revision=wanted.compact_revision
        )
    except OutOfRange as why:
        reading.notes.append(f"its keys were not compared with the cluster's: {why}")
        return
    reading.hash_of_keys = found
    if found != wanted:
        what = f"its keys have the hash {found.hash} at revision {found.revision}; the cluster gave {wanted.hash}"
        reading.faults.append(Fault(FaultKind.KEYS_DIFFER, what))
