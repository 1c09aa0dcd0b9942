"""A repair says each thing once, hides no failure or loss, and ends with the user's tasks."""

import io
import sys
from copy import replace
from datetime import UTC, datetime
from unittest.mock import Mock

import pytest

from etcdpilot.console.findings.diagnosis_output import folded_gaps
from etcdpilot.console.loss_output import copies_text
from etcdpilot.console.recovery.copy_table import USED, CopyRow, CopyTable
from etcdpilot.console.recovery.restore_dialog import RestoreOutcome
from etcdpilot.console.repair.activity_line import StatusLine
from etcdpilot.console.repair.repair_screen import RepairScreen, StepCounter
from etcdpilot.console.repair.terminal import RepairTerminal
from etcdpilot.console.selecting.invocation import Invocation
from etcdpilot.model.advice import Remedy
from etcdpilot.model.findings import Finding
from etcdpilot.model.losses import (
    CopyOrigin,
    DataTrouble,
    KeyLoss,
    ListedCopy,
    LossCause,
    LossReport,
)
from etcdpilot.model.plans.events import Done, Failed, Planned
from etcdpilot.model.state.restore_record import GivenUpCopy
from etcdpilot.model.steps.steps import RestartMember
from etcdpilot.workflows.repair.loop import continue_killed_repair
from etcdpilot.workflows.repair.report import RepairReport
from tests.support.terminal_session import screen_after
from tests.support.way_back import HEADING

A, B = ListedCopy("a", CopyOrigin.MEMBER, 9), ListedCopy("b", CopyOrigin.MEMBER, 7)
LOSS = LossReport(
    datetime.now(UTC),
    (LossCause("c", DataTrouble.MISSING),),
    (A, B),
    used="b",
    keys=(KeyLoss(A, B),),
)
STEPS = [RestartMember(name, "it hangs") for name in "abc"]


def test_a_loss_is_printed_again_only_if_it_has_changed_or_a_step_has_run(capsys):
    screen = RepairScreen()
    screen.print_loss(LOSS)
    whole = capsys.readouterr().out
    screen.print_loss(LOSS)
    assert capsys.readouterr().out == ""

    later = replace(A, revision=12)
    screen.print_loss(replace(LOSS, copies=(later, B), keys=(KeyLoss(later, B),)))
    news = capsys.readouterr().out
    assert "COPY" in news and "data of revision 12 is replaced" in news and "missing" not in news

    screen.note_change()
    screen.print_loss(LOSS)
    assert capsys.readouterr().out == whole


def test_a_choice_that_is_asked_again_shows_the_cost_of_every_answer(capsys):
    screen, choice = RepairScreen(), replace(LOSS, used="", keys=(KeyLoss(A, B), KeyLoss(B, A)))
    screen.print_loss(choice)
    screen.print_loss(replace(choice, open_ended=("a",)))
    assert capsys.readouterr().out.count("If you keep") == 4


@pytest.mark.parametrize(
    ("details", "last", "lines"),
    [
        (False, Done(3, STEPS[2], 0), ["✓ 3 steps done in 0.0 s"]),
        (False, Failed(3, STEPS[2], "No."), ["✓ 2 of 3 steps done in 0.0 s", "✗ [3/3] restart c"]),
        (
            False,
            Done(3, STEPS[2], 0, "No."),
            ["✓ 2 of 3 steps done in 0.0 s", "✗ [3/3] restart c: No."],
        ),
        (False, Done(3, STEPS[0], 0), ["✓ 2 of 3 steps done in 0.0 s", "✓ restart a"]),
        (
            True,
            Done(3, STEPS[2], 0),
            ["✓ [1/3] restart a", "✓ [2/3] restart b", "✓ [3/3] restart c"],
        ),
    ],
)
def test_only_listed_steps_that_succeed_are_summed_up(capsys, details, last, lines):
    counter = StepCounter(RepairScreen(shows_details=details))
    counter.expect(Mock(steps=[Mock(step=step) for step in STEPS]))
    for event in (Planned(3), Done(1, STEPS[0], 0), Done(2, STEPS[1], 0), last):
        counter.show(event)
    assert capsys.readouterr().out.splitlines() == lines


@pytest.fixture
def after_a_restore():
    restored = RestoreOutcome("prod is restored.", (), (("a", "/old"),), (Remedy("Restart them."),))
    terminal = RepairTerminal(Invocation(), dry_run=False, restored=restored)
    terminal.show_finding(Finding.warning("DATA-030", "a", "It is odd.", remedy="Look at it."))
    return terminal


def test_the_tasks_stand_below_the_result_and_the_way_back(after_a_restore, capsys):
    report = RepairReport(changes=["rebuild"], afterwards=[Remedy("Import the v2 keys.")])
    report.given_up.append(Mock(GivenUpCopy, rank=1, is_of_kubernetes=False))
    report.given_up[0].name = "a:/old"
    after_a_restore.show_summary(report)
    said = capsys.readouterr().out
    in_order = ("✓ Repaired.", "Old files: a: /old", HEADING, "Look at it.", "Restart them.")
    assert sorted(in_order, key=said.index) == [*in_order]
    assert said.endswith("Still to do:\n- Restart them.\n- Import the v2 keys.\n")


def test_an_interrupted_repair_prints_its_restore_the_way_back_and_its_tasks(
    after_a_restore, capsys
):
    report = RepairReport(changes=["rebuild"])
    report.given_up.append(Mock(GivenUpCopy, rank=1, is_of_kubernetes=False))
    report.given_up[0].name = "a:/old"
    after_a_restore.show_interruption(report)
    said = capsys.readouterr().out
    in_order = ("prod is restored.", "Old files: a: /old", HEADING, "Look at it.")
    assert sorted(in_order, key=said.index) == [*in_order]
    assert "Repaired" not in said and said.endswith("- Restart them.\n")


@pytest.mark.parametrize("is_uncounted", [False, True])
def test_the_result_says_if_writes_may_be_lost(after_a_restore, capsys, is_uncounted):
    after_a_restore.has_uncounted_loss = is_uncounted
    after_a_restore.show_summary(RepairReport(changes=["rebuild"]))
    assert ("only the lost members had" in capsys.readouterr().out) == is_uncounted


@pytest.mark.parametrize(("last_id", "is_shown"), [("c1", True), ("c2", False)])
def test_the_next_repair_shows_the_restore_of_a_killed_one_once(
    monkeypatch, tmp_path, last_id, is_shown
):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    cluster = Mock(state=tmp_path)
    last = Mock(cluster_id=last_id)
    monkeypatch.setattr(
        "etcdpilot.workflows.backup.snapshot_restore.completed_restore", lambda _: last
    )
    killed, second, third = (Mock(report=RepairReport()) for _ in range(3))
    continue_killed_repair(cluster, killed)
    killed.report.note_restore("c1")

    continue_killed_repair(cluster, second)
    second.report.note_shown()
    continue_killed_repair(cluster, third)

    shown = [run.user.show_restored.called for run in (killed, second, third)]
    assert shown == [False, is_shown, False]


def test_the_status_line_leaves_no_trace_whoever_writes_next(monkeypatch):
    terminal = io.StringIO()
    monkeypatch.setattr(sys, "stdout", terminal)
    monkeypatch.setattr(sys, "stderr", terminal)
    status = StatusLine()
    with status.below_output():
        for stream in (sys.stdout, sys.stderr):
            status.show("… a long step")
            assert screen_after(terminal.getvalue()).endswith("… a long step\n")
            print("news", file=stream)
        status.show("… the last step")
    assert screen_after(terminal.getvalue()) == "news\nnews\n"


def test_doctor_names_a_gap_once_for_all_members_that_have_it():
    gaps = [
        "the log of a: denied",
        "alarms: no quorum",
        "the log of b: denied",
        "the log of c: empty",
    ]
    assert folded_gaps(gaps) == ["the log of a and b: denied", gaps[1], gaps[3]]


@pytest.mark.parametrize(("revision", "tables"), [(3, 1), (8, 2), (None, 2)])
def test_a_second_table_needs_a_copy_that_may_be_better(capsys, revision, tables):
    screen = RepairScreen()
    screen.print_loss(LOSS)
    used = CopyRow("b", "runs", "sound", 7, USED)
    kept = CopyRow("b:/etcd.old", "kept", "not read", revision, "restore")
    screen.print_comparison(CopyTable((), (used, kept)))
    assert capsys.readouterr().out.count("COPY") == tables


def test_a_long_path_gets_its_own_line_on_a_terminal_and_not_in_a_pipe(monkeypatch):
    kept = ListedCopy("b:/var/lib" + "/etcd" * 12, CopyOrigin.KEPT, 5, note="set aside by restore")
    loss = replace(LOSS, copies=(B, kept))
    monkeypatch.setenv("COLUMNS", "80")
    assert len(copies_text(loss).splitlines()) == 3
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    assert copies_text(loss).splitlines() == [
        "COPY  KIND    AGE      REVISION  NOTE",
        "b     member  unknown  7         to be used",
        kept.name,
        "      kept    unknown  5         set aside by restore",
    ]
