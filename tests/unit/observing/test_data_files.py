"""The raft logs of two members are read through a shell, compared, and copied."""

import asyncio
import subprocess

import pytest

from etcdpilot.hosts.data_directory.copy_scripts import KEEP_COPY
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.libs.varint import varint
from etcdpilot.libs.wal.frames import ENTRY, SNAPSHOT
from etcdpilot.model.reports.raft_logs import RaftLog, Relation, compare_logs
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.state.installed import LogSource
from etcdpilot.observing.starts.data_files import data_at, entries_at
from tests.unit.libs.wal_records import commit, entries, entry, file_of

MEMBER = "a"  # as `file_of` writes it
RUN = LocalMachine().run


def snapshot(index, term):
    return SNAPSHOT, b"\x08" + varint(index) + b"\x10" + varint(term)


def other_request(index, term=2):
    return ENTRY, entry(index, term)[1].replace(b"value", b"VALUE")


def member_with(folder, files):
    """`files`: the records of each WAL file, by the index in its name."""
    wal = folder / "member/wal"
    wal.mkdir(parents=True)
    (folder / "member/snap").mkdir()
    for number, (first, records) in enumerate(files.items()):
        (wal / f"{number:016x}-{first:016x}.wal").write_bytes(file_of(*records) + bytes(1 << 16))
    return MemberLocation(folder.name, {}, str(folder), LogSource())


def log_at(place):
    return asyncio.run(data_at(RUN, place, runs=False)).value.log


STOPPED = [*entries(1, 20), commit(20), *entries(21, 23)]
LONG = [*entries(21, 300, term=3), commit(300)]


@pytest.mark.parametrize(
    ("kept", "relation"),
    [
        ({0: [*entries(1, 20), *LONG]}, Relation.CONTAINS),
        ({0: [*entries(1, 20), commit(20)], 21: LONG}, Relation.CONTAINS),
        ({0: [*entries(1, 19), commit(19)]}, Relation.DIFFERS),
        ({0: [*entries(1, 9), *entries(10, 20, term=3), *LONG]}, Relation.DIFFERS),
        ({0: [*entries(1, 19), other_request(20), *LONG]}, Relation.DIFFERS),
        ({0: [*entries(1, 20), *entries(20, 20, term=3), *LONG]}, Relation.DIFFERS),
        ({21: LONG}, Relation.UNKNOWN),
        ({0: [*entries(1, 20), commit(5), snapshot(300, 3), commit(300)]}, Relation.UNKNOWN),
        ({0: [*entries(1, 20), commit(5)], 21: [entry(20, 3), *LONG]}, Relation.UNKNOWN),
    ],
    ids=[
        "a new leader has replaced only uncommitted entries",
        "in an older file",
        "shorter",
        "another term",
        "the same term was handed out again",
        "overwritten in the same file",
        "purged",
        "replaced by a snapshot",
        "overwritten in the next file",
    ],
)
def test_a_log_contains_another_only_if_it_has_its_committed_requests(tmp_path, kept, relation):
    stopped = log_at(member_with(tmp_path / "stopped", {0: STOPPED}))
    place = member_with(tmp_path / "kept", kept)
    own = log_at(place)
    marks = asyncio.run(entries_at(RUN, place, MEMBER, stopped.anchors)).marks
    assert compare_logs(RaftLog(own.term, own.last, own.committed, marks), stopped) is relation


def test_the_wal_of_another_member_proves_nothing(tmp_path):
    place = member_with(tmp_path / "one", {0: STOPPED})
    assert asyncio.run(entries_at(RUN, place, MEMBER, {20})).marks
    assert not asyncio.run(entries_at(RUN, place, "c", {20})).marks


@pytest.mark.parametrize(
    ("records", "was_filled"),
    [
        ([snapshot(0, 0), snapshot(90, 4), commit(90)], True),
        ([*entries(1, 20), commit(20), snapshot(20, 2)], False),
        ([snapshot(3, 1), *entries(4, 9), commit(9)], False),
    ],
    ids=["from the leader", "its own", "restored"],
)
def test_a_snapshot_from_the_leader_shows_in_the_wal(tmp_path, records, was_filled):
    place = member_with(tmp_path / "one", {0: records})
    assert asyncio.run(entries_at(RUN, place, MEMBER, None)).was_filled is was_filled


def test_repeated_starts_keep_one_copy_of_each_log(tmp_path):
    place = member_with(tmp_path / "with space", {0: STOPPED})
    data, keep = tmp_path / "with space", ("sh", "-c", KEEP_COPY, "sh", place.data, place.wal)
    (data / "member/snap/db").write_bytes(b"keys")
    (data / "member.copying").mkdir()  # of an interrupted run
    answers = {subprocess.check_output(keep, text=True) for _ in range(2)}
    (copy,) = data.glob("member.*")
    assert answers == {f"{copy.name}\n"}
    (wal,) = data.glob("member/wal/*")
    assert (copy / "snap/db").read_bytes() == b"keys"
    assert (copy / "wal" / wal.name).read_bytes() == wal.read_bytes()
    wal.write_bytes(file_of(*STOPPED, entry(24)))
    subprocess.run(keep, check=True)
    assert len(list(data.glob("member.kept-*"))) == 2
