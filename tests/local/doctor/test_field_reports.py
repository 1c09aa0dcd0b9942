"""Keeps `lab/bin/field-reports` working. That runs all situations, and is not part of the tests."""

from __future__ import annotations

import pytest

from lab.generators.field_reports.command import details
from lab.generators.field_reports.measuring import SITUATIONS, measure
from lab.support.local.raw_etcd import usual_binaries

pytestmark = pytest.mark.local


async def test_a_situation_is_recreated_and_another_cause_does_not_count_as_named() -> None:
    outcome = await measure(SITUATIONS["data-of-an-earlier-cluster"], usual_binaries()[-1])
    assert outcome.is_right, outcome.findings
    assert not SITUATIONS["wal-damaged"].cause.is_named_by(outcome.findings[0])
    assert next(details(outcome, verbose=False)).startswith("CLU-001 critical")
