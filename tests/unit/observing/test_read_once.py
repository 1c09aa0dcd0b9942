"""The files of a member are read again only if they may have changed."""

import asyncio
import os
from pathlib import Path

import pytest

from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.hosts.scripts import file_stamps
from etcdpilot.hosts.scripts.failed_start_scripts import READ_BLOCKS
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.state.installed import LogSource
from etcdpilot.observing.starts import data_files
from etcdpilot.observing.starts.failed_starts import examine
from tests.unit.libs.wal_records import commit, entries, file_of


class CountedMember:
    def __init__(self, folder: Path):
        self.wal = folder / f"member/wal/{0:016x}-{0:016x}.wal"
        self.wal.parent.mkdir(parents=True)
        self.place = MemberLocation("m1", {}, str(folder), LogSource())
        self.reads, self.longest_piece = 0, None
        self.write(20)

    def write(self, last):
        self.wal.write_bytes(file_of(*entries(1, last), commit(last)).ljust(1 << 16, b"\0"))

    async def run(self, doing, script, *arguments):
        output = await LocalMachine().run(doing, script, *arguments)
        self.reads += script == READ_BLOCKS
        return output[: self.longest_piece] if script == READ_BLOCKS else output

    async def last_index(self, **options):
        return (await data_files.data_at(self.run, self.place, runs=False, **options)).value.logged


@pytest.fixture
def member(tmp_path, monkeypatch):
    monkeypatch.setattr(file_stamps, "QUIET_SECONDS", -1)
    return CountedMember(tmp_path)


async def test_a_plan_does_not_read_what_the_diagnosis_has_read(member):
    await examine(member.run, member.place)
    assert member.reads == 1
    assert await member.last_index() == 20
    assert member.reads == 1


async def test_a_write_is_seen_that_keeps_the_size_and_the_mtime(member):
    before = member.wal.stat()
    assert await member.last_index() == 20
    await asyncio.sleep(0.02)
    member.write(21)
    os.utime(member.wal, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert await member.last_index() == 21


async def test_a_file_that_was_just_written_is_read_each_time(member, monkeypatch):
    monkeypatch.setattr(file_stamps, "QUIET_SECONDS", 600)
    await member.last_index()
    await member.last_index()
    assert member.reads == 2


async def test_a_read_that_was_cut_short_is_not_kept(member):
    member.longest_piece = len(file_of(*entries(1, 10)))
    assert await member.last_index() == 10
    member.longest_piece = None
    assert await member.last_index() == 20


async def test_only_a_reader_of_much_data_waits_for_its_turn(member, monkeypatch):
    turn = asyncio.Lock()
    async with turn:
        assert await member.last_index(turn=turn) == 20
        await asyncio.sleep(0.02)
        member.write(21)
        monkeypatch.setattr(data_files, "BYTES_WITHOUT_TURN", 0)
        waiting = asyncio.ensure_future(member.last_index(turn=turn))
        await asyncio.sleep(0.2)
        assert member.reads == 1
    assert await waiting == 21
    assert not turn.locked()
