"""What installs the operator: `operator manifests`, and the chart as Helm renders it."""

from __future__ import annotations

import json
import re
import shutil
import subprocess

import pytest
import yaml
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.features.operator.manifests import RULES
from etcdpilot.features.operator.metrics import PREFIX
from etcdpilot.model.spec.pod_spec import USUAL_TOOLS
from etcdpilot.observing.pods.pod_volumes import GNU_TOOLS
from lab.hosts.kubernetes.helm import CHART, PROGRAM, helm, needs_helm
from lab.support.paths import ROOT
from tests.local.prometheus import needs_prometheus, promtool

IMAGE = "example.com/etcdpilot:1"


def printed(*options: str) -> list[dict]:
    result = CliRunner().invoke(main, ["operator", "manifests", "--image", IMAGE, *options])
    assert result.exit_code == 0, result.output
    return list(yaml.safe_load_all(result.stdout))


def by_name(objects) -> dict[tuple[str, ...], dict]:
    return {
        (each["kind"], each["metadata"].get("namespace", ""), each["metadata"]["name"]): each
        for each in objects
    }


@needs_helm
@pytest.mark.parametrize(
    ("options", "values"),
    [
        ((), ()),
        (("--pull-secret", "login"), ("--set", "imagePullSecrets[0].name=login")),
        (("--watch-namespace", "ops"), ("--set", "watch={ops}")),
        (("--watch-namespace", "ops"), ("--set", "watch=ops")),
        (
            ("--watch-namespace=b", "--watch-namespace=a", "--only=operator"),
            ("--set=watch={b,a},definition=false",),
        ),
    ],
)
def test_the_chart_and_the_command_give_the_same_objects(options, values):
    rendered = helm("template", "-n", "ops", f"--set=image={IMAGE}", *values)
    assert rendered.returncode == 0, rendered.stderr
    objects = filter(None, yaml.safe_load_all(rendered.stdout))
    assert by_name(objects) == by_name(printed("--namespace", "ops", *options))
    assert "helm.sh/hook" not in rendered.stdout


@needs_helm
def test_the_chart_passes_helms_checks_and_asks_for_its_image():
    assert helm("lint", "--strict", f"--set=image={IMAGE}").returncode == 0
    assert "--set image=IMAGE" in helm("template").stderr


def test_the_operator_can_neither_edit_a_spec_nor_delete_a_volume():
    verbs = {
        resource: set(rule["verbs"])
        for each in printed("--only", "operator")
        for rule in each.get("rules", ())
        for resource in rule["resources"]
    }
    assert verbs["etcdclusters"] == {"get", "list", "watch"}
    assert not {"delete", "deletecollection"} & verbs["persistentvolumeclaims"]
    assert "*" not in {*verbs, *(verb for each in verbs.values() for verb in each)}


def test_for_one_namespace_only_the_definition_and_its_roles_need_an_administrator():
    objects = printed("--namespace", "shop", "--watch-namespace", "shop")
    outside = [each for each in objects if each["metadata"].get("namespace") != "shop"]
    assert outside == [*printed("--only", "definition"), *printed("--only", "roles")]


def test_the_roles_for_users_are_bound_to_nobody_and_cover_only_the_resource():
    roles = printed("--only", "roles")
    assert [each["kind"] for each in roles] == ["ClusterRole", "ClusterRole"]
    view, edit = ({x["resources"][0]: set(x["verbs"]) for x in each["rules"]} for each in roles)
    assert set.union(*view.values()) == {"get", "list", "watch"}
    assert set(edit) == {"etcdclusters", "etcdclusters/scale"}
    assert all(each.startswith("etcdclusters") for each in view)
    bound = {each["roleRef"]["name"] for each in printed() if "roleRef" in each}
    assert bound.isdisjoint(each["metadata"]["name"] for each in roles)


def test_the_guide_explains_each_right_of_the_operator():
    guide = (ROOT / "docs/deploy/operator.md").read_text()
    table = guide.partition("### What the operator may do")[2].partition("###")[0]
    rows = re.findall(r"^\| (`.*?) \| (.*?) \|", table, re.MULTILINE)
    explained = {name: verbs for names, verbs in rows for name in re.findall("`(.*?)`", names)}
    assert explained == {resource: verbs.replace(" ", ", ") for _, resource, verbs in RULES}


def rendered_with(values, tmp_path) -> dict[tuple[str, ...], dict]:
    (tmp_path / "values.json").write_text(json.dumps({"image": IMAGE} | values))
    rendered = helm("template", "-n", "ops", "-f", str(tmp_path / "values.json"))
    assert rendered.returncode == 0, rendered.stderr
    return by_name(filter(None, yaml.safe_load_all(rendered.stdout)))


DEPLOYMENT = ("Deployment", "ops", "etcdpilot-operator")


@needs_helm
def test_each_value_reaches_its_place_but_none_changes_the_selector(tmp_path):
    of_pod = {
        "priorityClassName": "high",
        "affinity": {"nodeAffinity": {}},
        "topologySpreadConstraints": [{"maxSkew": 1}],
    }
    values = {
        "replicas": 2,
        "imagePullPolicy": "Always",
        "userRoles": False,
        "commonLabels": {"team": "db", "app.kubernetes.io/name": "other"},
        "commonAnnotations": {"note": 'a: "b"\n<c>'},
        "podLabels": {"team": "pods"},
        "podAnnotations": {"port": 8080, "size": 10_000_000, "scrape": False},
        "livenessProbe": {"periodSeconds": 60},
        "startupProbe": {"enabled": False},
    }
    objects = rendered_with(values | of_pod, tmp_path)
    spec = objects[DEPLOYMENT]["spec"]
    pod, (container,) = spec["template"], spec["template"]["spec"]["containers"]
    assert (spec["replicas"], container["imagePullPolicy"]) == (2, "Always")
    assert of_pod.items() <= pod["spec"].items()
    assert pod["metadata"]["labels"] == spec["selector"]["matchLabels"] | {"team": "pods"}
    texts = {"port": "8080", "size": "10000000", "scrape": "false"}
    assert pod["metadata"]["annotations"] == values["commonAnnotations"] | texts
    assert container["livenessProbe"]["periodSeconds"] == 60
    assert "httpGet" in container["livenessProbe"] and "startupProbe" not in container
    assert "limits" not in container["resources"]
    assert ("ClusterRole", "", "etcdpilot-operator-view") not in objects
    for (kind, *_), each in objects.items():
        if kind != "CustomResourceDefinition":
            assert each["metadata"]["labels"]["team"] == "db"
            assert each["metadata"]["annotations"] == values["commonAnnotations"]


@needs_helm
def test_variables_the_account_and_the_work_volume_have_values(tmp_path):
    proxy = {"name": "HTTPS_PROXY", "valueFrom": {"secretKeyRef": {"name": "a", "key": "b"}}}
    values = {
        "env": [proxy, {"name": "PORT", "value": 8080}, {"name": "TEXT", "value": 'a: "b"'}],
        "envFrom": [{"configMapRef": {"name": "proxy"}}],
        "serviceAccountAnnotations": {"team": "db"},
        "workSizeLimit": "20Gi",
    }
    objects = rendered_with(values, tmp_path)
    pod = objects[DEPLOYMENT]["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    assert container["env"][-3:] == [proxy, {"name": "PORT", "value": "8080"}, values["env"][2]]
    assert container["envFrom"] == values["envFrom"]
    assert pod["volumes"] == [{"name": "work", "emptyDir": {"sizeLimit": "20Gi"}}]
    annotated = [
        x["kind"] for x in objects.values() if "team" in x["metadata"].get("annotations", ())
    ]
    assert annotated == ["ServiceAccount"]


@needs_helm
@needs_prometheus
def test_the_alert_fires_if_no_operator_leads_and_outlasts_the_chart(tmp_path):
    wanted = {"enabled": True, "labels": {"release": "prometheus"}}
    objects = rendered_with({"podMonitor": wanted, "prometheusRule": wanted}, tmp_path)
    monitor, rule = (objects[kind, *DEPLOYMENT[1:]] for kind in ("PodMonitor", "PrometheusRule"))
    assert monitor["spec"]["selector"] == objects[DEPLOYMENT]["spec"]["selector"]
    assert all(each["metadata"]["labels"]["release"] == "prometheus" for each in (monitor, rule))
    assert rule["metadata"]["annotations"] == {"helm.sh/resource-policy": "keep"}

    leads = {  # a takeover after 10 minutes, only a follower from 30, and nothing from 60
        'namespace="ops",pod="a"': "1x10 stale",
        'namespace="ops",pod="b"': "0x11 1x17 0x30 stale",
        'namespace="other",pod="c"': "1x90",
    }
    firing = 'count(ALERTS{alertstate="firing"}) or vector(0)'
    case = {
        "interval": "1m",
        "input_series": [
            {"series": f"{PREFIX}leader{{{labels}}}", "values": values}
            for labels, values in leads.items()
        ],
        "promql_expr_test": [
            {"expr": firing, "eval_time": f"{minute}m", "exp_samples": [{"value": count}]}
            for minute, count in ((25, 0), (35, 0), (45, 1), (80, 1))
        ],
    }
    (tmp_path / "rules.yml").write_text(json.dumps(rule["spec"]))
    (tmp_path / "test.yml").write_text(json.dumps({"rule_files": ["rules.yml"], "tests": [case]}))
    promtool("test", "rules", "test.yml", folder=tmp_path)


@needs_helm
@pytest.mark.parametrize(
    "values",
    [
        dict.fromkeys(("watch", "definition", "imagePullSecrets", "nodeSelector", "resources")),
        {"watch": "", "definition": "yes", "nodeSelector": [], "tolerations": {}, "resources": {}},
        {"watch": [123, "a"], "global": {"x": 1}, "enabled": True, "imagePullSecrets": False},
    ],
)
def test_values_that_worked_without_a_schema_still_do(values, tmp_path):
    assert DEPLOYMENT in rendered_with(values, tmp_path)


@needs_helm
def test_the_values_of_the_first_chart_give_the_same_objects(tmp_path):
    """With `--reuse-values`, they take the place of today's defaults."""
    chart = shutil.copytree(CHART, tmp_path / "chart")
    today = yaml.safe_load((CHART / "values.yaml").read_text())
    first = ("watch", "definition", "imagePullSecrets", "nodeSelector", "tolerations", "resources")
    (chart / "values.yaml").write_text(yaml.safe_dump({key: today[key] for key in first}))
    words = ("template", f"--set=image={IMAGE}")
    assert subprocess.check_output([PROGRAM, *words, chart], text=True) == helm(*words).stdout


@needs_helm
@pytest.mark.parametrize(
    "value",
    [
        *("replicas=two", "tolerations=3", "watch={Team}", "livenessProbe.period=3"),
        *("env.A=b", "workSizeLimit=20GB", "podMonitor.enable=true"),
    ],
)
def test_a_wrong_value_is_refused_by_its_name(value):
    refused = helm("template", f"--set=image={IMAGE},{value}")
    assert refused.returncode and "/" + re.split("[.=]", value)[0] in refused.stderr


@needs_helm
def test_the_schema_and_the_notes_know_exactly_the_values():
    values = yaml.safe_load((CHART / "values.yaml").read_text())
    assert set(json.loads((CHART / "values.schema.json").read_text())["properties"]) == set(values)
    notes = helm("install", "x", "--dry-run=client", f"--set=image={IMAGE},wach=a").stdout
    assert re.findall(r"The value (\w+) is unknown", notes) == ["wach"]


def test_the_default_images_name_their_registry():
    assert all("." in each.partition("/")[0] and "/" in each for each in (USUAL_TOOLS, GNU_TOOLS))


def test_a_namespace_is_printed_only_if_none_was_named():
    assert "Namespace" in {each["kind"] for each in printed()}
    assert "Namespace" not in {each["kind"] for each in printed("--namespace", "shop")}
