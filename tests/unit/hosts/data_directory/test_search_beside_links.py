"""The quick search for older data also looks beside the target of a link."""

import subprocess

import pytest

from etcdpilot.hosts.data_directory.data_start import DATA_START


@pytest.mark.parametrize(("link", "snap"), [("etcd", "member/snap"), ("etcd/member", "snap")])
def test_older_data_is_noticed_on_the_disk_behind_a_link(tmp_path, link, snap):
    def make_database(folder):
        folder.mkdir(parents=True)
        (folder / "db").touch()

    def search():
        argv = ["sh", "-c", DATA_START, "sh", tmp_path / "lib/etcd"]
        return subprocess.run(argv, capture_output=True, check=True).stdout

    make_database(tmp_path / "mnt/disk" / snap)
    (tmp_path / "lib" / link).parent.mkdir(parents=True)
    (tmp_path / "lib" / link).symlink_to(tmp_path / "mnt/disk")
    assert b"beside" not in search()
    make_database(tmp_path / "mnt/former/member/snap")
    assert b"beside" in search()
