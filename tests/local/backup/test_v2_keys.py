"""The keys of etcd's v2 API: in exports, in backups, and at the end of the v2 store."""

from __future__ import annotations

import json
import os
import signal
from pathlib import Path

import pytest

from etcdpilot import SyncClient
from etcdpilot.clusterfile.edit import set_option
from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from lab.support.etcd_versions import all_versions
from lab.support.extent import only_long
from lab.support.local.changing import KILLED, Cluster
from tests.local.advice import in_shell, suggested
from tests.local.backup.lost_members import lose
from tests.local.v2_api import ask_v2, put_v2, v2_node, v2_value

THERE = {each.version: each.directory for each in all_versions()}
pytestmark = [
    pytest.mark.local,
    pytest.mark.timeout(600),
    pytest.mark.skipif(not THERE.keys() >= {"3.5.37", "3.6.18"}, reason="run lab/bin/binaries"),
]
LISTED = {"/app/a b?": "1 & 2=ü\n", "/app/empty": "", "/locks/mine": "held"}
HIDDEN = {"/_top/key": "3", "/app/_<secret>": "4"}
KEYS = LISTED | HIDDEN


@pytest.fixture
def cluster(tmp_path: Path):
    """One member with v2 keys. Some are in a raft snapshot, the others only in the WAL."""
    here = Cluster.at(tmp_path)
    try:
        here.begin_with(1, "--etcd-dir", str(THERE["3.5.37"] / "etcd"), "--no-tls")
        text = set_option(here.file.read_text(), "enable-v2", "true")
        here.file.write_text(set_option(text, "snapshot-count", "5"))
        here.run("apply", "--yes")
        put_v2(url_of(here), "/locks", None, ttl=3000)
        put_v2(url_of(here), "/nothing", None)
        for key, value in KEYS.items():
            put_v2(url_of(here), key, value)
        yield here
    finally:
        here.close()


def url_of(cluster: Cluster) -> str:
    return f"http://127.0.0.1:{cluster.ports[0][0]}"


def keys_in(export: str) -> dict[str, str]:
    lines = map(json.loads, export.splitlines())
    return {line["key"]: line["value"] for line in lines if "key" in line}


def exported(cluster: Cluster, *more: str) -> str:
    return cluster.run("kv", "export", "--api", "v2", *more).out


def upgrade(cluster: Cluster, *more: str, code: int = 0) -> str:
    words = ("upgrade", "3.6", "--etcd-dir", str(THERE["3.6.18"]), "--yes", *more)
    ended = cluster.run(*words, code=code, patience=300)
    return ended.out + ended.err


def test_an_export_has_every_key_and_an_import_copies_it_to_v3_with_its_ttl(cluster: Cluster):
    export = exported(cluster)
    assert keys_in(export) == KEYS
    assert keys_in(exported(cluster, "/locks/")) == {"/locks/mine": "held"}
    from_outside = cluster.run("kv", "export", "--api", "v2", "--endpoints", url_of(cluster))
    assert keys_in(from_outside.out) == LISTED and "begin with _ are missing" in from_outside.err
    cluster.run("kv", "import", "-", "--leases", stdin=export)
    with SyncClient(url_of(cluster)) as client:
        copied = {each.key.decode(): each for each in client.scan("/")}
        assert {key: each.value.decode() for key, each in copied.items()} == KEYS
        assert [key for key, each in copied.items() if each.lease] == ["/locks/mine"]
        assert 2000 < client.leases.time_to_live(copied["/locks/mine"].lease).ttl <= 3000


def test_backups_keep_the_v2_keys_and_notice_when_they_are_damaged(cluster: Cluster):
    cluster.run("backup", "save", "a.db")
    cluster.run("backup", "save", "b.db", "--endpoints", url_of(cluster))
    for _ in range(2):
        cluster.run("kv", "put", "next", "revision")
        cluster.run("backup", "save")
    for name, keys in (("a.db", KEYS), ("b.db", LISTED), ("latest", KEYS)):
        assert keys_in(exported(cluster, "--backup", name)) == keys
        assert f"{len(keys)} v2 keys" in cluster.run("backup", "show", name).out
        assert cluster.run("backup", "verify", name, "-o", "json").document[0]["v2_keys"] == len(
            keys
        )
    cluster.run("backup", "prune", "--keep-last", "1", "--yes")
    (stored,) = cluster.state.glob("backups/dev/*.v2.jsonl")
    stored.write_text(stored.read_text().replace("held", "lost"))
    assert "differs from its manifest" in cluster.run("backup", "verify", code=1).out
    (cluster.path / "a.v2.jsonl").unlink()
    assert "a.v2.jsonl" in cluster.run("backup", "verify", "a.db", code=1).out
    (cluster.path / "b.json").unlink()
    assert (
        "no keys of the v2"
        in cluster.run("kv", "export", "--api", "v2", "--backup", "b.db", code=2).err
    )


def test_the_v2_keys_of_an_encrypted_backup_are_encrypted_too(cluster: Cluster):
    public = public_key_of(new_identity())
    cluster.file.write_text(f"{cluster.file.read_text()}\nbackup: {{encrypt-to: {public}}}\n")
    cluster.run("backup", "save", "a.db")
    cluster.run("backup", "save")
    (stored,) = cluster.state.glob("backups/dev/*.v2.jsonl*")
    assert stored.read_bytes().startswith(b"age-encryption.org/")
    for name in ("a.db", "latest"):
        assert keys_in(exported(cluster, "--backup", name)) == KEYS
    stored.write_bytes(stored.read_bytes()[:-1])
    assert "the file with the v2 keys" in cluster.run("backup", "verify", code=1).out


def test_after_a_restore_the_printed_commands_bring_the_v2_keys_back(cluster: Cluster):
    url = url_of(cluster)
    cluster.run("backup", "save")
    put_v2(url, "/newer", "than the backup")
    said = cluster.run("restore", "latest", "--yes").out
    assert v2_value(url, "/app/empty") is None
    *of_backup, of_old_cluster = suggested(said.partition("no keys of the v2 API")[2])
    for line in of_backup:
        in_shell(cluster, line)
    assert keys_in(exported(cluster)) == KEYS and v2_node(url, "/nothing")["dir"]
    assert v2_node(url, "/locks")["ttl"] > 2000 and "ttl" not in v2_node(url, "/locks/mine")
    in_shell(cluster, of_old_cluster)
    assert v2_value(url, "/newer") == "than the backup"


def test_a_restore_that_was_interrupted_before_the_export_still_keeps_the_v2_keys(cluster: Cluster):
    cluster.run("backup", "save", "a.db")
    obstacle = cluster.state / "backups"
    obstacle.write_text("not a directory")
    assert "backups" in cluster.run("restore", "a.db", "--yes", code=None).err
    obstacle.unlink()
    put_v2(url_of(cluster), "/newer", "than the first run")
    cluster.run("restore", "a.db", "--yes")
    kept = [keys_in(each.read_text()) for each in obstacle.glob("v2-keys-before-*.jsonl")]
    assert kept == [KEYS | {"/newer": "than the first run"}]


def test_the_v2_store_is_deleted_only_on_request_and_only_with_a_copy(cluster: Cluster):
    url, text = url_of(cluster), cluster.file.read_text()
    advice = upgrade(cluster, code=3)
    assert "/_top/key" in upgrade(cluster, "--drop-v2", code=3)
    *copying, dropping = suggested(advice)
    for line in copying:
        in_shell(cluster, line)
    put_v2(url, "/app/empty", "written after the export")
    assert "Not copied: /app/empty." in in_shell(cluster, f"{dropping} --yes", code=3)
    assert cluster.file.read_text() == text and v2_value(url, "/_top/key") == "3"
    for line in copying:
        in_shell(cluster, line)
    assert "v3 does not have the value of 1 v2 key" in in_shell(cluster, f"{dropping} --yes")
    assert cluster.rows()["etcd-0"]["version"] == "3.6.18"
    assert keys_in(cluster.run("kv", "export", "/").out) == KEYS
    assert any("after the export" in each.read_text() for each in cluster.state.rglob("*.v2.jsonl"))
    cluster.assert_healthy_and_unchanged("etcd-0")


@only_long
def test_the_same_command_finishes_the_deletion_after_a_kill_at_every_step(cluster: Cluster):
    cluster.run("kv", "import", "-", stdin=exported(cluster))
    words = ("upgrade", "3.6", "--etcd-dir", str(THERE["3.6.18"]), "--drop-v2", "--yes")
    moments = ("after:3+0.05", "before:4", *(f"after:{line}" for line in range(1, 40, 2)))
    ended = next(
        each for moment in moments if (each := cluster.run_and_kill(moment, *words)).code != KILLED
    )
    assert ended.code == 0, ended.err
    assert cluster.rows()["etcd-0"]["version"] == "3.6.18"
    assert keys_in(cluster.run("kv", "export", "/").out) == KEYS


def test_hidden_keys_alone_stop_the_upgrade_even_if_the_api_is_off(cluster: Cluster):
    """etcdutl does not see them, and etcd 3.6 would start without them."""
    for key in ("app", "locks", "nothing"):
        ask_v2(url_of(cluster), "DELETE", f"/keys/{key}?recursive=true")
    assert "still has 1 key" in upgrade(cluster, code=3)
    cluster.file.write_text(set_option(cluster.file.read_text(), "enable-v2", "false"))
    cluster.run("apply", "--yes")
    assert "hidden keys" in upgrade(cluster, code=6)
    assert "3.6" not in cluster.file.read_text().replace(str(cluster.path), "")


@only_long
def test_users_of_the_v2_api_are_exported_and_deleted_with_the_password_of_root(cluster: Cluster):
    url, login = url_of(cluster), {"ETCDPILOT_V2_USER": "root:secret"}
    ask_v2(url, "PUT", "/auth/users/root", {"user": "root", "password": "secret"})
    ask_v2(url, "PUT", "/auth/enable")
    ask_v2(url, "DELETE", "/auth/roles/guest", login="root:secret")
    assert "ETCDPILOT_V2_USER" in cluster.run("backup", "save").err
    assert "ETCDPILOT_V2_USER" in upgrade(cluster, "--drop-v2", code=6)
    cluster.environment |= login
    export = exported(cluster)
    assert "root" in cluster.run("kv", "import", "-", stdin=export).err
    assert "and 1 user from the v2 store" in upgrade(cluster, "--drop-v2")
    assert cluster.rows()["etcd-0"]["version"] == "3.6.18"


def test_a_recovery_drops_no_v2_key_unasked_unless_it_exports_them(cluster: Cluster):
    cluster.run("member", "add", "etcd-1", "--yes")
    lose(cluster, "etcd-1")
    assert "no terminal" in cluster.run("recover", "quorum", code=3).err
    survivor = cluster.members()["etcd-0"]
    os.kill(survivor, signal.SIGSTOP)
    try:
        assert "v2 keys" in cluster.run("recover", "quorum", "--yes", code=3).err
    finally:
        os.kill(survivor, signal.SIGCONT)
    repair = ("repair", "--yes", "--rebuild")
    assert "v2 keys" in cluster.run(*repair, code=3).err
    report = json.loads(cluster.run(*repair, "--accept-data-loss", "-o", "json").out)
    in_shell(cluster, report["afterwards"][0]["commands"][0]["line"])
    assert keys_in(exported(cluster)) == KEYS
