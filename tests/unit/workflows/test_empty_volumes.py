"""A volume counts as empty only if it cannot have a client's write."""

from etcdpilot.model.reports.starts import DataReport
from etcdpilot.workflows.repair.pods import is_empty


def test_the_remains_of_a_rejected_first_start_are_empty():
    assert is_empty(DataReport(has_wal=True, logged=3, voters=3))


def test_data_that_may_have_writes_is_not_empty():
    assert not is_empty(DataReport(has_wal=True, logged=4, voters=3))
    assert not is_empty(DataReport(has_wal=True, logged=3, voters=3, revision=9))
    assert not is_empty(DataReport(has_wal=True, logged=3, voters=3, unchecked="the database"))
