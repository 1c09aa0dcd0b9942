"""All commands show the same next step: the least loss that the planner accepts."""

import json
import re

import pytest

from etcdpilot.observing.members import cluster_observation
from etcdpilot.workflows.repair.managed_members import ManagedMembers
from lab.generators.simulate.actions import edit, fault, lose_state
from lab.generators.simulate.disasters import downgrade
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.repairs import repair
from lab.generators.simulate.terminal import Keyboard
from lab.generators.simulate.variants import HOSTS
from lab.support.extent import only_long


def broken(user, faults):
    for member, name in enumerate(faults.split()):
        fault(user, name, member)
    return user


def document_of(user, command):
    return json.loads(user.site.run((*command.split(), "-o", "json")).out)


@pytest.mark.parametrize(
    ("faults", "topic", "command"),
    [
        ("wipe stop", None, "apply"),
        ("damage", None, "member replace etcd-0"),
        ("lose wipe", "lost-host", "recover quorum --lost etcd-0"),
        ("wipe wipe wipe", "data-loss", "restore latest"),
    ],
)
def test_doctor_and_status_agree_on_a_step_that_is_accepted(begin, faults, topic, command):
    user = broken(begin(), faults)
    diagnosis = document_of(user, "doctor")
    step = diagnosis["next_step"]
    assert step.get("topic") == topic
    assert step["commands"][0]["line"] == f"etcdpilot {command}"
    assert diagnosis["findings"][0]["commands"][0] == step["commands"][0]
    assert document_of(user, "status")["next_step"] == step
    for asking in ("status", "doctor"):
        said = user.type(asking).text
        assert "etcdpilot repair" in said.partition("Next step:")[2]
        assert f"etcdpilot {command}" not in said, said
    assert user.type(command).events("done") and user.world.leader


@pytest.mark.parametrize("command", ["apply", "plan"])
def test_without_any_data_no_refusal_advises_a_recovery(begin, command):
    said = broken(begin(), "wipe wipe wipe").type(command).text
    assert "etcdpilot restore latest" in said and "recover quorum" not in said


@pytest.mark.parametrize("command", ["restart", "plan", "upkeep run --only doctor"])
def test_refusals_and_upkeep_name_repair_where_it_does_the_job(begin, command):
    user = broken(begin(), "wipe")
    advice = user.type(command).text.partition("Next step:")[2]
    assert re.match(r" Repair the cluster\. [^:]+:\s+etcdpilot repair$", advice, re.MULTILINE)
    assert user.type("repair --yes").code == 0
    assert document_of(user, "doctor")["next_step"] is None


def test_the_dry_run_of_a_rebuild_says_why_it_shows_no_plan(begin):
    said = broken(begin(), "wipe wipe").type("repair --rebuild --dry-run").text
    assert "are lost. A dry run cannot list the steps" in " ".join(said.split())


def test_a_repair_is_resumed_if_the_quorum_was_lost_while_its_plan_waited(begin, monkeypatch):
    user, crashing = broken(begin(), "wipe"), [1]

    def agree(_keyboard):
        if crashing:
            fault(user, "stop", crashing.pop())
            user.world.pass_time(10)
        return "y\n"

    monkeypatch.setattr(Keyboard, "isatty", lambda _: True)
    monkeypatch.setattr(Keyboard, "readline", agree)
    result = user.site.run(("repair",))
    assert result.code == 0 and not crashing, result.text
    assert why_unhealthy(user) == ""


def test_a_dry_run_without_steps_names_its_cluster_and_the_quorum(begin):
    said = broken(begin(), "lose lose lose").type("up --dry-run").text
    assert re.search(r"^prod: no steps +now no quorum", said, re.MULTILINE), said


def test_a_healthy_cluster_tries_no_plan(begin, monkeypatch):
    user = begin()
    monkeypatch.delattr(ManagedMembers, "trial")
    assert document_of(user, "doctor")["next_step"] is None
    assert "next_step" not in user.type("recover quorum").error


def test_the_trials_for_a_cluster_without_quorum_do_not_observe_again(begin, monkeypatch):
    user = broken(begin(), "lose wipe")
    monkeypatch.delattr(cluster_observation, "ask")
    assert user.type("doctor").documents.steps[0]["topic"] == "lost-host"


def test_a_member_is_replaced_whose_pod_is_being_evicted_from_a_silent_node(begin):
    user = broken(begin(in_pods=True), "lose")
    edit(user, "option", 0)
    user.world.pass_time(400)
    for command in ("member replace etcd-0", "apply"):
        assert user.type(command).code == 0, user.transcript[-1]
    assert why_unhealthy(user) == ""


@pytest.mark.parametrize("has_alarm", [True, False])
def test_repair_asks_before_it_deletes_the_whole_history(begin, has_alarm):
    user = broken(begin(), "fill")
    leader = user.world.leader
    leader.data.store = leader.store.next(is_full=has_alarm)
    error = repair(user).error
    assert error["facts"]["topic"] == "consent"
    assert error["commands"][0]["line"].endswith("--yes --delete-history")
    assert user.type("repair --yes --delete-history").code == 0, user.transcript[-1]
    assert not user.world.leader.store.is_full


@only_long
def test_a_rescue_that_stops_no_member_does_not_ask_to_stop_all(begin):
    result = broken(begin(), "stop").type("pki rescue")
    assert result.code == 0 and "Stop every member" not in result.text


def test_after_a_failed_recover_nospace_doctor_does_not_repeat_it(begin):
    user = broken(begin(in_pods=True), "fill")
    assert user.type("recover nospace").code == 6
    step = document_of(user, "doctor")["next_step"]
    assert step["commands"][0]["line"] == "etcdpilot recover nospace --keep-history 0"


def test_space_is_freed_although_the_file_lists_a_member_that_the_cluster_lacks(begin):
    user = broken(begin(), "fill")
    edit(user, "members", 0)
    result = user.type("recover nospace --keep-history 0")
    assert result.code in (0, 1) and not result.events("failed")
    assert not user.world.leader.store.is_full


def test_repair_removes_no_voter_that_is_only_missing_from_the_file(begin):
    user = broken(begin(members=5), "wipe")
    edit(user, "members", 3)
    user.type("repair --yes")
    assert len(user.world.leader.store.voters) == 5


def test_repair_asks_for_the_backup_if_a_recovery_finds_only_empty_volumes(begin):
    user = broken(begin(in_pods=True, members=1), "wipe")
    assert repair(user, answers=True).code == 0


@pytest.mark.parametrize("origin", ["built", "adopted"])
def test_a_leaving_member_that_the_quorum_needs_gets_its_release_back(begin, origin):
    user = begin(members=1, origin=origin)
    downgrade(user)
    assert user.type(f"member replace etcd-0 {HOSTS[1]}").code == 0, user.transcript[-1]


def test_a_pod_that_no_node_takes_is_replaced_and_its_old_claim_is_named(begin):
    user = begin(in_pods=True)
    user.type("down")
    result = repair(broken(user, "lose"), answers=True)
    assert result.code == 0
    assert re.search(r"etcd-0: pvc/\S+-data-1\n", result.text) and ".aside-" not in result.text


def test_without_most_hosts_and_the_state_the_next_step_is_to_get_the_state(begin):
    user = broken(begin(), "lose lose")
    lose_state(user)
    assert "state take-over" in document_of(user, "doctor")["next_step"]["remedy"]


def test_a_waiting_restart_does_not_hide_the_replacement_on_a_lost_node(begin):
    user = broken(begin(in_pods=True), "lose wipe")
    user.type("recover quorum --lost etcd-0")
    edit(user, "option", 0)
    assert "Replace the member" in document_of(user, "doctor")["next_step"]["remedy"]
    assert repair(user).code == 0, user.transcript[-1]


def test_a_leaving_member_is_started_for_the_quorum_if_no_node_takes_another(begin):
    user = begin(in_pods=True)
    user.type("down")
    broken(user, "lose").type("member remove etcd-1")
    user.type("repair --yes")
    assert user.world.leader


def test_without_records_an_import_is_suggested_before_a_new_cluster(begin):
    user = begin()
    lose_state(user)
    assert user.type("member remove etcd-0").error["commands"][0]["argv"][1] == "state"


def test_a_planned_member_without_certificates_does_not_block_a_recovery(begin):
    user = begin(tls="requested")
    edit(user, "members", 0)
    repair(broken(user, "lose lose"), answers=True)
    assert user.world.leader


def test_a_damaged_member_is_not_replaced_during_a_destruction(begin):
    user = begin()
    user.type("destroy", killed_at="stop and disable")
    error = repair(broken(user, "damage")).error
    assert error["commands"][0]["line"] == "etcdpilot destroy"


def test_a_member_that_runs_after_many_crashes_is_restarted_if_the_user_agrees(begin):
    user = begin()
    user.world.machines[HOSTS[0]].service("etcd").restarts = 4
    user.type_literally(tuple(repair(user).error["commands"][-1]["argv"][1:]))
    assert repair(user).code == 0


def test_a_refused_member_add_does_not_suggest_to_remove_that_member(begin):
    user = begin(tls="off")
    user.site.write(user.site.read() | {"tls": {"mode": "mutual"}})
    user.type("apply", killed_at="restart etcd")
    error = user.type(f"member add etcd-3 {HOSTS[3]}").error
    assert [each["line"] for each in error["commands"]] == ["etcdpilot apply"]


@only_long
def test_repair_asks_about_a_node_whose_loss_only_the_recovery_notices(begin):
    user = broken(begin(in_pods=True), "wipe")
    user.type("apply")
    assert repair(broken(user, "lose damage"), answers=True).code == 0


def test_an_interrupted_import_is_finished_before_a_restore(begin):
    user = broken(begin(members=1), "wipe")
    lose_state(user)
    command = f"state take-over --decrypt-with {user.site.home}/recovery.key"
    user.type(command, killed_at=12)
    assert repair(user).error["commands"][0]["argv"][1:3] == ["state", "take-over"]


@only_long
def test_no_new_host_is_suggested_while_nothing_can_sign_for_it(begin):
    user = broken(begin(tls="signer"), "lose")
    with user.site.editing() as document:
        document["tls"]["signer"] = user.site.new_signer("other")
    assert "member replace" not in document_of(user, "doctor")["next_step"]["remedy"]


def test_the_confirmation_of_a_removal_keeps_the_options_that_were_given(begin):
    user = begin(members=5)
    user.site.write(user.site.read() | {"members": user.members[:3]})
    [again] = user.type("apply --allow-revert --allow-removal etcd-3").error["commands"]
    assert {"--allow-revert", "etcd-3", "etcd-4"} <= set(again["argv"])


def test_no_restore_is_suggested_that_would_leave_no_member(begin):
    user = broken(begin(in_pods=True, members=1), "wipe")
    result = user.type("recover quorum --lost etcd-0")
    assert result.code and "restore latest --lost" not in result.text


@only_long
def test_a_damaged_member_is_replaced_before_a_rescue_is_finished(begin):
    user = broken(begin(), "damage stop stop")
    assert user.type("pki rescue --new-ca").code == 6
    step = document_of(user, "doctor")["next_step"]
    assert step["commands"][0]["line"] == "etcdpilot repair"
    repaired = user.type("repair --yes")
    assert repaired.code == 0
    assert repaired.text.index("promote etcd-0") < repaired.text.index("archive the old")


def test_an_external_learner_that_does_not_run_is_not_to_be_promoted(begin):
    user = begin(origin="external", tls="off", selection="--endpoints")
    user.site.run(("member", "add", "etcd-3", HOSTS[3], "--yes", *user.site.selection))
    said = broken(user, "grow").type("defrag").text
    assert "member remove" in said and "member promote" not in said


@only_long
def test_a_damaged_member_that_is_being_replaced_does_not_count_for_a_quorum(begin):
    user = broken(begin(), "damage")
    user.type("member replace etcd-0", killed_at="remove the old")
    fault(user, "damage", 1)
    assert repair(user, answers=True).code == 0


@only_long
def test_an_empty_member_rejoins_after_space_is_freed_and_no_data_moves(begin):
    user = broken(begin(), "wipe fill")
    edit(user, "data", 0)
    assert user.type("repair --yes --delete-history").code == 0, user.transcript[-1]
    assert len(user.world.leader.store.voters) == 3
