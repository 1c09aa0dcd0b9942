"""Logic tests a code by its name in `model/code_names.py`: "CLU-002" tells a reader nothing.

A bare code may only label a finding or a refusal.
"""

import ast
import re

import pytest

from tests.unit.project.command_parser import modules

MAIN_PATHS = ("workflows/", "planning/", "diagnosing/", "applying/", "observing/", "console/")
CODE = re.compile(r"(AUTH|BAK|CLU|CONS|DATA|DISK|DNS|HOST|LINT|POD|REF|TLS|TOOL|VER)-\d{0,3}|I\d+")


def codes_in(node):
    """Yield the bare codes that are this value, its elements, or its keys."""
    match node:
        case ast.Constant(str(text)) if CODE.fullmatch(text):
            yield node
        case ast.Tuple(parts) | ast.List(parts) | ast.Set(parts) | ast.Dict(keys=parts):
            for part in parts:
                yield from codes_in(part)
        case ast.Call(ast.Name("frozenset" | "set" | "tuple"), [part]):
            yield from codes_in(part)
        case ast.BinOp(left, _, right):
            yield from codes_in(left)
            yield from codes_in(right)


def decisive_values(module):
    """Yield what is compared or matched, and the constants of the module, which may be."""
    for node in ast.walk(module):
        match node:
            case ast.Compare(left, _, others):
                yield from (left, *others)
            case ast.MatchValue(value):
                yield value
            case ast.Call(ast.Attribute(attr="startswith" | "isdisjoint"), arguments):
                yield from arguments
            case ast.Assign(value=value) | ast.AnnAssign(value=value) if node in module.body:
                yield value


def bare_codes(module):
    return [code for value in decisive_values(module) for code in codes_in(value)]


def test_the_main_paths_test_no_bare_code():
    checked = {file: module for file, module in modules().items() if file.startswith(MAIN_PATHS)}
    assert "diagnosing/rules.py" in checked
    places = [
        f"{file}:{code.lineno} {code.value}"
        for file, module in checked.items()
        for code in bare_codes(module)
    ]
    assert places == []


@pytest.mark.parametrize(
    ("source", "is_refused"),
    [
        ('finding.rule == "CLU-002"', True),
        ('refusal.code not in (NO_QUORUM, "I8")', True),
        ('finding.rule.startswith(("TLS-", LINT_PREFIX))', True),
        ('match code:\n    case "REF-043": pass', True),
        ('ALARMS = frozenset({DATABASE_FULL} | {"DATA-004"})', True),
        ('OWN_NAME = "CLU-003"', True),
        ("finding.rule == SPLIT_BRAIN", False),
        ('Finding.error("CLU-002", where, what)', False),
        ('encoding == "UTF-8"', False),
    ],
)
def test_a_decision_by_a_bare_code_is_recognised(source, is_refused):
    assert bool(bare_codes(ast.parse(source))) is is_refused
