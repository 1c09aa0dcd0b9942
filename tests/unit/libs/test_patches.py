"""A patch changes a few buckets of a database, and leaves every page either used or free."""

import hashlib
import struct

import pytest

from etcdpilot.libs.snapshot import bbolt
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.event_records import record_name
from etcdpilot.libs.snapshot.patches import patched
from etcdpilot.libs.snapshot.writer import PageWriter

LAST = (record_name(10**9, 0), b"")


def write_base(path, records, page_size=4096):
    keys = [(record_name(each, 0), bytes(4000)) for each in range(1, records + 1)]
    buckets = {b"key": keys, b"lease": [(b"l", b"1")], b"members": [(b"old", b"member")]}
    with path.open("wb") as file:
        PageWriter(file, page_size=page_size).write_database(buckets)
    with path.open("ab") as file:
        file.write(b"the checksum of a snapshot")
    return buckets


def pages_below(database, number):
    data, kind, count = database.page(number)
    yield from range(number, number + len(data) // database.meta.page_size)
    if kind == bbolt.BRANCH:
        for _, child in bbolt.branch_items(data, count, number):
            yield from pages_below(database, child)


@pytest.mark.parametrize("page_size", [4096, 16384])
@pytest.mark.parametrize("records", [0, 3, 300], ids=["empty", "one branch", "two levels"])
def test_only_the_named_buckets_change_and_no_page_is_lost(tmp_path, records, page_size):
    base, result = tmp_path / "base", tmp_path / "result"
    buckets = write_base(base, records, page_size)
    tables = {b"members": {b"new": b"member"}, b"members_removed": {}}

    patch = patched(base, tables, LAST)
    result.write_bytes(b"".join(patch.pieces()))

    expected = {name: dict(items) for name, items in buckets.items()} | tables
    expected[b"key"] |= dict([LAST])
    with BoltFile.open(result) as database:
        meta = database.meta
        assert {each.name: database.table(each.name) for each in database.buckets()} == expected
        assert database.file_size == meta.size == patch.size
        pages = [*pages_below(database, meta.root), meta.freelist]
        for bucket in database.buckets():
            pages += pages_below(database, bucket.root)
        data, _, count = database.page(meta.freelist)
        pages += struct.unpack_from(f"<{count}Q", data, bbolt.PAGE.size)
    assert sorted(pages) == list(range(2, meta.high_water))
    assert len(patch.tail) <= 10 * page_size


@pytest.mark.parametrize("is_cut", [False, True])
def test_a_file_that_has_changed_is_never_sent_completely(tmp_path, is_cut):
    write_base(base := tmp_path / "base", 600)
    content = base.read_bytes()
    patch = patched(base, {}, None, "" if is_cut else hashlib.sha256(content).hexdigest())
    assert sum(map(len, patch.pieces())) == patch.size

    base.write_bytes(content[:-5000] if is_cut else content[:-5000] + b"x" + content[-4999:])
    sent = bytearray()
    with pytest.raises(Corrupt, match="has changed"):
        for piece in patch.pieces():
            sent += piece
    assert 0 < len(sent) < patch.size
