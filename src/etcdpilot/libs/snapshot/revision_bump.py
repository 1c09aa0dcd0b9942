"""Raises the revision in a copy of a snapshot, for releases whose restore tool cannot.

It does what later tools do: it adds an empty record with the new revision, and schedules a
compaction, which etcd carries out at its start.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import struct
from pathlib import Path

from etcdpilot.libs.snapshot.bbolt import (
    BRANCH,
    BUCKET,
    PAGE,
    BoltFile,
    Corrupt,
    Leaf,
    Meta,
    _children,
)
from etcdpilot.libs.snapshot.mvcc import KEYS, SCHEDULED
from etcdpilot.libs.snapshot.records import REVISION
from etcdpilot.libs.snapshot.writer import LEAF_ELEMENT, leaf_page, meta_page


def write_raised(snapshot: Path, copy: Path, revision: int) -> None:
    """`snapshot` must be verified. The compaction stays below `revision`, because these releases
    give no hash of keys at a compacted one."""
    handle = os.open(copy, os.O_RDWR | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(handle, "r+b") as file:
        with snapshot.open("rb") as source:
            shutil.copyfileobj(source, file, 1 << 20)
        file.flush()
        put(copy, KEYS, REVISION.pack(revision, b"_", 0), b"")
        put(copy, b"meta", SCHEDULED, REVISION.pack(revision - 1, b"_", 0))
    with copy.open("r+b") as file:
        file.write(hashlib.file_digest(file, "sha256").digest())


def put(path: Path, bucket_name: bytes, key: bytes, value: bytes) -> None:
    """Write the leaf of `key` again at the end of the file, and let its parent point there. The old
    leaf becomes free, because bbolt looks for free pages itself if the file has no list of them."""
    with BoltFile.open(path) as database, path.open("r+b", buffering=0) as file:
        meta, bucket, handle = database.meta, database.bucket(bucket_name), file.fileno()
        if bucket is None:
            raise Corrupt(f"there is no bucket {bucket_name!r}")
        size = meta.page_size
        items = dict(next(database.leaves(bucket, key)).items()) | {key: value}
        leaf = leaf_page(meta.high_water, sorted(items.items()), size)
        _, pointer = way_to(handle, size, bucket.root, key) if bucket.root else (0, 0)
        if not pointer:  # the leaf is the whole bucket
            number, _ = way_to(handle, size, meta.root, bucket_name)
            pointer = as_header_only(handle, size, number, bucket_name)
        os.pwrite(handle, struct.pack("<Q", meta.high_water), pointer)
        os.ftruncate(handle, meta.size)
        file.seek(meta.size)
        file.write(leaf)
        for number in (0, 1):
            pages = meta.high_water + len(leaf) // size
            page = meta_page(number, Meta(size, meta.root, pages, meta.transaction))
            os.pwrite(handle, page, number * size)


def read_page(handle: int, size: int, number: int) -> tuple[bytes, int, int]:
    """Its bytes, its flags and its count of elements."""
    _, flags, count, overflow = PAGE.unpack(os.pread(handle, PAGE.size, number * size))
    return os.pread(handle, (overflow + 1) * size, number * size), flags, count


def way_to(handle: int, size: int, root: int, key: bytes) -> tuple[int, int]:
    """The leaf of `key`, and where in the file its number stands; 0 there if it is the root."""
    number, pointer = root, 0
    data, flags, count = read_page(handle, size, number)
    while flags == BRANCH:
        children = _children(data, count, key, number)
        pointer = number * size + PAGE.size + LEAF_ELEMENT.size * (count - len(children)) + 8
        number = children[0]
        data, flags, count = read_page(handle, size, number)
    return number, pointer


def as_header_only(handle: int, size: int, number: int, bucket_name: bytes) -> int:
    """Cut the inline page off the entry of a bucket in this leaf. Returns where in the file the
    number of its root stands."""
    data, _, count = read_page(handle, size, number)
    for at, (start, middle, _) in enumerate(Leaf(data, PAGE.size, count, "a leaf").places()):
        if data[start:middle] == bucket_name:
            value_size = number * size + PAGE.size + LEAF_ELEMENT.size * at + 12
            os.pwrite(handle, struct.pack("<I", BUCKET.size), value_size)
            return number * size + middle
    raise Corrupt(f"the bucket {bucket_name!r} is not in page {number}")
