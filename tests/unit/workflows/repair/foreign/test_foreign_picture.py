"""How the members of other people's units are classified."""

from copy import replace

from etcdpilot.model.edits import Rejoin, ServiceEdit
from etcdpilot.model.repair_picture import Cure, HostState
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.spec.embedded_etcd import K3s
from etcdpilot.planning.repair.classifier import classify
from etcdpilot.workflows.repair.repair_interface import Attempts
from tests.unit.data_copies import data_copy
from tests.unit.doctor_evidence import NO_LEADER, cluster_evidence, dead, member
from tests.unit.start_evidence import all_down, one_down, seen
from tests.unit.tables import cases
from tests.unit.workflows.repair.broken_clusters import (
    DAMAGED,
    M2,
    WIPED,
    after,
    copy_of,
    diagnosed,
    fault,
    installed,
    pictured,
    removed,
    three,
)

STOPPED, BROKEN = seen(2), seen(2, data=DAMAGED)
CONTAINED = (copy_of(2, Relation.CONTAINS),)
SERVING = data_copy("m1", "c1", leader=1)
MUST_REJOIN = fault("DATA-016", Rejoin(M2))
START = ServiceEdit(M2, "etcd.service")


def classified(evidence, *findings, attempts=None):
    evidence = replace(evidence, installed=evidence.installed or three())
    diagnosis = diagnosed(evidence, *findings)
    return classify(diagnosis, attempts or Attempts()).member("m2")


def beside_quorum(copy):
    return one_down(BROKEN, copies=(SERVING, copy))


@cases(
    "evidence, expected",
    {
        "working": (cluster_evidence(), "WORKS SOUND"),
        "stopped": (one_down(STOPPED), "DOWN UNKNOWN"),
        "stopped and compared": (one_down(STOPPED, copies=CONTAINED), "DOWN SOUND"),
        "empty": (one_down(seen(2, data=WIPED)), "DOWN UNUSABLE"),
        "empty below a mount point": (
            one_down(seen(2, data=WIPED, unmounted="/var")),
            "STUCK UNKNOWN",
        ),
        "damaged": (one_down(BROKEN), "FAILS UNKNOWN"),
        "damaged and compared": (one_down(BROKEN, copies=CONTAINED), "DOWN UNUSABLE"),
        "damaged, of this cluster": (beside_quorum(copy_of(2, Relation.UNKNOWN)), "DOWN UNUSABLE"),
        "damaged, of unknown origin": (
            beside_quorum(copy_of(2, Relation.UNKNOWN, "")),
            "FAILS UNKNOWN",
        ),
        "damaged, with other writes": (
            beside_quorum(copy_of(2, Relation.DIFFERS)),
            "FAILS UNKNOWN",
        ),
        "damaged, another compared": (
            beside_quorum(copy_of(3, Relation.CONTAINS)),
            "FAILS UNKNOWN",
        ),
        "damaged in an outage": (all_down(BROKEN), "DOWN UNUSABLE"),
        "damaged and removed": (removed(BROKEN), "DOWN UNUSABLE OUT"),
        "damaged and read-only": (one_down(replace(BROKEN, is_read_only=True)), "STUCK UNUSABLE"),
    },
)
def test_a_member_is_classified_by_its_data(evidence, expected):
    assert classified(evidence) == pictured("m2", expected)


@cases(
    "down, hosts, host",
    {
        "its host was not read": ([dead(2)], [installed(1)], HostState.SILENT),
        "its host was read": ([dead(2)], three(), HostState.UP),
        "it runs without a leader": ([member(2, read=NO_LEADER)], [installed(1)], HostState.UP),
        "there is no quorum": ([dead(1), dead(2), dead(3)], [installed(1)], HostState.UP),
        "k3s owns the members": ([dead(2)], [installed(1, K3s())], HostState.UP),
    },
)
def test_a_host_is_silent_only_if_a_quorum_misses_its_member(down, hosts, host):
    assert classified(cluster_evidence(*down, installed=hosts)).host is host


@cases(
    "evidence, finding, expected",
    {
        "a rejoin": (one_down(STOPPED, copies=CONTAINED), MUST_REJOIN, "DOWN UNUSABLE"),
        "a rejoin, not compared": (one_down(STOPPED), MUST_REJOIN, "FAILS UNKNOWN"),
        "a rejoin between crashes": (
            cluster_evidence(starts=(STOPPED,)),
            MUST_REJOIN,
            "FAILS UNKNOWN",
        ),
        "a rejoin without a quorum": (all_down(STOPPED), MUST_REJOIN, "DOWN UNKNOWN"),
        "a rejoin on another host": (
            one_down(STOPPED),
            fault("DATA-016", Rejoin(replace(M2, host="h3"))),
            "DOWN UNKNOWN",
        ),
        "a start": (one_down(STOPPED), fault("CLU-004", START), "DOWN UNKNOWN"),
        "all have moved": (all_down(STOPPED), fault("CLU-028", where="cluster"), "DOWN UNUSABLE"),
        "one has moved": (all_down(STOPPED), fault("CLU-028"), "DOWN UNKNOWN"),
    },
)
def test_only_some_findings_rule_out_undamaged_data(evidence, finding, expected):
    assert classified(evidence, finding) == pictured("m2", expected)


@cases(
    "start, attempts, expected",
    {
        "started": (STOPPED, after(Cure.START, START), "FAILS UNKNOWN"),
        "left out of a start": (STOPPED, after(Cure.START), "DOWN UNKNOWN"),
        "rejoined": (BROKEN, after(Cure.REJOIN, Rejoin(M2)), "STUCK UNUSABLE"),
    },
)
def test_an_attempt_counts_only_if_it_has_touched_the_member(start, attempts, expected):
    assert classified(one_down(start), attempts=attempts) == pictured("m2", expected)


def test_the_members_of_another_history_are_in_the_picture():
    evidence = cluster_evidence(copies=(SERVING, data_copy("rival", "c2")))
    members = classify(diagnosed(evidence), Attempts()).members
    assert members[3:] == (pictured("rival", "WORKS UNKNOWN OUT"),)
