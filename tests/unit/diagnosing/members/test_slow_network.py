"""Round trips between members are judged only while they are connected."""

import pytest

from etcdpilot.diagnosing.members.speed import slow_network
from etcdpilot.model.reports.evidence import Histogram
from tests.unit.doctor_evidence import cluster_evidence, member

SLOW = Histogram(((0.2048, 0), (0.4096, 100)))


@pytest.mark.parametrize("is_connected", [True, False])
def test_only_a_connected_member_can_be_far_away(is_connected):
    metrics = {"round_trips": (("2", SLOW),), "connected": (("2", is_connected),)}
    found = list(slow_network(cluster_evidence(member(1, metrics=metrics))))
    assert bool(found) == is_connected
