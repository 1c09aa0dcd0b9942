"""A rebuild reads a member again only if its files may have changed."""

import errno
import os
import shutil
from collections import Counter
from copy import replace
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.hosts.scripts import file_stamps
from etcdpilot.hosts.scripts.failed_start_scripts import EXAMINE, READ_BLOCKS
from etcdpilot.libs.salvage import pipeline
from etcdpilot.model.advice import Remedy
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.next_step import Repair
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.observing.members import leaderless
from etcdpilot.observing.starts.data_copies import files_in, read_piece
from etcdpilot.observing.starts.data_damage import data_report
from etcdpilot.observing.starts.failed_starts import examine
from etcdpilot.planning.repair.faults import INTERRUPTED
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.backup import member_salvage
from etcdpilot.workflows.backup.member_salvage import EarlierReading, MemberSalvage, SalvageTerms
from etcdpilot.workflows.backup.survivors import (
    SalvageRequest,
    salvage_copies,
)
from etcdpilot.workflows.change.machine_locks import volumes_locked
from etcdpilot.workflows.context.inventory import Inventory
from etcdpilot.workflows.repair.rebuild.rebuild_loop import rebuild_in_place
from etcdpilot.workflows.repair.rebuild.site import CONTAINERS, RebuildSite
from tests.unit.tables import cases
from tests.unit.workflows.repair.runs import unattended
from tests.unit.workflows.stopped_members import MEMBERS, request, stopped_member

WRITES = [request(4, b"precious", b"kept")]


def counting(member, calls):
    async def run(doing, script, *words, **options):
        calls[member.place.name, script] += 1
        return await LocalMachine().run(doing, script, *words, **options)

    return replace(member, run_script=run)


@pytest.mark.parametrize("has_stamps", [True, False])
async def test_only_a_member_with_a_late_write_is_read_again(tmp_path, monkeypatch, has_stamps):
    monkeypatch.setattr(file_stamps, "QUIET_SECONDS", -1 if has_stamps else 3600)
    monkeypatch.setattr(pipeline, "salvage", salvage := Mock(wraps=pipeline.salvage))
    calls = Counter()
    members = {x: counting(stopped_member(tmp_path, x, 2, WRITES), calls) for x in MEMBERS}
    run, repair = unattended("--rebuild"), Repair(INTERRUPTED, Remedy())
    seen = [await examine(LocalMachine().run, each.place) for each in members.values()]
    site = RebuildSite(members, AsyncMock(), CONTAINERS, AsyncMock())
    site.examined = [replace(x, runs=False) for x in seen]

    def write_while_asking(plan):
        assert (calls["old", EXAMINE] == 0) is has_stamps
        shutil.rmtree(tmp_path / "new")
        stopped_member(tmp_path, "new", 2, [*WRITES, request(4, b"late write", b"1")])
        calls.clear()

    run.user.confirm = write_while_asking
    with volumes_locked(members, tmp_path / "state") as state:
        await rebuild_in_place(site, run, repair, state)

    assert b"late write" in Path(members["old"].place.database).read_bytes()
    assert (calls["old", EXAMINE] + calls["old", READ_BLOCKS] == 0) is has_stamps
    assert salvage.call_count == (3 if has_stamps else 4)


@pytest.mark.parametrize(("quiet_seconds", "looks"), [(-1, 1), (3600, 2)])
async def test_stamps_confirm_damage_without_a_second_look(
    tmp_path, monkeypatch, quiet_seconds, looks
):
    monkeypatch.setattr(file_stamps, "QUIET_SECONDS", quiet_seconds)
    calls = Counter()
    member = counting(stopped_member(tmp_path, "old", 2, WRITES), calls)
    os.truncate(member.place.database, 8192)
    # An etcd on the default ports would pass for this member, whose files could then be changing.
    unused = {"listen-client-urls": "http://127.0.0.1:1", "listen-peer-urls": "http://127.0.0.1:2"}
    seen = await examine(member.run_script, replace(member.place, options=unused))
    assert seen.data.value.damage and calls["old", EXAMINE] == looks


def metrics(*, has_leader=False, connected=()):
    return Known(Mock(has_leader=has_leader, connected=connected))


@cases(
    "listening, page, is_proven",
    {
        "alone": ("a", metrics(connected=[("b", False)]), True),
        "it has a leader": ("a", metrics(has_leader=True), False),
        "a peer is back": ("a", metrics(connected=[("b", True)]), False),
        "a majority listens": ("ab", metrics(), False),
        "no metrics": ("a", Unknown("it hangs"), False),
        "nobody listens": ("", metrics(), False),
    },
)
async def test_only_a_leaderless_minority_saves_the_look_at_all_members(
    monkeypatch, listening, page, is_proven
):
    monkeypatch.setattr(leaderless, "metrics_at", AsyncMock(return_value=page))
    connection = Mock(endpoints=dict.fromkeys("abc"), distance=0)
    connection.listening = AsyncMock(return_value=frozenset(listening))
    assert await leaderless.is_leaderless_minority(connection, 3) is is_proven


@pytest.mark.parametrize("reader", ["log_end", "report_of_copy", "wal_of_copy"])
async def test_a_read_error_fails_only_its_member(reader, tmp_path, monkeypatch):
    real = getattr(member_salvage, reader)

    def read(path):
        if "old" in path.parts:
            raise OSError(errno.EIO, "Input/output error")
        return real(path)

    monkeypatch.setattr(member_salvage, reader, read)
    found = await salvage_of(tmp_path, MEMBERS)
    assert [each.name for each in found.members] == ["new"]
    assert found.copy_errors["old"].why == "Input/output error."


async def salvage_of(folder, names):
    terms, members = SalvageTerms(StateFolder(folder / "work")), []
    for name in names:
        data, earlier = stopped_member(folder, name, 2, WRITES), EarlierReading(Mock())
        members.append(MemberSalvage(name, data, terms, earlier=earlier))
    request = SalvageRequest(members, terms, AsyncMock(return_value=Inventory()), print)
    return await salvage_copies(request)


@pytest.mark.parametrize("answers", [False, True])
@pytest.mark.parametrize("is_seen", [False, True])
async def test_any_sign_of_life_counts_as_running(answers, is_seen):
    earlier = EarlierReading(Mock(), Mock(runs=is_seen))
    member = MemberSalvage("m1", None, None, runs=answers, earlier=earlier)
    assert await member.is_running() is (answers or is_seen)


def test_a_zeroed_block_in_a_wal_is_not_taken_for_a_missing_snapshot(tmp_path):
    member = stopped_member(tmp_path, "old", 2, [request(4, b"key", b"v" * 1000)] * 20)
    with next(tmp_path.rglob("*.wal")).open("r+b") as wal:
        wal.seek(8192)
        wal.write(bytes(4096))
    files = files_in(tmp_path / "old", "*/*")
    report = data_report(
        member.place, files, read_piece, is_changing=False, has_crashed=True, needs_snap_files=True
    )
    assert [each.fault for each in report.damage] == [StartFault.WAL]
