"""Only the platforms know which platform a cluster has, and the planner reads no paths, units or
processes. `make check` runs this file, for what ruff and import-linter cannot see."""

from __future__ import annotations

import ast
import re

import pytest

from lab.support.paths import ROOT
from tests.checks import pod_seam

PACKAGE = ROOT / "src" / "etcdpilot"
KINDS = {"local", "ssh", "external"}
HOST_CLASSES = {"SshHost", "LocalHost"}
MAY_KNOW_THE_KIND = (
    "platforms/platform_registry.py",
    "drivers/driver_registry.py",
    "hosts/cluster_hosts.py",
    "model/spec/cluster_spec.py",
    "clusterfile/",
    "libs/",  # cannot import a cluster
)
# Of a member of the cluster file, and of an observed host.
BELOW_THE_SEAM = {"paths", "service", "process", "etcds", "busy_ports"}

CORE = ("planning/", "applying/", "diagnosing/")
ABOUT_PODS = {
    "applying/chart_changes.py",
    "applying/client_secrets.py",
    "diagnosing/pods/pod_blocks.py",
    "diagnosing/pods/pod_faults.py",
    "diagnosing/pods/pod_risks.py",
    "diagnosing/pods/pod_rollouts.py",
    "diagnosing/pods/pod_rules.py",
    "planning/checks/old_chart_checks.py",
    "planning/commands/chart_migration_plan.py",
}
# The core hands over to those modules with these names, whatever the platform is.
ENTRY_POINTS = {
    "RetireOldPod",
    "with_pod_findings",
    "with_pod_gaps",
    "with_pod_volumes",
    "with_pod_readiness",
    "with_pod_claim",
    "with_pod_blocks",
}
# Tests for pods are counted outside these packages, and outside modules that are named after pods.
NOT_COUNTED = (*CORE, "platforms/", "drivers/", "kube/", "libs/")
TESTS_FOR_PODS = 83  # may only fall


def words(*nodes):
    """All names, attributes and strings in them."""
    for each in (each for node in nodes for each in ast.walk(node)):
        match each:
            case ast.Name(word) | ast.Attribute(attr=word) | ast.Constant(str(word)):
                yield word


def names_a_kind(*nodes):
    found = {word.lower() for word in words(*nodes)}
    return bool("kind" in found and KINDS & found)


def asks_for_the_kind(node):
    match node:
        case ast.Attribute(ast.Name("wanted" | "spec") | ast.Attribute(attr="wanted" | "spec")):
            return node.attr == "kind"
        case ast.Compare():
            return names_a_kind(node) or bool(HOST_CLASSES & set(words(node)))
        case ast.Match(subject, cases):
            return names_a_kind(subject, *(case.pattern for case in cases))
        case ast.Call(ast.Name("isinstance" | "issubclass"), [_, cls]) | ast.MatchClass(cls):
            return bool(HOST_CLASSES & set(words(cls)))
    return False


def reads_below_the_seam(node):
    match node:
        case ast.Attribute(ast.Name("access"), "paths"):  # the files of a consumer
            return False
    return isinstance(node, ast.Attribute) and node.attr in BELOW_THE_SEAM


def lines(source, rule):
    return [node.lineno for node in ast.walk(ast.parse(source)) if rule(node)]


def violations(folder, rule, exempt=(), having=""):
    """Apply the rule to the files that match the pattern `having`."""
    names = {path: path.relative_to(PACKAGE).as_posix() for path in folder.rglob("*.py")}
    assert len(names) > 20
    return [
        f"{name}:{line}"
        for path, name in sorted(names.items())
        if not name.startswith(exempt) and re.search(having, path.read_text())
        for line in lines(path.read_text(), rule)
    ]


def test_only_the_platforms_ask_for_the_kind_of_hosts():
    found = violations(
        PACKAGE, asks_for_the_kind, MAY_KNOW_THE_KIND, "|".join(("kind", "KIND", *HOST_CLASSES))
    )
    assert not found, "ask `wanted.abilities`, the platform or the driver"


def test_the_planner_reads_no_paths_units_or_processes():
    found = violations(PACKAGE / "planning", reads_below_the_seam)
    assert not found, "ask `platform_of(wanted)`, or a property of the observed host"


@pytest.mark.parametrize(
    "source",
    [
        "kind = context.wanted.kind",
        "cluster.kind.value == 'local'",
        "cluster.kind.name in ('SSH', 'EXTERNAL')",
        "match cluster.kind.value:\n case 'ssh': pass",
        "isinstance(host, SshHost | LocalHost)",
        "type(host) is local.LocalHost",
        "match host:\n case SshHost(): pass",
    ],
)
def test_each_way_to_ask_for_the_kind_is_noticed(source):
    assert lines(source, asks_for_the_kind)


@pytest.fixture(scope="module")
def sources():
    return {
        path.relative_to(PACKAGE).as_posix(): path.read_text() for path in PACKAGE.rglob("*.py")
    }


@pytest.fixture(scope="module")
def aliases(sources):
    """Collect the aliases in the packages that the core can import."""
    above = ("cli/", "features/", "console/", "workflows/", "testing/")
    texts = (text for name, text in sources.items() if not name.startswith(above))
    return pod_seam.aliases_in(ast.parse(text) for text in texts if pod_seam.may_mention(text))


def test_the_core_knows_pods_only_in_the_modules_about_them(sources, aliases):
    assert sources.keys() >= ABOUT_PODS
    places = [
        f"{name}:{line}"
        for name, text in sources.items()
        if name.startswith(CORE) and name not in ABOUT_PODS
        for line in pod_seam.mentions(ast.parse(text), aliases, ENTRY_POINTS)
    ]
    assert not places, f"ask `wanted.abilities`, the platform or the driver in {places}"


def test_the_other_packages_get_no_more_tests_for_pods(sources, aliases):
    places = sorted(
        f"{name}:{line}"
        for name, text in sources.items()
        if not name.startswith(NOT_COUNTED) and not pod_seam.is_about_pods(name)
        if pod_seam.may_mention(text, aliases)
        for line in pod_seam.decisions(ast.parse(text), aliases)
    )
    assert len(places) <= TESTS_FOR_PODS, f"ask for an ability in the new one of {places}"
    assert len(places) == TESTS_FOR_PODS, f"lower TESTS_FOR_PODS to {len(places)}"


@pytest.mark.parametrize(
    "source",
    [
        "wanted.pods is None",
        "None != inputs.wanted.pods",
        "if evidence.pods: pass",
        "a if host.pod else b",
        "runs and not host.pod",
        "bool(wanted.pods)",
        "[host for host in hosts if host.pod]",
        "if getattr(wanted, 'pods', None): pass",
        "if (place := wanted.pods): pass",
        "place = wanted.pods\nif place: pass",
        "if step.in_pods: pass",
        "match wanted.pods:\n case None: pass",
        "match wanted:\n case ClusterSpec(pods=None): pass",
        "match manager:\n case InPods(): pass",
        "isinstance(platform, MemberPods)",
        "isinstance(wanted.manager, Scheduler)",
        "type(driver) is kubernetes.KubernetesDriver",
        "hasattr(manager, 'kubectl')",
        "wanted.abilities is OF_PODS",
        "wanted.abilities.lock is LockPlace.LEASE",
    ],
)
def test_each_test_for_pods_is_refused_in_the_core_and_counted_elsewhere(source):
    assert pod_seam.mentions(ast.parse(source))
    assert len(pod_seam.decisions(ast.parse(source))) == 1


@pytest.mark.parametrize(
    "source",
    [
        "attrgetter('wanted.pods')(inputs)",
        "asdict(wanted)['pods']",
        "from etcdpilot.model.spec.pod_spec import PodsSpec as Place",
        "host.pod.claim",
        "wanted.abilities.machine != 'host'",
        "evidence.manager.name == 'Kubernetes'",
        "platform.wording is FOR_HOSTS",
        "platform.wording.data_is_kept == 'renamed'",
    ],
)
def test_the_core_cannot_find_out_by_a_detour(source):
    assert pod_seam.mentions(ast.parse(source))


@pytest.mark.parametrize(
    "definition",
    [
        "def is_hosted(self): return self.pods is None",
        "def is_hosted(self):\n if self.pods: return False\n return True",
        "def place(self): return self.pods\ndef is_hosted(self): return not self.place",
        "def is_hosted(self): return self.kind is not HostKind.KUBERNETES",
        "self.is_hosted = not wanted.pods",
        "Inputs(is_hosted=wanted.pods is None)",
    ],
)
def test_another_name_does_not_hide_a_test_for_pods(definition):
    aliases = pod_seam.aliases_in([ast.parse(definition)])
    use = ast.parse("if wanted.is_hosted: pass")
    assert not pod_seam.mentions(use)
    assert pod_seam.mentions(use, aliases)
    assert pod_seam.decisions(use, aliases)
