"""Runs the health check for Argo CD with Lua 5.1, on statuses recorded from a real Kubernetes."""

import json
import subprocess

import pytest
import yaml

from etcdpilot.workflows.context.operated_clusters import ETCD_CLUSTER
from lab.support.paths import ROOT, cache_folder

LUA = cache_folder() / "tools/lua5.1/usr/bin/lua5.1"
pytestmark = [
    pytest.mark.lab,
    pytest.mark.skipif(not LUA.exists(), reason="needs Lua: run lab/bin/binaries --tools"),
]

LINES = (ROOT / "tests/data/kubernetes/statuses.jsonl").read_text().splitlines()
RECORDED = {each["case"]: each for each in map(json.loads, LINES)}
EXPECTED = {
    "no operator": ("Progressing", "not seen"),
    "first start": ("Progressing", ""),
    "healthy": ("Healthy", "Clients can write"),
    "new spec, not seen yet": ("Progressing", "not seen"),
    "new spec, seen": ("Progressing", "being applied"),
    "upgrade": ("Progressing", "etcd-"),
    "paused": ("Suspended", "To resume"),
    "paused, no endpoints": ("Suspended", "To resume"),
    "invalid": ("Degraded", "spec.upkeep.windows"),
    "invalid spec corrected, not seen yet": ("Progressing", "not seen"),
    "not started": ("Degraded", "may have backups"),
    "refused": ("Degraded", "claim"),
    "one member down": ("Degraded", ""),
    "no quorum": ("Degraded", ""),
    "plan waits": ("Degraded", "approve="),
}
# Argo CD opens no library for strings unless it is told to.
RUNNER = """
local check = assert(loadstring({script}))
setfenv(check, {{obj = {resource}, ipairs = ipairs, pairs = pairs}})
debug.setmetatable("", nil)
local health = check()
io.write(health.status, "\\n", health.message)
"""


def as_lua(value) -> str:
    match value:
        case dict():
            return "{" + ", ".join(f"[{as_lua(k)}] = {as_lua(v)}" for k, v in value.items()) + "}"
        case list():
            return "{" + ", ".join(map(as_lua, value)) + "}"
    return json.dumps(value, ensure_ascii=False)


def health_of(resource) -> list[str]:
    patch = yaml.safe_load((ROOT / "examples/kubernetes/argocd-health.yaml").read_text())
    group = ETCD_CLUSTER.api_version.partition("/")[0]
    script = patch["data"][f"resource.customizations.health.{group}_{ETCD_CLUSTER.name}"]
    program = RUNNER.format(script=as_lua(script), resource=as_lua(resource))
    return subprocess.check_output([LUA, "-"], input=program, encoding="utf-8").split("\n", 1)


@pytest.mark.parametrize("case", RECORDED)
def test_each_recorded_status_gets_its_health_and_a_reason(case):
    health, message = health_of(RECORDED[case])
    assert health == EXPECTED[case][0]
    assert message and EXPECTED[case][1] in message


def test_a_resource_without_a_status_is_progressing():
    assert health_of({"metadata": {"generation": 1}})[0] == "Progressing"
