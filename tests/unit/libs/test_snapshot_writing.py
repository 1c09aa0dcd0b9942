"""The writer of snapshots. tests/local/libs/test_salvage.py gives its files to a real etcd."""

from __future__ import annotations

from pathlib import Path

import pytest

from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.bbolt import BRANCH, PAGE, BoltFile
from etcdpilot.libs.snapshot.continuation import write_raised
from etcdpilot.libs.snapshot.event_records import record_name, record_value
from etcdpilot.libs.snapshot.mvcc import Revisions, live_keys, read_revisions
from etcdpilot.libs.snapshot.verify import verify
from etcdpilot.libs.snapshot.writer import CHILDREN, PAGE_SIZE, write_snapshot

FULL_PAGE = 3900  # bytes of a value, so that each record has its own leaf


def keys(count: int, size: int) -> list[KeyValue]:
    return [KeyValue(b"%06d" % n, b"v" * size, n, n, 1, 0) for n in range(2, count + 2)]


@pytest.mark.parametrize(
    ("count", "size"),
    [(0, 0), (1, 0), (3000, 1), (3, 1_400_000), *((CHILDREN + n, FULL_PAGE) for n in range(4))],
)
def test_every_record_comes_back_and_no_branch_has_one_child(
    count: int, size: int, tmp_path: Path
) -> None:
    written, path = keys(count, size), tmp_path / "a.db"
    records = ((record_name(each.mod_revision, 0), record_value(each)) for each in written)
    write_snapshot(path, {b"key": records, b"meta": []})
    assert verify(path).sound and path.stat().st_mode & 0o777 == 0o600
    with BoltFile.open(path) as database:
        assert list(live_keys(database)) == written
    content = path.read_bytes()
    headers = [PAGE.unpack_from(content, at) for at in range(0, len(content) - 32, PAGE_SIZE)]
    assert all(children > 1 for _, kind, children, _ in headers if kind == BRANCH)


def test_a_failure_leaves_no_file_and_replaces_none(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="does not sort"):
        write_snapshot(tmp_path / "a.db", {b"key": [(b"b", b""), (b"a", b"")]})
    (tmp_path / "b.db").write_text("mine")
    with pytest.raises(FileExistsError):
        write_snapshot(tmp_path / "b.db", {b"key": []})
    assert {each.name: each.read_text() for each in tmp_path.iterdir()} == {"b.db": "mine"}


def test_a_raised_copy_keeps_the_keys_and_replaces_that_of_an_interrupted_run(tmp_path):
    written, base, copy = keys(300, 100), tmp_path / "a.db", tmp_path / "b.db"
    records = ((record_name(each.mod_revision, 0), record_value(each)) for each in written)
    write_snapshot(base, {b"key": records, b"meta": []})
    copy.write_text("half")
    write_raised(base, copy, 5000)
    assert verify(copy).sound
    with BoltFile.open(copy) as database:
        assert list(live_keys(database)) == written
        assert read_revisions(database) == Revisions(5000, 5000, scheduled_compaction=4999)
