"""The script that moves a member's data to another disk of its host."""

from __future__ import annotations

import subprocess
import tempfile
from pathlib import Path

from etcdpilot.hosts.data_directory.data_move import MOVE_DATA, REQUIRE_SPACE
from etcdpilot.hosts.lock_on_host import NO_CHECK
from tests.local.another_user import as_root

LOCK_IS_LOST = "require_lock() { exit 75; }\n"
FULL_DISK = 'cp() { command cp "$@"; return 1; }\n'
ONE_FREE_MEGABYTE = """
stat() { if [ "$1" = -f ]; then echo 256 4096; else command stat "$@"; fi; }
"""


@as_root
def test_data_that_a_member_wrote_after_an_interrupted_move_is_moved_too(tmp_path: Path) -> None:
    """The member runs with its old data until the move is repeated."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as other_disk:
        before, after = tmp_path / "before", Path(other_disk) / "after"
        (before / "member").mkdir(parents=True)

        def move(lock: str) -> int:
            words = ["sh", "-c", lock + MOVE_DATA, "sh", str(before), str(after), "aside", "nobody"]
            return subprocess.run(words, check=False).returncode

        (before / "member" / "db").write_text("old")
        assert move(LOCK_IS_LOST) == 75
        (before / "member" / "db").write_text("new")
        assert move(NO_CHECK) == 0
        assert (after / "member" / "db").read_text() == "new"
        assert (after / "member" / "db").owner() == "nobody"
        assert [each.name for each in after.iterdir()] == ["member"]
        assert (before / "member.aside" / "db").read_text() == "new"


@as_root
def test_the_user_of_the_new_service_gets_the_data_but_no_target_of_a_link(tmp_path: Path) -> None:
    before, after = tmp_path / "before", tmp_path / "after"
    (before / "member/wal").mkdir(parents=True)
    (before / "member/link").symlink_to(tmp_path)
    subprocess.check_call(
        ["sh", "-c", NO_CHECK + MOVE_DATA, "sh", before, after, "aside", "nobody"]
    )
    assert ((after / "member/wal").owner(), tmp_path.owner()) == ("nobody", "root")


@as_root
def test_data_that_does_not_fit_on_the_new_disk_takes_no_space_there(tmp_path: Path) -> None:
    with tempfile.TemporaryDirectory(dir="/dev/shm") as other_disk:
        (tmp_path / "member").mkdir()
        script = NO_CHECK + FULL_DISK + MOVE_DATA
        words = ["sh", "-c", script, "sh", str(tmp_path), other_disk, "aside", ""]
        assert subprocess.run(words, check=False).returncode
        assert not list(Path(other_disk).iterdir()) and (tmp_path / "member").exists()


def test_data_is_moved_only_to_a_disk_with_enough_space(tmp_path: Path) -> None:
    with tempfile.TemporaryDirectory(dir="/dev/shm") as other_disk:

        def refusal(place: Path) -> str:
            script = ONE_FREE_MEGABYTE + REQUIRE_SPACE
            words = ["sh", "-c", script, "sh", str(tmp_path), str(place)]
            return subprocess.run(words, capture_output=True, text=True, check=False).stderr

        (tmp_path / "member").mkdir()
        (tmp_path / "member" / "db").write_bytes(bytes(500_000))
        new = Path(other_disk) / "not" / "there"
        assert refusal(new) == ""
        (tmp_path / "member" / "db").write_bytes(bytes(3 << 20))
        assert "3 MiB are needed, 1 MiB are free" in refusal(new)
        assert refusal(tmp_path / "new") == "", "on the same disk, it is only renamed"
        (Path(other_disk) / "member.copied").write_bytes(bytes(3 << 20))
        assert refusal(Path(other_disk)) == "", "an earlier copy is replaced"
