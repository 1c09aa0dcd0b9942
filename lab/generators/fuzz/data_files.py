"""Samples and readers for etcd's own files: the database and the WAL."""

from __future__ import annotations

import gzip
import tempfile
from contextlib import contextmanager
from functools import cache
from pathlib import Path

from google_crc32c import extend

from etcdpilot.libs.salvage.pipeline import salvage
from etcdpilot.libs.salvage.places import DataPlaces
from etcdpilot.libs.snapshot.verify import verify
from etcdpilot.libs.wal import frames, head, summary
from lab.generators.fuzz.mutating import mutated_bytes
from lab.support.paths import TESTS
from lab.support.samples.sample_wal import framed

SAMPLES = TESTS / "data" / "member"


@cache
def sample(name):
    return gzip.decompress((SAMPLES / f"{name}.gz").read_bytes())


def mutated_pages(chance, samples):
    """The structure of a page is at its beginning, where few random changes would land."""
    data, start = samples[0], chance.randrange(0, len(samples[0]), 4096)
    length = chance.choice((32, 256, 4096))
    part = mutated_bytes(chance, [data[start : start + length]]).ljust(length, b"\0")
    changed = data[:start] + part[:length] + data[start + length :]
    return mutated_bytes(chance, [changed]) if chance.random() < 0.3 else changed


def mutated_records(chance, samples):
    """With right checksums, so that the damage reaches what reads the entries."""
    records = [(kind, data) for _, kind, data in frames.intact_records(samples[0])]
    at = chance.randrange(len(records))
    records[at] = records[at][0], mutated_bytes(chance, [records[at][1]])
    checksum, parts = 0, []
    for kind, data in records:
        checksum = checksum if kind == frames.CHECKSUM else extend(checksum, data)
        parts.append(framed(kind, checksum, data))
    return b"".join(parts) + bytes(1024)


@contextmanager
def data_directory(database, log):
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "wal").mkdir()
        (folder / "db").write_bytes(database)
        (folder / "wal" / f"{0:016x}-{0:016x}.wal").write_bytes(log)
        yield folder


def salvage_in(folder):
    """Whatever it writes is a sound snapshot."""
    salvage(DataPlaces(folder / "db", folder / "wal"), folder / "out")
    assert not verify(folder / "out").faults


def verify_database(data):
    with data_directory(data, b"") as folder:
        verify(folder / "db", hash_keys=True)


def salvage_database(data):
    with data_directory(data, sample("wal")) as folder:
        salvage_in(folder)


def read_wal(data):
    head.owner(data), head.is_blank(data), summary.read_log(data)
    with data_directory(sample("db"), data) as folder:
        salvage_in(folder)
