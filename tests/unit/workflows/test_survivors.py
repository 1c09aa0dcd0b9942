"""Which members a recovery counts as damaged, and whether a backup has their writes."""

from unittest.mock import AsyncMock

import pytest

from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.event_records import record_name, record_value
from etcdpilot.libs.snapshot.samples import newest_writes
from etcdpilot.libs.snapshot.writer import write_snapshot
from etcdpilot.model.reports.copies import CopyKind
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.state.restore_record import RestoreSource
from etcdpilot.workflows.backup.cross_check import compare_writes
from etcdpilot.workflows.backup.member_salvage import MemberSalvage
from tests.unit.data_copies import salvaged


def test_a_damaged_copy_of_a_running_member_does_not_make_it_damaged() -> None:
    members = MemberSalvage("a", None, None, AsyncMock()), MemberSalvage("b", None, None)
    for member in members:
        member.note_damage(("a page is torn",))
    assert [member.name for member in members if member.damage] == ["b"]


def with_changes(path, changes, users=1, compacted=0, **evidence):
    """A small letter puts a key, and a capital one deletes it. A dot is a compacted change."""
    records = (
        (
            record_name(at, 0, is_deletion=letter.isupper()),
            record_value(KeyValue(letter.lower().encode(), b"", at, at, int(letter.islower()), 0)),
        )
        for at, letter in enumerate(changes, 2)
        if letter != "."
    )
    auth = [(b"authRevision", users.to_bytes(8))]
    meta = [(b"finishedCompactRev", record_name(compacted, 0))] if compacted else []
    write_snapshot(path, {b"key": records, b"meta": meta, b"auth": auth})
    revision = len(changes) + 1
    source = RestoreSource(str(path), path.name, 0, "", revision, None)
    with BoltFile.open(path) as database:
        writes = newest_writes(database)
    return salvaged(path.name, 2, revision, source, "c1", writes=writes, **evidence)


@pytest.mark.parametrize(
    ("changes", "users", "relation"),
    [
        ("ab", 1, Relation.CONTAINS),
        ("abA", 1, Relation.CONTAINS),
        ("abB", 1, Relation.DIFFERS),
        ("abx", 1, Relation.DIFFERS),
        ("ab", 2, Relation.DIFFERS),
    ],
)
def test_deletes_and_users_count_like_puts(tmp_path, changes, users, relation):
    backup = with_changes(tmp_path / "backup", "abAcd", kind=CopyKind.BACKUP)
    assert compare_writes(backup, with_changes(tmp_path / "member", changes, users)) is relation


@pytest.mark.parametrize(
    ("longer", "relation"),
    [
        ("ax.....z", Relation.DIFFERS),
        ("abcdex.z", Relation.DIFFERS),
        ("ab.....z", Relation.UNKNOWN),
        (".......z", Relation.UNKNOWN),
        (".....f.z", Relation.CONTAINS),
    ],
)
def test_what_a_compaction_has_left_can_show_another_history(tmp_path, longer, relation):
    kept = with_changes(tmp_path / "longer", longer, compacted=9)
    assert compare_writes(kept, with_changes(tmp_path / "shorter", "abcdef")) is relation
