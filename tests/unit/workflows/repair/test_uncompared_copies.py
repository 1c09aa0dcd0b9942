"""A repair names the copy of data that it could not compare, if it has made one."""

from etcdpilot.model.steps.steps import KeepCopy
from etcdpilot.workflows.repair.report import RepairReport

STEP = KeepCopy("a", "", "/data", "/data/member/wal", "it could not be compared")
PATH = "/data/member.kept-7"


def test_the_advice_has_the_whole_name_of_the_copy():
    report = RepairReport()
    report.note_step(STEP, PATH)
    (task,) = report.afterwards
    assert report.kept == [("a", PATH)]
    assert [f"a:{PATH}" in command.words for command in task.commands] == [True, True]


def test_a_copy_that_did_not_fit_is_not_reported():
    report = RepairReport()
    report.note_step(STEP)
    assert not report.kept and not report.afterwards
