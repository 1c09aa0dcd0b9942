"""Only the platforms know which platform a cluster has, and the planner reads no paths, units or
processes. `make check` runs this file, for what ruff and import-linter cannot see."""

from __future__ import annotations

import ast

import pytest

from tests.paths import ROOT

PACKAGE = ROOT / "src" / "etcdpilot"
KINDS = {"local", "ssh", "external"}
HOST_CLASSES = {"SshHost", "LocalHost"}
MAY_KNOW_THE_KIND = (
    "platforms/registry.py",
    "drivers/registry.py",
    "hosts/cluster_hosts.py",
    "model/spec/cluster.py",
    "clusterfile/",
    "libs/",  # cannot import a cluster
)
# Of a member of the cluster file, and of an observed host.
BELOW_THE_SEAM = {"paths", "service", "process", "etcds", "busy_ports"}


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


def violations(folder, rule, exempt=()):
    names = {path: path.relative_to(PACKAGE).as_posix() for path in folder.rglob("*.py")}
    assert len(names) > 20
    return [
        f"{name}:{line}"
        for path, name in sorted(names.items())
        if not name.startswith(exempt)
        for line in lines(path.read_text(), rule)
    ]


def test_only_the_platforms_ask_for_the_kind_of_hosts():
    found = violations(PACKAGE, asks_for_the_kind, MAY_KNOW_THE_KIND)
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
