"""`--yes` confirms a plan. It stands for no answer, and for no name of a cluster or a member."""

import io
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from etcdpilot.cli import destroy
from etcdpilot.cli.main import main
from etcdpilot.cli.pki.rescue import ask_for_rescue
from etcdpilot.console.changing.terminal_changes import confirm_removals
from etcdpilot.console.recovery.restore_dialog import confirm_restore
from etcdpilot.console.recovery.state_copy_questions import believes
from etcdpilot.console.repair.terminal import RepairTerminal
from etcdpilot.console.selecting.invocation import Invocation
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import Refused
from etcdpilot.model.next_step import ACCEPT_LOSS, Question, Repair, Topic
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.cluster_spec import HostKind
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.planning.checks.proof import planned_steps
from etcdpilot.workflows.repair.loop import RepairLoop
from tests.unit.clusters import cluster
from tests.unit.doctor_evidence import NOTHING_TO_DO
from tests.unit.planning.checks.inputs import A, B, inputs
from tests.unit.tables import cases, refused_if
from tests.unit.workflows.repair.broken_clusters import fault, options_text

FLAGS = (
    "--rebuild",
    "--accept-data-loss",
    "--accept-guess",
    "--delete-history",
    "--new-ca",
    "--reset-password",
    "--finish-change",
)


@pytest.fixture(autouse=True)
def no_terminal(monkeypatch):
    monkeypatch.setattr("sys.stdin", io.StringIO("y\n"))


@pytest.mark.parametrize("option", ["", *FLAGS, "--lost m2", "--member m2", "--new-host h4"])
def test_a_repair_gets_only_the_answers_that_were_typed(monkeypatch, option):
    given = []
    monkeypatch.setattr(RepairLoop, "repair", lambda loop: given.append(loop.run.options))
    CliRunner().invoke(main, ["repair", "--yes", *option.split()], catch_exceptions=False)
    assert list(map(options_text, given)) == [option]


@pytest.mark.parametrize("topic", Topic)
def test_yes_answers_no_question_of_a_repair(topic):
    question = Question(fault(), topic, "?", (Repair(fault(), Remedy(), options=(ACCEPT_LOSS,)),))
    with pytest.raises(Refused) as refusal:
        RepairTerminal(Invocation(yes=True), dry_run=False).ask(question, [])
    assert refusal.value.facts["topic"] == topic.value


@cases(
    "kind, yes, meant, is_refused",
    {
        "hosts, with --yes": (HostKind.SSH, True, None, True),
        "hosts, with another name": (HostKind.SSH, True, "test", True),
        "hosts, with the name": (HostKind.SSH, False, "prod", False),
        "local, with --yes": (HostKind.LOCAL, True, None, False),
        "local, with nothing": (HostKind.LOCAL, False, None, True),
    },
)
def test_a_restore_or_a_blind_rescue_on_hosts_needs_the_name(kind, yes, meant, is_refused):
    context = Mock(wanted=cluster(kind=kind))
    with refused_if(is_refused):
        confirm_restore(meant, yes=yes)(context, NOTHING_TO_DO)
    with refused_if(is_refused):
        ask_for_rescue(context, lost=True, yes=yes, meant=meant)


@cases(
    "meant, is_refused",
    {"--yes": ("", True), "another": ("test", True), "its own": ("prod", False)},
)
def test_destroy_needs_the_name(meant, is_refused):
    with refused_if(is_refused):
        destroy.confirm(Mock(wanted=cluster()), meant)


@cases("named, is_refused", {"none": ((), True), "another": ((B,), True), "it": ((A,), False)})
def test_yes_removes_only_a_voter_that_was_named(named, is_refused):
    start = inputs().observed.membership
    plan = Plan("prod", start, tuple(planned_steps([RemoveMember(A, "a5", "")], start)))
    with refused_if(is_refused):
        confirm_removals(named, yes=True)(Mock(), plan)


@pytest.mark.parametrize("is_trusted", [False, True])
def test_a_script_uses_an_unsigned_copy_of_the_state_only_with_its_option(is_trusted):
    assert believes("Nobody has signed it.", is_trusted=is_trusted) is is_trusted
