"""Declared records: what is stored, who may write it, and what an export contains."""

from __future__ import annotations

import ast
import json
import shutil
from datetime import UTC, datetime
from pathlib import Path

import pytest

import etcdpilot
from etcdpilot.model.errors import Busy, SpecError
from etcdpilot.model.spec.users import Login, UserSpec
from etcdpilot.model.state.restore_record import Former
from etcdpilot.model.state.unfinished_operations import OpenOperation, OperationKind
from etcdpilot.observing.state_reading import former_ids
from etcdpilot.state import records
from etcdpilot.state.consumer_records import note_paused, paused_programs
from etcdpilot.state.directory import KeptPair, StateFolder
from etcdpilot.state.export import exported_records, files_of, import_state, payload_of
from etcdpilot.state.generation_records import HAD_HERE, KEPT_FILE
from etcdpilot.state.journal import Journal, entries
from etcdpilot.state.lock import locked
from etcdpilot.state.record_types import Note, Record, Stored
from etcdpilot.state.records import ADDRESSES, AUTHORITIES, IDENTITY, SCHEDULES, Identity
from etcdpilot.state.schedules import note_members
from etcdpilot.state.store import RecordPlaces
from etcdpilot.state.user_passwords import password_of, provide_password
from lab.support.paths import TESTS
from tests.support.states import RecordsInMemory

NOW = datetime(2026, 1, 1, tzinfo=UTC)
PACKAGE = Path(etcdpilot.__file__).parent
PROD = Identity("prod", "t0k3n", "c1", (("a", "1f"),), formed=True)
DECLARED = {each.name: each for each in vars(records).values() if isinstance(each, Stored)}
AS_JSON = [name for name, each in DECLARED.items() if each.kind is not bytes]
RELEASED = [
    path
    for folder in ("released/*/built/state", "unit/stored", "unit/stored/unfinished")
    for path in sorted(TESTS.glob(f"{folder}/*.json"))
    if "plan" not in path.name and path.name not in (HAD_HERE, KEPT_FILE)  # no records
]


def in_memory(tmp_path: Path) -> StateFolder:
    return StateFolder(tmp_path / "unused", RecordsInMemory())


def contained(before: object, after: object) -> bool:
    """Whether `after` has all that `before` has. Types may have been renamed."""
    if isinstance(before, dict) and isinstance(after, dict):
        return ("is" in before) == ("is" in after) and all(
            name == "is" or contained(value, after.get(name)) for name, value in before.items()
        )
    return before == after


@pytest.mark.parametrize("path", RELEASED, ids=lambda path: "/".join(path.parts[-4:]))
def test_a_record_of_an_earlier_release_is_written_again_with_the_same_content(path: Path):
    record = DECLARED[path.name]
    written = record.content_of(record.value_of(path.read_bytes(), RecordPlaces(path.parent)))
    assert written is not None
    assert contained(json.loads(path.read_bytes()), json.loads(written))


@pytest.mark.parametrize("content", [b"", b"{", b"\xff", b"7", b'{"a": 7}', b"[[7], 7]"])
@pytest.mark.parametrize("name", AS_JSON)
def test_a_damaged_record_is_named_or_counts_as_missing(name: str, content: bytes, tmp_path: Path):
    state, record = StateFolder(tmp_path, RecordsInMemory({name: content})), DECLARED[name]
    if record.if_damaged is None:
        assert state.read(record) == record.missing
    else:
        with pytest.raises(SpecError, match=f"{name} is damaged"):
            state.read(record)


def test_records_can_be_kept_in_a_store_without_files(tmp_path: Path):
    state, user = in_memory(tmp_path), UserSpec("jo", (), Login.PASSWORD)
    with locked(state, "apply", NOW) as held:
        held.write(IDENTITY, PROD)
        held.write_pair(AUTHORITIES.pair("peer-ca"), KeptPair("certificate", "key"))
        held.write_operator(KeptPair("own", "own key"), "trusted")
        password = provide_password(held, user)
        Journal(held, "1", "jo").write("done", "start a", NOW)
        with pytest.raises(Busy), locked(state, "apply", NOW):
            pass
    other = in_memory(tmp_path)
    with locked(other, "state import", NOW) as held:
        import_state(held, "prod", files_of(payload_of(state), "file"), "file")
    assert other.identity() == PROD and other.authorities() == ("peer-ca",)
    assert other.operator() == KeptPair("own", "own key")
    assert password_of(other, user) == password
    assert [each.step for each in entries(other)] == ["start a"]
    assert list(tmp_path.iterdir()) == []


def test_an_export_has_every_record_and_no_note(tmp_path: Path):
    more = {"passwords/jo": b"x", "authorities/next/ca.key": b"x", "requests/a.csr": b"x"}
    others = {"lock": b"x", "runs/1.jsonl": b"x", "authorities/.ca.key.7.new": b"x"}
    store = RecordsInMemory(dict.fromkeys(DECLARED, b"x") | more | others)
    expected = {name for name, each in DECLARED.items() if isinstance(each, Record)}
    assert set(exported_records(StateFolder(tmp_path, store))) == expected | set(more)
    assert any(isinstance(each, Note) for each in DECLARED.values())


@pytest.mark.parametrize("name", ["../ca.crt", "passwords/..", "passwords/a/b", "sizes.json"])
def test_an_import_takes_only_declared_records(name: str):
    with pytest.raises(SpecError, match="does not belong in a state directory"):
        files_of(json.dumps({name: ""}).encode(), "file")


def test_an_import_learns_what_is_unfinished_and_keeps_a_pause_of_this_machine(tmp_path: Path):
    first, second = in_memory(tmp_path), StateFolder(tmp_path / "second")
    destroy = OpenOperation(OperationKind.DESTROY, ("destroy", "--lost", "a"))
    with locked(first, "destroy", NOW) as held:
        held.write(IDENTITY, PROD)
        note_paused(held, "orders")
        held.open_operation(destroy)
    with locked(second, "state import", NOW) as held:
        note_paused(held, "billing")
        import_state(held, "prod", exported_records(first), "file")
    assert second.operation(OperationKind.DESTROY) == destroy
    assert paused_programs(second) == ("billing", "orders")


def test_what_is_assumed_is_written_only_by_the_holder_of_the_lock(tmp_path: Path):
    state = StateFolder(tmp_path / "dev")
    state.assume(IDENTITY, PROD)
    assert state.identity() == PROD and not state.root.exists()
    with locked(state, "apply", NOW) as held:
        assert StateFolder(state.root).identity() is None
        held.keep_assumed()
    assert StateFolder(state.root).identity() == PROD


def test_the_rebuild_before_an_adoption_counts_before_it_is_recorded(tmp_path: Path):
    state = StateFolder(tmp_path / "dev")
    state.assume(IDENTITY, PROD)
    assert not state.was_restored
    state.assume(records.FORMER, (Former("old", "", NOW.isoformat()),))
    assert former_ids(state) == {"old"}


def test_what_another_command_has_recorded_meanwhile_is_not_overwritten(tmp_path: Path):
    slow, fast = StateFolder(tmp_path / "dev"), StateFolder(tmp_path / "dev")
    slow.assume(ADDRESSES, {"a": ("eth0", "10.0.0.1")})
    slow.assume(IDENTITY, Identity("prod", "another", "c2", (), formed=False))
    with locked(fast, "apply", NOW) as held:
        held.write(IDENTITY, PROD)
    assert slow.identity() == PROD
    with locked(slow, "plan --out", NOW) as held:
        held.keep_assumed()
    assert fast.identity() == PROD and not fast.read(ADDRESSES)


def test_nothing_is_written_after_the_lock_was_released(tmp_path: Path):
    with locked(StateFolder(tmp_path), "apply", NOW) as held:
        pass
    with pytest.raises(AssertionError, match="without the lock"):
        held.write(IDENTITY, PROD)


def test_a_timer_writes_its_note_while_a_change_holds_the_lock(tmp_path: Path):
    with locked(StateFolder(tmp_path), "upgrade 3.6.16", NOW):
        note_members(StateFolder(tmp_path), scheduled=True)
    assert StateFolder(tmp_path).read(SCHEDULES).members


def test_the_state_of_an_earlier_release_is_exported_completely(tmp_path: Path):
    shutil.copytree(TESTS / "released/e9ccf877/built/state", tmp_path / "state")
    for path in (tmp_path / "state", *(tmp_path / "state").rglob("*")):
        path.chmod(0o700)
    state = StateFolder(tmp_path / "state")
    files = {str(path.relative_to(state.root)) for path in state.root.rglob("*") if path.is_file()}
    left_out = files - set(exported_records(state))
    assert {name.partition("/")[0] for name in left_out} == {"last-backup.json", "runs"}


def test_only_the_lock_gives_access_to_writing():
    """mypy checks the rest: `StateFolder` has no method that writes a record."""
    found = set()
    for path in PACKAGE.rglob("*.py"):
        text = path.read_text()
        if "LockedState(" in text or "state.store" in text or "self.store." in text:
            calls = (each for each in ast.walk(ast.parse(text)) if isinstance(each, ast.Call))
            names = {ast.unparse(each.func) for each in calls}
            writes = ("LockedState", "state.store.write", "state.store.append", "store.update")
            if any(name.endswith(writes) for name in names):
                found.add(path.relative_to(PACKAGE).as_posix())
    assert found == {"state/lock.py", "state/directory.py"}


def test_a_large_journal_keeps_its_first_step_and_its_newest(tmp_path: Path, monkeypatch):
    monkeypatch.setattr("etcdpilot.state.store.LARGEST_LOG", 1000)
    state = StateFolder(tmp_path)
    with locked(state, "apply", NOW) as held:
        for number in range(30):
            Journal(held, "1", "jo").write("done", str(number), NOW)
    first, *newer = (int(each.step) for each in entries(state))
    assert first == 0 and newer == list(range(newer[0], 30)) and 4 <= len(newer) <= 12
