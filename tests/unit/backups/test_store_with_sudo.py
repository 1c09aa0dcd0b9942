"""A command with `sudo` leaves a user's store readable for that user's timer."""

import os

import pytest

from etcdpilot.backups.directory_store import DirectoryStore

NOBODY = 65534


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files to another user")
@pytest.mark.parametrize("owner", [0, NOBODY])
async def test_new_files_belong_to_the_owner_of_the_store(tmp_path, monkeypatch, owner):
    monkeypatch.setenv("SUDO_UID", str(NOBODY))
    os.chown(tmp_path, owner, owner)
    await DirectoryStore(tmp_path / "store").put("prod/backup.json", b"{}")
    assert {each.stat().st_uid for each in tmp_path.rglob("*")} == {owner}
