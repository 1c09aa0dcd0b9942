"""The script that deletes a kept copy takes only etcd's files, and none that anything uses."""

import re
from copy import replace
from pathlib import Path

import pytest

import etcdpilot
from etcdpilot.hosts.data_directory.kept_deletion import delete_files, inspect_files
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.reports.pruned_copies import Hold
from etcdpilot.model.reports.starts import LogSource, MemberLocation
from etcdpilot.model.reports.unused_data import KeptPlace

WAL = "wal/0000000000000000-0000000000000000.wal"
FILES = ("snap/db", "snap/tmp123456", WAL, "wal/0.tmp")


class Folders:
    def __init__(self, root):
        self.data = root.resolve() / "my etcd"
        self.live, self.old = self.data / "member", self.data / "member.aside-1"
        for file in (folder / name for folder in (self.live, self.old) for name in FILES):
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text("x")
        self.members = [MemberLocation("a", {}, str(self.data), LogSource())]
        self.copy = KeptPlace("a", str(self.old), parts=(f"{self.old}/snap", f"{self.old}/wal"))

    async def delete(self, fingerprint="", before=""):
        async def run(doing, script, *words):
            return await LocalMachine().run(doing, before + script, *words)

        return await delete_files(run, self.copy, self.members, fingerprint)

    def is_whole(self, folder):
        return all((folder / name).exists() for name in FILES)


@pytest.fixture
def disk(tmp_path):
    return Folders(tmp_path)


async def test_a_copy_goes_with_its_directory(disk):
    seen = await inspect_files(LocalMachine().run, disk.copy, disk.members)
    assert disk.is_whole(disk.old)
    assert (await disk.delete(seen.fingerprint)).hold is None
    assert not disk.old.exists() and disk.is_whole(disk.live)


async def test_the_files_of_a_person_stay(disk):
    own = {disk.old / name for name in ("notes", "snap/tmp-notes", "snap/db.gz", "wal/my.wal")}
    for file in own:
        file.touch()
    assert (await disk.delete()).left == (str(disk.old),)
    assert set(filter(Path.is_file, disk.old.rglob("*"))) == own


async def test_a_renamed_database_goes_alone(disk):
    file = disk.live / "snap/db.bak"
    file.touch()
    disk.copy = replace(disk.copy, path=str(file), parts=(str(file),))
    await disk.delete()
    assert not file.exists() and disk.is_whole(disk.live)


@pytest.mark.parametrize("name", ["", "wal", "snap/db", WAL])
async def test_what_a_link_of_a_member_points_to_stays(disk, name):
    (disk.live / name).rename(disk.data / "elsewhere")
    (disk.live / name).symlink_to(disk.old / name)
    assert (await disk.delete()).hold is Hold.LIVE and disk.is_whole(disk.old)


async def test_a_link_that_has_appeared_since_the_search_is_not_followed(disk):
    (disk.old / "wal").rename(disk.data / "elsewhere")
    (disk.old / "wal").symlink_to(disk.data / "elsewhere")
    with pytest.raises(HostFailed):
        await disk.delete()
    assert disk.is_whole(disk.old)


async def test_what_a_process_has_open_stays(disk):
    with (disk.old / "snap/db").open():
        assert (await disk.delete()).hold is Hold.OPEN and disk.is_whole(disk.old)


async def test_a_copy_that_has_changed_since_the_question_stays(disk):
    seen = await inspect_files(LocalMachine().run, disk.copy, disk.members)
    (disk.old / WAL).write_text("more")
    assert (await disk.delete(seen.fingerprint)).hold is Hold.CHANGED and disk.is_whole(disk.old)


async def test_the_old_files_of_an_unfinished_rebuild_stay(disk):
    (disk.data / "member.repair").mkdir()
    (disk.data / "member.repair/stamp").write_text("aside-1")
    assert (await disk.delete()).hold is Hold.REBUILD and disk.is_whole(disk.old)


async def test_an_interruption_leaves_no_database_and_the_next_run_finishes(disk):
    disk.copy = replace(disk.copy, parts=disk.copy.parts[::-1])
    with pytest.raises(HostFailed):
        await disk.delete(before='rm() { command rm "$@"; exit 1; }\n')
    assert [name for name in FILES if not (disk.old / name).exists()] == ["snap/db"]
    await disk.delete()
    assert not disk.old.exists()


def test_only_the_command_of_a_person_reaches_the_deletion():
    root = Path(etcdpilot.__file__).parent
    deleting = re.compile(r"kept_deletion|kept_claims|prune_copies|PruneRequest|delete\(\s*CLAIM")
    users = {str(x.relative_to(root)) for x in root.rglob("*.py") if deleting.search(x.read_text())}
    assert users == {
        "cli/backup/prune.py",
        "console/recovery/kept_copy_pruning.py",
        "drivers/kept_claims.py",
        "drivers/pod_data.py",  # only a claim that a restore has filled, and no member has used
        "workflows/backup/prune_copies.py",
        "workflows/repair/prune_locks.py",
    }
