"""What users name as the input of a salvage."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from etcdpilot.backups.plain_snapshot import UNCHECKED_VALUES, BackupInput, readable
from etcdpilot.console.recovery.salvage_output import notes_of
from etcdpilot.libs.wal.frames import ENTRY, intact_records
from etcdpilot.workflows.backup.salvage import SalvageOrder, salvage_to_file
from lab.generators.fuzz.data_files import sample


@pytest.mark.parametrize("name", ["saved.db.partial", "saved.db.keys.jsonl.partial"])
def test_an_input_that_is_named_like_an_unfinished_result_stays(name: str, tmp_path: Path) -> None:
    (given := tmp_path / name).write_bytes(sample("db"))
    salvage_to_file(SalvageOrder(given, tmp_path / "saved.db"))
    assert given.read_bytes() == sample("db")
    assert {each.name for each in tmp_path.iterdir()} == {name, "saved.db"}


def member_in(folder: Path) -> Path:
    for name, place in (("db", "snap/db"), ("wal", f"wal/{0:016x}-{0:016x}.wal")):
        (file := folder / "member" / place).parent.mkdir(parents=True)
        file.write_bytes(sample(name))
    return folder / "member"


async def test_a_database_in_its_data_directory_names_the_wal_that_was_left_out(
    tmp_path: Path,
) -> None:
    member = member_in(tmp_path / "data")
    database = member / "snap" / "db"
    alone = salvage_to_file(SalvageOrder(database, tmp_path / "alone.db")).result
    async with readable(BackupInput(database, "db")) as backup:
        assert backup.notes == alone.notes[-1:] and f" {member} " in backup.notes[0]
    whole = salvage_to_file(SalvageOrder(member, tmp_path / "whole.db")).result
    assert whole.revision > alone.revision and not whole.notes


def test_a_missing_wal_leads_to_the_option_for_its_place(tmp_path: Path) -> None:
    member = member_in(tmp_path / "data")
    elsewhere = (member / "wal").rename(tmp_path / "elsewhere")
    without = salvage_to_file(SalvageOrder(member, tmp_path / "without.db")).result
    assert any("--wal-dir" in each for each in notes_of(without))
    order = SalvageOrder(member, tmp_path / "with.db", wal_dir=elsewhere)
    assert salvage_to_file(order).result.is_complete


@pytest.mark.parametrize("has_wal", [True, False])
def test_a_database_that_the_leader_once_sent_hides_no_damage(
    has_wal: bool, tmp_path: Path
) -> None:
    member = member_in(tmp_path / "data")
    (member / "snap" / f"{11:016x}.snap.db").write_bytes(sample("db"))
    (database := member / "snap" / "db").write_bytes(bytes(8192) + sample("db")[8192:])
    if not has_wal:
        (member / "wal").rename(tmp_path / "elsewhere")
    result = salvage_to_file(SalvageOrder(member, tmp_path / "saved.db")).result
    assert result.damage[0].file == str(database) and result.is_complete is has_wal


async def test_a_data_directory_says_if_nothing_has_confirmed_its_values(tmp_path: Path) -> None:
    """The snapshot that is made of it has a checksum, which proves nothing about them."""
    member = member_in(tmp_path / "data")
    async with readable(BackupInput(member, "data")) as backup:
        assert UNCHECKED_VALUES not in backup.notes
    log = bytearray(sample("wal"))
    log[next(end for end, kind, _ in intact_records(sample("wal")) if kind == ENTRY) - 20] ^= 1
    next(member.glob("wal/*")).write_bytes(log)
    async with readable(BackupInput(member, "data")) as backup:
        assert UNCHECKED_VALUES in backup.notes


def test_only_a_salvage_needs_sqlite(tmp_path: Path) -> None:
    script = (
        "import sys, runpy; sys.modules['sqlite3'] = None\n"
        "import etcdpilot.workflows.members.cluster_removal, etcdpilot.workflows.backup.snapshot_restore\n"
        "import etcdpilot.workflows.backup.recovery\n"
        "runpy.run_module('etcdpilot', run_name='__main__')"
    )
    words = ("recover", "data", str(member_in(tmp_path)), "--out", str(tmp_path / "out.db"))
    ended = subprocess.run(
        [sys.executable, "-c", script, *words], capture_output=True, text=True, check=False
    )
    assert ended.returncode == 2 and "lacks the module sqlite3" in ended.stderr, ended.stderr
