"""Members that run without a connection to each other need not have a faulty network."""

from copy import replace

from etcdpilot.diagnosing.rules import diagnosis_of
from etcdpilot.model.knowledge import Known
from tests.unit.doctor_evidence import NO_LEADER, cluster_evidence, cut_off, status


def test_a_member_without_a_leader_beside_a_quorum_may_be_stuck_at_its_log():
    alone = cut_off(1, 3, number=2)
    stuck = replace(alone, read=NO_LEADER, status=Known(status(2, leader=0)))
    for second, is_advised in ((stuck, True), (alone, False)):
        first = diagnosis_of(cluster_evidence(second)).findings[0]
        assert first.rule == "CLU-011"
        assert ("nothing reads its log" in str(first.remedy)) == is_advised
