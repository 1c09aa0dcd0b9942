"""A run of the timer that meets a change leaves no problem that outlasts it."""

from copy import replace
from datetime import UTC, datetime, timedelta

import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.diagnosing.rules import diagnosis_of
from etcdpilot.diagnosing.summary.upkeep_result import doctor_result
from etcdpilot.model.reports.upkeep_tasks import UpkeepRecord
from etcdpilot.model.state.locks import RunningChange
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.upkeep_notes import TASKS
from etcdpilot.workflows.repair.advised_step import during_change
from tests.unit.doctor_evidence import cluster_evidence, dead

UPGRADE = RunningChange("upgrade", 2, 9, frozenset({"m2"}))
FILE = "name: prod\nhosts: {kind: external}\naccess: {endpoints: ['http://127.0.0.1:1']}\n"


def test_a_member_that_restarts_is_not_recorded_as_blocked_by_a_firewall():
    diagnosis = diagnosis_of(cluster_evidence(dead(2), reached=True))
    assert "CLU-018" in {each.code for each in doctor_result(diagnosis).troubles}
    result = doctor_result(replace(diagnosis, change=UPGRADE))
    assert not UpkeepRecord().with_result(result, datetime.now(UTC)).problems


@pytest.mark.parametrize(("days", "is_shown"), [(0, False), (2, True)])
def test_nobody_is_told_to_wait_for_a_change_that_has_ended(tmp_path, days, is_shown):
    """One that the runs of days have met may be that of another machine."""
    diagnosis = during_change(replace(diagnosis_of(cluster_evidence(dead(2))), change=UPGRADE))
    record, now = UpkeepRecord(), datetime.now(UTC)
    for moment in (now - timedelta(days=days), now):
        record = record.with_result(doctor_result(diagnosis), moment)
    assert [each.trouble.code for each in record.problems] == ["TOOL-008"]
    StateFolder(tmp_path / ".etcdpilot/prod").note(TASKS, record)
    (tmp_path / "cluster.yaml").write_text(FILE)
    said = CliRunner().invoke(main, ["upkeep", "status", "-f", str(tmp_path / "cluster.yaml")])
    assert "doctor" in said.output
    assert ("Wait until the running change" in said.output) is is_shown
