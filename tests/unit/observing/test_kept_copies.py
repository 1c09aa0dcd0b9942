"""Kept copies are found by a real shell, in real folders with small databases and WALs."""

import asyncio
import fcntl
import os
import subprocess
from contextlib import asynccontextmanager
from copy import replace
from unittest.mock import Mock

import pytest

from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.sealed_copies import keep_snapshot
from etcdpilot.backups.verification import snapshot_at
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from etcdpilot.libs.etcd_messages import MESSAGES
from etcdpilot.libs.identifiers import cluster_id
from etcdpilot.libs.salvage.database import SalvagedState
from etcdpilot.libs.salvage.new_member import framed, member_json, message
from etcdpilot.libs.salvage.other_buckets import set_progress
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.event_records import record_name
from etcdpilot.libs.snapshot.mvcc import read_revisions
from etcdpilot.libs.snapshot.samples import has_other_change
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.libs.snapshot.writer import write_snapshot
from etcdpilot.libs.wal.frames import CHECKSUM, ENTRY, METADATA, SNAPSHOT, STATE, intact_records
from etcdpilot.libs.wal.summary import summary_of
from etcdpilot.model.errors import SpecError
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.reports.unused_data import split_name
from etcdpilot.model.spec.backup_settings import BackupKeys
from etcdpilot.model.state.installed import LogSource
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.context.copy_sites import ON_VOLUME, CopySite
from etcdpilot.workflows.context.kept_copies import copies_at, copies_in_state, opened_at
from etcdpilot.workflows.context.loss_survey import LossSurvey

RUN = LocalMachine().run
URL = "http://127.0.0.1:2380"
ASIDE = "aside-20260102T030405.678Z"


def put(key, value=b"v"):
    return {"put": {"key": key, "value": value}}


def write_database(file, keys=3, value=b"v", url=URL):
    own = StoredMember(
        id=int(url[-4:]), name="a", peer_urls=(url,), client_urls=(), is_learner=False
    )
    tables = {b"meta": {}, b"members": {b"%x" % own.id: member_json(own)}}
    set_progress(tables, SalvagedState(index=keys, term=2))
    buckets = {name: sorted(table.items()) for name, table in tables.items()}
    records = (
        (record_name(at + 2, 0), message(b"k%d" % at, at + 2, at + 2, 1, value))
        for at in range(keys)
    )
    write_snapshot(file, buckets | {b"key": records})
    return own.id


def write_data(data, later=None, keys=3, value=b"v", url=URL):
    """Its database has `keys` puts. Only its WAL has the `later` requests: by default two puts."""
    for name in ("snap", "wal"):
        (data / "member" / name).mkdir(parents=True)
    member = write_database(database := data / "member/snap/db", keys, value, url)
    os.truncate(database, database.stat().st_size - 32)
    requests = [put(b"k%d" % at, value) for at in range(keys)] + (later or [put(b"x"), put(b"y")])
    encoded = (MESSAGES["Request"](**each).SerializeToString() for each in requests)
    log = framed(
        (CHECKSUM, b""),
        (METADATA, message(member, cluster_id([member]))),
        (SNAPSHOT, message(0, 0)),
        *((ENTRY, message(0, 2, at, each)) for at, each in enumerate(encoded, 1)),
        (STATE, message(2, member, keys)),
    )
    (data / f"member/wal/{0:016x}-{0:016x}.wal").write_bytes(log + bytes(1 << 19))


def site_in(folder, script="", wal="", run=RUN, others=()):
    subprocess.run(["sh", "-ec", script], cwd=folder, check=True)
    options = {"initial-advertise-peer-urls": URL, "wal-dir": wal and str(folder / wal)}
    return CopySite.at(run, MemberLocation("a", options, f"{folder}/etcd", LogSource()), others)


def listed(site):
    kept = asyncio.run(copies_at([site]))
    assert not kept.unexamined
    return kept.newest_first()


def fetched_revision(site, name):
    async def fetch():
        async with opened_at([site], name) as snapshot:
            with BoltFile.open(snapshot.path) as database:
                return read_revisions(database).current

    return asyncio.run(fetch())


@pytest.mark.parametrize(
    ("script", "path", "wal"),
    [
        (f"mv etcd etcd.{ASIDE}", f"etcd.{ASIDE}", ""),
        ("cp -r etcd/member etcd/member.kept-1", "etcd/member.kept-1", ""),
        ("mv etcd/member 'etcd/.my $copy'", "etcd/.my $copy", ""),
        ("cp -r etcd friday; ln -s friday link", "friday", ""),
        ("mv etcd etcd-old-1767225600", "etcd-old-1767225600", ""),
        ("mkdir backup; cp -r etcd backup", "backup/etcd", ""),
        ("cp -r etcd/member .", "member", ""),
        (f"mv etcd/member member.{ASIDE}", f"member.{ASIDE}", ""),
        ("mkdir etcd.repairs; mv etcd/member etcd.repairs/member.1", "etcd.repairs/member.1", ""),
        (f"mv etcd/member etcd/x; mv etcd etcd.{ASIDE}", f"etcd.{ASIDE}/x", ""),
        ("mkdir disk; mv etcd disk/e; ln -s disk/e etcd; cp -r disk/e disk/f", "disk/f", ""),
        ("mv etcd e; ln -s e etcd; mv e/member e/member.bak", "etcd/member.bak", ""),
        ("cd etcd/member; mv snap .snap.1", "etcd/member/.snap.1", ""),
        ("cd etcd/member/snap; mv db db.bak", "etcd/member/snap/db.bak", ""),
        ("mv etcd/member/wal log.old; mv etcd etcd.old", "etcd.old", "log"),
        ("mv etcd/member/wal other; mv etcd etcd.old", "etcd.old", "log"),
        ("mv etcd/member/wal log; mv etcd etcd.old", "etcd.old", "log"),
        ("mv etcd/member/wal etcd/wal; mv etcd etcd.old", "etcd.old", "etcd/wal"),
    ],
)
def test_a_copy_is_listed_once_and_fetched_with_its_wal(tmp_path, script, path, wal):
    write_data(tmp_path / "etcd")
    site = site_in(tmp_path, script, wal)
    before = {each: each.stat().st_ctime_ns for each in tmp_path.rglob("*")}
    (copy,) = listed(site)
    assert (copy.name, copy.revision, copy.content.is_estimate) == (
        f"a:{tmp_path}/{path}",
        6,
        False,
    )
    assert not {site.place.snap, site.place.wal, site.place.data}.intersection(copy.kept.parts)
    assert fetched_revision(site, copy.name) == 6
    assert {each: each.stat().st_ctime_ns for each in tmp_path.rglob("*")} == before


def test_live_data_staging_and_backups_are_no_copies(tmp_path):
    for name in ("etcd", "etcd.running", "known", "etcd.restoring/ready", "etcd/member.repair"):
        write_data(tmp_path / name)
    for name in ("etcd-events", "etcd/events", "etcd-old"):
        write_data(tmp_path / name, url="http://127.0.0.1:2382")
    write_database(tmp_path / "etcd/snapshot.db")
    script = """ln -s etcd etcd.link; cp -al etcd/member etcd/member.linked
        cp etcd/member/snap/db etcd/member/snap/db.tmp.1; head -c 65536 /dev/zero >etcd/member/ballast
        cd etcd-events/member/snap; cp db db.bak"""
    site = site_in(tmp_path, script, others=[f"{tmp_path}/known"])
    with (tmp_path / "etcd.running/member/snap/db").open() as database:
        fcntl.flock(database, fcntl.LOCK_EX)
        assert [each.kept.path for each in listed(site)] == []


def test_a_stopped_member_with_a_separate_wal_is_no_copy_of_its_neighbour(tmp_path):
    write_data(tmp_path / "etcd")
    write_data(tmp_path / "b", url="http://127.0.0.1:2382")
    script = "cp etcd/member/snap/db b/member/snap; mv b/member/wal log-b; mv etcd/member/wal log"
    assert not listed(site_in(tmp_path, script, "log"))


def test_only_requests_that_change_keys_raise_the_revision(tmp_path):
    def update(revision):
        compare = {"key": b"k0", "target": 2, "mod_revision": revision}
        return {"txn": {"compares": [compare], "success": [put(b"k0")]}}

    deletions = [{"delete": {"key": key}} for key in (b"k1", b"k1", b"missing")]
    write_data(tmp_path / "etcd.old", [update(9), update(2), update(2), *deletions])
    (copy,) = listed(site := site_in(tmp_path))
    assert (copy.revision, copy.content.is_estimate) == (6, False)
    assert fetched_revision(site, copy.name) == 6


@pytest.mark.parametrize(("deleted", "revision"), [(b"missing", 3001), (b"other", 3002)])
def test_an_estimate_goes_no_further_than_a_survivor_with_the_same_log(tmp_path, deleted, revision):
    for folder, key in (("etcd.old", b"missing"), ("etcd", deleted)):
        write_data(tmp_path / folder, [{"delete": {"key": key}}], keys=3000)
    (copy,) = listed(site_in(tmp_path))
    assert (copy.revision, copy.content.is_estimate) == (3002, True)
    (wal,) = tmp_path.glob("etcd/member/wal/*")
    survivor = Mock(salvaged=Mock(is_exact=True, index=3001, revision=3001))
    survivor.log.marks = summary_of(intact_records(wal.read_bytes())).marks
    assert LossSurvey(copy.storage.time, survivors=[survivor]).revision_of(copy) == revision


def test_a_list_reads_only_the_ends_of_large_files(tmp_path):
    sizes = []

    async def counting(*words):
        sizes.append(len(output := await RUN(*words)))
        return output

    write_data(tmp_path / "etcd.old", keys=200, value=b"v" * 30_000)
    assert listed(site_in(tmp_path, run=counting))[0].revision == 203
    assert sum(sizes) < 2_000_000  # of 12 MB


def test_a_value_of_zeros_is_not_taken_for_the_end_of_the_wal(tmp_path):
    write_data(tmp_path / "etcd.old", [put(b"x", bytes(400_000)), put(b"y")])
    assert listed(site_in(tmp_path))[0].revision == 6


@pytest.mark.parametrize("damage", ["rm", "truncate -s 5000"])
def test_a_damaged_copy_is_listed_with_its_problem(tmp_path, damage):
    write_data(tmp_path / "etcd.old")
    (copy,) = listed(site_in(tmp_path, f"{damage} etcd.old/member/snap/db"))
    assert copy.revision is None and "database" in copy.storage.problem and copy.storage.size


def test_a_name_outlasts_a_restore_and_a_wrong_one_shows_the_others(tmp_path):
    write_data(tmp_path / "etcd")
    script = f"mv etcd/member etcd/member.bak; mv etcd etcd.{ASIDE}; ln -s . here"
    site = site_in(tmp_path, script)
    for path in ("etcd/member.bak/", f"here/etcd.{ASIDE}/member.bak"):
        assert fetched_revision(site, f"a:{tmp_path}/{path}") == 6
    for name, hint in ((f"a:{tmp_path}/etcd.bak", ASIDE), (f"b:{tmp_path}/etcd", "no member b")):
        with pytest.raises(SpecError, match="no kept copy") as raised:
            fetched_revision(site, name)
        assert hint in raised.value.why


@pytest.mark.parametrize("word", ["latest", "s3://a/b", "./a:/b", "dev/1-2", "at-12:30.db"])
def test_other_names_of_backups_keep_their_meaning(word):
    assert split_name(word) is None


def test_a_silent_host_is_named(tmp_path, monkeypatch):
    @asynccontextmanager
    async def silent():
        yield await asyncio.Event().wait()

    impatient = replace(ON_VOLUME, seconds=0.01)
    write_data(tmp_path / "etcd.old")
    other = CopySite(MemberLocation("b", {}, "/data", LogSource()), silent, access=impatient)
    kept = asyncio.run(copies_at([other, site_in(tmp_path)]))
    assert len(kept.copies) == 1 and list(kept.unexamined) == ["b"]


def test_a_history_that_is_given_up_is_encrypted_like_the_backups(tmp_path):
    keyring = Keyring(
        BackupKeys(encrypt_to=(public_key_of(new_identity()),)), StateFolder(tmp_path)
    )
    write_database(plain := tmp_path / "plain.db", value=b"nobody may read this")
    content, place = plain.read_bytes(), tmp_path / "set-aside/a-1.db"
    keep_snapshot(plain, place, keyring.sealing(), "dev", "a")
    assert not any(b"nobody may" in x.read_bytes() for x in tmp_path.rglob("*") if x.is_file())
    assert [(x.name, x.revision) for x in copies_in_state(tmp_path)] == [(str(place), 4)]

    async def decrypted():
        async with snapshot_at(place, "", lambda: keyring) as file:
            return file.path.read_bytes()

    assert asyncio.run(decrypted()) == content


@pytest.mark.parametrize(
    ("keys", "value", "has_forked"), [(5, b"v", False), (5, b"w", True), (2, b"w", False)]
)
def test_a_higher_revision_does_not_hide_the_other_writes_of_a_copy(
    tmp_path, keys, value, has_forked
):
    write_database(tmp_path / "copy")
    write_database(tmp_path / "live", keys, value)
    with BoltFile.open(tmp_path / "live") as live, BoltFile.open(tmp_path / "copy") as copy:
        assert has_other_change(live, copy) == has_forked
