"""All commands agree on each kind of damage, use the other store, and give advice that repairs."""

from __future__ import annotations

import json
import re
import shlex
import shutil
from collections.abc import Iterator
from datetime import UTC, datetime
from itertools import product
from pathlib import Path

import pytest

from lab.support.extent import LONG, only_long
from lab.support.local.dashboard_server import Server
from lab.support.waits import until
from tests.local.stream.recorded_cluster import PATIENCE, Recording

pytestmark = [pytest.mark.local, pytest.mark.timeout(900)]
STORES = ("first", "second")
NOTES = (
    "last-backup.json",
    "recording.json",
    "damaged-copies.json",
    "accepted-losses.json",
    "backup-marks.json",
)
SNAPSHOT, MOMENT = ("--backup", "latest"), ("--at", "latest")
FILES = {
    "snapshot": ("dev/*.db*", -1, SNAPSHOT),
    "manifest": ("dev/*.json", -1, SNAPSHOT),
    "base": ("dev/*.db*", 0, MOMENT),
    "first segment": ("dev.stream/*/*.seg", 0, MOMENT),
    "middle segment": ("dev.stream/*/*.seg", 1, MOMENT),
    "last segment": ("dev.stream/*/*.seg", -1, MOMENT),
}
ALL = list(product(FILES, ("missing", "empty", "cut", "changed", "swapped")))


@pytest.fixture(scope="module", params=["plain", "encrypted"][: 2 if LONG else 1])
def original(request, tmp_path_factory) -> Iterator[Recording]:
    """A base, a chain that ends with the value `new`, and a snapshot of that."""
    cluster = Recording.at(tmp_path_factory.mktemp("stores"))
    try:
        plain = {"encrypt_to": None} if request.param == "plain" else {}
        cluster.begin_with(1).configure(copy=str(cluster.path / "second"), **plain)
        with cluster.recorder():
            cluster.record("old")
            cluster.run("kv", "put", "/a", "new")
        cluster.run("backup", "save")
        yield cluster
    finally:
        cluster.destroy()


@pytest.fixture
def cluster(original: Recording, tmp_path: Path) -> Iterator[Recording]:
    """Its stores and notes are put back afterwards."""
    for store in STORES:
        shutil.copytree(original.path / store, tmp_path / store)
    notes = {x: x.read_bytes() for x in original.state.iterdir() if x.name in NOTES}
    yield original
    for store in STORES:
        shutil.rmtree(original.path / store, ignore_errors=True)
        shutil.copytree(tmp_path / store, original.path / store)
    for name in NOTES:
        (original.state / name).unlink(missing_ok=True)
    for path, content in notes.items():
        path.write_bytes(content)


def damage(cluster: Recording, store: str, file: str, how: str) -> None:
    pattern, place, _ = FILES[file]
    paths = sorted((cluster.path / store).glob(pattern))
    path, content = paths[place], bytearray(paths[place].read_bytes())
    if how == "missing":
        return path.unlink()
    if file == "manifest" and how == "changed":
        content = json.dumps(json.loads(content) | {"hash": 1}).encode()
    elif how == "changed":
        content[-9] ^= 1
    others = {"empty": b"", "cut": content[:-9], "swapped": paths[place - 1].read_bytes()}
    path.write_bytes(others.get(how, content))


def export(cluster: Recording, *words: str, code: int = 0):
    return cluster.run("kv", "export", "/a", *words, code=code)


def follow(cluster: Recording, advice: str) -> None:
    for command in re.findall(r"^ +etcdpilot (.*)", advice, re.MULTILINE):
        cluster.run(*shlex.split(command))


def is_reported(cluster: Recording) -> bool:
    return "BAK-011" in cluster.run("doctor", code=None).out


@pytest.mark.parametrize(
    ("file", "how"), ALL if LONG else [("snapshot", "cut"), ("middle segment", "changed")]
)
def test_the_second_store_makes_up_for_a_damaged_file(cluster, file, how):
    damage(cluster, "first", file, how)
    read = export(cluster, *FILES[file][2])
    assert '"new"' in read.out and "The second store is used" in read.err
    copies = cluster.run("backup", "verify", "-o", "json", code=1).document
    assert {x["store"] for x in copies if not x["sound"]} == {(cluster.path / "first").as_uri()}
    cluster.run("backup", "verify", "--repair")
    first, second = (
        {x.name: x.read_bytes() for x in (cluster.path / store).rglob("*.*") if x.is_file()}
        for store in STORES
    )
    assert first == second


@pytest.mark.parametrize(
    ("file", "how"), ALL if LONG else [("manifest", "missing"), ("middle segment", "cut")]
)
def test_damage_without_a_copy_is_refused_listed_and_given_up_after_a_backup(cluster, file, how):
    for store in STORES:
        damage(cluster, store, file, how)
    cluster.run("backup", "drill", *(MOMENT if FILES[file][2] == MOMENT else ()), code=3)
    advice = cluster.run("backup", "verify", code=1).err
    listed = cluster.run("backup", "list", "-o", "json").document
    if FILES[file][2] == MOMENT:
        assert listed["stream_problems"]
    else:
        assert listed["latest"] in [*listed["damaged"], *(x["name"] for x in listed["untrusted"])]
        cluster.run("backup", "verify", "--repair", code=1)
    follow(cluster, advice)
    cluster.run("backup", "verify")


@only_long
def test_each_store_has_what_the_other_lacks(cluster):
    for store, file in zip(STORES * 3, FILES, strict=True):
        damage(cluster, store, file, "cut")
    assert all('"new"' in export(cluster, *words).out for words in (SNAPSHOT, MOMENT))
    copies = cluster.run("backup", "verify", "--repair", "-o", "json").document
    assert all(each["sound"] for each in copies)


@pytest.mark.parametrize("store", STORES[: 2 if LONG else 1])
def test_a_lost_store_is_reported_and_filled_again(cluster, store):
    shutil.rmtree(cluster.path / store)
    assert '"new"' in export(cluster, *MOMENT).out
    advice = cluster.run("backup", "verify", code=1).err
    assert "BAK-019" in cluster.run("doctor", code=None).out
    follow(cluster, advice)
    assert "BAK-01" not in cluster.run("doctor", code=None).out
    copies = cluster.run(
        "backup", "verify", "--store", store, "--all-copies", "-o", "json"
    ).document
    assert [each["kind"] for each in copies if each["sound"]] == ["snapshot"] * 3 + ["chain"]


def test_scripts_get_one_entry_for_each_backup(cluster):
    damage(cluster, "second", "snapshot", "changed")
    for names, sound in (((), [True, False]), (("latest",), [False])):
        entries = cluster.run("backup", "verify", *names, "-o", "json", code=1).document
        assert [each["sound"] for each in entries] == sound


def test_a_lost_store_has_no_intact_chain(cluster):
    shutil.rmtree(cluster.path / "first")
    (cluster.state / "recording.json").unlink()
    for segment in cluster.path.glob("second/dev.stream/*/*.seg"):
        segment.write_bytes(b"cut")
    entries = cluster.run("backup", "verify", "--all-copies", "-o", "json", code=1).document
    assert [each["sound"] for each in entries if each["kind"] == "chain"] == [False]


@pytest.fixture
def unlistable(cluster):
    folder = cluster.path / "first"
    shutil.rmtree(folder)
    folder.symlink_to(folder)
    yield
    folder.unlink()


def test_prune_fails_if_the_first_store_does(cluster, unlistable):
    assert "not pruned" in cluster.run("backup", "prune", "--keep-last", "1", "--yes", code=5).out


@only_long
def test_the_dashboard_shows_damage_and_a_failed_store(cluster, unlistable):
    damage(cluster, "second", "snapshot", "cut")
    server = Server(cluster)
    server.start()
    try:
        server.log_in()
        until(lambda: "damaged: its snapshot" in server.ask("GET", "/c/dev/backups")[2], PATIENCE)
        assert "Only the other store" in server.ask("GET", "/c/dev/backups")[2]
        for name in server.document("/c/dev/backups.json")["damaged"]:
            assert server.ask("GET", f"/c/dev/backup?name={name[4:]}")[0] < 500
    finally:
        server.kill()


def test_a_cut_copy_holds_up_no_later_one(cluster):
    damage(cluster, "second", "snapshot", "cut")
    assert cluster.run("backup", "save", "-o", "json").document["copy"]


def test_a_snapshot_without_a_manifest_is_checked_against_that_of_the_other_store(cluster):
    for store in STORES:
        damage(cluster, store, "snapshot", "changed")
    damage(cluster, "second", "manifest", "missing")
    cluster.run("backup", "verify", "--repair", code=1)


def test_an_empty_store_is_named(cluster):
    assert "No backups in" in cluster.run("backup", "verify", "--store", "none", code=1).out


def test_a_backup_goes_to_the_second_store_if_the_first_cannot_be_written(cluster):
    drafts = cluster.path / "first" / ".drafts"
    drafts.rmdir()
    drafts.touch()
    saved = cluster.run("backup", "save", "-o", "json").document
    assert "/second/" in saved["where"] and "Only the second store" in saved["warnings"][0]
    drafts.unlink()
    assert "repaired" in cluster.run("backup", "verify", "--repair").out


@only_long
def test_upkeep_drills_the_chain_and_a_new_recorder_closes_its_gap(cluster):
    words = ("upkeep", "run", "--only", "test-restore")
    assert "dev at revision" in cluster.run(*words).out
    for store in STORES:
        damage(cluster, store, "middle segment", "changed")
    with cluster.recorder():
        until(lambda: cluster.read(*MOMENT) == "new", PATIENCE)
    assert "GAP" in cluster.log
    assert "verify --repair" in cluster.run(*words, code=1).out


def test_a_timeline_that_a_restore_has_ended_is_not_taken_for_the_present_one(cluster):
    assert "older than a restore" not in export(cluster, *MOMENT).err
    cluster.run("restore", "latest", "--yes-i-mean", "dev")
    assert all(
        "older than a restore" in export(cluster, *words).err for words in (SNAPSHOT, MOMENT)
    )
    export(cluster, "--at", datetime.now(UTC).isoformat(), code=2)
    listed = cluster.run("backup", "list", "-o", "json").document
    assert listed["latest"] in listed["abandoned"] and listed["periods"][0]["abandoned"]
