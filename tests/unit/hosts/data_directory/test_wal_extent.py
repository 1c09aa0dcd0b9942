"""How far a damaged write-ahead log goes, and what a recovery lacks of it."""

from __future__ import annotations

from pathlib import Path

import pytest

from etcdpilot.hosts.data_directory.wal_extent import log_end
from etcdpilot.libs.varint import varint
from etcdpilot.libs.wal.frames import ENTRY, STATE
from etcdpilot.model.reports.salvaged_copies import losses
from etcdpilot.model.state.restore_record import LogEnd
from lab.support.samples.sample_wal import log_of
from tests.unit.data_copies import salvaged
from tests.unit.workflows.sample_restore import SOURCE

COMMITTED = (STATE, b"\x08\x02\x18\x01")


def entry(index: int, value: bytes = b"") -> tuple[int, bytes]:
    value = value or b"value %d" % index
    return ENTRY, b"\x10\x02\x18" + varint(index) + b"\x22" + varint(len(value)) + value


def written(folder: Path, *files: bytes) -> Path:
    for number, content in enumerate(files):
        (folder / f"{number:016x}-{0:016x}.wal").write_bytes(content + bytes(4096))
    return folder


WHOLE = log_of(*map(entry, range(1, 10)), COMMITTED)


@pytest.mark.parametrize(
    ("content", "end"),
    [
        (WHOLE, LogEnd(2, 9, True)),
        (WHOLE.replace(b"value 4", b"VALUE 4"), LogEnd(2, 9, True)),
        (WHOLE[:64] + bytes(64) + WHOLE[128:], LogEnd(2, 9, True)),
        (b"\xff" * 8 + WHOLE[8:], LogEnd(2, 9, True)),
        (WHOLE.replace(b"value 9", b"VALUE 9"), LogEnd(2, 8, False)),
        (log_of(entry(1), entry(2, b"v" * 2000))[:1024], LogEnd(2, 1, True)),
        (b"", LogEnd(0, 0, False)),
    ],
    ids=["intact", "changed", "zeros", "frame", "last entry", "cut off by a crash", "empty"],
)
def test_the_end_of_a_log_is_found_behind_damage(
    content: bytes, end: LogEnd, tmp_path: Path
) -> None:
    assert log_end(written(tmp_path, content)) == end


@pytest.mark.parametrize(
    ("term", "log", "is_loss"),
    [
        (2, LogEnd(2, 50, True), False),
        (2, LogEnd(2, 400, True), True),
        (2, LogEnd(3, 40, True), True),
        (2, LogEnd(1, 400, True), False),  # of a leader that was cut off
        (0, LogEnd(1, 400, True), True),  # a database of etcd 3.4
        (2, LogEnd(), True),
    ],
)
def test_the_log_of_any_survivor_counts_against_the_chosen_data(
    term: int, log: LogEnd, is_loss: bool
) -> None:
    assert any(losses(salvaged("a", term, 50, SOURCE), {"b": log})) is is_loss
