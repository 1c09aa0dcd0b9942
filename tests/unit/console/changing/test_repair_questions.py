"""Each question of `repair` is answered only by its own options."""

import pytest

from etcdpilot.console.changing.dialog import Terminal, prompting
from etcdpilot.console.repair.terminal import unanswered
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.edits import EditTarget, FileEdit, Rejoin
from etcdpilot.model.errors import Refused
from etcdpilot.model.facts import Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.next_step import ACCEPT_LOSS, REBUILD, Question, Repair, Topic
from etcdpilot.workflows.repair.guesses import question_about_guess
from etcdpilot.workflows.repair.space_measuring import ways_to_free_space
from etcdpilot.workflows.repair.step_finder import needing
from tests.unit.doctor_evidence import cluster_evidence

TARGET = EditTarget("a", "", "etcd.service")
AGAIN = Command("repair --yes")
EVERY_OPTION = {("--lost", "a"), ("--lost", "b"), ("--member", "a"), ("--member", "b")}
EVERY_OPTION |= {("--rebuild",), ("--accept-data-loss",), ("--accept-guess",), ("--new-ca",)}
EVERY_OPTION |= {("--delete-history",)}


def fault(*edits):
    return Finding("CLU-004", Severity.ERROR, "a", "It is down.").with_fix(Fix(*edits))


def about_hosts(option, *names):
    answer = Repair(fault(), Remedy("Yes:"), options=(option,))
    lost = (("--lost", name) for name in names)
    return Question(fault(), Topic.LOST_HOST, "?", (needing(answer, *lost),))


@pytest.mark.parametrize(
    ("question", "options"),
    [
        (about_hosts(REBUILD, "a", "b"), "--lost a, --lost b"),
        (about_hosts(ACCEPT_LOSS, "a"), "--lost a, --accept-data-loss"),
        (list(ways_to_free_space(fault(), cluster_evidence()))[-1], "--delete-history"),
        (question_about_guess(fault(Rejoin(TARGET, True))), "--accept-data-loss"),
        (question_about_guess(fault(FileEdit(TARGET, "/f", "x", "y", True))), "--accept-guess"),
    ],
)
def test_an_answer_needs_each_of_its_options_and_the_refusal_names_it(question, options):
    needed = {tuple(each.split()) for each in options.split(", ")}
    assert question.answered_by(needed) == question.answers[0]
    for missing in needed:
        assert question.answered_by(EVERY_OPTION - {missing}) is None
        refusal = unanswered(question, EVERY_OPTION - {missing}, AGAIN)
        assert isinstance(refusal, Refused)
        assert refusal.advice.commands == (AGAIN.plus("{}", missing),)


def test_a_question_stays_open_after_its_first_prompt(monkeypatch):
    """Otherwise a line of progress erases the host that is being typed."""
    monkeypatch.setattr(Terminal, "is_asking", False)
    with prompting():
        with prompting():
            pass
        assert Terminal.is_asking
    assert not Terminal.is_asking
