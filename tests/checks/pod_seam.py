"""Finds the code that knows whether members run in pods.

Static pods are not meant: they run on hosts, and a cluster can have them beside services.
"""

from __future__ import annotations

import ast
import re
from functools import cache

# What only clusters in pods have, although its name does not say so.
OTHER_NAMES = {"Scheduler", "KubernetesDriver", "Kubectl", "kubectl", "KUBERNETES", "LEASE"}
# Comparing the word for a machine, or any other phrase, would also tell the platform.
PHRASES = {"node", "Kubernetes", "kubernetes", "its volume"}


@cache
def is_about_pods(name):
    spaced = re.sub(r"(?<=[a-z])(?=[A-Z])|[\W_]", " ", name).lower()
    return name in OTHER_NAMES or bool(re.search(r"(?<!static )\bpods?\b", spaced))


def may_mention(text, aliases=()):
    """Tell whether a file is worth parsing."""
    return "pod" in text.lower() or any(name in text for name in (*OTHER_NAMES, *aliases))


def names_in(node):
    """Return the names that this node itself uses, also as strings for `getattr` and the like."""
    match node:
        case ast.Name(name) | ast.Attribute(attr=name) | ast.keyword(str(name)) | ast.alias(name):
            return [name]
        case ast.MatchClass(kwd_attrs=names):
            return names
        case ast.Constant(str(text)) if re.fullmatch(r"[\w.]+", text):
            return text.split(".")
    return []


def compares_a_phrase(node):
    match node:
        case ast.Compare(left, _, others):
            return any(map(is_phrase, (left, *others)))
        case ast.Match(value) | ast.MatchValue(value):
            return is_phrase(value)
    return False


def is_phrase(node):
    match node:
        case ast.Attribute(attr="wording") | ast.Name("wording"):
            return True
        case ast.Attribute(ast.Attribute(attr="abilities") | ast.Name("abilities"), "machine"):
            return True
        case ast.Attribute(owner):
            return is_phrase(owner)
    return isinstance(node, ast.Constant) and node.value in PHRASES


def mentions(tree, aliases=(), allowed=()):
    """Return the lines that name anything of pods. Who cannot name it cannot test for it."""

    def is_refused(name):
        return name in aliases or (is_about_pods(name) and name not in allowed)

    return {
        node.lineno
        for node in ast.walk(tree)
        if compares_a_phrase(node) or any(map(is_refused, names_in(node)))
    }


def tells_of_pods(node, aliases):
    """Tell whether this expression is something of pods, or only says whether that exists."""
    match node:
        case ast.UnaryOp(ast.Not(), value) | ast.NamedExpr(_, value):
            return tells_of_pods(value, aliases)
        case ast.Compare(left, [ast.Is() | ast.IsNot() | ast.Eq() | ast.NotEq()], [right]):
            return tells_of_pods(left, aliases) or tells_of_pods(right, aliases)
        case ast.IfExp(test, ast.Constant(bool()), ast.Constant(bool())):
            return tells_of_pods(test, aliases)
        case ast.Call(ast.Name("bool" | "getattr" | "hasattr" | "isinstance"), arguments):
            return any(tells_of_pods(each, aliases) for each in arguments)
        case ast.Call(function):
            return any(name in aliases for name in names_in(function))
    return any(is_about_pods(name) or name in aliases for name in names_in(node))


def definitions(tree):
    """Yield the names that other modules can use, each with the expression behind it."""
    for node in ast.walk(tree):
        match node:
            case ast.FunctionDef(name, body=body) | ast.AsyncFunctionDef(name, body=body):
                yield name, deciding_expression(body)
            case ast.Assign([ast.Attribute(attr=name)], value) | ast.keyword(str(name), value):
                if isinstance(value, ast.Compare | ast.UnaryOp | ast.Call):
                    yield name, value


def deciding_expression(body):
    match body:
        case [*_, ast.If(test, [ast.Return(ast.Constant(bool()))]), ast.Return(ast.Constant())]:
            return test
        case [*_, ast.Return(value)]:
            return value
    return None


def aliases_in(trees):
    """Return the functions, properties and fields that are a test for pods by another name."""
    defined = [pair for tree in trees for pair in definitions(tree)]
    aliases = set()
    while more := {name for name, value in defined if tells_of_pods(value, aliases)} - aliases:
        aliases |= more
    return aliases


def conditions(node):
    """Return the expressions that this node decides by."""
    match node:
        case ast.If(test) | ast.IfExp(test) | ast.While(test) | ast.Match(test):
            return [test]
        case ast.BoolOp(values=tests) | ast.comprehension(ifs=tests):
            return tests
        case ast.MatchClass(cls):
            return [node, cls]
        case ast.match_case(guard=test):
            return [test]
        case ast.Compare() | ast.UnaryOp() | ast.Call(ast.Name("bool" | "hasattr" | "isinstance")):
            return [node]
    return []


def decisions(tree, aliases=()):
    """Return the lines that test for pods, also through a variable."""
    nodes = list(ast.walk(tree))
    names = set(aliases)
    for node in nodes:
        match node:
            case ast.Assign([ast.Name(name)], value) if tells_of_pods(value, aliases):
                names.add(name)
    tests = (test for node in nodes for test in conditions(node))
    return {test.lineno for test in tests if tells_of_pods(test, names)}
