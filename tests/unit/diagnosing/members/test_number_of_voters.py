"""An even number of voters tolerates no more failures than one voter less."""

from etcdpilot.diagnosing.rules import diagnose
from tests.unit.doctor_evidence import cluster_evidence, member


def test_a_fourth_voter_is_reported_because_it_adds_no_tolerance():
    assert diagnose(cluster_evidence()) == ()
    findings = {each.rule: each for each in diagnose(cluster_evidence(member(4)))}
    assert "3 of them must work, so 1 may fail" in findings["CLU-005"].why
