"""--pods without a Kubernetes: what is read in a pod, and what `doctor` advises."""

from __future__ import annotations

import shlex

import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.selection import TAKE_ENDPOINTS, PodsAsked, Selection
from etcdpilot.observing.pods import pod_access
from etcdpilot.observing.pods.pod_groups import etcd_container
from etcdpilot.observing.pods.pod_reports import budgets_of
from etcdpilot.observing.pods.pod_volumes import short_lived_volume
from etcdpilot.workflows.context.over_pods import listener_of
from tests.unit.doctor_evidence import NO_LEADER, dead, member
from tests.unit.observing.sample_pods import Stored, settings
from tests.unit.pod_evidence import CRASHED, KILLED, KUBECTL, NO_IMAGE, failing, in_pods, pod
from tests.unit.project.command_parser import problem


def from_secret(variable: str, name: str) -> dict:
    return {"name": variable, "valueFrom": {"secretKeyRef": {"name": name, "key": "k"}}}


def test_options_come_from_variables_and_flags_with_their_references():
    own = {"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}
    found = settings(
        Stored(common={"ETCD_NAME": "old", "ETCD_SNAPSHOT_COUNT": "5"}),
        envFrom=[{"configMapRef": {"name": "common"}}],
        env=[own, {"name": "ETCD_NAME", "value": "$(POD)"}],
        args=["--data-dir", "/data/$(POD)", "--advertise-client-urls=http://$(UNKNOWN):2379"],
    )
    assert found.options == {"name": "m1", "snapshot-count": "5", "data-dir": "/data/m1"}


def test_options_in_a_script_count_unless_only_the_script_knows_their_values():
    script = """
        SET=$(cat /set)
        if [ -e /old ]; then exec etcd --name other; fi
        exec etcd --name ${HOSTNAME} \\
            --advertise-client-urls "http://$(hostname).$SET:2379" --data-dir $DIR  # the end
    """
    variables = [{"name": "DIR", "value": "/data"}, {"name": "SET", "value": "replaced"}]
    found = settings(command=["/bin/sh", "-ec", script], env=variables)
    assert found.options == {"name": "m1", "data-dir": "/data"}


def test_a_configuration_file_replaces_all_other_options():
    found = settings(
        Stored(conf={"etcd.yaml": "name: filed\nclient-transport-security: {cert-file: /a.crt}"}),
        [{"name": "v", "configMap": {"name": "conf"}}],
        args=["--config-file=/etc/etcd.yml", "--snapshot-count=1"],
        volumeMounts=[{"name": "v", "mountPath": "/etc/etcd.yml", "subPath": "etcd.yaml"}],
    )
    assert found.options == {"name": "filed", "cert-file": "/a.crt"}


def test_only_secrets_for_etcd_are_read_and_a_password_is_no_option():
    api = Stored(root={"k": "pass\n"})
    found = settings(api, env=[from_secret("ETCD_ROOT_PASSWORD", "root"), from_secret("S3", "s3")])
    login = pod_access.login_of(found)
    assert (login.user, login.password, login.source) == ("root", "pass", "k of the Secret root")
    assert api.asked == ["root"] and found.options == {} and "pass'" not in repr(login)


def test_a_forbidden_secret_is_remembered_and_the_rest_is_read():
    found = settings(env=[from_secret("ETCD_ROOT_PASSWORD", "root")], args=["--name=a"])
    assert pod_access.login_of(found) is None and found.options == {"name": "a"}
    assert [each.what for each in found.values.refusals] == ["Cannot get root."]


def test_the_container_of_etcd_is_told_from_its_sidecars():
    document = pod(1, args=["--listen-client-urls=http://0.0.0.0:2379"], name="server")
    document["spec"]["containers"].insert(0, {"name": "backup", "image": "etcd-backup:1"})
    assert etcd_container(document)["name"] == "server"
    assert etcd_container(pod(1, name="web", image="etcd.example.org/web")) is None


@pytest.mark.parametrize(
    ("flags", "cause"),
    [
        (["--listen-client-urls=http://10.0.0.5:2379"], "listens only on http://10.0.0.5:2379"),
        (["--listen-client-urls=https://0.0.0.0:2379", "--auto-tls"], "uses auto-tls"),
    ],
)
def test_an_etcd_that_no_forward_reaches_is_refused_with_the_cause(flags, cause):
    found = settings(args=flags)
    found.values.api.inside = "--auto-tls" in flags  # there, no port is forwarded
    with pytest.raises(SpecError, match=cause):
        listener_of(found, KUBECTL)


@pytest.mark.parametrize(
    ("data", "expected"),
    [("/tmp/etcd", "emptyDir"), ("/data/etcd", ""), ("/database", "container"), ("$(X)", "")],
)
def test_data_is_short_lived_if_its_own_volume_is(data, expected):
    volumes = [{"name": "tmp", "emptyDir": {}}, {"name": "data", "persistentVolumeClaim": {}}]
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in ("tmp", "data")]
    found = settings(None, volumes, args=[f"--data-dir={data}"], volumeMounts=mounts)
    assert short_lived_volume(found) == expected


@pytest.mark.parametrize(
    ("spec", "may_stop"),
    [
        ({"minAvailable": "51%", "selector": {}}, [1]),
        ({"maxUnavailable": "34%", "selector": {}}, [2]),
        ({"minAvailable": 2, "selector": {"matchLabels": {"app": "other"}}}, []),
        ({"minAvailable": 2}, []),
    ],
)
def test_a_budget_is_counted_as_kubernetes_does(spec, may_stop):
    found = budgets_of([pod(x) for x in (1, 2, 3)], [{"metadata": {"name": "b"}, "spec": spec}])
    assert [each.may_stop for each in found] == may_stop


def commands(evidence) -> list[str]:
    return [str(each) for each in Remedy(diagnose(evidence)[0].remedy).commands]


def test_sound_pods_have_no_findings():
    assert diagnose(in_pods()) == ()


def test_the_cause_in_a_pod_comes_before_its_consequence():
    cause, consequence = diagnose(failing(CRASHED))
    assert "tocommit(9)" in cause.why
    assert "is down" in consequence.what and "POD-004" in str(consequence.remedy)


def test_a_running_pod_behind_a_broken_forward_is_only_unreachable_from_here():
    broken = dead(2, Unknown("the forward to its pod fails: no connection"))
    (found,) = diagnose(in_pods(failed=(broken,), reached=True))
    assert found.rule == "CLU-018" and "port-forward pod/m2" in str(found.remedy)


def test_advice_changes_the_workload_in_the_context_of_the_user():
    kubectl = "kubectl --context prod -n apps"
    assert commands(failing(KILLED)) == [
        f"{kubectl} set resources statefulset/m -c etcd --limits memory=2048Mi",
        f"{kubectl} delete pod m2",
    ]
    assert commands(failing(NO_IMAGE))[0].endswith(" etcd=bitnamilegacy/etcd:3.5")


def test_with_a_cluster_file_the_advice_changes_that():
    assert commands(in_pods(KILLED, managed=True, shown_manager=None)) == ["etcdpilot apply"]
    assert diagnose(in_pods(CRASHED, managed=True, shown_manager=None)) == ()


def test_no_volume_is_given_up_without_a_quorum():
    found = diagnose(in_pods(CRASHED, failed=(member(1, read=NO_LEADER), dead(2), dead(3))))
    (crash,) = (each for each in found if each.rule == "POD-004")
    assert "Keep its volume" in str(crash.remedy)
    assert [each.verb for each in Remedy(crash.remedy).commands] == ["repair"]


@pytest.mark.parametrize(
    "words",
    [
        *sorted(TAKE_ENDPOINTS - {"kv", "member", "monitor", "logs", "backup diff"}),
        "logs a",
        "backup diff a",
        "kv get a",
        "member replace a",
    ],
)
def test_a_suggested_command_keeps_the_pods(words):
    words = words.replace(
        "recover data", "recover data a:/kept --out b"
    )  # of a cluster, it needs -f
    line = Command.recorded(words).line(Selection(pods=PodsAsked("a/b", "prod", "my config")))
    assert " --pods a/b --context prod --kubeconfig 'my config'" in line
    assert not problem(shlex.split(line)[1:])


def test_a_suggested_command_that_takes_no_pods_does_not_select_another_cluster():
    assert Command("restart").line(Selection(pods=PodsAsked("a"))) == "etcdpilot restart -f FILE"


@pytest.mark.parametrize(
    "words", ["--context a", "--pods ''", "--pods a/b/c", "--pods a/", "--pods a --endpoints b"]
)
def test_wrong_options_are_refused_before_kubernetes_is_asked(words):
    done = CliRunner().invoke(main, ["status", *shlex.split(words)])
    assert done.exit_code and "--pods" in f"{done.output}{done.exception}"
