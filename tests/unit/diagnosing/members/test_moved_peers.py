"""etcd's metric of a peer can stay at 0 after the name of that peer has got a new address."""

import pytest

from etcdpilot.diagnosing.members.peer_rules import peers_apart
from tests.unit.doctor_evidence import cluster_evidence, cut_off, member


@pytest.mark.parametrize(
    ("host", "is_connected", "findings"),
    [("m2.example", True, 0), ("m2.example", False, 1), ("10.0.0.12", True, 1)],
)
def test_a_named_peer_that_reports_the_connection_is_not_apart(host, is_connected, findings):
    entry = {"peer_urls": (f"https://{host}:2380",)}
    peer = member(2, entry=entry, metrics={"connected": (("1", is_connected), ("3", True))})
    assert len(list(peers_apart(cluster_evidence(cut_off(2, number=1), peer)))) == findings
