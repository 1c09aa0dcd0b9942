"""`restore --host` and `undo --host`, for members of somebody else's units."""

import gzip
import re
from pathlib import Path
from unittest import mock

import pytest

from etcdpilot.workflows.repair import restore_in_place
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.variants import ALL_HOSTS, HOSTS
from lab.generators.simulate.world import api, raft
from lab.generators.simulate.world.store import User

KEY = b"/after-the-backup"
OF_REPAIR = ("repair", "REF-043", "rebuilt", "--accept-data-loss", "--rebuild")


@pytest.fixture
def user(begin):
    """Its cluster has the backup `before.db`, and a later key."""
    user = begin(origin="external", tls="off", selection=ALL_HOSTS)
    assert user.type("backup save before.db").code == 0
    assert user.type(f"kv put {KEY.decode()} 1").code == 0
    return user


def typed(user, line, code=0, **how):
    """Type a command as it stands, so that it prints text."""
    result = user.type_literally((*line.split(), *user.site.selection), **how)
    assert result.code == code, result.text
    return result.text


def has_key(user):
    return KEY in user.world.leader.store.keys


def event_in(text):
    return re.search(r"To undo this: etcdpilot undo (\w+)", text)[1]


def test_a_restore_and_its_undo_show_the_screen_of_a_restore(user):
    restored = typed(user, "restore before.db --yes")
    assert not has_key(user)
    assert "restore replaced the data" in typed(user, "undo --list")

    undone = typed(user, f"undo {event_in(restored)} --yes")

    assert has_key(user)
    for screen, source in ((restored, "before.db"), (undone, "the kept copy")):
        (used,) = (line for line in screen.splitlines() if "to be used" in line)
        assert used.startswith(source) and "is restored and verified" in screen
        assert not [word for word in OF_REPAIR if word in screen]


@pytest.mark.parametrize(
    ("options", "code", "ending"),
    [
        ("", 3, f"You typed `y`, not `{HOSTS[0]}`"),
        ("--yes --yes-i-mean prod", 3, f"--yes-i-mean {HOSTS[0]}"),
        ("--dry-run", 0, "changed nothing"),
    ],
)
def test_nothing_changes_without_consent(user, options, code, ending):
    processes = list(user.world.processes)
    screen = typed(user, f"restore before.db {options}", code)
    assert "to be used" in screen and user.world.processes == processes
    assert ending in screen


def test_a_host_that_is_off_must_be_declared_lost_with_the_same_command(user):
    name = event_in(typed(user, "restore before.db --yes"))
    user.world.power_off(user.world.machines[HOSTS[2]])
    user.world.settle()

    refusal = typed(user, f"undo {name} --yes", 3)

    assert re.search(rf"etcdpilot undo {name} .*--lost etcd-2", refusal)
    assert not [word for word in OF_REPAIR if word in refusal]
    typed(user, f"undo {name} --yes --lost etcd-2")
    assert has_key(user) and len(user.world.leader.store.voters) == 2


def kill_when_all_are_blocked(user):
    def are_all_blocked():
        return all(user.world.machines[host].blocked for host in HOSTS[:3])

    typed(user, "restore before.db --yes", KILLED, killed_at=are_all_blocked)


@pytest.mark.parametrize(
    "content", [None, gzip.compress(bytes(9999))[:20]], ids=["gone", "unreadable"]
)
def test_a_file_that_cannot_be_opened_is_not_taken_for_the_staged_one(user, content):
    kill_when_all_are_blocked(user)
    Path("before.db").unlink()
    if content:
        Path("before.db").write_bytes(content)

    refusal = typed(user, "restore before.db --yes", 3)

    assert "without a backup" in " ".join(refusal.split()) and not user.world.processes
    assert "restored and verified" in typed(user, "restore --yes") and not has_key(user)


@pytest.mark.parametrize("later", ["restore --yes", "repair --yes"])
def test_the_files_of_a_restore_that_was_killed_while_staging_are_removed(user, later):
    def staged():
        return [host for host in HOSTS[:3] if user.world.machines[host].staged]

    typed(user, "restore before.db --yes", KILLED, killed_at=staged)
    assert "Could not remove" in typed(user, later) and staged()  # the lock is still held
    user.world.pass_time(60)

    assert "Removed the files" in typed(user, later)
    assert not staged() and has_key(user)


@mock.patch.object(api, "FOR_EVERYBODY", ("authenticate",))  # some releases deny even a status
def test_a_restore_without_a_valid_login_fails_and_then_only_its_check_is_left(user):
    leader, users = user.world.leader, {"root": User("secret", frozenset({"root"}))}
    raft.replicate(
        leader, leader.store.next(has_auth=True, users=users, roles={"root": frozenset()})
    )
    typed(user, "backup save locked.db --user root:secret")

    for _ in range(2):
        failure = typed(user, "restore locked.db --yes", 6)
        assert "not verified" in failure and "--user root" in failure

    assert "restored and verified" in typed(user, "restore locked.db --yes --user root:secret")
    assert len(user.world.promises.clusters) == 2


@pytest.mark.parametrize("again", ["restore", "restore before.db"])
def test_an_interrupted_restore_is_finished_once(user, again):
    kill_when_all_are_blocked(user)
    typed(user, f"{again} --yes")
    assert not has_key(user) and len(user.world.promises.clusters) == 2
    assert "Nothing to do" in typed(user, "restore --yes")


def test_a_restore_that_has_only_stopped_the_members_is_not_called_finished(user):
    typed(user, "restore before.db --yes", KILLED, killed_at=lambda: not user.world.processes)
    assert "etcdpilot restore FILE" in typed(user, "restore --yes", 3)


def test_a_restore_that_is_called_off_is_not_called_verified(user):
    def is_one_blocked():
        return any(user.world.machines[host].blocked for host in HOSTS[:3])

    typed(user, "restore before.db --yes", KILLED, killed_at=is_one_blocked)
    for host in HOSTS[:3]:
        user.world.power_off(user.world.machines[host])
        user.world.boot(user.world.machines[host])
    user.world.settle()
    assert "Nothing was restored" in typed(user, "restore --yes", 3) and has_key(user)


def stop_in_check(user):
    with mock.patch.object(restore_in_place, "prove", side_effect=KeyboardInterrupt):
        typed(user, "restore before.db --yes", 130)


def test_a_restore_that_was_stopped_during_its_check_is_not_made_twice(user):
    stop_in_check(user)
    assert user.type(f"kv put {KEY.decode()} 2").code == 0

    assert "restored and verified" in typed(user, "restore before.db --yes") and has_key(user)
    typed(user, "restore before.db --yes")
    assert not has_key(user)


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_a_member_with_other_keys_than_the_snapshot_fails_the_restore(user, is_interrupted):
    if is_interrupted:
        stop_in_check(user)
    with mock.patch.object(api, "hash_of", return_value=7):  # the members agree with each other
        screen = typed(user, "restore before.db --yes", 6)
    assert "keys of the restored members differ" in screen and "and verified" not in screen


def test_a_restore_is_not_called_verified_after_a_compaction(user):
    stop_in_check(user)
    for value in "12":
        assert user.type(f"kv put {KEY.decode()} {value}").code == 0
    leader = user.world.leader
    leader.data.store = leader.store.next(compacted=leader.store.revision)
    user.world.settle()

    screen = typed(user, "restore before.db --yes")

    assert "gave no hash" in screen and "and verified" not in screen


def test_a_source_without_a_checksum_is_not_called_verified(user):
    Path("copied.db").write_bytes(Path("before.db").read_bytes()[:-32])
    screen = typed(user, "restore copied.db --without-checksum --yes")
    assert "No checksum vouches" in screen and "and verified" not in screen


def test_the_leader_of_a_large_database_hands_over_before_it_hashes(user):
    hashing, hash_kv, status = [], api.EtcdApi.hash_kv, api.EtcdApi.status
    large = dict.fromkeys(("db_size", "db_size_in_use"), 64 << 20)

    def noting(calls, request):
        hashing.append(calls.process is user.world.leader)
        return hash_kv(calls, request)

    with (
        mock.patch.object(api.EtcdApi, "status", lambda *call: status(*call) | large),
        mock.patch.object(api.EtcdApi, "hash_kv", noting),
    ):
        assert "restored and verified" in typed(user, "restore before.db --yes")
    assert hashing == [False] * 3


def test_the_offer_of_a_kept_copy_selects_the_same_hosts(user):
    typed(user, "restore before.db --yes")
    offers = re.findall(r"etcdpilot restore .*aside.*", typed(user, "restore before.db --yes"))
    assert offers and all("--host" in line for line in offers)


def test_repair_still_goes_back_to_a_kept_copy_but_only_with_consent(user):
    typed(user, "restore before.db --yes")
    copy = re.search(r'"copy": "(\S+)"', typed(user, "undo --list -o json"))[1]
    typed(user, f"repair --yes --rebuild --backup {copy}", 3)
    typed(user, f"repair --yes --rebuild --backup {copy} --accept-data-loss")
    assert has_key(user)


@pytest.mark.parametrize("line", ["restore latest", "restore before.db --keep-revisions"])
def test_what_needs_a_cluster_file_is_an_error(user, line):
    result = user.site.run((*line.split(), "--yes", *user.site.selection))
    assert result.code == 2 and "cluster file" in result.text and has_key(user)
