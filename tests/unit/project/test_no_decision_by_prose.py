"""The wording of our messages may change, so no code searches them for words.

mypy already refuses `in` for advice. Texts of other programs are in fields such as `text` and
`line`, and may be parsed.
"""

import ast
import re

import pytest

from lab.support.paths import ROOT

PROSE = r"\.(what|why|title|sentence|because|remedy|advice|todo|whole)\b|\b(what|remedy|advice)\b"
SEARCHES = "startswith|endswith|partition|rpartition|find|index|search|match|fullmatch|findall"
MAY_SEARCH = re.compile(rf"""["'] (not )?in |[=!]= "|\.({SEARCHES})\(""")
# It reads the sentences that earlier releases have stored.
EXEMPT = ("saved_plans.py",)


def is_prose(node):
    match node:
        case ast.Call(ast.Name("str"), [inner]) | ast.Call(ast.Attribute(inner, "lower")):
            return is_prose(inner)
        case ast.Attribute(attr=name):
            return bool(re.fullmatch(PROSE, f".{name}"))
        case ast.Name(name):
            return bool(re.fullmatch(PROSE, name))
    return False


def has_words(node):
    constants = (each.value for each in ast.walk(node) if isinstance(each, ast.Constant))
    return any(isinstance(each, str) and re.search("[a-z]", each) for each in constants)


def searches_prose(node):
    match node:
        case ast.Compare(words, [ast.In() | ast.NotIn()], [text]):
            return is_prose(text) and has_words(words)
        case ast.Compare(text, [ast.Eq() | ast.NotEq()], [ast.Constant(str(words))]):
            return is_prose(text) and " " in words
        case ast.Call(ast.Attribute(owner, method), arguments) if re.fullmatch(SEARCHES, method):
            if is_prose(owner):
                return any(map(has_words, arguments))
            return any(map(is_prose, arguments))
    return False


def decisions_by_prose(source):
    """Return their line numbers. To save time, only a file with a suspicious line is parsed."""
    suspicious = filter(MAY_SEARCH.search, source.splitlines())
    if not any(re.search(PROSE, line) for line in suspicious):
        return []
    return [node.lineno for node in ast.walk(ast.parse(source)) if searches_prose(node)]


def test_no_code_searches_our_own_messages():
    places = [
        f"{path}:{line}"
        for path in (ROOT / "src").rglob("*.py")
        if path.name not in EXEMPT
        for line in decisions_by_prose(path.read_text())
    ]
    assert places == []


@pytest.mark.parametrize(
    "source",
    [
        '"--c" not in str(finding.remedy)',
        '"refused" in status.why.lower()',
        'what.endswith((" first", " of them"))',
        'step.title == "start the members"',
        "LOCKED.search(error.what)",
    ],
)
def test_a_search_in_a_message_is_noticed(source):
    assert decisions_by_prose(source) == [1]
