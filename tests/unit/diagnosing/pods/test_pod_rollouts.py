"""Which pods rejoin, which only wait, and when a StatefulSet may go back."""

from copy import replace
from datetime import timedelta

import pytest

from etcdpilot.diagnosing.pods.pod_faults import advisers_of, chart_advice, needs_volumes
from etcdpilot.diagnosing.pods.pod_rollouts import going_back
from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.pod_conditions import PodRollout
from etcdpilot.model.spec.pod_manager import InPods
from etcdpilot.observing.starts.log_endings import log_report
from tests.unit.doctor_evidence import NOW, SILENT, dead
from tests.unit.pod_evidence import (
    CRASHED,
    KILLED,
    NO_ROOM,
    everywhere,
    failing,
    in_pods,
    pod,
    reported,
)

UNKNOWN = replace(CRASHED, log=Known(log_report(["Error: bad member ID arg"])))
IN_SCRIPT = reported(pod(2), script_step="==> waiting", started=NOW)
ALL = ("m1", "m2", "m3")


@pytest.mark.parametrize(
    ("report", "rejoins"),
    [
        (UNKNOWN, True),
        (replace(UNKNOWN, restarts=1), False),
        (replace(UNKNOWN, image="bitnami/etcd:3.6"), False),
        (replace(UNKNOWN, log=Known(log_report(["flag provided but not defined: -x"]))), False),
        (KILLED, False),
        (IN_SCRIPT, False),
        (replace(IN_SCRIPT, started=NOW - timedelta(minutes=5)), True),
    ],
)
def test_a_pod_rejoins_if_it_keeps_failing_and_an_empty_one_may_do_better(report, rejoins):
    evidence = failing(report)
    pods = replace(evidence.pods, rollout=PodRollout(1, "bitnami/etcd:3.5", ("m2",)))
    assert advisers_of(replace(evidence, pods=pods))[1].should_rejoin is rejoins


@pytest.mark.parametrize(
    ("image", "versions", "words"),
    [
        ("etcd:v3.5.9", ["3.5", ""], "To go back"),
        ("etcd:3.6.1-debian-12", [], "To go back"),
        ("etcd:v3.5.9", ["3.5", "3.6"], "Do not go back"),
        ("etcd:v3.5.9", [], "Only if"),
        ("etcd:stable", ["3.6"], "Only if"),
    ],
)
def test_the_data_decides_whether_an_upgrade_can_go_back(image, versions, words):
    pods = replace(everywhere(image="etcd:v3.6.4").pods, rollout=PodRollout(7, image, ALL))
    steps = str(going_back(pods, ALL, versions))
    assert words in steps and image in steps
    assert ("--to-revision 7" in steps) == (words != "Do not go back")


def test_pods_that_wait_for_a_pending_one_are_no_faults_of_their_own():
    pending = reported(pod(3, {}, node="", conditions=NO_ROOM))
    unresolved = replace(UNKNOWN, name="m1", member="m1", last_line="lookup m3: no such host")
    failed = tuple(dead(number, SILENT) for number in (1, 2, 3))
    findings = diagnose(in_pods(unresolved, IN_SCRIPT, pending, failed=failed))
    assert (findings[0].rule, findings[0].where) == ("POD-001", "m3")
    others = [each for each in findings if each.where in ("m1", "m2")]
    assert [each.what for each in others] == [f"The pod {x} waits for m3." for x in ("m1", "m2")]
    assert not any(each.severity.is_bad for each in others)


def test_a_member_that_may_only_have_been_removed_raises_no_alarm_about_keys():
    first = diagnose(failing(replace(UNKNOWN, is_stranger=True)))[0]
    assert "removed" in first.what and "without their keys" not in first.why


def test_pods_without_claims_and_without_a_quorum_are_saved_and_never_stopped():
    evidence = in_pods(
        replace(CRASHED, data_volume="emptyDir"),
        failed=tuple(dead(number, SILENT) for number in (1, 2, 3)),
        shown_manager=InPods(has_claims=False),
    )
    assert not needs_volumes(evidence, is_split=False)
    assert chart_advice(evidence, is_full=False).commands[0].verb == "backup save"
