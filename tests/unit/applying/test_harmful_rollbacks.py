"""The old files of a member need not be those that it ran with."""

from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.applying import correcting_members
from etcdpilot.diagnosing.wording.option_edits import change_options, target_of
from etcdpilot.model.corrections import MemberCorrection
from tests.unit.diagnosing.installed_files import after_edits
from tests.unit.diagnosing.sound_members import DATA, member, sound


@pytest.mark.parametrize("was_interrupted", [False, True])
@pytest.mark.parametrize(
    ("option", "old", "goes_back"),
    [
        ("snapshot-count", "7", True),
        ("force-new-cluster", "true", False),
        ("data-dir", "/srv/empty", False),
        ("wal-dir", "/srv/empty", False),
    ],
)
async def test_no_rollback_starts_another_history(
    tmp_path, monkeypatch, option, old, goes_back, was_interrupted
):
    installed = member(tmp_path, 2, {option: old})
    edits = tuple(change_options(installed, {option: sound(2).get(option)}).facts.edits)
    correction = MemberCorrection(target_of(installed), edits, "", DATA, "", was_working=True)
    if was_interrupted:
        installed = after_edits(tmp_path / "h2", edits)
    restore, restart = AsyncMock(), AsyncMock(return_value="")
    monkeypatch.setattr(correcting_members.ForeignMember, "restore_files", restore)
    monkeypatch.setattr(correcting_members, "restart", restart)

    await correcting_members.roll_back(correction, "exits", Mock(installed=[installed]))

    assert restore.called == restart.called == goes_back
