"""The recorder keeps running while other commands change, break and restore the cluster."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.restores import begun
from lab.support.extent import only_long
from lab.support.local.changing import KILLED
from lab.support.waits import until
from tests.local.cloud_mocks import cloud_mock
from tests.local.stream.recorded_cluster import PATIENCE, Recording

pytestmark = [pytest.mark.local, pytest.mark.timeout(1800)]


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Recording]:
    here = Recording.at(tmp_path)
    yield here
    here.destroy()


def test_an_interrupted_restore_keeps_its_moment_although_that_word_has_moved_on(
    cluster: Recording,
) -> None:
    cluster.begin_with(1).configure()
    words = ("restore", "--at", "latest", "--yes-i-mean", "dev")
    with cluster.recorder():
        cluster.record("wanted")
    for step in range(3, 12):
        assert cluster.run_and_kill(f"before:{2 * step}", *words).code == KILLED
        if begun(StateFolder(cluster.state)):
            break
    shutil.rmtree(cluster.path / "first")
    assert "Continuing the interrupted restore of dev at revision 3" in cluster.run(*words).err
    assert cluster.read() == "wanted" and not (cluster.state / "restoring.db").exists()


@only_long
def test_it_records_through_a_rotation_auth_a_recovery_and_a_restore(cluster: Recording) -> None:
    cluster.begin_with(3).configure()
    with cluster.recorder():
        cluster.record("first")
        cluster.run("pki", "rotate-ca", "--yes", patience=PATIENCE)
        cluster.record("rotated")
        cluster.edit("\nbackup:", "\nauth: {enabled: true}\nbackup:")
        cluster.run("apply", "--yes")
        cluster.configure(encrypt_to=(key := public_key_of(new_identity())))
        until(lambda: key in cluster.run("backup", "list", "-o", "json").out, PATIENCE)
        cluster.record("with users")
        (period,) = cluster.periods()
        for name in ("etcd-1", "etcd-2"):
            cluster.kill(name)
            shutil.rmtree(cluster.state / "members" / name / "data")
        cluster.run("recover", "quorum", "--yes", patience=PATIENCE)
        cluster.record("recovered")
        cluster.run("restore", "--revision", str(period["last"]), "--yes-i-mean", "dev")
        assert cluster.read() == "with users"
        cluster.record("restored")
    assert [each["gap"] for each in cluster.periods()] == [None] * 3 and "GAP" not in cluster.log
    assert cluster.read("--revision", "3") == "first"


@only_long
def test_a_survivor_that_lags_behind_the_recording_is_continued_by_it(cluster: Recording) -> None:
    cluster.begin_with(3).configure()
    cluster.kill("etcd-0")
    with cluster.recorder():
        cluster.record("only recorded")
    for name in ("etcd-1", "etcd-2"):
        cluster.kill(name)
        shutil.rmtree(cluster.state / "members" / name / "data")
    assert "recorded changes" in cluster.run("recover", "quorum", "--yes", patience=PATIENCE).out
    assert cluster.read() == "only recorded"


@only_long
def test_the_second_store_and_the_private_key_are_enough(cluster: Recording) -> None:
    second = str(cluster.path / "second")
    cluster.begin_with(1).configure(copy=second)
    with cluster.recorder():
        cluster.record("wanted")
    signer = cluster.log.partition("signed-by: [")[2].partition("]")[0]
    cluster.close()
    for lost in (cluster.state, cluster.path / "first"):
        shutil.rmtree(lost)
    cluster.begin_with(1).configure(copy=second)
    words = ("restore", "--at", "latest", "--yes-i-mean", "dev")
    assert "--of-another-cluster" in cluster.run(*words, code=3).err
    words += ("--of-another-cluster",)
    refused = cluster.run(*words, code=3).err
    assert signer in refused and len(refused.splitlines()) < 12
    cluster.configure(copy=second, signed_by=signer)
    unclear = cluster.run(*words, code=3).err  # the first store may only be not mounted
    advised = unclear.partition("etcdpilot restore ")[2].splitlines()[0].split()
    assert "--decrypt-with" in cluster.run("restore", *advised, "--yes", code=3).err
    words += ("--decrypt-with", "key.txt")
    cluster.configure(copy=second, signed_by=signer, keep={"last": 1}, stream={"keep": "1s"})
    cluster.run("apply", "--yes")
    cluster.run("backup", "save", "--scheduled")
    assert "No old backups" in cluster.run("backup", "prune", "--yes").out
    cluster.run(*words)
    assert cluster.read() == "wanted"


@only_long
def test_it_reads_new_credentials_of_its_store(cluster: Recording) -> None:
    with cloud_mock("s3") as mock:
        file = cluster.path / "credentials"
        file.touch(0o600)
        file.write_text(mock.credentials)
        store = {"store": mock.url, "endpoint": mock.endpoint, "credentials_file": str(file)}
        cluster.begin_with(1).configure(**store)
        with cluster.recorder():
            file.write_text(mock.credentials.replace("KEYOFTHEFILE", "RENEWED"))
            until(lambda: "Continuing after" in cluster.log, PATIENCE)
            mock.logins.clear()
            cluster.record("renewed")
            assert all("RENEWED" in each for each in mock.logins)


def test_an_outdated_recorder_drops_a_removed_key_and_its_new_snapshot_is_not_pruned(
    cluster: Recording,
) -> None:
    staying, removed = (public_key_of(new_identity()) for _ in range(2))
    settings = {"keep": {"last": 1}, "copy": None, "local_key": False}
    cluster.begin_with(1).configure(encrypt_to=[staying, removed], **settings)
    cluster.run("apply", "--yes")
    outdated = cluster.file.read_text()
    cluster.configure(encrypt_to=[staying], **settings)
    cluster.run("apply", "--yes")
    cluster.file.write_text(outdated)
    (cluster.state / "applied-here.json").unlink()  # as in a clone that has not had the edit
    with cluster.recorder():
        pass
    (base,) = (cluster.path / "first").rglob("*.db.zst.age")
    segments = list((cluster.path / "first").rglob("*.seg"))
    assert {each.read_bytes().count(b"\n-> X25519 ") for each in (base, *segments)} == {1}

    for segment in segments:  # as if the recorder was paused right after its snapshot
        segment.unlink()
    (cluster.state / "recording.json").unlink(missing_ok=True)
    cluster.configure(encrypt_to=[staying], **settings)
    cluster.run("kv", "put", "/a", "later")
    assert "no old backups" in cluster.run("backup", "save", "--scheduled").out
    assert base.exists()
