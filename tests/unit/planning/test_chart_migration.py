"""The plan of `migrate --pods`, and the cluster file that it writes."""

from __future__ import annotations

from copy import replace

import pytest
import trustme

from etcdpilot.model.errors import Refused
from etcdpilot.model.steps.adoption_steps import RetireOldPod
from etcdpilot.observing.pods.old_charts import token_of
from etcdpilot.observing.pods.pod_access import dns_name
from etcdpilot.planning.converge.destroy_plan import destroy_plan
from etcdpilot.workflows.context.cluster_file import interpret
from etcdpilot.workflows.members.chart_migration import why_not_movable
from tests.unit.observing.sample_pods import Stored, settings
from tests.unit.planning.chart_inputs import CHART, file_for, halfway, planned


def retired(plan) -> list[tuple[int, bool]]:
    assert plan.refusals == ()
    steps = (each.step for each in plan.steps if isinstance(each.step, RetireOldPod))
    return [(each.ordinal, bool(each.member_id)) for each in steps]


def test_clients_move_before_the_old_pods_stop_from_the_last_one_down(tmp_path):
    plan = planned(tmp_path)
    assert "service/etcd" in str(plan.steps[0].step)
    assert retired(plan) == [(2, True), (1, True), (0, True)]


def test_destroy_does_not_take_the_quorum_from_the_old_members(tmp_path):
    plan = destroy_plan(halfway(tmp_path), frozenset(), contained=False)
    assert not plan.steps and "member remove 1 --pods apps/etcd" in str(plan.refusals[0].error)


def test_a_member_whose_pod_an_interrupted_run_has_stopped_is_removed(tmp_path):
    plan = planned(tmp_path, replace(CHART, replicas=2, services=()), down=("old-etcd-2",))
    assert retired(plan)[0] == (2, True)


def test_a_pod_whose_member_has_left_is_still_stopped(tmp_path):
    assert retired(planned(tmp_path, replace(CHART, replicas=1), old=0)) == [(0, False)]


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"down": ("old-etcd-0",)}, "doctor --pods apps/etcd"),
        ({"down": ("etcd-1",)}, "etcdpilot up"),
        ({"chart": replace(CHART, replicas=4)}, "It has more pods"),
        ({"chart": replace(CHART, token="jwt,a=b")}, "auth-token: jwt,a=b"),
        ({"chart": replace(CHART, selecting_ours=("service/etcd",))}, "another `name`"),
        ({"text": file_for().replace("'off'", "mutual")}, "mode: off"),
        ({"text": file_for().replace("members: 3", "members: 1")}, "at least two"),
        ({"text": file_for().replace("3.5.37", "3.6.18")}, "same minor release"),
    ],
)
def test_a_move_that_would_harm_clients_is_refused(tmp_path, changes, cause):
    plan = planned(tmp_path, **changes)
    assert not plan.steps and cause in str(plan.refusals[0].error)


def test_the_file_keeps_the_options_and_the_places_of_the_old_pods(tmp_path):
    options = {"cfg-quota-backend-bytes": "4294967296", "data-dir": "/bitnami", "on-k8s": "yes"}
    toleration = {"key": "db", "operator": "Exists", "tolerationSeconds": 5, "effect": "NoExecute"}
    text = file_for(
        "aab",
        {"resources": {"limits": {"memory": "1Gi", "hugepages-2Mi": "1"}}},
        {"tolerations": [toleration], "nodeSelector": {"disk": "fast"}},
        **options,
    )
    wanted = interpret(text, tmp_path / "cluster.yaml")[0]
    own, pods = dict(wanted.members[0].options), wanted.pods
    assert (own["quota-backend-bytes"], own["auto-compaction-retention"]) == ("4294967296", "0")
    assert (pods.limits, pods.node_selector) == ((("memory", "1Gi"),), (("disk", "fast"),))
    assert pods.tolerations[0].seconds == 5 and not pods.one_per_node


def test_the_key_for_tokens_must_be_in_a_secret():
    flags = ["--auth-token=jwt,priv-key=/token/key.pem,ttl=10m"]
    volumes = [{"name": "v", "secret": {"secretName": "jwt"}}]
    mounts = [{"name": "v", "mountPath": "/token"}]
    pod = settings(Stored(jwt={"key.pem": "k"}), volumes, args=flags, volumeMounts=mounts)
    assert token_of(pod) == ("jwt,priv-key=/etc/etcd-token/key.pem,ttl=10m", "jwt")
    with pytest.raises(Refused, match="not in one Secret"):
        token_of(settings(args=flags))


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({}, ""),
        ({"listen-client-urls": "http://0.0.0.0:2379"}, "only between peers"),
        ({"client-cert-auth": "false"}, "need no certificate"),
        ({"peer-cert-allowed-cn": "etcd"}, "option peer-cert-allowed-cn"),
        ({"trusted-ca-file": "/in/the/image"}, "not in Secrets"),
        ({"peer-cert-file": "", "peer-auto-tls": "true"}, "auto-tls"),
        ({"cert-file": "/tls/service.crt"}, "does not name its pod"),
    ],
)
def test_a_chart_is_refused_if_the_new_members_cannot_follow_its_tls(changes, cause):
    ca = trustme.CA()
    names = {"own.crt": dns_name(settings()), "service.crt": "etcd.apps.svc"}
    files = {
        key: ca.issue_cert(name).cert_chain_pems[0].bytes().decode() for key, name in names.items()
    }
    options = {
        **{f"listen-{side}-urls": "https://0.0.0.0:2379" for side in ("client", "peer")},
        **dict.fromkeys(("cert-file", "peer-cert-file"), "/tls/own.crt"),
        **dict.fromkeys(("trusted-ca-file", "peer-trusted-ca-file"), "/tls/ca.crt"),
        "client-cert-auth": "true",
    }
    pod = settings(
        Stored(tls=files | {"ca.crt": ca.cert_pem.bytes().decode()}),
        [{"name": "tls", "secret": {"secretName": "tls"}}],
        args=[f"--{name}={value}" for name, value in (options | changes).items()],
        volumeMounts=[{"name": "tls", "mountPath": "/tls"}],
    )
    assert cause in why_not_movable(pod) and bool(why_not_movable(pod)) == bool(cause)
