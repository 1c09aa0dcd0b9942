"""What is reported as written survives a power cut."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import etcdpilot

WRITES = re.compile(
    r"os\.(replace|renames?|link|makedirs)\(|shutil\.(move|copy|copy2|copyfile|copytree)\("
    r"|\.(rename|mkdir|write_bytes)\(|(?<!formatter)(?<!super\(\))\.write_text\("
    r"""|open\((.*, )?["'][wax][b+]*["']|O_CREAT|(?<!api)\.replace\([\w./ ]+\)"""
)
TEMPORARY_FILES_CACHES_AND_LOCKS = (
    "applying/trust.py",
    "applying/upgrades.py",
    "backups/catalogue.py",
    "backups/decryption.py",
    "backups/plain_snapshot.py",
    "backups/stream/point_in_time.py",
    "drivers/pod_data.py",
    "features/confd/resource_update.py",
    "features/dashboard/logins_and_sessions.py",
    "files/file_locks.py",
    "files/scratch.py",
    "hosts/data_directory/data_download.py",
    "hosts/data_directory/data_mirror.py",
    "hosts/data_directory/local_copy.py",
    "clusterfile/local_cluster_file.py",
    "hosts/setup/stand_in_run.py",
    "libs/archives/",
    "releases/",
    "state/runs.py",
    "testing/",
    "workflows/change/key_lock.py",
)
KNOWN_CALLS = {
    "applying/client_files.py": 1,
    "backups/directory_store.py": 4,
    "features/confd/resource_update.py": 2,
    "files/atomic_writes.py": 2,
    "files/secret_files.py": 1,
    "hosts/connection/ssh_login.py": 1,
    "hosts/local_host.py": 1,
    "libs/durable_files.py": 2,
    "libs/snapshot/writer.py": 1,
    "state/restores.py": 3,
    "state/shelf.py": 2,
    "state/store.py": 3,
    "workflows/members/cluster_removal.py": 1,
    "workflows/backup/salvage.py": 2,
    "workflows/timers/systemd_timer.py": 3,
}


def test_files_are_only_written_in_ways_that_sync_them():
    """Use `write_private`, or `libs.durable_files`. The known calls are synced, or temporary."""
    root = Path(etcdpilot.__file__).parent
    counts = {
        str(path.relative_to(root)): len(WRITES.findall(path.read_text()))
        for path in root.rglob("*.py")
    }
    unknown = [
        name
        for name, count in counts.items()
        if count > KNOWN_CALLS.get(name, 0)
        and not name.startswith(TEMPORARY_FILES_CACHES_AND_LOCKS)
    ]
    assert unknown == []


@pytest.mark.lab
@pytest.mark.skipif(not shutil.which("strace"), reason="needs strace")
def test_a_file_its_name_and_its_new_directories_are_synced_in_order(tmp_path):
    program = (
        "from pathlib import Path\n"
        "from etcdpilot.files.permissions import make_directory\n"
        "from etcdpilot.files.atomic_writes import write_private\n"
        f"folder = Path({str(tmp_path)!r}, 'a', 'b')\n"
        "make_directory(folder)\n"
        "write_private(folder / 'key', b'secret')\n"
    )
    strace = ["strace", "-y", "-e", "trace=/^(mkdir|rename|fsync|write)"]
    traced = subprocess.run(
        [*strace, sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    pattern = rf"^(mkdir|rename|fsync|write).*{re.escape(str(tmp_path))}([a-z/.]*)"
    assert re.findall(pattern, traced.stderr, re.MULTILINE) == [
        ("mkdir", "/a"),
        ("fsync", ""),
        ("mkdir", "/a/b"),
        ("fsync", "/a"),
        ("write", "/a/b/.key."),
        ("fsync", "/a/b/.key."),
        ("rename", "/a/b/key"),
        ("fsync", "/a/b"),
    ]
