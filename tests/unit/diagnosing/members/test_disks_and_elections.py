"""A slow disk is blamed for elections only if it has stalled."""

from __future__ import annotations

import math

import pytest

from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.model.reports.evidence import Histogram
from tests.unit.doctor_evidence import NOW, cluster_evidence, member


@pytest.mark.parametrize(("stalls", "is_blamed"), [(0, False), (1, False), (6, True)])
def test_elections_without_stalls_are_not_put_down_to_the_disk(stalls, is_blamed):
    syncs = Histogram(((0.016, 900), (0.032, 990), (1.024, 1000 - stalls), (math.inf, 1000)))
    metrics = {"wal_fsync": syncs, "leader_changes": 5}
    evidence = cluster_evidence(member(2, metrics=metrics | {"started": NOW.timestamp() - 600}))
    (found,) = (each for each in diagnose(evidence) if each.rule == "DISK-002")
    assert found.severity.is_bad == ("may have caused 4 elections" in found.why) == is_blamed
