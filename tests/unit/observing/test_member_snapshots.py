"""The survey of a directory with snapshots, by its real scripts."""

import asyncio
import hashlib
import json

import pytest

from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.model.reports.member_snapshots import Checksum, RunOutcome, SnapshotFolder
from etcdpilot.observing.starts.snapshot_directories import hashed, listed

NAME = "etcd-0-20270108T000112Z"
MEMBER = [{"Status": {"header": {"cluster_id": 0xABC, "revision": 40}}}]


def save(folder, name, about=None):
    (folder / f"{name}.db").write_bytes(b"content")
    digest = hashlib.sha256(b"content").hexdigest()
    (folder / f"{name}.db.sha256").write_text(f"{digest}  {name}.db\n")
    if about is not None:
        (folder / f"{name}.db.json").write_text(about)


def survey(folder, others=()):
    unread = SnapshotFolder("etcd-0", "", str(folder), "etcd-backup")
    return asyncio.run(listed(LocalMachine().run, unread, others))


def test_only_complete_snapshots_of_this_or_a_former_member_are_listed(tmp_path):
    former, neighbour = "old-20260108T000112Z", "etcd-0-b-20270108T000112Z"
    for name in (NAME, former, neighbour, "etcd-0-20271399T000000Z", "etcd-0-20270109T000112Z"):
        save(tmp_path, name)
    (tmp_path / "etcd-0-20270109T000112Z.db.sha256").unlink()
    (tmp_path / "etcd-0-20270110T000112Z.db").symlink_to(f"{NAME}.db")
    (tmp_path / "etcd-0-20270110T000112Z.db.sha256").write_text("")
    assert [each.name for each in survey(tmp_path, {"etcd-0-b"}).snapshots] == [NAME, former]
    assert not survey(tmp_path / "missing").snapshots


@pytest.mark.parametrize(
    ("about", "known"),
    [
        (json.dumps({"member": MEMBER, "snapshot": {"revision": 42}}), (0xABC, 42)),
        (json.dumps({"member": MEMBER, "snapshot": {"revision": 7}}), (0xABC, 40)),
        (json.dumps({"member": MEMBER, "snapshot": None}), (0xABC, None)),
        *((text, (0, None)) for text in (None, "", "[]", '{"member": [', "\0\0", "[" * 4000)),
    ],
)
def test_what_etcd_said_about_a_snapshot_counts_as_far_as_it_can_be_read(tmp_path, about, known):
    save(tmp_path, NAME, about)
    (snapshot,) = survey(tmp_path).snapshots
    assert (int(snapshot.cluster_id or "0", 16), snapshot.revision) == known


def test_a_changed_file_differs_and_a_deleted_one_is_left_out(tmp_path):
    names = [f"etcd-0-2027010{day}T000112Z" for day in (3, 2, 1)]
    for name in names:
        save(tmp_path, name)
    snapshots = survey(tmp_path).snapshots
    (tmp_path / f"{names[1]}.db").write_bytes(b"Content")
    (tmp_path / f"{names[2]}.db").unlink()
    checked = asyncio.run(hashed(LocalMachine().run, snapshots))
    assert [each.checksum for each in checked] == [Checksum.MATCHES, Checksum.DIFFERS]


def test_the_last_run_is_read_without_its_padding(tmp_path):
    assert survey(tmp_path).last_run is None
    (tmp_path / "etcd-0.last-run").write_text("20270108T000112Z skipped no room".ljust(200) + "\n")
    run = survey(tmp_path).last_run
    assert (run.outcome, run.text, run.at.day) == (RunOutcome.SKIPPED, "no room", 8)
