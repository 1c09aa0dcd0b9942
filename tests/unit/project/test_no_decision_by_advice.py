"""Advice is for people. Code that chooses or makes a change may pass it on, but not look into it.

It reads `Finding.facts`, `Repair.edits`, `Repair.means`, and the `ailment` of an error.
"""

import ast
import re

import pytest

from lab.support.paths import ROOT

SOURCE = ROOT / "src/etcdpilot"
DECIDING = ("planning", "applying", "hosts", "drivers", "workflows", "features/operator")
DIAGNOSING = ("diagnosing", "observing", "workflows/doctor")
READERS = "first_repair|names_repair|agrees|cautions_in"
MAY_READ = re.compile(
    rf"(remedy|advice|\))\.(commands|edits|actions)|(remedy|advice) ([=!]=|in) |\b({READERS})\("
)


def is_advice(node):
    match node:
        case ast.Attribute(attr="remedy" | "advice") | ast.Name("remedy" | "advice"):
            return True
        case ast.Call(ast.Name(name)):
            return bool(re.search("(?i)remedy|advice", name))
    return False


def reads_advice(node):
    match node:
        case ast.Attribute(owner, "commands" | "edits" | "actions"):
            return is_advice(owner)
        case ast.Call(ast.Name(name) | ast.Attribute(attr=name)):
            return bool(re.fullmatch(READERS, name))
        case ast.Compare(left, [ast.Eq() | ast.NotEq() | ast.In()]):
            return is_advice(left)
    return False


def reads_in(node, file):
    if reads_advice(node):
        yield f"{file}:{node.lineno}"
    for child in ast.iter_child_nodes(node):
        yield from reads_in(child, file)


def trees_in(packages, suspicious):
    """To save time, only suspicious files are parsed."""
    for package in packages:
        for path in (SOURCE / package).rglob("*.py"):
            if suspicious.search(source := path.read_text()):
                yield str(path.relative_to(SOURCE)), ast.parse(source)


def test_no_decision_looks_into_advice():
    places = []
    for file, tree in trees_in(DECIDING, MAY_READ):
        places += reads_in(tree, file)
    assert places == []


@pytest.mark.parametrize(
    "source",
    [
        "first_repair(fault.remedy)",
        "Remedy(fault.remedy).commands[0]",
        "error.advice.edits",
        "repair.remedy == LOOK_FURTHER",
    ],
)
def test_a_look_into_advice_is_noticed(source):
    assert MAY_READ.search(source) and any(reads_in(ast.parse(source), ""))


def replaces_remedy(node):
    """Only a certificate has `shown`."""
    match node:
        case ast.Call(ast.Name("replace"), keywords=keywords):
            return {each.arg for each in keywords} & {"remedy", "shown"} == {"remedy"}
    return False


def test_new_advice_for_a_finding_says_whether_its_cure_still_holds():
    """Use `reworded`, `instead` or `with_fix`. After `replace`, the old facts would hold."""
    places = []
    for file, tree in trees_in(DIAGNOSING, re.compile("remedy=")):
        places += (f"{file}:{node.lineno}" for node in ast.walk(tree) if replaces_remedy(node))
    assert places == []
