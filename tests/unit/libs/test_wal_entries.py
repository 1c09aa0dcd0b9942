"""Which entries of a WAL count, also behind damage."""

from __future__ import annotations

from pathlib import Path

import pytest

from etcdpilot.libs.wal.entries import WalEntries
from etcdpilot.libs.wal.frames import SNAPSHOT, ZEROS, is_blank
from tests.unit.libs.wal_records import commit, entries, entry, file_of


def read(folder: Path, *files: bytes | None, zeros: int = 8192) -> WalEntries:
    for place, content in enumerate(files):
        if content is not None:
            (folder / f"{place:016x}-{0:016x}.wal").write_bytes(content + bytes(zeros))
    return WalEntries(folder)


def found(wal: WalEntries) -> list[tuple[int, int]]:
    listed = list(wal.between(0, 1000))
    assert all(x.data.startswith(b"value %d of term %d" % (x.number, x.term)) for x in listed)
    return [(each.number, each.term) for each in listed]


def test_a_later_leader_overwrites_entries_also_in_an_earlier_file(tmp_path: Path) -> None:
    wal = read(tmp_path, file_of(*entries(1, 5), commit(2)), file_of(entry(3, 3), commit(2)))
    assert found(wal) == [(1, 2), (2, 2), (3, 3)]
    assert (wal.committed, wal.member_id, wal.cluster_id, wal.faults) == (2, 10, 11, [])


def test_a_changed_byte_costs_only_its_own_entry(tmp_path: Path) -> None:
    wal = read(tmp_path, file_of(*entries(1, 5)).replace(b"value 3", b"VALUE 3"))
    assert [index for index, _ in found(wal)] == [1, 2, 4, 5]
    assert wal.is_end_certain and len(wal.faults) == 1
    assert wal.has_all(3, 5) and not wal.has_all(1, 5)


def test_reading_goes_on_behind_a_zeroed_block(tmp_path: Path) -> None:
    content = file_of(*entries(1, 100))
    indexes = [
        index for index, _ in found(read(tmp_path, content[:1024] + bytes(512) + content[1536:]))
    ]
    assert indexes[-1] == 100 and 85 < len(indexes) < 92


def test_entries_that_the_damaged_part_may_have_overwritten_do_not_count(tmp_path: Path) -> None:
    content = file_of(*entries(1, 4), commit(2), *entries(4, 6, term=3))
    wal = read(tmp_path, content.replace(b"value 4 of term 3", b"VALUE 4 of term 3"))
    assert found(wal) == [(1, 2), (2, 2), (5, 3), (6, 3)]


def test_a_snapshot_of_the_leader_replaces_what_was_not_committed(tmp_path: Path) -> None:
    wal = read(tmp_path, file_of(*entries(1, 6), commit(3), (SNAPSHOT, b"\x08\x05\x10\x03")))
    assert (wal.last, wal.reaches) == (3, 5)


def test_a_missing_file_is_named(tmp_path: Path) -> None:
    wal = read(tmp_path, file_of(*entries(1, 2)), None, file_of(*entries(5, 6)))
    assert [each.file for each in wal.faults] == ["0000000000000001-….wal"]
    assert wal.count(0, 6) == 4


LONG_LAST = file_of(*entries(1, 3), entry(4, size=3000))


@pytest.mark.parametrize(
    ("content", "zeros", "is_certain", "is_torn"),
    [
        (LONG_LAST[:1024], 8192, True, True),
        (LONG_LAST[:1024], 0, False, False),
        (LONG_LAST.replace(b"value 4", b"VALUE 4"), 8192, False, False),
        (file_of(*entries(1, 3)) + b"\xff" * 512, 8192, False, False),
        (file_of(*entries(1, 3)), 0, True, False),
    ],
    ids=["crash", "cut file", "changed", "noise", "repaired by etcd"],
)
def test_only_the_end_that_a_crash_leaves_is_certain(
    content: bytes, zeros: int, is_certain: bool, is_torn: bool, tmp_path: Path
) -> None:
    wal = read(tmp_path, content, zeros=zeros)
    assert (wal.last, wal.is_end_certain, wal.is_torn) == (3, is_certain, is_torn)
    assert bool(wal.faults) is not is_certain


@pytest.mark.parametrize("at", [0, len(ZEROS) - 1, len(ZEROS), 2 * len(ZEROS) + 6])
def test_one_byte_among_zeros_is_found_at_the_edge_of_any_piece(at):
    content = (bytes(at) + b"\1").ljust(2 * len(ZEROS) + 7, b"\0")
    assert not is_blank(content) and not is_blank(content, at)
    assert is_blank(content, at + 1)
