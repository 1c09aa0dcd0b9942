"""The members and the state are lost. The cluster file, the second store and a key are left."""

from __future__ import annotations

import re
import shutil
import socket

import pytest

from etcdpilot.libs.envelope.age_keys import public_key_of
from lab.support.extent import only_long
from lab.support.waits import until
from tests.local.stream.recorded_cluster import Recording

pytestmark = pytest.mark.local
RESTORE = ("restore", "--at", "latest", "--yes", "--decrypt-with", "key.txt")


@pytest.fixture
def cluster(tmp_path):
    made = Recording.at(tmp_path).begin_with(1)
    made.configure()
    public = public_key_of((tmp_path / "key.txt").read_text())
    made.configure(recovery_key=public, copy={"store": str(tmp_path / "second")})
    yield made
    made.destroy()


def lose(cluster):
    text = cluster.file.read_text()
    cluster.close()
    shutil.rmtree(cluster.state)
    cluster.state.mkdir(mode=0o700)
    cluster.file.write_text(text)


def test_a_copy_that_nothing_proves_needs_its_own_confirmation(cluster):
    ca = (cluster.state / "ca.crt").read_text()
    with cluster.recorder():
        cluster.run("kv", "put", "/a", "recorded")
        until(lambda: cluster.read("--at", "latest", "--store", "second") == "recorded", 180)
    lose(cluster)
    shutil.rmtree(cluster.path / "first")
    assert "restore --at latest" in cluster.run("plan", code=3).out
    refusal = cluster.run(*RESTORE, "--without-signature", code=3).err
    assert not (cluster.state / "identity.json").exists()
    trusting = re.search("restore .*--trust-state-copy.*", refusal)[0].split()
    assert "Is it mounted?" in cluster.run(*trusting, "--yes", code=3).err
    cluster.run(*trusting, "--store", "second", "--yes")
    assert cluster.read() == "recorded" and (cluster.state / "ca.crt").read_text() == ca


@only_long
def test_an_empty_successor_is_not_restored_unasked(cluster):
    cluster.run("kv", "put", "/a", "old")
    signer = re.search(r"signed-by: \[.*\]", cluster.run("backup", "save").err)[0]
    cluster.edit("backup:\n", f"backup:\n  {signer}\n")
    lose(cluster)
    cluster.run("apply", "--yes", "--empty")
    cluster.run("backup", "save")
    refusal = cluster.run("restore", "latest", *RESTORE[3:], code=3).err
    cluster.run(*re.search("restore .*--lineage.*", refusal)[0].split(), "--yes")
    assert cluster.read() == "old"


@only_long
def test_a_recording_that_ends_before_the_newest_snapshot_is_not_advised(cluster):
    with cluster.recorder():
        cluster.record("old")
    cluster.run("kv", "put", "/a", "new")
    cluster.run("backup", "save")
    lose(cluster)
    assert "restore latest" in cluster.run("doctor", "-o", "json", code=1).out


@only_long
def test_a_store_is_read_without_a_cluster_file(cluster):
    cluster.run("kv", "put", "/a", "old")
    name = re.search(r"name: (\S+)", cluster.run("backup", "save").out)[1]
    elsewhere = Recording.at(cluster.path / "second")
    store = ("--store", str(cluster.path / "first"))
    assert name in elsewhere.run("backup", "list", *store).out
    key = ("--decrypt-with", str(cluster.path / "key.txt"))
    for words in (("verify",), ("show", "latest")):
        elsewhere.run("backup", *words, *store, *key)
    shutil.copytree(cluster.path / "first/dev", cluster.path / "first/other")
    assert "dev, other" in elsewhere.run("backup", "list", *store, code=2).err
    assert name in elsewhere.run("backup", "list", *store, "--cluster", "dev").out
    shutil.rmtree(cluster.path / "first/dev")
    assert "backups of other" in cluster.run("backup", "list", *store).out


@only_long
def test_a_store_that_does_not_answer_is_unknown(cluster):
    lose(cluster)
    (login := cluster.path / "login").touch(0o600)
    login.write_text("[default]\naws_access_key_id = a\naws_secret_access_key = b\n")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        endpoint = f"http://127.0.0.1:{silent.getsockname()[1]}"
        cluster.configure(store="s3://lost/etcd", endpoint=endpoint, credentials_file=str(login))
        for command in ("doctor", "plan"):
            assert "unknown whether s3://lost/etcd" in cluster.run(command, code=None).out
