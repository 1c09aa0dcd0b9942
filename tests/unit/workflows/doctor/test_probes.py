"""The table of probes names its functions as text, and joins what they find."""

import inspect
from copy import replace
from datetime import timedelta

import pytest

from etcdpilot.diagnosing.rules import diagnosis_of
from etcdpilot.diagnosing.summary.status_view import status_of
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.known_backups import Backups
from etcdpilot.model.reports.recording_notes import Recording
from etcdpilot.model.spec.backup_settings import LastCopy
from etcdpilot.workflows.doctor.diagnose import needs_hosts
from etcdpilot.workflows.doctor.probes import STAGES, merged
from tests.unit.doctor_evidence import NOW, cluster_evidence

HOUR = timedelta(hours=1)


def test_each_probe_is_a_function_from_evidence_to_evidence():
    probes = [probe for stage in STAGES for probe in stage]
    assert len({probe.function for probe in probes}) == len(probes)
    for probe in probes:
        function = probe.load()
        assert inspect.iscoroutinefunction(function) and probe.first <= probe.last, probe
        assert function.__code__.co_varnames[:2] == ("evidence", "look"), probe


def test_the_probes_of_a_stage_append_in_the_order_of_the_table():
    before = cluster_evidence(doubts=("a",))
    results = [replace(before, doubts=("a", "b"), name="new"), replace(before, doubts=("a", "c"))]
    assert merged(before, results) == replace(before, doubts=("a", "b", "c"), name="new")


def test_two_probes_of_a_stage_cannot_replace_one_field():
    before = cluster_evidence(doubts=("a",))
    with pytest.raises(AssertionError, match="doubts"):
        merged(before, [replace(before, doubts=("b",)), replace(before, doubts=("c",))])


def glance(**changes):
    diagnosis = diagnosis_of(cluster_evidence(depth=Depth.GLANCE, managed=True, **changes))
    return diagnosis, status_of(diagnosis)


@pytest.mark.parametrize(
    "backups",
    [
        Backups(None, 30 * HOUR, HOUR),
        Backups(None, HOUR, HOUR, copy=LastCopy("gs://b", NOW - 9 * HOUR, "Denied.")),
        Backups(None, HOUR, HOUR, recording=Recording(until=NOW - 9 * HOUR)),
    ],
    ids=["overdue", "the second store lags", "the recorder is silent"],
)
def test_an_error_in_the_records_of_backups_is_one_for_status_too(backups):
    diagnosis, status = glance(backups=backups)
    assert status.healthy and status.is_bad and needs_hosts(diagnosis, status)


def test_standing_advice_neither_shows_in_status_nor_costs_a_login():
    diagnosis, status = glance(backups=Backups(None, None, None, unencrypted=("s3://b",)))
    assert "BAK-008" in {each.rule for each in diagnosis.findings}
    assert status.worst is None and not needs_hosts(diagnosis, status)
