"""Members that lose their data after a repair has changed their IDs, or their open databases."""

from copy import replace
from unittest.mock import MagicMock

import pytest

from etcdpilot.diagnosing.faults.lost_data import data_faults
from etcdpilot.diagnosing.member_views import member_views
from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.etcd.call_errors import Denied, Failure
from etcdpilot.libs.identifiers import member_id
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import ClusterFailed, HostFailed
from etcdpilot.model.next_step import Repair
from etcdpilot.model.repair_picture import Cure, Move, Seat
from etcdpilot.model.reports.histories import histories_of
from etcdpilot.model.reports.past_data_signs import DataStart, PastData
from etcdpilot.model.spec.backup_settings import BackupComparison
from etcdpilot.workflows.repair.loop import RepairLoop
from tests.unit.data_copies import copies_of, data_copy
from tests.unit.doctor_evidence import NO_LEADER, cluster_evidence, dead, entry, member
from tests.unit.start_evidence import LINES, SERVES, all_down, fatal, seen
from tests.unit.workflows.repair.broken_clusters import WIPED, fault, three
from tests.unit.workflows.repair.runs import unattended

# What a start without data leaves: the first ID of m2, which a rejoin has removed.
FIRST_ID = {"member_id": "f2", "applied": 3, "logged": 3, "revision": 1}
STORED = {"stored": (entry(1), entry(2), entry(3)), "revision": 5000}
SHUTDOWN = ('{"level":"info","msg":"stopped remote peer"}',) * 40
REMOVED = (LINES["CLU-031"], *SHUTDOWN, fatal("server is stopping", "listener failed"))
START = Repair(fault(), Remedy(), move=Move(Cure.START, ("m2",)))


def with_member_list(data, *lines):
    starts = (seen(2, *lines, data=data), seen(3, data=WIPED))
    return cluster_evidence(member(1, read=NO_LEADER), dead(2), dead(3), starts=starts)


def without_member_list(data, *lines):
    """With logins, nobody gets it from a cluster that has no quorum."""
    return all_down(seen(1, data=STORED), seen(2, *lines, data=data), seen(3, data=WIPED))


def rules_about(name, evidence):
    return [each.rule for each in diagnose(evidence) if each.where == name]


@pytest.mark.parametrize("outage", [with_member_list, without_member_list])
@pytest.mark.parametrize(
    "lines", [REMOVED, (LINES["CLU-038"],), ()], ids=["removed", "other", "none"]
)
def test_a_voter_that_starts_empty_under_its_first_id_has_lost_its_data(outage, lines):
    evidence = outage(FIRST_ID, *lines)
    assert rules_about("m2", evidence)[0] == rules_about("m3", evidence)[0] == "DATA-001"
    assert [each.seat for each in member_views(evidence)] == [Seat.VOTER] * 3


@pytest.mark.parametrize("outage", [with_member_list, without_member_list])
def test_a_removed_member_with_writes_is_still_called_removed_and_listed_once(outage):
    evidence = outage(FIRST_ID | {"revision": 70}, *REMOVED)
    assert rules_about("m2", evidence)[0] == "CLU-031"
    assert sorted(each.name for each in member_views(evidence)) == ["m1", "m2", "m3"]


KEYS = data_copy("m1", "a1", "1", revision=5000, keys=20)
NO_KEYS = tuple(
    data_copy(f"m{n}", "c1", str(n), revision=1, keys=0, leader=2, has_no_write=True, url=f"u{n}")
    for n in (2, 3)
)


def test_the_copy_with_keys_comes_before_an_empty_majority():
    assert list(map(tuple, histories_of(copies_of(*NO_KEYS, KEYS)))) == [(KEYS,), NO_KEYS]


def test_the_copy_with_keys_is_no_fault_beside_an_empty_cluster():
    starts = (seen(1, data={"cluster_id": "a1"}),)
    evidence = cluster_evidence(dead(1), starts=starts)
    assert [each.member for each in data_faults(evidence)] == ["m1"]
    split = replace(evidence, copies=copies_of(KEYS, *NO_KEYS))
    assert data_faults(split) == []
    assert not any("DATA-018" in str(each.remedy) for each in diagnose(split))


@pytest.mark.parametrize(
    ("restored_at", "state", "has_first_id", "warns"),
    [
        (1, "new", False, True),
        (1, "existing", False, False),
        (1, "new", True, False),
        (None, "new", False, False),
    ],
    ids=["rebuilt", "advice followed", "restored with the same IDs", "never rebuilt"],
)
def test_a_healthy_cluster_is_warned_if_a_rebuild_lets_empty_members_found_another(
    restored_at, state, has_first_id, warns
):
    evidence = cluster_evidence(
        installed=three(options={"initial-cluster-state": state}),
        past=PastData(BackupComparison(), (DataStart("m1", restored_at=restored_at),)),
    )
    if has_first_id:
        first = member(1, entry={"id": member_id(entry(1).peer_urls, "etcd-cluster")})
        evidence = replace(evidence, members=(first, *evidence.members[1:]))
    assert ("CLU-016" in rules_about("cluster", evidence)) == warns


def test_a_missing_user_ends_the_repair():
    error = Denied("KV/Range", "No user.", Failure("m1", "INVALID", "user name is empty"))
    with pytest.raises(Denied):
        RepairLoop(unattended()).go_on_after(error, START, MagicMock())


@pytest.mark.parametrize(
    ("error", "starts", "counts"),
    [
        (ClusterFailed("It has crashed."), 1, True),
        (ClusterFailed("The snapshot before it has failed."), 0, False),
        (HostFailed("h2", "The connection was lost."), 1, False),
    ],
)
def test_only_a_start_that_etcd_itself_fails_can_lead_to_a_rejoin(error, starts, counts):
    run = unattended()
    run.report.starts = starts
    RepairLoop(run).go_on_after(error, START, MagicMock())
    assert ("m2" in run.attempts.treated(Cure.START)) == counts


def advice_on_deleted_databases(release, *numbers):
    holders = (member(number, status={"version": release}) for number in numbers)
    signs = {"runs": True, "is_detached": True, "open_database": "/proc/9/fd/7"}
    starts = tuple(seen(number, SERVES, **signs) for number in numbers)
    findings = diagnose(cluster_evidence(*holders, starts=starts))
    return [str(each.remedy) for each in findings if each.rule == "DATA-021"]


def test_of_members_on_deleted_databases_only_the_first_is_stopped():
    first, *others = advice_on_deleted_databases("3.5.30", 1, 2, 3)
    assert "On h1, stop it" in first and "--rebuild" not in first
    assert others == ["Do not restart m2 and m3: the steps for m1 come first."] * 2


@pytest.mark.parametrize(("numbers", "rebuilds"), [((1, 2, 3), True), ((1,), False)])
def test_no_member_is_stopped_to_rejoin_if_the_leader_may_send_no_snapshot(numbers, rebuilds):
    first, *_ = advice_on_deleted_databases("3.4.23", *numbers)
    assert ("--rebuild --backup" in first) == rebuilds
