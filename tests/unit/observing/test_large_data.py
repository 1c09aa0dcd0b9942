"""What it costs to read a large database and its WAL: passes, round trips and memory."""

import asyncio
import random
import subprocess
import sys
import tracemalloc
from functools import partial
from pathlib import Path

import pytest
from google_crc32c import value as crc32c

from etcdpilot.hosts.data_directory import local_copy
from etcdpilot.hosts.data_directory.data_download import COPY, Unpacking
from etcdpilot.hosts.data_directory.local_copy import copy_here
from etcdpilot.hosts.data_directory.wal_extent import log_end
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.salvage import pipeline
from etcdpilot.libs.salvage.pipeline import salvage
from etcdpilot.libs.salvage.places import find_places
from etcdpilot.libs.salvage.revision_history import RecordHistory
from etcdpilot.libs.snapshot import live_records
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.event_records import record_name, record_value
from etcdpilot.libs.snapshot.mvcc import live_names, records
from etcdpilot.libs.snapshot.samples import last_puts
from etcdpilot.libs.snapshot.writer import write_snapshot
from etcdpilot.libs.wal.frames import intact_records
from etcdpilot.libs.wal.segment import SegmentPieces, WalSegment
from etcdpilot.model.errors import Refused
from etcdpilot.model.etcd.revisions import RevisionFloor
from etcdpilot.model.reports import progress
from etcdpilot.model.state.restore_record import LogEnd, Programs
from etcdpilot.observing.restore_source import Terms, require_unchanged, verify_source_blocking
from etcdpilot.observing.starts import data_copies, data_damage
from tests.unit.libs.wal_records import commit, entries, entry, file_of

MIB = 1 << 20
counts_reads = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc/self/io")


def snapshot_with(path, changes):
    """Write one revision for each key and value. None deletes the key."""
    rows = []
    for revision, (key, value) in enumerate(changes, 2):
        pair = KeyValue(key, value, revision, revision, int(value is not None), 0)
        rows.append((record_name(revision, 0, is_deletion=value is None), record_value(pair)))
    path.parent.mkdir(parents=True, exist_ok=True)
    write_snapshot(path, {b"key": rows, b"meta": [], b"members": [(b"a", b'{"id":10}')]})
    return path


def large_snapshot(data, count=300, size=30_000):
    return snapshot_with(data / "member/snap/db", ((b"%d" % n, b"v" * size) for n in range(count)))


def write_wal(data, *contents):
    (data / "member/wal").mkdir(parents=True)
    paths = [data / f"member/wal/{n:016x}-{0:016x}.wal" for n in range(len(contents))]
    for path, content in zip(paths, contents, strict=True):
        path.write_bytes(content + bytes(4096))
    return paths


def judged(path):
    return verify_source_blocking(path, "a.db", Terms(), RevisionFloor(raises=True))


def passes_over(path, work):
    before = int(Path("/proc/self/io").read_text().split()[1])
    work()
    after = int(Path("/proc/self/io").read_text().split()[1])
    return round((after - before) / path.stat().st_size)


def peak_of(work):
    tracemalloc.start()
    try:
        work()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("keys", [1, 40, 4000])
def test_the_hash_after_a_restore_has_the_newest_record_of_each_live_key(
    keys, tmp_path, monkeypatch
):
    monkeypatch.setattr(live_records, "RUN_BYTES", 6000)
    chance = random.Random(keys)
    values = [None, b"", *[b"v" * 900] * 9]
    changes = [(b"%d" % chance.randrange(keys), chance.choice(values)) for _ in range(400)]
    path = snapshot_with(tmp_path / "a.db", changes)
    with BoltFile.open(path) as database:
        live = set(live_names(database).values())
        kept = b"".join(name + content for name, content in records(database) if name in live)
    expected = judged(path).keys_hash
    assert expected.hash == crc32c(b"key" + kept + record_name(expected.revision, 0))


def test_programs_are_recognised_by_their_live_keys(tmp_path):
    keys = [b"/batman/initialize", b"/app/initialize", b"/batman/config", b"/registry/pods/x"]
    puts = [(key, b"") for key in keys]
    programs = judged(snapshot_with(tmp_path / "a.db", puts)).programs
    assert programs == Programs(patroni=("/batman",), kubernetes=True)
    leaders = [(b"/batman/leader", b"former"), (b"/batman/leader", b"last")]
    programs = judged(snapshot_with(tmp_path / "c.db", puts + leaders)).programs
    assert programs.patroni_leaders == (("/batman", "last"),)
    deletions = [(key, None) for key in keys[2:]]
    assert judged(snapshot_with(tmp_path / "b.db", puts + deletions)).programs == Programs()


def test_verifying_a_snapshot_does_not_keep_its_keys_in_memory(tmp_path):
    path = snapshot_with(tmp_path / "a.db", ((b"%01000d" % n, b"") for n in range(4000)))
    assert peak_of(lambda: judged(path)) < 2 * MIB


@counts_reads
def test_a_snapshot_is_read_for_its_checksum_and_its_pages_and_again_only_if_changed(tmp_path):
    path = large_snapshot(tmp_path)
    source = judged(path)
    assert passes_over(path, lambda: judged(path)) == 2
    assert passes_over(path, lambda: asyncio.run(require_unchanged(source))) == 0
    path.write_bytes(path.read_bytes().replace(b"vvvv", b"vvVv", 1))
    with pytest.raises(Refused, match="has changed"):
        asyncio.run(require_unchanged(source))


@counts_reads
def test_a_salvage_reads_to_index_to_write_to_hash_and_each_side_of_its_audit(tmp_path):
    path = large_snapshot(tmp_path)
    path.write_bytes(path.read_bytes()[:-32])  # a member's database has no checksum
    assert passes_over(path, lambda: salvage(find_places(path), tmp_path / "out.db")) == 5


@counts_reads
def test_a_large_database_is_audited_only_if_it_is_damaged(tmp_path, monkeypatch):
    monkeypatch.setattr(pipeline, "QUICK_TO_AUDIT", MIB)
    path = large_snapshot(tmp_path)
    content = path.read_bytes()[:-32]
    path.write_bytes(content)
    assert passes_over(path, lambda: salvage(find_places(path), tmp_path / "sound.db")) == 3
    assert judged(tmp_path / "sound.db").revision == 301

    path.write_bytes(bytes(4096) + content[4096:])
    monkeypatch.setattr(RecordHistory, "index", lambda self: self.remove(self.newest(b"7", 400)))
    report = salvage(find_places(path), tmp_path / "damaged.db")
    assert "revision 9 that is in the database" in report.discrepancies[0]


def test_each_pass_over_a_large_database_reports_its_bytes(tmp_path, monkeypatch):
    path, out, told = large_snapshot(tmp_path), tmp_path / "out.db", []
    token = progress.listener.set(told.append)
    try:
        judged(path)
        assert not told
        monkeypatch.setattr(progress, "REPORT_EVERY", MIB)
        with progress.metering("the data") as meter:
            salvage(find_places(path), out, passes=meter.begin)
        judged(out)
    finally:
        progress.listener.reset(token)
    last = {each.what: each for each in told if each}
    verbs = ["reading the data", "writing the data", "checking the data", "verifying a.db"]
    assert list(last) == verbs and told.count(None) == 4 and told[-1] is None
    assert all(0.8 * each.total < each.done <= each.total for each in last.values())


def test_the_newest_writes_take_one_or_two_reads_for_each_large_value(tmp_path):
    large_snapshot(tmp_path, 24, MIB // 2)
    lengths = []

    def read(path, offset, length):
        lengths.append(length)
        return data_copies.read_piece(path, offset, length)

    files = data_copies.files_in(tmp_path, "snap/db")
    assert len(data_damage.read_database(files, read, limit=MIB).writes) == 8
    assert len(lengths) < 24 and sum(lengths) < 6 * MIB


def test_the_newest_writes_of_a_large_transaction_need_no_earlier_revision(tmp_path):
    places = [(revision, number) for revision in range(2, 12) for number in range(50)]
    pairs = [KeyValue(b"/%d/%d" % x, bytes(MIB // 50), x[0], x[0], 1, 0) for x in places]
    stored = [(record_name(*x), record_value(y)) for x, y in zip(places, pairs, strict=True)]
    write_snapshot(tmp_path / "db", {b"key": stored, b"meta": []})
    lengths = []

    def read(path, offset, length):
        lengths.append(length)
        return data_copies.read_piece(path, offset, length)

    (tmp_path / "member/snap").mkdir(parents=True)
    (tmp_path / "db").rename(tmp_path / "member/snap/db")
    (file,) = data_copies.files_in(tmp_path, "snap/db")
    newest = last_puts(data_damage.BoltPieces(file, read, data_damage.BLOCK))
    assert [each.key for each in newest] == [each.key for each in pairs[:-9:-1]]
    assert sum(lengths) < 3 * MIB


@counts_reads
def test_a_sound_wal_is_read_once_and_never_whole(tmp_path, monkeypatch):
    monkeypatch.setattr(data_damage, "PIECE", MIB // 4)
    (path,) = write_wal(tmp_path, file_of(*(entry(n, size=200_000) for n in range(1, 41))))
    for work in (
        partial(log_end, path.parent),
        partial(data_copies.v2_keys_of_copy, tmp_path),
        partial(data_copies.report_of_copy, tmp_path),
    ):
        assert peak_of(work) < 6 * MIB
        assert passes_over(path, work) == 1


def test_all_readers_find_the_same_records_in_a_damaged_wal(tmp_path):
    chance = random.Random(1)
    whole = file_of(*(entry(n, size=chance.randrange(700)) for n in range(1, 9))) + bytes(600)
    for at in range(0, len(whole), 7):
        changed = whole[:at] + chance.choice([b"\xff", bytes(16)]) + whole[at + 1 :]
        content = chance.choice([changed, whole[:at]])
        (tmp_path / "a.wal").write_bytes(content)
        size = chance.choice([3, 512, 2000])
        pieces = SegmentPieces(content[x : x + size] for x in range(0, len(content), size))
        expected = list(intact_records(content))
        assert list(pieces.records()) == list(WalSegment(tmp_path / "a.wal").records()) == expected
        start, rest = pieces.rest()
        assert rest == content[start:]
        assert start <= max((end for end, _, _ in expected), default=0)


@pytest.fixture
def all_at_rest(monkeypatch):
    monkeypatch.setattr(local_copy, "WORTH_A_LINK", 0)
    monkeypatch.setattr(local_copy, "QUIET_SECONDS", -1)


@pytest.mark.parametrize("event", ["nothing", "write", "purge"])
def test_data_is_read_where_it_lies_and_copied_if_it_changes(event, tmp_path, all_at_rest):
    database, copy = large_snapshot(tmp_path, 1), tmp_path / "copy"
    closed, _ = write_wal(tmp_path, file_of(entry(1)), file_of(entry(2)))
    copy_here(tmp_path, copy)
    were_links = []

    async def read():
        were_links.append((copy / "member/snap/db").is_symlink())
        content = (copy / "member/snap/db").read_bytes()
        if event == "write":
            database.write_bytes(b"newer")
        elif event == "purge":
            closed.unlink(missing_ok=True)
        data_copies.wal_of_copy(copy)
        return content

    assert asyncio.run(data_copies.read_at_rest(copy, read)) == database.read_bytes()
    assert were_links == ([True] if event == "nothing" else [True, False])


def test_a_local_copy_links_closed_wal_files_and_keeps_what_follows_a_hole(tmp_path, all_at_rest):
    closed, last = write_wal(tmp_path, file_of(entry(1)), file_of(entry(2)))
    with last.open("r+b") as file:
        file.seek(3 * MIB)
        file.write(file_of(entry(9)))
        file.truncate(6 * MIB)
    copy_here(tmp_path, tmp_path / "copy")
    wal = tmp_path / "copy/member/wal"
    assert closed.samefile(wal / closed.name) and not last.samefile(wal / last.name)
    assert (wal / last.name).read_bytes() == last.read_bytes()
    assert log_end(wal).index == 9


class CopyingMember:
    def __init__(self, data, over_ssh):
        self.data, self.over_ssh, self.copied = data, over_ssh, []

    async def fetch(self, into, *, only_last_wal):
        if self.over_ssh:
            unpacking = Unpacking(into)
            words = ["sh", "-c", COPY, "sh", unpacking.mark, self.data, "", "yes" * only_last_wal]
            unpacking.feed(await asyncio.to_thread(subprocess.check_output, words))
            unpacking.end()
        else:
            copy_here(self.data, into, only_last_wal=only_last_wal)
        self.copied += [each.name for each in into.glob("member/*/*")]


@pytest.mark.parametrize("over_ssh", [False, True])
def test_the_end_of_a_log_needs_only_its_last_file_unless_that_has_no_entry(over_ssh, tmp_path):
    large_snapshot(tmp_path, 1)
    _, last = write_wal(tmp_path, file_of(*entries(1, 5)), file_of(entry(6)))
    member = CopyingMember(tmp_path, over_ssh)
    assert asyncio.run(data_copies.end_of_log(member, tmp_path / "copy")) == LogEnd(2, 6, True)
    assert member.copied == [last.name]
    last.write_bytes(file_of(commit(5)))
    assert asyncio.run(data_copies.end_of_log(member, tmp_path / "copy")) == LogEnd(2, 5, True)
