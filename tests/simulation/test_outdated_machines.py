"""Two machines have copies of the state and the cluster file, and only one of them is current."""

import json
import re

import pyrage
import pytest

from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import GENERATION
from etcdpilot.workflows.change import outdated_copies
from lab.generators.simulate.actions import bring_back, edit, fault, lose_state
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.second_machine import (
    BOTH,
    FILE,
    act_there,
    clone_of,
    facts_of,
    is_outdated,
    put_in_place,
    with_shared_records,
)
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.user import Failure
from lab.generators.simulate.variants import HOSTS
from tests.simulation.story_steps import must, wait

RECORD = "/var/lib/etcdpilot/prod.generation"


class FailingReads:
    """Lets so many reads of a file on a host fail, as on a machine that is too busy."""

    def __init__(self, count):
        self.count = count

    def strikes(self, _address, probe):
        self.count -= probe == "fetch"
        return probe == "fetch" and self.count >= 0


def refused(user, command):
    before = user.world.changes
    text = must(user, command, 3)
    assert is_outdated(user.results[-1]), text
    assert user.site.variant.in_pods or user.world.changes == before
    return text


def go_to(user, clone):
    """Returns the machine that the user leaves."""
    left = clone_of(user)
    put_in_place(user, clone.text, clone.state)
    return left


def go_to_older_clone(user, clone):
    """It shares the state."""
    put_in_place(user, clone.text, with_shared_records(clone.state, clone_of(user).state))


def take_over(user):
    return must(user, f"state take-over --decrypt-with {user.site.home}/recovery.key")


def test_a_state_from_before_a_ca_rotation_is_refused_until_it_is_imported_again(begin):
    user = begin()
    second = clone_of(user)
    must(user, "pki rotate-ca")
    must(user, f"state export {user.site.home}/new.state")
    go_to(user, second)
    for command in ("plan", "apply", "down", "member replace etcd-1", "destroy"):
        text = refused(user, command)
        assert "the CAs" in text and "pki rotate-ca" in text and "state import FILE" in text
    for command in ("status", "doctor"):
        text = must(user, command, 1)
        assert "is outdated" in text and "quorum" not in text and "etcdpilot down" not in text
    assert json.loads(must(user, "status -o json", 1))["worst"]["rule"] == "TOOL-005"
    assert "is outdated" in must(user, "upkeep run --only certificates", 1)
    must(user, f"state import {user.site.home}/new.state")
    must(user, "plan --exit-code")


@pytest.mark.parametrize("change", ["pki rotate-ca", f"member replace etcd-2 {HOSTS[-1]}"])
def test_an_outdated_machine_still_reports_a_dead_member(begin, change):
    user = begin(members=3 if "pki" in change else 5)
    second = clone_of(user)
    must(user, change)
    go_to(user, second)
    fault(user, "stop", 1)
    problems = json.loads(must(user, "upkeep run --only doctor -o json", 1))["needs_person"]
    assert [each["key"] for each in problems] == ["TOOL-005 cluster", "CLU-004 etcd-1"]


@pytest.mark.parametrize("failing", [0, 3, 99], ids=["never", "at first", "always"])
def test_a_state_from_before_a_restore_is_named_also_if_hosts_fail(begin, failing):
    user = begin()
    must(user, "backup save")
    second = clone_of(user)
    must(user, "restore latest")
    go_to(user, second)
    verdict = "may be outdated" if failing == 99 else "is outdated"
    for command in ("repair", "doctor", "status", "member list", "plan", "apply"):
        user.world.failed_probe = FailingReads(failing)
        text = " ".join(user.type(command).text.split())
        assert f"on this machine {verdict}" in text and "another cluster" not in text, text


def test_after_a_replacement_by_upkeep_an_older_clone_shows_the_edit_that_it_needs(begin):
    user = begin()
    second = clone_of(user)
    fault(user, "lose", 1)
    for _ in range(3):
        user.type("upkeep run --only repair")
        fault(user, "wait", 0)
    assert user.members[1]["host"] == HOSTS[-1]
    go_to_older_clone(user, second)
    text = refused(user, "plan")
    assert re.findall(r"^ +([-+] .*)", text, re.M) == [
        f"- members[etcd-1].host: {HOSTS[1]}",
        f"+ members[etcd-1].host: {HOSTS[-1]}",
    ]
    assert "upkeep run" in text
    refused(user, "apply")
    for command in ("status", "doctor"):
        text = must(user, command, 1)
        assert HOSTS[-1] in text and "member replace" not in text and "is down" not in text
    with user.site.editing() as document:
        document["members"][1]["host"] = HOSTS[-1]
    must(user, "plan --exit-code")


def test_an_edit_of_upkeep_that_git_has_discarded_is_not_taken_back(begin):
    user = begin()
    committed = clone_of(user).text
    fault(user, "lose", 1)
    for _ in range(3):
        user.type("upkeep run --only repair")
        fault(user, "wait", 0)
    put_in_place(user, committed, clone_of(user).state)
    assert f"+ members[etcd-1].host: {HOSTS[-1]}" in refused(user, "apply")


@pytest.mark.parametrize("in_pods", [False, True])
def test_only_a_clone_that_has_had_a_change_takes_it_back_unasked(begin, in_pods):
    user = begin(in_pods=in_pods)
    second = clone_of(user)
    edit(user, "option", 1)
    must(user, "apply")
    first = clone_of(user)
    go_to_older_clone(user, second)
    edit(user, "auth", 0)  # an edit of its own does not hide that it is old
    assert "+ etcd.options.max-txn-ops: 201" in refused(user, "apply")
    must(user, "plan --allow-revert")
    put_in_place(user, second.text, first.state)
    must(user, "apply")
    assert why_unhealthy(user) == ""


def test_another_machine_finishes_a_replacement_with_the_same_command(begin):
    user = begin()
    second, command = clone_of(user), f"member replace etcd-1 {HOSTS[5]}"
    assert user.type(command, killed_at="configure").code == KILLED
    go_to_older_clone(user, second)
    assert "+ members[etcd-1].retire" in refused(user, "apply")
    must(user, command)
    assert why_unhealthy(user) == ""


def test_no_interruption_while_a_generation_is_recorded_locks_its_machine_out(begin):
    was_ahead = False
    for moment in range(1, 12):
        user = begin()
        assert user.type("pki renew", killed_at=moment).code == KILLED
        on_hosts = {json.loads(user.world.machines[x].read(RECORD))["id"] for x in HOSTS[:3]}
        was_ahead |= StateFolder(user.site.state).read(GENERATION).id not in on_hosts
        must(user, "plan --exit-code")
    assert was_ahead


def test_a_host_that_has_missed_a_change_locks_nobody_out_and_lets_nobody_in(begin):
    user = begin()
    second = clone_of(user)
    fault(user, "lose", 0)
    edit(user, "auth", 0)
    must(user, "apply", 5)
    assert user.world.leader.store.has_auth
    bring_back(user, [user.world.machines[HOSTS[0]]])
    first = go_to(user, second)
    refused(user, "apply")
    go_to(user, first)
    must(user, "apply")
    assert len({user.world.machines[each].read(RECORD) for each in HOSTS[:3]}) == 1


def test_hosts_that_the_cluster_has_left_still_refuse_a_file_that_names_only_them(begin):
    user = begin()
    second = clone_of(user)
    must(user, "migrate " + " ".join(f"--to {each}" for each in HOSTS[3:6]))
    go_to(user, second)
    refused(user, "restore latest")


def test_a_cluster_without_any_generation_gets_one_with_its_next_change(begin):
    user = begin()
    for host in HOSTS[:3]:
        del user.world.machines[host].files[RECORD]
    (user.site.state / GENERATION.name).unlink()
    second = clone_of(user)
    must(user, "apply")
    first = go_to(user, second)
    must(user, "plan --exit-code")  # no record has changed yet
    go_to(user, first)
    must(user, f"member replace etcd-1 {HOSTS[5]}")
    go_to(user, second)
    assert f"+ members[etcd-1].host: {HOSTS[5]}" in refused(user, "plan")


def test_damaged_records_on_the_hosts_or_in_the_state_lock_nobody_out(begin):
    user = begin()
    files = user.world.machines[HOSTS[0]].files
    files[RECORD] = files[RECORD]._replace(content=b'{"number": "\xff')
    (user.site.state / GENERATION.name).write_text("{")
    must(user, "restart")


def lose_quorum(user):
    for number in (1, 2):
        fault(user, "wipe", number)
    must(user, "recover quorum")
    must(user, "apply")


CHANGES = {
    "restore": lambda user: must(user, "restore latest"),
    "recovery": lose_quorum,
    "rotation": lambda user: must(user, "pki rotate-ca"),
    "password": lambda user: must(user, "apply --new-password web"),
}


@pytest.mark.parametrize("change", CHANGES)
def test_taking_over_after_a_change_without_a_new_backup_locks_the_old_machine_out(begin, change):
    user = begin(auth=True)
    CHANGES[change](user)
    old, facts = clone_of(user), facts_of(user.world)
    lose_state(user)
    take_over(user)
    must(user, "apply")
    assert facts_of(user.world) == facts and why_unhealthy(user) == ""
    must(user, "restore latest")
    go_to(user, old)
    must(user, "restart", 3)


@pytest.mark.parametrize("change", CHANGES)
def test_taking_over_with_a_copy_from_before_a_change_takes_nothing_back(begin, change):
    user = begin(auth=True)
    second = clone_of(user)
    CHANGES[change](user)
    first, facts = go_to(user, second), facts_of(user.world)
    assert "state take-over --this-copy" in refused(user, "apply")
    said = must(user, "state take-over --this-copy")
    if change == "rotation":
        assert "pki rescue --new-ca" in said and "pki rescue --new-ca" in must(user, "apply", 3)
        must(user, "pki rescue --new-ca")
    else:
        must(user, "apply")
        assert facts_of(user.world) == facts
    must(user, "status")
    go_to(user, first)
    assert "does not manage the cluster any more" in must(user, "restart", 3)


def test_a_fresh_checkout_of_an_adopted_cluster_replaces_no_password(begin):
    user = begin(origin="adopted", auth=True)
    facts = facts_of(user.world)
    lose_state(user)
    assert "passwords" in refused(user, "apply")
    must(user, "state take-over --this-copy")
    must(user, "apply")
    assert facts_of(user.world) == facts
    must(user, "apply --new-password web")
    assert user.world.leader.store.users["web"].password == user.site.password_of("web") != ""


def test_a_consumer_gets_no_invented_password(begin):
    user = begin(auth=True, consumers=True)
    facts = facts_of(user.world)
    (user.site.state / "passwords/patroni").unlink()
    must(user, "apply")
    assert facts_of(user.world) == facts
    must(user, "apply --new-password patroni")
    assert why_unhealthy(user) == ""


def backups_of(user):
    return set((user.site.home / "backups/prod").glob("*Z-*.db*"))


def set_backup(user, **settings):
    with user.site.editing() as document:
        document["backup"] |= {key.replace("_", "-"): each for key, each in settings.items()}


def refuse_logins(user, hosts):
    for host in hosts:
        user.world.machines[host].refuses_logins = True


def test_nothing_is_pruned_unless_half_of_the_hosts_say_that_this_machine_is_current(begin):
    user = begin()
    set_backup(user, keep={"last": 1})
    must(user, "apply")
    must(user, "backup save --scheduled")
    refuse_logins(user, HOSTS[:2])
    before = backups_of(user)
    for command, code in (
        ("backup save --scheduled", 0),
        ("upkeep run --only backup", 0),
        ("backup prune --yes", 5),
        ("backup prune --keep-last 1 --yes", 5),
    ):
        wait(user, 1)
        text = must(user, command, code)
        assert "read for etcd-0 and etcd-1" in text and "check hosts" in text, text
        assert before < backups_of(user)
    user.world.machines[HOSTS[1]].refuses_logins = False
    must(user, "backup prune --yes")
    assert len(backups_of(user)) == len(before)
    refuse_logins(user, HOSTS[:3])
    (advice,) = re.findall(r"backup prune --keep-last 7 --lineage \w+", text)
    must(user, advice.replace("last 7", "last 1") + " --yes")
    assert len(backups_of(user)) == 1


def readers_of(file, keys):
    def can_read(key):
        try:
            return bool(pyrage.decrypt(file.read_bytes(), [key]))
        except pyrage.DecryptError:
            return False

    return [name for name, key in keys.items() if can_read(key)]


@pytest.mark.parametrize("applied, readers", [("team", ["team"]), ("new", [])])
def test_an_outdated_machine_encrypts_for_no_key_that_was_removed(begin, applied, readers):
    user = begin(members=1)
    keys = {name: pyrage.x25519.Identity.generate() for name in ("team", "former", "new")}
    public = {name: str(key.to_public()) for name, key in keys.items()}
    set_backup(user, encrypt_to=[public["team"], public["former"]], local_key=bool(readers))
    must(user, "apply")
    second = clone_of(user)
    set_backup(user, encrypt_to=[public[applied]])
    must(user, "apply")
    export = user.site.home / "new.state"
    must(user, f"state export {export}")
    first = go_to(user, second)
    before = backups_of(user)
    for command in ("backup save", f"backup save {user.site.home}/own.db"):
        assert "the applied `backup.encrypt-to`" in must(user, command)
    (saved,) = backups_of(user) - before
    assert readers_of(saved, keys) == readers_of(user.site.home / "own.db", keys) == readers
    user.site.file.write_text(first.text)
    must(user, f"state import {export}")
    must(user, f"backup show prod/{saved.name.partition('.')[0]} --sizes --without-signature")


def test_the_invariant_notices_a_machine_that_takes_a_change_back(begin, monkeypatch):
    user = begin()
    user.second = clone_of(user)
    edit(user, "option", 1)
    must(user, "apply")
    act_there(user, BOTH, lambda: user.type("apply"))
    monkeypatch.setattr(outdated_copies, "outdatedness", lambda *_: None)
    with pytest.raises(Failure, match="has taken back a change of max-txn-ops"):
        act_there(user, FILE, lambda: user.type("apply"))
