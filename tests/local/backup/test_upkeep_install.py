"""`upkeep install` with a store and a recovery key. With --cron, it installs no unit here."""

from __future__ import annotations

import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from lab.support.extent import only_long
from lab.support.local.commands import Folder
from lab.support.local.s3_server import KEY, SECRET, s3_server
from tests.local.backup_stores.saving import needs_s3

pytestmark = pytest.mark.local
INSTALL = ("upkeep", "install", "--cron", "--store", "store", "--recovery-key", "recovery.key")
# Kills the command before it gives a file its name for the Nth time.
KILLED_AT_WRITE = """
import os, signal, sys
left = [int(sys.argv.pop(1))]
def count(event, arguments):
    if event in ("os.rename", "os.link") and not str(arguments[1]).endswith(".pyc"):
        left[0] -= 1
        if not left[0]:
            os.kill(os.getpid(), signal.SIGKILL)
sys.addaudithook(count)
from etcdpilot.cli.main import run
run()
"""


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Folder]:
    """A cluster for the tests that change nothing."""
    folder = Folder.at(tmp_path_factory.mktemp("running"))
    try:
        yield started(folder)
    finally:
        folder.close()


def started(folder: Folder) -> Folder:
    folder.run("up", "--members", "1")
    folder.run("kv", "put", "colour", "green")
    return folder


def cluster_file(folder: Folder) -> Path:
    return folder.path / ".etcdpilot/dev/cluster.yaml"


def settings(folder: Folder) -> dict[str, object]:
    return yaml.safe_load(cluster_file(folder).read_text()).get("backup", {})


def users_files(folder: Folder) -> dict[Path, bytes | None]:
    """Return all but the member's own files and the caches."""
    paths = (*folder.path.glob("*"), *folder.path.glob(".etcdpilot/dev/*"))
    return {path: path.read_bytes() if path.is_file() else None for path in paths}


def assert_key_alone_reads_the_backup(folder: Folder) -> None:
    """Read it as a new machine does, which has only the cluster file and the recovery key."""
    elsewhere = ("-f", str(cluster_file(folder)), "--state", str(folder.path / "state-home/new"))
    refused = folder.run(*elsewhere, "backup", "show", "latest", "--sizes", code=None)
    assert refused.code and "--decrypt-with" in refused.err
    shown = folder.run(*elsewhere, "backup", "verify", "--decrypt-with", "recovery.key")
    assert "intact" in shown.out  # which needs a trusted signature


def taken_by_git(folder: Folder) -> set[str]:
    """Make the directory a repository only now, and list what `git add -A` would take."""
    git = ("git", "-c", "core.excludesFile=", "-C", str(folder.path))
    subprocess.run([*git, "init", "--quiet"], check=True)
    listed = subprocess.check_output([*git, "ls-files", "-z", "--others", "--exclude-standard"])
    names = filter(None, listed.decode().split("\0"))
    return {name for name in names if not name.startswith(("cache/", "state-home/"))}


def test_one_command_gives_a_cluster_encrypted_backups_and_applies_no_other_edit(
    folder: Folder,
) -> None:
    started(folder)
    file = cluster_file(folder)
    file.write_text(file.read_text().replace("etcd:\n", "etcd:\n  options: {max-txn-ops: 256}\n"))
    process, before = folder.members(), users_files(folder)
    preview = folder.run(*INSTALL, "--dry-run").out
    assert "Would write a new recovery key to recovery.key" in preview
    assert "store, recovery-key, encrypt-to, signed-by" in preview
    assert users_files(folder) == before

    done = folder.run(*INSTALL, "-o", "json").document
    key, written = folder.path / "recovery.key", settings(folder)
    public = done["backups"]["public_key"]
    assert public in key.read_text() and key.stat().st_mode & 0o777 == 0o600
    assert (written["recovery-key"], written["encrypt-to"]) == (public, [public])
    assert written["store"] == str(folder.path / "store") and written["signed-by"]
    assert "never" not in folder.run("backup", "list").out  # its column for test restores
    assert_key_alone_reads_the_backup(folder)
    stored = b"".join(x.read_bytes() for x in folder.path.glob("store/**/*") if x.is_file())
    assert b"PRIVATE KEY" not in stored and b"AGE-SECRET" not in stored and b"green" not in stored
    assert folder.members() == process and "max-txn-ops" in folder.run("plan", "--diff").out

    secret, text = key.read_text(), file.read_text()
    folder.run(*INSTALL)
    assert (key.read_text(), file.read_text()) == (secret, text)

    key.rename(folder.path / "cache" / "in-the-safe.key")
    refused = folder.run(*INSTALL, code=2).err
    assert "has a recovery key already" in refused and "leave out --recovery-key" in refused
    folder.run(*INSTALL[:-2])
    assert not key.exists() and file.read_text() == text


def test_git_takes_no_secret_that_a_command_has_written(folder: Folder) -> None:
    started(folder)
    (folder.path / ".gitignore").write_text("*.swp")
    folder.run("state", "new-key", "my [new] key ")
    folder.run("state", "export", "dev.state", env={"ETCDPILOT_PASSPHRASE": "a long passphrase"})
    folder.run("pki", "client", "billing", "--out", "clients/billing")
    folder.run("backup", "save", "plain.db")
    folder.run("backup", "save", "--store", "plain")
    folder.run("recover", "data", "plain.db", "--out", "salvaged.db")
    folder.run("pki", "gencert", "-initca", "-bare", "ca", "-", stdin='{"CN": "a CA"}')
    (folder.path / "notes.swp").touch()
    assert taken_by_git(folder) == {
        *(".gitignore", "plain/.gitignore", "clients/billing/.gitignore"),
        *("clients/billing/billing.crt", "clients/billing/ca.crt"),
        *("plain.json", "ca.csr", "ca.pem"),
    }


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ("--store store", "--recovery-key is missing"),
        ("--recovery-key new.key", "no store"),
        ("--store ftp://host/etcd --recovery-key new.key", "is not a store"),
        ("--store store --recovery-key nowhere/new.key", "there is no directory nowhere"),
        ("--store . --recovery-key new.key", "is in the store"),
        ("--store store --recovery-key .etcdpilot/dev/new.key", "is in the state directory"),
        ("--store store --recovery-key .etcdpilot/dev/cluster.yaml", "never overwritten"),
        ("--store /dev/null/store --recovery-key new.key", "/dev/null is not a directory"),
        ("--store store --recovery-key new.key --every often", "not a valid schedule"),
        ("--store store --recovery-key new.key --listen 2378", "not an address with a port"),
        ("--store store --recovery-key new.key --remove", "--remove takes no store"),
        (
            "--store s3://b/etcd --recovery-key new.key --endpoint http://127.0.0.1:9 --credentials-file gone.ini",
            "gone.ini",
        ),
    ],
)
def test_a_wrong_option_is_refused_before_anything_is_written(
    running: Folder, options: str, cause: str
) -> None:
    before = users_files(running)
    refused = running.run("upkeep", "install", "--cron", *options.split(), code=None)
    assert refused.code and cause in refused.err, refused.err
    assert users_files(running) == before


def test_without_the_options_nothing_is_encrypted(running: Folder) -> None:
    done = running.run("upkeep", "install", "--cron", "-o", "json").document
    assert done["cron_line"] and not done["exporter_address"] and settings(running) == {}


def finishes_after_kill(folder: Folder, write: int) -> bool:
    """Kill the command at that write, and run it again. Return False if it makes fewer."""
    first = folder.begin_python("-c", KILLED_AT_WRITE, str(write), *INSTALL)
    first.communicate(timeout=120)
    key = folder.path / "recovery.key"
    handed = key.read_text() if key.exists() else ""
    assert settings(folder).get("recovery-key", "") in handed
    folder.run(*INSTALL)
    assert handed in ("", key.read_text())
    assert_key_alone_reads_the_backup(folder)
    assert taken_by_git(folder) <= {".gitignore", "store/.gitignore"}
    return first.returncode == -signal.SIGKILL


@only_long
@pytest.mark.timeout(3600)
def test_the_same_command_finishes_after_a_kill_at_any_write(tmp_path: Path) -> None:
    for write in range(1, 121):
        (tmp_path / str(write)).mkdir()
        folder = Folder.at(tmp_path / str(write))
        try:
            was_killed = finishes_after_kill(started(folder), write)
        finally:
            folder.destroy()
        if not was_killed:
            break
    assert 10 < write < 120


@needs_s3
@only_long
def test_the_cluster_file_gets_all_that_a_bucket_needs(folder: Folder, tmp_path: Path) -> None:
    started(folder)
    credentials = folder.path / "s3.ini"
    credentials.touch(0o600)
    (tmp_path / "s3").mkdir()
    with s3_server(tmp_path / "s3") as server:
        server.make_bucket("backups")
        install = (*INSTALL[:3], "--store", "s3://backups/etcd", "--recovery-key", "recovery.key")
        install += ("--endpoint", server.endpoint, "--region", "us-east-1")
        install += ("--credentials-file", "s3.ini")
        login = f"[default]\naws_access_key_id = {KEY}\naws_secret_access_key = "
        credentials.write_text(f"{login}wrong\n")
        for dry_run in (("--dry-run",), ()):
            assert folder.run(*install, *dry_run, code=None).code
        assert settings(folder) == {} and not (folder.path / "recovery.key").exists()
        credentials.write_text(f"{login}{SECRET}\n")
        folder.run(*install)
        assert settings(folder)["endpoint"] == server.endpoint
        assert_key_alone_reads_the_backup(folder)
