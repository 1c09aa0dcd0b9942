"""A diagnosis has one next action, and manual steps only where `repair` cannot act."""

from unittest.mock import Mock

from etcdpilot.console.findings.status_output import next_step_text, notes_text
from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.edits import EditTarget, FileEdit, ServiceEdit
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.facts import EXPIRED_CA, Fix
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import (
    REPAIR,
    ManualTask,
    Question,
    Repair,
    Topic,
    ending_with_repair,
    notes_in,
)
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.spec.managers import Kubeadm, Manager
from etcdpilot.model.step_wording import add_step

START = ServiceEdit(EditTarget("a", "10.0.0.1", "etcd.service"), "etcd.service")
RECIPE = Remedy("Keep its data.", "Stop it:", Command.shell("systemctl stop etcd"), START)
DOWN = Finding.error("CLU-004", "a", "The member is down.", "", RECIPE)
IN_PLACE = Repair(DOWN, Remedy("Correct it:", REPAIR, edits=[START]))


def left_to_do(finding, step, manager):
    return Diagnosis(Mock(manager=manager), Mock(), (finding,), next_step=step).tasks_in(finding)


def test_an_error_that_a_single_repair_cures_advises_repair_after_its_notes():
    fix = Fix("First get a new CA.", EXPIRED_CA.fix("Replace it"))
    expired = Finding.error("TLS-001", "ca", "", "", fix)
    assert left_to_do(expired, None, Manager()) == (
        "First get a new CA.\n"
        "Create a new CA, which issues all certificates again: etcdpilot repair"
    )
    assert left_to_do(expired, ManualTask(expired, fix.advice), Manager()) == fix.advice
    assert left_to_do(Finding.warning("TLS-001", "ca", "", "", fix), None, Manager()) == fix.advice


def test_a_finding_that_repair_cures_keeps_only_its_caution():
    assert left_to_do(DOWN, IN_PLACE, Manager()) == "Keep its data."


def test_the_line_to_change_stays():
    edit = FileEdit(START.target, "/etc/default/etcd", "ETCD_NAME=b\n", "ETCD_NAME=a\n")
    wrong = Finding.error("CLU-070", "a", "", "", Remedy(edit, START))
    step = Repair(DOWN, Remedy("Correct it:", REPAIR, edits=[edit, START]))
    assert left_to_do(wrong, step, Manager()) == edit.wording


def test_a_finding_keeps_its_steps_if_they_are_left_to_a_person():
    assert left_to_do(DOWN, ManualTask(DOWN, RECIPE), Manager()) == RECIPE
    assert left_to_do(DOWN, IN_PLACE, Kubeadm()) == RECIPE
    clock = Finding.error("HOST-001", "b", "", "", "Run: " + Command.shell("timedatectl"))
    assert left_to_do(clock, IN_PLACE, Manager()) == clock.remedy


def test_a_question_shows_the_answer_that_only_a_person_can_carry_out():
    boot = ManualTask(DOWN, Remedy("No: start it."))
    answers = (boot, Repair.by(DOWN, Command("member remove a")))
    question = Question(DOWN, Topic.LOST_HOST, "Is its host gone?", answers)
    note = " ".join(notes_text(question).split())
    assert note == "Note: `repair` will ask: Is its host gone? No: start it."
    assert next_step_text(question).endswith("etcdpilot repair")


def test_a_person_is_told_to_repair_in_place_of_a_single_repair():
    step = Repair.by(DOWN, Command("recover nospace"))
    error = ClusterFailed("The write has failed.", remedy=Remedy("It is full.", step.remedy))
    add_step(error, step, Command("kv put a b"))
    assert error.advice.commands == (REPAIR,) and str(error.advice).startswith("It is full.")


def test_repair_is_said_to_replace_only_the_commands_that_it_would_run():
    step = Repair.by(DOWN, Command("member replace a"))
    assert "replaces the commands above" in str(ending_with_repair(step.remedy, step))
    saving_first = Remedy(Command("backup save"), step.remedy)
    assert "replaces" not in str(ending_with_repair(saving_first, step))


def test_a_note_keeps_its_list_but_no_line_that_leads_to_a_command():
    keys = "Add --decrypt-with FILE, with the key of one of these:\n    age1a\n    age1b"
    advice = Remedy(
        "On the host:", "Stop it:", Command("down"), THEN_AGAIN, keys, "Or:", "Do not start it."
    )
    assert notes_in(advice) == f"{keys}\nDo not start it."
