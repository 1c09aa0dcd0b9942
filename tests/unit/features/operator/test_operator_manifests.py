"""What installs the operator: `operator manifests`, and the chart as Helm renders it."""

from __future__ import annotations

import pytest
import yaml
from click.testing import CliRunner

from etcdpilot.cli.main import main
from lab.hosts.kubernetes.helm import helm, needs_helm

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
        (("--watch", "ops"), ("--set", "watch={ops}")),
        (("--watch=b", "--watch=a", "--only=operator"), ("--set=watch={b,a},definition=false",)),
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
        for each in printed()
        for rule in each.get("rules", ())
        for resource in rule["resources"]
    }
    assert verbs["etcdclusters"] == {"get", "list", "watch"}
    assert not {"delete", "deletecollection"} & verbs["persistentvolumeclaims"]
    assert "*" not in {*verbs, *(verb for each in verbs.values() for verb in each)}


def test_for_one_namespace_only_the_definition_needs_an_administrator():
    objects = printed("--namespace", "shop", "--watch", "shop")
    outside = [each["kind"] for each in objects if each["metadata"].get("namespace") != "shop"]
    assert outside == ["CustomResourceDefinition"]


def test_a_namespace_is_printed_only_if_none_was_named():
    assert "Namespace" in {each["kind"] for each in printed()}
    assert "Namespace" not in {each["kind"] for each in printed("--namespace", "shop")}
