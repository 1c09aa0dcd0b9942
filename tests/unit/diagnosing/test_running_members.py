"""A cluster whose members answer is not healthy for that alone."""

import json
from copy import replace

import pytest

from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.handshakes import Handshake, HandshakeOutcome
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.starts.log_endings import NEXT_RUN, log_report
from tests.unit.doctor_evidence import (
    HOUR,
    NOW,
    SERVICE,
    cluster_evidence,
    dead,
    managed,
    member,
)
from tests.unit.pod_evidence import in_pods, pod, reported
from tests.unit.start_evidence import BEGINS, OF_ROOT, SERVES, STOPS, all_down, fatal, seen

STOPPED = (SERVES, STOPS, BEGINS, SERVES)
FAILED_STARTS = (*(fatal("open member.pem: permission denied"), BEGINS) * 3, SERVES)
TLS_FAILED = Unknown("certificate verify failed", kind=NoAnswer.TLS_FAILED)


def at(hour, line):
    return json.dumps({"ts": f"2026-12-17T{hour:02}:00:00Z"} | json.loads(line))


def running(start, age=30.0, **more):
    young = member(2, metrics={"started": NOW.timestamp() - age})
    return cluster_evidence(young, starts=(replace(start, runs=True),), **more)


def errors(evidence):
    return [each for each in diagnose(evidence) if each.severity.is_bad]


@pytest.mark.parametrize("met", [HandshakeOutcome.WRONG_AUTHORITY, HandshakeOutcome.TIMEOUT])
def test_members_that_cannot_be_verified_are_not_examined_and_not_down(met):
    members = (dead(n, TLS_FAILED, handshake=Handshake("", met)) for n in (1, 2, 3))
    evidence = cluster_evidence(*members)
    (found,) = errors(evidence)
    assert found.rule == "CLU-039" and "not examined" in found.what
    assert not any("start" in str(each.remedy).lower() for each in diagnose(evidence))


@pytest.mark.parametrize(
    ("signs", "words"),
    [
        ({"unmounted": "/var/lib/etcd"}, "not mounted"),
        ({"is_detached": True}, "deleted"),
        ({"is_read_only": True}, "read-only"),
    ],
)
def test_the_disk_of_a_running_member_is_checked(signs, words):
    (found,) = errors(running(seen(2, SERVES, **signs)))
    assert (found.rule, found.where) == ("DATA-021", "m2") and words in found.what
    assert not found.remedy.edits


def test_data_of_another_user_is_found_while_the_member_runs():
    start = seen(2, SERVES, files=(OF_ROOT,))
    start = replace(start, unit=replace(start.unit, properties={"MainPID": "9"}))
    assert [each.rule for each in errors(running(start))] == ["DATA-020"]
    of_dynamic_user = replace(start, files=(replace(OF_ROOT, owner="nobody"),))
    assert not errors(running(of_dynamic_user))


def test_a_static_pod_that_is_stopped_again_and_again_is_a_fault_whether_it_runs_or_not():
    up = running(seen(2, *STOPPED, restarts=3), shown_manager=Kubeadm())
    down = all_down(seen(2, SERVES, STOPS, restarts=3), shown_manager=Kubeadm())
    for evidence in (up, down):
        first = errors(evidence)[0]
        assert first.rule == "CLU-037" and "stops it with a signal" in first.what
        assert all(each in str(first.remedy) for each in ("Probe", "cgroupDriver", "SystemdCgroup"))


def test_a_unit_that_is_killed_again_and_again_is_a_fault():
    (found,) = errors(running(seen(2, SERVES, BEGINS, SERVES, restarts=3), age=HOUR / 2))
    assert found.rule == "CLU-037" and "SIGKILL" in found.what


@pytest.mark.parametrize(
    "evidence",
    [
        running(seen(2, *STOPPED, restarts=2)),
        running(seen(2, *STOPPED, restarts=9), age=2 * HOUR),
        running(seen(2, at(1, SERVES), at(11, STOPS), NEXT_RUN, SERVES, restarts=9)),
        running(seen(2, *FAILED_STARTS, restarts=3)),
        running(seen(2, *FAILED_STARTS), **managed(2, service=replace(SERVICE, restarts=3))),
    ],
    ids=["few", "long ago", "after a long run", "failed starts", "failed starts of our own unit"],
)
def test_other_restarts_are_no_fault(evidence):
    assert errors(evidence) == []


@pytest.mark.parametrize(("lines", "rules"), [(STOPPED, ["POD-004"]), (FAILED_STARTS, [])])
def test_a_pod_is_judged_by_how_its_last_container_has_ended(lines, rules):
    ended = {"terminated": {"exitCode": 0, "finishedAt": NOW.isoformat()}}
    status = {"state": {"running": {}}, "lastState": ended, "restartCount": 4}
    evidence = in_pods(reported(pod(2, status), log=Known(log_report(lines))))
    young = member(2, metrics={"started": NOW.timestamp()})
    evidence = replace(evidence, members=cluster_evidence(young).members)
    assert [each.rule for each in errors(evidence)] == rules


def test_repair_can_restart_a_suspended_static_pod():
    start = seen(2, SERVES, runs=True, resume=("kill", "-KILL", "9"))
    start = replace(
        start, location=replace(start.location, where="/etc/kubernetes/manifests/etcd.yaml")
    )
    assert errors(all_down(start, shown_manager=Kubeadm()))[0].remedy.edits


def test_a_suspended_member_with_deleted_data_rejoins_only_beside_a_quorum():
    start = seen(2, SERVES, runs=True, is_detached=True, resume=("kill", "-CONT", "9"))
    assert errors(cluster_evidence(dead(2), starts=(start,)))[0].rule == "DATA-001"
    alone = errors(all_down(start))
    assert alone[0].rule == "DATA-021" and not alone[0].remedy.edits


@pytest.mark.parametrize(
    ("release", "sends"), [("3.3.27", False), ("3.5.16", False), ("3.5.30", True), ("3.7.5", True)]
)
def test_a_snapshot_of_a_deleted_database_is_advised_only_where_it_works(release, sends):
    holder = member(2)
    holder = replace(holder, status=Known(replace(holder.status.value, version=release)))
    start = seen(2, SERVES, runs=True, is_detached=True, open_database="/proc/9/fd/7")
    findings = errors(cluster_evidence(holder, starts=(start,)))
    (advice,) = (str(each.remedy) for each in findings if each.rule == "DATA-021")
    assert ("backup save" in advice) == sends
    assert "30 s" in advice and "recover data" in advice


def test_a_member_on_deleted_files_that_refuses_our_tls_may_be_a_second_cluster():
    others = (member(number, metrics={"connected": ()}) for number in (1, 3))
    refusing = dead(2, TLS_FAILED, handshake=Handshake("", HandshakeOutcome.WRONG_AUTHORITY))
    start = replace(seen(2, SERVES, is_detached=True, open_database="/proc/9/fd/9"), runs=True)
    evidence = cluster_evidence(refusing, *others, starts=(start,))
    (found,) = (each for each in errors(evidence) if each.rule == "DATA-021")
    assert "may still serve" in found.what
    assert "cp /proc/9/fd/9 rescued.db" in str(found.remedy)
