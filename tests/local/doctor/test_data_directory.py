"""`repair --data-dir` on the data of a real etcd, which then has to start with it."""

import os
import shlex
import shutil
import subprocess
import sys
import time
import zipfile
from urllib.request import Request, urlopen

import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.writer import write_snapshot
from etcdpilot.model.etcd.revisions import BUMP
from lab.generators.salvage.server import EVERY_KEY, Session, running
from lab.support.extent import long_case, only_long
from lab.support.local.raw_etcd import RawMember, free_ports, usual_binaries
from tests.support.way_back import printed_way_back

OLDER_RELEASES = [long_case(each) for each in usual_binaries()[:-1]]
NEWEST_RELEASE = usual_binaries()[-1:]


@pytest.fixture(params=OLDER_RELEASES + NEWEST_RELEASE, ids=lambda each: str(each.version))
def etcd(request):
    return request.param


@pytest.fixture
def data(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    return tmp_path / "a.etcd"


def filled(etcd, data):
    """Return the stopped member, and its content. `early.db` has only the first key."""
    with running(etcd, data.parent) as (member, session):
        session.call("Put", key=b"early", lease=session.call("LeaseGrant", ttl=3600).id)
        session.save(data.parent / "early.db")
        session.call("RoleAdd", name="reader")
        for number in range(60):
            session.call("Put", key=b"/%d" % (number % 40), value=b"%d" % number * 200)
        session.call("DeleteRange", key=b"/3")
        session.save(data.parent / "late.db")
        return member, session.content()


def damage(data):
    os.truncate(data / "member/snap/db", 12288)


def repair(data, *options, age=3600):
    os.utime(data, (time.time() - age,) * 2)
    return CliRunner().invoke(main, ["repair", "--data-dir", str(data), "--yes", *options])


def served(etcd, data):
    with running(etcd, data.parent) as (_, session):
        return session.content()


def test_damaged_data_keeps_its_content_its_place_and_its_neighbours(etcd, data):
    member, before = filled(etcd, data)
    damage(data)
    database = data / "member/snap/db"
    damaged = database.read_bytes()
    (data / "name").write_text("of the manager")
    database.chmod(0o660)
    assert "dry run" in repair(data, "--dry-run").exception.what
    assert database.read_bytes() == damaged

    done = repair(data)

    assert done.exit_code == 0, done.exception
    assert [x.read_bytes() for x in data.glob("member.*/snap/db")] == [damaged]
    assert (data / "name").read_text() == "of the manager"
    assert database.stat().st_mode & 0o777 == 0o660
    assert "Nothing needs a repair" in repair(data).output
    with running(etcd, data.parent) as (_, session):
        after = session.content()
        assert [x.peer_urls for x in session.call("MemberList").members] == [[member.peer_url]]
        assert session.attempt("Range", key=b"/1", revision=before.revision) is None
        session.call("Put", key=b"new")
        assert repair(data).exception.code == "REF-044"
    assert (after.keys, after.leases, after.roles) == (before.keys, before.leases, before.roles)
    assert after.revision == before.revision + BUMP
    assert b"new" in served(etcd, data).keys


def test_a_wrong_backup_is_undone_with_the_printed_command(etcd, data):
    _, before = filled(etcd, data)
    wrong = repair(data, "--backup", str(data.parent / "early.db"), "--accept-data-loss")
    between = served(etcd, data)
    os.utime(data, (time.time() - 3600,) * 2)

    undone = CliRunner().invoke(main, [*printed_way_back(wrong.output).restore, "--yes"])

    assert undone.exit_code == 0, undone.exception
    after = served(etcd, data)
    assert (after.keys, after.roles) == (before.keys, before.roles)
    assert list(between.keys) == [b"early"] and after.revision > between.revision


def test_an_undo_returns_a_member_to_the_cluster_that_a_rebuild_has_taken_it_from(etcd, data):
    members = [RawMember(name, etcd, data.parent, *free_ports(2), None) for name in "ab"]
    initial = ",".join(f"{each.name}={each.peer_url}" for each in members)

    def put_and_list(key):
        for member in members:
            member.start(initial)
        try:
            session = Session(members[0].client_url)
            with session.channel:
                session.call("Put", key=key)
                return len(session.call("MemberList").members), set(session.content().keys)
        finally:
            for member in members:
                member.kill()

    put_and_list(b"before")
    rebuilt = repair(data, "--rebuild")
    os.utime(data, (time.time() - 3600,) * 2)
    undo = [*printed_way_back(rebuilt.output).restore, "--yes"]

    undone = CliRunner().invoke(main, undo)

    assert undone.exit_code == 0, undone.exception
    assert put_and_list(b"after") == (2, {b"before", b"after"})
    assert repair(data, "--rebuild").exit_code == 0
    os.utime(data, (time.time() - 3600,) * 2)
    assert "has gone on in that cluster" in CliRunner().invoke(main, undo).exception.why


def changed_value(database):
    database.write_bytes(database.read_bytes().replace(b"47" * 200, b"74" * 200))


def changed_key(database):
    database.write_bytes(database.read_bytes().replace(b"\n\x03/27", b"\n\x03/2x"))


def missing_record(database):
    """Leave out the key /27, as a page does whose last write has never reached the disk."""
    with BoltFile.open(database) as old:
        buckets = {each.name: list(old.items(each)) for each in old.buckets()}
    buckets[b"key"] = [each for each in buckets[b"key"] if b"\n\x03/27" not in each[1]]
    database.unlink()
    write_snapshot(database, buckets, with_checksum=False)


@pytest.mark.parametrize(
    "change", [changed_value, long_case(changed_key), long_case(missing_record)]
)
def test_damage_that_only_a_backup_shows_is_named_and_corrected(etcd, data, change):
    filled(etcd, data)
    assert repair(data, "--rebuild").exit_code == 0  # afterwards no WAL has the puts
    with running(etcd, data.parent) as (_, session):
        session.save(backup := data.parent / "backup.db")
        session.call("Put", key=b"newer")
        before = session.content()
    change(data / "member/snap/db")

    refused = repair(data, "--backup", str(backup))
    done = repair(data, "--backup", str(backup), "--accept-data-loss")

    assert "in 1 record: /" in refused.output and refused.exception.code == "REF-043"
    assert done.exit_code == 0, done.exception
    assert served(etcd, data).keys == before.keys


def test_a_compressed_snapshot_of_k3s_replaces_older_data_without_a_question(etcd, data):
    own, snapshots = data.parent / "server/db/etcd", data.parent / "server/db/snapshots"
    snapshots.mkdir(parents=True)
    with running(etcd, data.parent) as (_, session):
        session.call("Put", key=b"early")
    shutil.copytree(data, own)
    with running(etcd, data.parent) as (_, session):
        session.call("Put", key=b"late")
        session.save(data.parent / "late.db")
    with zipfile.ZipFile(snapshots / "etcd-snapshot-a-1.zip", "w") as archive:
        archive.write(data.parent / "late.db", "etcd-snapshot-a-1")
    (snapshots / "etcd-snapshot-a-2").write_bytes(b"half written")
    damage(own)

    done = repair(own)

    assert done.exit_code == 0, done.exception
    assert f"Not examined: {snapshots}/etcd-snapshot-a-2" in done.output
    shutil.rmtree(data)
    own.rename(data)
    assert list(served(etcd, data).keys) == [b"early", b"late"]


@pytest.mark.parametrize("entries", [100_000, long_case(2)], ids=["in the WAL", "in a .snap file"])
def test_v2_keys_and_the_history_of_sound_data_each_need_their_option(data, entries):
    etcd = next((each for each in usual_binaries() if each.version < "3.6"), None)
    if etcd is None:
        pytest.skip("etcd 3.6 has no v2 API")
    options = ("--enable-v2", f"--snapshot-count={entries}")
    with running(etcd, data.parent, more=options) as (member, session):
        for method, key in (("PUT", "kept"), ("PUT", "dir/gone"), ("DELETE", "dir?recursive=true")):
            urlopen(
                Request(f"{member.client_url}/v2/keys/{key}", b"value=1", method=method)
            ).close()
        session.call("Put", key=b"v3")
        status = session.call("MemberList")
        session.call("Alarm", action=1, member_id=status.members[0].id, alarm=1)

    refused = repair(data)

    assert "--delete-history --accept-data-loss" in str(refused.exception.advice)
    assert "has 1 v2 key" in refused.output
    assert repair(data, "--accept-data-loss").exception.code == "REF-001"
    assert repair(data, "--accept-data-loss", "--delete-history").exit_code == 0


def test_a_snapshot_of_a_newer_release_is_refused(data):
    oldest, newest = usual_binaries()[0], usual_binaries()[-1]
    if oldest.line == newest.line:
        pytest.skip("needs two releases of etcd")
    with running(newest, data.parent / "newer") as (_, session):
        session.call("Put", key=b"new")
        session.save(data.parent / "newer.db")
    _, content = filled(oldest, data)
    result = repair(data, "--backup", str(data.parent / "newer.db"), "--accept-data-loss")
    assert result.exception.code == "I19"
    assert served(oldest, data).keys == content.keys


@only_long
def test_a_snapshot_is_taken_only_with_consent(etcd, data):
    filled(etcd, data)
    backup = ("--backup", str(data.parent / "early.db"))
    assert repair(data, *backup).exception.code == "REF-043"
    assert repair(data, *backup, "--accept-data-loss").exit_code == 0
    assert list(served(etcd, data).keys) == [b"early"]


@only_long
def test_data_of_a_larger_cluster_needs_a_choice_and_others_can_join_anew(etcd, data):
    _, before = filled(etcd, data)
    other = RawMember("b", etcd, data.parent, *free_ports(2), None)
    with running(etcd, data.parent) as (_, session):
        session.call("MemberAdd", peer_urls=[other.peer_url])
    damage(data)
    refused = repair(data)
    assert "--rebuild" in str(refused.exception.advice)
    rebuilt = repair(data, "--rebuild")
    assert rebuilt.exit_code == 0 and "Stop the etcd of" in rebuilt.output
    with running(etcd, data.parent) as (member, session):
        (entry,) = session.call("MemberList").members
        session.call("MemberUpdate", id=entry.id, peer_urls=[member.peer_url])
        session.call("MemberAdd", peer_urls=[other.peer_url])
        other.start(f"a={member.peer_url},b={other.peer_url}", "existing")
        try:
            joined = Session(other.client_url)
            with joined.channel:
                assert joined.call("Range", **EVERY_KEY).count == len(before.keys)
        finally:
            other.kill()


@only_long
def test_a_crash_loop_is_refused_between_its_starts(etcd, data, monkeypatch):
    member, _ = filled(etcd, data)
    damage(data)

    async def crash_once(_):
        assert_it_ends(member)

    monkeypatch.setattr("asyncio.sleep", crash_once)
    assert repair(data, age=2).exception.code == "REF-044"


@only_long
def test_a_separate_wal_must_be_named_and_stays_in_its_place(etcd, data):
    _, before = filled(etcd, data)
    wal = (data / "member/wal").rename(data.parent / "log")
    damage(data)
    assert "--wal-dir" in str(repair(data).exception.advice)
    assert repair(data, "--wal-dir", str(wal)).exit_code == 0
    with running(etcd, data.parent, more=(f"--wal-dir={wal}",)) as (_, session):
        assert session.content().keys == before.keys


@only_long
def test_an_empty_directory_needs_a_snapshot(etcd, data):
    _, before = filled(etcd, data)
    (data / "member").rename(data.parent / "lost")
    assert repair(data).exception.code == "REF-042"
    assert repair(data, "--backup", f"{data.parent}/late.db", "--accept-data-loss").exit_code == 0
    assert served(etcd, data).keys == before.keys


@only_long
def test_the_printed_commands_lead_from_a_volume_to_its_data_without_a_wal(etcd, data):
    _, before = filled(etcd, data)
    (data / "member/wal").rename(data.parent / "lost")

    def last_line(words, code):
        os.utime(data, (0, 0))
        command = [sys.executable, "-m", *words, "--yes"]
        done = subprocess.run(command, capture_output=True, text=True, input="", check=False)
        assert done.returncode == code, done.stdout + done.stderr
        return shlex.split((done.stdout + done.stderr).splitlines()[-1])

    deeper = last_line(["etcdpilot", "repair", "--data-dir", data.parent], 2)
    assert str(data) in deeper
    subprocess.run(last_line(deeper, 2), check=True)
    with_consent = last_line(deeper, 3)
    assert str(data) in with_consent
    last_line(with_consent, 0)
    assert served(etcd, data).keys == before.keys


def repair_with(functions, data, monkeypatch):
    """Put these shell functions before every script."""
    run = LocalMachine.run

    def run_with_functions(machine, doing, script, *arguments, **options):
        return run(machine, doing, functions + script, *arguments, **options)

    with monkeypatch.context() as patch:
        patch.setattr(LocalMachine, "run", run_with_functions)
        return repair(data)


@only_long
def test_an_interrupted_copy_from_another_file_system_is_repeated(etcd, data, monkeypatch):
    filled(etcd, data)
    damage(data)
    damaged = (data / "member/snap/db").read_bytes()
    dying = 'mv() { for to; do :; done; echo half >"$to/db"; kill -9 $$; }\n'
    assert repair_with(dying, data, monkeypatch).exit_code != 0
    assert repair(data).exit_code == 0
    assert [x.read_bytes() for x in data.glob("member.*/snap/db")] == [damaged]


def assert_it_ends(member):
    member.start(f"a={member.peer_url}")
    try:
        assert member.process.wait(60) != 0
    finally:
        member.kill()


@pytest.mark.parametrize("moves", [2, *map(long_case, (0, 1, 3, 4))])
def test_after_a_killed_swap_etcd_does_not_start_until_it_is_finished(
    etcd, data, monkeypatch, moves
):
    member, before = filled(etcd, data)
    damage(data)
    damaged = (data / "member/snap/db").read_bytes()
    dying = f'left={moves}; mv() {{ [ $left != 0 ] || kill -9 $$; left=$((left - 1)); command mv "$@"; }}\n'
    assert repair_with(dying, data, monkeypatch).exit_code != 0

    assert_it_ends(member)

    assert repair(data).exit_code == 0
    assert served(etcd, data).keys == before.keys
    assert [x.read_bytes() for x in data.glob("member.*/snap/db")] == [damaged]
