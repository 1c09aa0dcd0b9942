"""One story through the command line: record, fail, go back."""

from __future__ import annotations

import json
import resource
import shutil
import signal
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest

from etcdpilot.etcd.sync_client import SyncClient
from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from etcdpilot.testing.local_cluster import LocalCluster
from lab.support.local.raw_etcd import found_binaries
from tests.local.kv.helping import Running, kv, run

pytestmark = pytest.mark.local
PATIENCE = 180.0


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    with LocalCluster(members=1, etcd=str(found_binaries()[-1].etcd)) as started:
        settings = {
            "store": str(tmp_path / "first"),
            "copy": str(tmp_path / "second"),
            "encrypt-to": [public_key_of(new_identity())],
            "stream": True,
        }
        started.file.write_text(f"{started.file.read_text()}\nbackup: {json.dumps(settings)}\n")
        yield started


def says(recorder: Running, words: str) -> None:
    recorder.until(lambda each: any(words.encode() in line for line in each.lines), PATIENCE)


def stored(store: Path, revision: int) -> None:
    """Wait until a segment says that the cluster was at this revision."""
    end = time.monotonic() + PATIENCE
    while not any(
        json.loads(file.read_bytes().partition(b"\n")[0])["marks"][-1]["revision"] >= revision
        for file in store.glob("*.stream/*/*.seg")
    ):
        assert time.monotonic() < end
        time.sleep(0.1)


def findings(cluster: LocalCluster) -> str:
    return run(cluster, "doctor", "-o", "json", code=None).stdout.decode()


def put(client: SyncClient, key: str, value: str) -> int:
    return client.put(key, value).header.revision


@pytest.mark.timeout(1800)
def test_record_through_faults_and_go_back(cluster: LocalCluster, tmp_path: Path) -> None:
    first, second = tmp_path / "first", tmp_path / "second"
    assert "BAK-005" in findings(cluster)
    with cluster.sync_client(timeout=PATIENCE) as client:
        with Running.begin(cluster, "backup", "stream") as recorder:
            says(recorder, "Recording from the snapshot")
            one = put(client, "/app/a", "one")
            stored(first, one)
            then = datetime.now(UTC).isoformat()
            limits = resource.prlimit(recorder.process.pid, resource.RLIMIT_FSIZE)
            resource.prlimit(recorder.process.pid, resource.RLIMIT_FSIZE, (0, limits[1]))
            two = put(client, "/app/a", "two")
            says(recorder, "Trying again")  # as with a full disk
            resource.prlimit(recorder.process.pid, resource.RLIMIT_FSIZE, limits)
            stored(first, two)
            put(client, "/app/b", "kept")
        # It was killed.
        with Running.begin(cluster, "backup", "stream") as recorder:
            says(recorder, "Continuing after revision")
            stored(first, client.delete("/app/a").header.revision)
            recorder.process.send_signal(signal.SIGTERM)
            assert recorder.process.wait(PATIENCE) == 0
        put(client, "/app/a", "in the gap")
        client.compact(put(client, "/app/a", "three"))
        with Running.begin(cluster, "backup", "stream") as recorder:
            says(recorder, "GAP: a compaction overtook the recorder")
            says(recorder, "Recording from the snapshot")
            stored(second, last := put(client, "/app/a", "four"))
            assert recorder.interrupt() == 0
    told = findings(cluster)
    assert "BAK-006" in told and "compaction overtook" in told
    listed = json.loads(run(cluster, "backup", "list", "-o", "json").stdout)
    assert [(x["first"], x["last"]) for x in listed["periods"]] == [(1, two + 2), (last - 1, last)]
    pruned = run(cluster, "backup", "prune", "--keep-last", "1", "--yes").stdout
    assert b"recorded changes need it" in pruned and b"deleted  " not in pruned

    assert kv(cluster, "get", "/app/a", "--at", then, "--raw") == b"one"
    assert b"two" in kv(cluster, "export", "/app/", "--revision", str(two))
    in_gap = run(cluster, "kv", "get", "/app/a", "--revision", str(two + 3), code=2)
    assert b"is not recorded" in in_gap.stderr
    history = json.loads(kv(cluster, "history", "/app/a", "-o", "json"))
    steps = [each.get("kv", {}).get("value_text", each["type"]) for each in history]
    assert steps == ["one", "two", "DELETE", "COMPACTED", "three", "four"]
    assert b"2 keys changed" in kv(cluster, "undo", "/app/", "--since", then, "--yes")
    assert kv(cluster, "get", "/app/", "--prefix", "--raw") == b"one"
    drilled = run(cluster, "backup", "drill", "--at", "latest")
    assert b"2 keys" in drilled.stdout and b"Checked" in drilled.stderr

    def restored(*words: str) -> tuple[int, list[str]]:
        run(cluster, "restore", *words, "--store", str(second), "--yes-i-mean", "test")
        found = json.loads(kv(cluster, "get", "/app/", "--prefix", "-o", "json"))
        return found["header"]["revision"], [each["value_text"] for each in found["kvs"]]

    shutil.rmtree(first)
    later, earlier = restored("--revision", str(two + 1)), restored("--at", then)
    assert (later[1], earlier[1]) == (["two", "kept"], ["one"])
    assert last < later[0] < earlier[0]  # clients have seen the revisions of the first restore
