"""`migrate --pods` checks first what it needs later, and takes or names the chart's settings."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from etcdpilot.applying import chart_changes
from etcdpilot.kube.api_types import KubeForbidden
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.state.old_chart import KEEP_NAMES
from etcdpilot.model.steps.adoption_steps import TryAlias
from etcdpilot.observing.pods.old_charts import look_at_chart
from etcdpilot.workflows.context.cluster_file import interpret
from lab.hosts.installations import charts
from tests.support.doubles.clock import ManualClock
from tests.unit.planning.chart_inputs import InstalledChart, file_for, halfway, planned
from tests.unit.pod_evidence import HOOK, pod, reported

ONLY_CLIENTS = [{"from": [{"podSelector": {"matchLabels": {"etcd-client": "true"}}}]}]


def pods_in(text, tmp_path):
    return interpret(text, tmp_path / "cluster.yaml")[0].pods


def as_user(user):
    return {"name": "etcd", "securityContext": {"runAsUser": user}}


@pytest.mark.parametrize(
    ("fixed", "running", "ours"),
    [(1001, 1001, 1001), (None, 1000650000, None), (None, None, 65532), (0, 0, 65532)],
)
def test_the_user_is_fixed_or_assigned_as_before_but_never_root(tmp_path, fixed, running, ours):
    text = file_for("abc", as_user(running), {"containers": [as_user(fixed)]})
    assert pods_in(text, tmp_path).run_as == ours


@pytest.mark.parametrize(
    ("end", "domain"), [(".a.test", "a.test"), (".a.test.", "a.test"), ("", "cluster.local")]
)
def test_the_cluster_domain_is_taken(tmp_path, end, domain):
    text = file_for(**{"initial-advertise-peer-urls": f"http://etcd-0.h.apps.svc{end}:2380"})
    assert pods_in(text, tmp_path).cluster_domain == domain


@pytest.fixture
def api():
    return InstalledChart("8.12.0", "etcd", {})


async def warnings_for(api, tmp_path):
    chart = await look_at_chart(api, halfway(tmp_path).wanted, "etcd")
    return "\n".join(map(str, planned(tmp_path, chart).warnings[2:]))


async def test_settings_that_the_new_pods_lack_are_named_and_defaults_are_not(api, tmp_path):
    template = api.stateful_set["spec"]["template"]
    template["spec"] |= {"dnsPolicy": "ClusterFirst", "affinity": {"podAntiAffinity": {"a": 1}}}
    template["metadata"]["annotations"] = {"checksum/token-secret": "1"}
    assert not await warnings_for(api, tmp_path)

    template["spec"] |= {"affinity": {"nodeAffinity": {"a": 1}}, "schedulerName": "other"}
    template["spec"]["containers"].append({"name": "agent"})
    template["metadata"]["annotations"] = {"mesh/inject": "false"}
    said = await warnings_for(api, tmp_path)
    assert all(each in said for each in ("nodeAffinity", "schedulerName", "agent", "mesh/inject"))


@pytest.mark.parametrize(
    ("changes", "is_named"),
    [
        ({}, False),
        ({"ingress": ONLY_CLIENTS}, True),
        ({"ingress": ONLY_CLIENTS, "podSelector": {"matchLabels": {"app": "b"}}}, False),
        ({"egress": [{"to": [{"podSelector": {}}]}]}, True),
        ({"ingress": None}, True),
    ],
)
async def test_a_policy_is_named_if_it_keeps_pods_away(api, tmp_path, changes, is_named):
    spec = {"policyTypes": ["Ingress", "Egress"], "ingress": [{"ports": [{}]}], "egress": [{}]}
    api.others.append(charts.document("NetworkPolicy", "etcd", spec=spec | changes))
    assert ("networkpolicy/etcd" in await warnings_for(api, tmp_path)) == is_named


@pytest.mark.parametrize(
    ("ingress", "has_own_policy", "is_refused"),
    [
        (ONLY_CLIENTS, False, True),
        (None, False, True),
        (ONLY_CLIENTS, True, False),
        ([{}], False, False),
    ],
)
async def test_the_data_moves_to_no_pod_that_a_policy_leaves_open(
    api, tmp_path, ingress, has_own_policy, is_refused
):
    def policy(name, labels):
        spec = {"policyTypes": ["Ingress"], "podSelector": {"matchLabels": labels}}
        return charts.document("NetworkPolicy", name, spec=spec | {"ingress": ingress})

    api.others.append(policy("etcd", {"app": "a"}))
    if has_own_policy:
        api.others.append(policy("prod", {"etcdpilot.invalid/cluster": "prod"}))

    plan = planned(tmp_path, await look_at_chart(api, halfway(tmp_path).wanted, "etcd"))

    assert any("networkpolicy/etcd" in each.what for each in plan.refusals) == is_refused


async def test_only_jobs_that_use_the_old_pods_are_named(api, tmp_path):
    for name, host in (("snapshotter", "etcd-headless"), ("report", "database")):
        api.others.append(charts.document("CronJob", name, spec={"jobTemplate": {"host": host}}))
    said = await warnings_for(api, tmp_path)
    assert "cronjob/snapshotter" in said and "report" not in said


async def test_what_cannot_be_listed_is_not_taken_for_absent(api, tmp_path):
    async def only_services(kind, namespace):
        if kind.name != "Service":
            raise KubeForbidden("", "No.")
        return api.others[:1]

    api.list = only_services
    said = await warnings_for(api, tmp_path)
    assert "networkpolicies" in said and "cronjobs" in said


class WithoutAliases:
    """Imitates a Kubernetes whose DNS does not answer from EndpointSlices."""

    def __init__(self, complaint):
        self.complaint, self.slices = complaint, set()

    async def get(self, kind, namespace, name):
        old = pod(1) | {"kind": "Pod", "status": {"podIP": "10.0.0.7"}}
        old["spec"]["subdomain"] = "etcd-headless"
        return old

    async def apply(self, document):
        self.slices.add(document["metadata"]["name"])
        return document

    async def delete(self, kind, namespace, name):
        self.slices.remove(name)

    async def exec(self, *_, container):
        return SimpleNamespace(stderr=self.complaint.encode())


@pytest.mark.parametrize("complaint", ["no such host", "read udp 10.0.0.7:1234->10.1.0.10:53"])
async def test_without_aliases_the_move_stops_until_the_names_are_given_up(
    tmp_path, monkeypatch, complaint
):
    kube, wanted = WithoutAliases(complaint), halfway(tmp_path).wanted
    monkeypatch.setattr(chart_changes, "kube_of", lambda _: kube)
    hosts = SimpleNamespace(require_lock=AsyncMock())
    context = SimpleNamespace(wanted=wanted, clock=ManualClock(), show_wait=print, hosts=hosts)
    with pytest.raises(HostFailed) as failed:
        await chart_changes.ChartChanges(context).carry_out(TryAlias("etcd"))
    assert not kube.slices

    key, value = failed.value.advice.commands[0].words[-1].split("=")
    chart = await look_at_chart(InstalledChart("8.12.0", "etcd", {key: value}), wanted, "etcd")
    assert (key, chart.headless) == (KEEP_NAMES, "")


@pytest.mark.parametrize(
    ("image", "leaves"), [("bitnami/etcd:3", True), ("milvusdb/etcd:3", False)]
)
def test_the_empty_hook_of_milvus_removes_no_member(image, leaves):
    assert reported(pod(1, lifecycle=HOOK, image=image)).leaves_on_stop == leaves
