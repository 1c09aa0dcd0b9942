"""The state directory and its lock."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path

import pytest

from etcdpilot.model.errors import Refused
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.lock import locked
from etcdpilot.state.store import RecordDirectory

NOW = datetime(2026, 1, 1, tzinfo=UTC)


def test_a_command_that_records_nothing_creates_no_state_directory(tmp_path: Path):
    root = tmp_path / ".etcdpilot" / "dev"
    with (
        locked(StateFolder(root), "apply", NOW),
        pytest.raises(Refused),
        locked(StateFolder(root), "apply", NOW),
    ):
        pass
    assert list(tmp_path.iterdir()) == []


def test_an_existing_or_used_state_directory_is_not_removed(tmp_path: Path):
    root = tmp_path / ".etcdpilot" / "dev"
    with locked(StateFolder(root), "apply", NOW):
        (root / "identity.json").write_text("{}")
    assert (root / "identity.json").exists()
    other = tmp_path / ".etcdpilot" / "empty"
    other.mkdir()
    with locked(StateFolder(other), "apply", NOW):
        pass
    assert other.exists()


def test_a_lock_whose_file_was_removed_meanwhile_is_taken_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """The command that held the lock had created the directory, and removed it when it ended."""
    import fcntl

    state, take, removed = StateFolder(tmp_path / "dev"), fcntl.flock, False

    def late(handle: int, how: int) -> None:
        nonlocal removed
        if not removed:
            (state.root / "lock").unlink()
            removed = True
        take(handle, how)

    monkeypatch.setattr(fcntl, "flock", late)
    with (
        locked(state, "apply", NOW),
        pytest.raises(Refused),
        locked(StateFolder(tmp_path / "dev"), "apply", NOW),
    ):
        pass


def test_a_torn_line_of_the_journal_does_not_swallow_the_next(tmp_path: Path):
    records = RecordDirectory(tmp_path)
    for line in (b"first\n", b"tor", b"next\n"):
        records.append("journal.jsonl", line)
    assert records.read("journal.jsonl") == b"first\ntor\nnext\n"
