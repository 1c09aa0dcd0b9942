"""That a host is gone for good is said once, and holds until that host answers again."""

import json

import pytest

from lab.generators.simulate import advice
from lab.generators.simulate.actions import bring_back, fault, lose_state
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.terminal import KILLED, Keyboard
from lab.generators.simulate.variants import HOSTS
from tests.simulation.story_steps import must

QUESTION = "gone for good?"
NEW_HOST = HOSTS[5]


def lose_majority(user):
    fault(user, "lose", 0)
    fault(user, "wipe", 1)


def recovered(begin, **variant):
    """Return the user of a cluster that goes on without etcd-0."""
    user = begin(**variant)
    lose_majority(user)
    if user.site.variant.in_pods:
        user.world.pass_time(60)  # until its node counts as silent
    must(user, "recover quorum --lost etcd-0")
    return user


def recorded_hosts(user):
    record = user.site.state / "lost-hosts.json"
    return [each["host"] for each in json.loads(record.read_text())] if record.exists() else []


def switch_on(user, host=HOSTS[0]):
    bring_back(user, [user.world.machines[host]])
    user.world.settle()


def require_question(user, *members):
    """Both a restore and a repair must ask about these."""
    refusal = user.type("restore latest")
    assert refusal.error["code"] == "I18", refusal.text
    assert all(f"--lost {each}" in refusal.text for each in members), refusal.text
    assert QUESTION in user.type("repair --yes").text


@pytest.mark.quick
@pytest.mark.parametrize("variant", [{}, {"in_pods": True}, {"origin": "adopted"}], ids=str)
def test_a_restore_and_its_printed_undo_need_no_option(begin, variant):
    user = recovered(begin, **variant)
    (undo,) = (x for x in advice.suggestions(must(user, "restore latest")) if x[0] == "undo")
    assert user.type_literally(undo).code == 0, user.transcript[-1]


@pytest.mark.parametrize("command", ["recover quorum", "recover data", "repair --yes --rebuild"])
def test_a_second_recovery_needs_no_option(begin, command):
    user = recovered(begin)
    fault(user, "wipe", 1)
    cluster_id = user.world.promises.cluster_id
    assert QUESTION not in user.type(command).text
    assert user.world.leader and user.world.promises.cluster_id != cluster_id


def test_doctor_and_repair_only_ask_for_a_new_host(begin):
    user = recovered(begin)
    diagnosis = must(user, "doctor", code=1)
    assert "was declared lost" in diagnosis and QUESTION not in diagnosis
    assert "repair --yes --new-host HOST" in must(user, "repair --yes", code=1)
    assert "was declared lost" in must(user, "member replace etcd-0", code=5)
    must(user, f"repair --yes --new-host {NEW_HOST}")
    assert why_unhealthy(user) == "" and recorded_hosts(user) == []


def test_a_pod_of_a_lost_node_is_replaced_without_a_question(begin):
    user = recovered(begin, in_pods=True)
    must(user, "repair --yes")
    assert why_unhealthy(user) == ""


def test_an_answer_on_a_terminal_is_given_once(begin, monkeypatch):
    def answer(keyboard):
        question = keyboard.screen.getvalue().rpartition("\n")[2]
        keyboard.screen.write("\n")
        return {"Type": "1\n", "HOST": f"{NEW_HOST}\n"}.get(question[:4], "y\n")

    user = begin()
    lose_majority(user)
    monkeypatch.setattr(Keyboard, "isatty", lambda _: True)
    monkeypatch.setattr(Keyboard, "readline", answer)
    user.announce("repair", ("repair", "--lost", "etcd-0"))  # the judges do not read answers
    result = user.site.run(("repair",))
    assert result.code == 0 and result.text.count(QUESTION) == 1, result.text
    assert why_unhealthy(user) == ""


@pytest.mark.parametrize("killed_at", ["check the restored", "add etcd-0", "promote"])
def test_a_restore_during_the_replacement_does_not_ask_about_the_old_host(begin, killed_at):
    user = begin()
    lose_majority(user)
    repair = f"repair --yes --lost etcd-0 --new-host {NEW_HOST}"
    assert user.type(repair, killed_at).code == KILLED
    (undo,) = (x for x in advice.suggestions(must(user, "restore latest")) if x[0] == "undo")
    assert user.type_literally(undo).code == 0, user.transcript[-1]


def test_two_lost_hosts_do_not_keep_a_replacement_from_its_lock(begin):
    user = begin()
    for member in (0, 1):
        fault(user, "lose", member)
    must(user, "recover quorum --lost etcd-0 --lost etcd-1")
    assert "promote etcd-0" in user.type(f"member replace etcd-0 {NEW_HOST}").text
    must(user, f"repair --yes --new-host {HOSTS[6]}")
    assert why_unhealthy(user) == ""


@pytest.mark.parametrize("command", ["restore latest", "recover quorum", "repair --yes"])
def test_a_dry_run_records_nothing(begin, command):
    user = begin()
    lose_majority(user)
    user.type(f"{command} --lost etcd-0 --dry-run")
    assert recorded_hosts(user) == []
    require_question(user, "etcd-0")


@pytest.mark.parametrize("command", ["restore latest", "recover quorum", "repair"])
def test_a_declined_plan_records_nothing(begin, monkeypatch, command):
    user = begin()
    lose_majority(user)
    monkeypatch.setattr(Keyboard, "isatty", lambda _: True)
    monkeypatch.setattr(Keyboard, "readline", lambda _: "n\n")
    assert user.type(f"{command} --lost etcd-0").code == 3
    assert recorded_hosts(user) == []


def test_a_host_that_answers_is_not_recorded(begin):
    user = begin()
    must(user, "restore latest --lost etcd-0")
    assert recorded_hosts(user) == []


@pytest.mark.parametrize("way", ["export", "backup"])
def test_a_colleague_need_not_say_it_again(begin, way):
    user = recovered(begin)
    export = user.site.home / "prod.state"
    must(user, f"state export {export}")
    lose_state(user)
    if way == "export":
        must(user, f"state import {export}")
    else:
        must(user, f"state take-over --decrypt-with {user.site.home}/recovery.key")
    must(user, "restore latest")


@pytest.mark.parametrize("command", ["doctor", "status", "repair --yes", "restore latest"])
def test_a_host_that_has_answered_again_is_not_lost_any_more(begin, command):
    user = recovered(begin)
    switch_on(user)
    user.type(command)
    assert recorded_hosts(user) == []
    fault(user, "lose", 0)
    require_question(user, "etcd-0")


def test_a_dry_run_takes_a_returned_host_for_present_and_writes_nothing(begin):
    user = recovered(begin)
    switch_on(user)
    assert "continues without" not in must(user, "restore latest --dry-run")
    user.type("repair --dry-run")
    assert recorded_hosts(user) == [HOSTS[0]]


def test_the_record_does_not_cover_a_later_member_on_that_host(begin):
    user = recovered(begin)
    record = user.site.state / "lost-hosts.json"
    before = record.read_bytes()
    switch_on(user)
    must(user, "repair --yes")
    record.write_bytes(before)  # as from an old copy of the state
    lose_majority(user)
    require_question(user, "etcd-0")
    assert user.type("recover quorum").error["code"] == "I18"


def test_the_record_of_a_voter_allows_its_replacement_but_no_rebuild(begin):
    user = begin(members=5)
    for member in (0, 1):
        fault(user, "lose", member)
    repair = f"repair --yes --lost etcd-0 --lost etcd-1 --new-host {NEW_HOST}"
    assert user.type(repair, killed_at="remove").code == KILLED
    assert QUESTION not in must(user, "doctor", code=1)
    for member in (2, 3):
        fault(user, "wipe", member)
    assert HOSTS[1] in recorded_hosts(user)
    require_question(user, "etcd-1")
