"""Each question of `repair` is answered only by its own options."""

import pytest
from etcdpilot.workflows.repair.candidates import question_about_history

from etcdpilot.console.repair.questions import answer_to
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.edits import EditTarget, FileEdit, Rejoin
from etcdpilot.model.errors import Refused
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.next_step import Question, Repair, Topic
from etcdpilot.workflows.repair.external import question_about_guess

TARGET = EditTarget("a", "", "etcd.service")
AGAIN = Command("repair --yes")
EVERY_OPTION = {("--lost", "a"), ("--lost", "b"), ("--member", "a"), ("--member", "b")}
EVERY_OPTION |= {("--rebuild",), ("--accept-data-loss",), ("--accept-guess",), ("--new-ca",)}
EVERY_OPTION |= {("--delete-history",)}


def fault(*edits):
    return Finding("CLU-004", Severity.ERROR, "a", "It is down.", remedy=Remedy(*edits))


def about(topic, words):
    command = Command(words)
    return Question(fault(), topic, "?", (Repair(fault(), Remedy("Yes:", command), command),))


@pytest.mark.parametrize(
    ("question", "options"),
    [
        (about(Topic.LOST_HOST, "member remove a"), "--lost a"),
        (about(Topic.LOST_HOST, "apply --allow-removal a"), "--lost a"),
        (about(Topic.LOST_HOST, "recover quorum --lost a --lost b"), "--lost a, --lost b"),
        (about(Topic.LOST_HOST, "restore latest --lost a"), "--lost a, --accept-data-loss"),
        (about(Topic.HISTORY, "recover quorum --member b"), "--member b"),
        (about(Topic.DATA_LOSS, "recover data"), "--rebuild"),
        (about(Topic.DATA_LOSS, "recover data --accept-data-loss"), "--accept-data-loss"),
        (about(Topic.STATE, "pki rescue --new-ca"), "--new-ca"),
        (question_about_history(fault()), "--delete-history"),
        (question_about_guess(fault(Rejoin(TARGET, True))), "--accept-data-loss"),
        (question_about_guess(fault(FileEdit(TARGET, "/f", "x", "y", True))), "--accept-guess"),
    ],
)
def test_an_answer_needs_each_of_its_options_and_the_refusal_names_it(question, options):
    needed = {tuple(each.split()) for each in options.split(", ")}
    assert answer_to(question, needed, AGAIN) == question.answers[0]
    for missing in needed:
        with pytest.raises(Refused) as refused:
            answer_to(question, EVERY_OPTION - {missing}, AGAIN)
        assert refused.value.advice.commands == (AGAIN.plus("{}", missing),)
