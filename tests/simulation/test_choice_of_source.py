"""A cluster is rebuilt from the copy that has most, wherever that is."""

import re
import shutil
from unittest.mock import AsyncMock

import pytest

from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.store_interface import StoreFailed
from lab.generators.simulate.actions import bring_back, fault
from lab.generators.simulate.consent import consent_of
from lab.generators.simulate.copy_faults import happen
from lab.generators.simulate.sequence import edit_as_advised, followable
from lab.generators.simulate.terminal import KILLED, Keyboard
from lab.generators.simulate.variants import HOSTS

LOST = "--lost etcd-1 --lost etcd-2"


def last_write(user):
    user.world.settle()
    return 1 << user.world.promises.writes


def has(user, write):
    return bool(user.world.leader.store.writes & write)


def must(user, command):
    result = user.type(command)
    assert result.code == 0, user.transcript[-1]
    return result


def follow(user, result):
    followed = user.type_literally(followable(user, result)[0])
    assert followed.code == 0, user.transcript[-1]
    return followed


def wipe(user, *numbers):
    for number in numbers:
        fault(user, "wipe", number)


KEEPERS = {
    "store": lambda user: must(user, "backup save"),
    "before a repair": lambda user: must(user, f"backup save {user.site.state}/before-repair-1.db"),
    "timer": lambda user: user.world.run_timers(),
}


@pytest.mark.parametrize("keeper", KEEPERS)
@pytest.mark.parametrize(
    ("wiped", "answer"), [((1, 2), "rebuild"), ((0, 1, 2), "accept-data-loss")]
)
def test_the_stored_copy_that_goes_furthest_is_used(begin, keeper, wiped, answer):
    user = begin()
    must(user, "backup schedule daily --on-members")
    fault(user, "stop", 0)
    write = last_write(user)
    KEEPERS[keeper](user)
    wipe(user, *wiped)
    user.type(f"repair --yes --{answer}")
    assert has(user, write), user.transcript[-1]


def test_recorded_changes_that_go_further_than_the_survivor_are_used(begin):
    user = begin()
    fault(user, "stop", 0)
    write = last_write(user)
    user.type("backup stream")
    wipe(user, 1, 2)
    assert "recorded changes" in must(user, "recover quorum").text
    assert has(user, write)


@pytest.mark.parametrize("killed_at", ["configure", "rename"])
def test_a_killed_recovery_from_a_backup_is_finished_by_the_same_command(begin, killed_at):
    user = begin()
    fault(user, "stop", 0)
    write = last_write(user)
    must(user, "backup save")
    wipe(user, 1, 2)
    assert user.type("recover quorum", killed_at=killed_at).code == KILLED
    must(user, "recover quorum")
    assert has(user, write)


def with_damaged_newer_backup(user):
    fault(user, "stop", 0)
    must(user, "backup save")
    newest = max(user.site.home.glob("backups/*/*.db"))
    newest.write_bytes(bytes(newest.stat().st_size))
    wipe(user, 1, 2)
    return newest.stem


def test_the_writes_of_a_backup_that_cannot_be_used_are_a_named_loss(begin):
    user = begin()
    name = with_damaged_newer_backup(user)
    refused = user.type("repair --yes --rebuild")
    assert refused.code == 3 and f"lacks writes of prod/{name}" in " ".join(refused.text.split())
    follow(user, refused)


def test_a_named_member_is_not_used_silently_beside_a_newer_backup(begin):
    user = begin()
    fault(user, "stop", 0)
    write = last_write(user)
    must(user, "backup save")
    wipe(user, 1, 2)
    refused = user.type("recover quorum --member etcd-0")
    assert refused.code == 3
    follow(user, refused)
    assert has(user, write)


def test_a_store_that_cannot_be_read_is_named_and_passed_only_with_consent(begin, monkeypatch):
    user = begin()
    monkeypatch.setattr(
        DirectoryStore, "list", AsyncMock(side_effect=StoreFailed("", "No answer."))
    )
    wipe(user, 1, 2)
    refused = user.type("recover quorum")
    assert refused.code == 3 and not refused.events("done"), refused.text
    assert "Could not read the backup store" in refused.text
    must(user, "recover quorum --accept-data-loss")


def test_no_backup_is_offered_if_there_is_none(begin):
    user = begin()
    shutil.rmtree(user.site.home / "backups" / user.site.read()["name"])
    for note in user.site.state.glob("*backup*.json"):
        note.unlink()
    for host in user.world.machines.values():
        host.files = {path: file for path, file in host.files.items() if "/var/backups" not in path}
    wipe(user, 0, 1, 2)
    result = user.type("repair --yes")
    assert result.code == 1 and "--backup FILE" in result.text, result.text


def test_after_a_half_done_move_a_backup_beats_the_older_data_of_the_old_host(begin):
    user = begin(members=1)
    assert user.type(f"member replace etcd-0 {HOSTS[3]}", killed_at="remove").code == KILLED
    user.world.power_off(old := user.world.machines[HOSTS[0]])
    write = last_write(user)
    must(user, "backup save")
    fault(user, "lose", 0)
    bring_back(user, [old])
    asked = user.type("doctor")
    assert edit_as_advised(user, [asked]), asked.text
    follow(user, asked)
    assert has(user, write)


def test_an_old_host_with_data_from_before_a_restore_leads_to_the_backup(begin):
    user = begin(members=1)
    assert user.type(f"member replace etcd-0 {HOSTS[3]}", killed_at="remove").code == KILLED
    user.world.power_off(user.world.machines[HOSTS[0]])
    must(user, "restore latest --lost 'etcd-0 (old)'")
    write = last_write(user)
    must(user, "backup save")
    fault(user, "lose", 0)
    bring_back(user, [user.world.machines[HOSTS[0]]])
    asked = user.type("doctor")
    assert edit_as_advised(user, [asked]), asked.text
    follow(user, asked)
    assert has(user, write)


def with_returned_majority(user, *, is_moved):
    """Return a write that only the members from before the recovery have."""
    fault(user, "lose", 1)
    fault(user, "lose", 2)
    must(user, f"recover quorum {LOST}")
    if is_moved:
        with user.site.editing() as document:
            for member, host in zip(document["members"][1:], HOSTS[3:], strict=False):
                member["host"] = host
        must(user, "apply")
    bring_back(user, [user.world.machines[host] for host in HOSTS[1:3]])
    user.world.settle()
    (old,) = (x for x in user.world.leaders if x.data.cluster_id != user.world.promises.cluster_id)
    owed = user.world.promises.acknowledged
    user.world.write(old)
    user.world.promises.acknowledged = owed
    return 1 << user.world.promises.writes


@pytest.mark.parametrize("is_moved", [False, True])
def test_the_data_of_returned_members_can_be_kept_by_their_printed_name(begin, is_moved):
    user = begin()
    write = with_returned_majority(user, is_moved=is_moved)
    asked = user.type("repair --yes")
    (way,) = (x for x in followable(user, asked) if "--member" in x and "etcd-1" in " ".join(x))
    kept = user.type_literally(way)
    assert kept.code == 0, kept.text
    assert has(user, write) and len(user.world.leaders) == 1
    assert any(user.site.state.glob("set-aside/etcd-0-*.db"))


def test_a_stopped_pod_can_be_chosen_although_the_others_have_older_disks(begin):
    user = begin(in_pods=True)
    happen(user, "image", 0)
    write = last_write(user)
    for number in range(3):
        fault(user, "stop", number)
    for number in (1, 2):
        happen(user, "roll back", number)
    must(user, "recover quorum --member etcd-0")
    assert has(user, write)


def test_an_answer_on_a_terminal_does_not_cover_writes_until_the_members_stop(begin, monkeypatch):
    user = begin()
    write = with_returned_majority(user, is_moved=False)
    asked, confirm = [], Keyboard.readline

    def choose(keyboard):
        shown = keyboard.screen.getvalue()
        if "Type a number" not in shown.rpartition("\n")[2]:
            return confirm(keyboard)
        asked.append(bool(user.world.leaders))
        answer = ("repair", "--member", "etcd-1")
        user.announce("repair", answer)
        user.world.ledger.consent = consent_of(user.world, "repair", answer, ())
        keyboard.screen.write("\n")
        ways = re.split(r"\n  \d\. ", shown.rpartition("\n? ")[2])
        return next(f"{at}\n" for at, way in enumerate(ways) if "eep the data of etcd-1" in way)

    monkeypatch.setattr(Keyboard, "isatty", lambda _: True)
    monkeypatch.setattr(Keyboard, "readline", choose)
    result = user.type("repair --yes")
    assert result.code == 0 and has(user, write), result.text
    assert asked[0] and not asked[-1], "the last question is asked when no member accepts writes"
