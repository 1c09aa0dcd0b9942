"""What a host shows now outranks its log, and no answer claims more than was seen."""

from copy import replace

import pytest

from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.diagnosing.summary.five_questions import health_answers
from etcdpilot.model.findings import Finding, HealthQuestion
from etcdpilot.model.reports.health_answers import Overall, Reply
from etcdpilot.model.reports.member_blocks import ManagerReport, MemberBlock, QuotedLine
from etcdpilot.model.spec.containers import Engine, EngineCheck
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.observing.installed.installations import etcd_settings
from etcdpilot.observing.installed.own_machine import without_rivals
from tests.unit.diagnosing.sound_members import member
from tests.unit.doctor_evidence import cluster_evidence
from tests.unit.start_evidence import LINES, all_down, fatal, one_down, seen

NO_ADDRESS = fatal("listen tcp 10.0.0.12:2380: bind: cannot assign requested address")


def test_an_address_that_has_come_late_is_not_missing():
    missing = diagnose(one_down(seen(2, NO_ADDRESS, addresses=frozenset({"10.0.0.99"}))))[0]
    assert "does not have the address" in missing.what
    late = diagnose(one_down(seen(2, NO_ADDRESS, addresses=frozenset({"10.0.0.12"}))))[0]
    assert late.rule == "CLU-004" and "which its host has now" in late.what
    assert [type(each).__name__ for each in late.facts.edits] == ["ServiceEdit"]


def test_an_edit_that_supervisord_has_not_loaded_ends_the_blame_of_the_old_option():
    assert diagnose(one_down(seen(2, LINES["CLU-035"])))[0].rule == "CLU-035"
    assert diagnose(one_down(seen(2, LINES["CLU-035"], has_pending_edit=True)))[0].rule == "CLU-004"


def test_a_manager_that_fails_is_the_reason():
    kubelet = ManagerReport("kubelet", False, "crash-looping", 9, QuotedLine("its key has expired"))
    first = diagnose(one_down(seen(2, block=MemberBlock("m2", manager=kubelet))))[0]
    assert "kubelet is crash-looping" in first.what


@pytest.mark.parametrize(("numbers", "reply"), [((1, 2, 3), Reply.NO), ((1,), Reply.NOT_CHECKED)])
def test_a_cluster_does_not_serve_if_all_its_members_were_seen_to_fail(numbers, reply):
    evidence = all_down(*(seen(n, LINES["CLU-038"], runs=None) for n in numbers))
    answers = health_answers(evidence, diagnose(evidence)).answers
    assert answers[HealthQuestion.SERVICE].reply is reply


def test_a_failing_gateway_is_never_called_healthy():
    warning = Finding.warning("CONS-004", "m2", "The HTTP gateway cannot connect.")
    assert health_answers(cluster_evidence(), [warning]).overall is Overall.UNPROVEN


@pytest.mark.parametrize(
    ("command", "output", "advice"),
    [
        ("/bin/sh -c etcdctl", "", "through a shell"),
        ("CMD-SHELL curl", 'exec: "/bin/sh": stat /bin/sh: no such file', "through a shell"),
        ("CMD curl", 'exec: "curl": executable file not found in $PATH', "image lacks"),
        ("CMD-SHELL curl", "/bin/sh: 1: curl: not found", "image lacks"),
        ("CMD etcdctl", "context deadline exceeded", "Correct the check"),
    ],
)
def test_a_health_check_is_replaced_only_if_its_program_is_missing(
    tmp_path, command, output, advice
):
    check = EngineCheck(False, True, 3, output, tuple(command.split()))
    container = replace(member(tmp_path, 2), manager=Engine("store", check=check))
    first = diagnose(cluster_evidence(installed=(container,)))[0]
    assert first.rule == "CONS-016" and advice in str(first.remedy)


def test_a_stopped_control_plane_is_an_error_although_etcd_serves(tmp_path):
    node = replace(member(tmp_path, 2), manager=Kubeadm(parked_programs=("kube-apiserver",)))
    evidence = cluster_evidence(installed=(node,))
    answer = health_answers(evidence, diagnose(evidence)).answers[HealthQuestion.CLIENTS]
    assert (answer.reply, answer.rules) == (Reply.NO, ("CONS-017",))


def test_a_package_beside_the_pod_of_kubeadm_is_no_second_cluster(tmp_path):
    package = member(tmp_path, 2)
    pod = replace(package, manager=Kubeadm())
    events = replace(package, options={"listen-client-urls": "http://127.0.0.1:2479"})
    assert without_rivals((package, pod, events)) == (pod, events)
    assert without_rivals((package, events)) == (package, events)


def test_the_settings_of_k3s_are_quoted_with_their_lines_and_without_its_token():
    text = "token: hush\nserver: https://a:6443 # first\netcd-arg:\n- name=x\ndisable: [traefik]\n"
    assert list(etcd_settings({"/c.yaml": text})) == [
        "/c.yaml:2: server: https://a:6443",
        "/c.yaml:3: etcd-arg: - name=x",
    ]
