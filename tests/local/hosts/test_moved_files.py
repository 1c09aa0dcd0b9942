"""Data that is moved or deleted under a process is noticed, whatever its program is called."""

import subprocess
import sys
from contextlib import contextmanager

import pytest

from etcdpilot.hosts.processes import has_lost_its_files
from etcdpilot.hosts.scripts.failed_start_scripts import GLANCE

pytestmark = [pytest.mark.quick, pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")]

HOLDER = """
import fcntl, sys
files = open("data/member/snap/db", "w"), open("data/member/wal/0-0.wal", "w")
fcntl.flock(files[0], fcntl.LOCK_EX)
print(flush=True)
sys.stdin.read()
"""
SWAP = "cp -a data copy; mv data old; ln -s copy data"


@contextmanager
def holder(folder, *arguments, **environment):
    for part in ("snap", "wal"):
        (folder / "data/member" / part).mkdir(parents=True)
    words = [sys.executable, "-S", "-c", HOLDER, *arguments]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(words, cwd=folder, env=environment, **pipes) as process:
        process.stdout.readline()
        yield process.pid


def signs_after(change, data):
    subprocess.run(["sh", "-ec", change], cwd=data.parent, check=True)
    words = ["sh", "-c", GLANCE, "sh", data, data / "member/wal", *[""] * 6]
    return " ".join(sorted(subprocess.check_output(words, text=True).split("\0")[:-1:2]))


@pytest.mark.parametrize(
    ("change", "signs"),
    [
        ("true", ""),
        ("mv data disk; ln -s disk data", ""),
        ("rm -r data", "detached"),
        ("mv data old", "detached displaced"),
        (SWAP, "detached displaced"),
        ("cd data/member; mv wal old; cp -a old wal", "detached displaced"),
    ],
)
def test_a_new_start_must_find_the_files_that_are_open(tmp_path, change, signs):
    data = tmp_path / "data"
    with holder(tmp_path, f"--data-dir={data}") as pid:
        assert signs_after(change, data) == signs
        assert has_lost_its_files(pid, (f"--data-dir={data}",)) == bool(signs)


@pytest.mark.parametrize("options", ["-data-dir ./data/", "--config-file etcd.yml", ""])
def test_the_directory_may_come_from_a_flag_a_file_or_a_variable(tmp_path, options):
    data = tmp_path / "data"
    (tmp_path / "etcd.yml").write_text(f"wal-dir:\r\ndata-dir: '{data}'  # the disk\r\n")
    with holder(tmp_path, *options.split(), ETCD_DATA_DIR="/other" if options else str(data)):
        assert signs_after(SWAP, data) == "detached displaced"


def test_a_new_directory_in_the_settings_is_no_sign(tmp_path):
    with holder(tmp_path, "--data-dir=data"):
        assert signs_after("true", tmp_path / "next") == ""
