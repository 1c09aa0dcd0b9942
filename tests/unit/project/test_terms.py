"""Messages and help use the terms of the field, which people search for."""

import ast
import re

from tests.unit.project.command_parser import modules

# A paraphrase, and what to write.
TERMS = {
    r"(?<![\w./`:-])(?<!unknown )authorit(y|ies)(?![\w/-]|: single)": "CA",
    r"(?<!^stopped )\bmajority\b": "quorum",
    r"\bconfirmed writes?\b": "acknowledged write",
    r"\b(1|one|99) of (100|a hundred)\b": "p99",
    r"\bwrites to (the|its|etcd's) log\b": "WAL fsync",
    r"\bno failure is tolerated\b": "one more failure stops writes",
    r"\bcert ends\b": "CERT EXPIRES",
    r"\bknown errors\b": "known bugs",
    r"\bordinary reads\b": "linearizable reads",
    r"\bthe names in (a )?certificates?\b": "SANs",
    r"\b(your|these|all) programs\b|\bprograms (that (use|watch|log in|wait)|such as)\b": "clients",
    r"\betcd('s)? programs?\b|\bprograms? of (etcd|the release)\b|\bof programs$": "binaries",
}
# They have keys of files, and the words of plans that earlier releases have saved.
NO_MESSAGES = ("clusterfile/resource.py", "model/plans/saved_plans.py")


def messages_in(module):
    """All texts with several words, except docstrings that are no help."""
    holders = (ast.Module, ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)
    docstrings = {
        each.body[0].value
        for each in ast.walk(module)
        if isinstance(each, holders) and ast.get_docstring(each)
        if not any(map(is_command, getattr(each, "decorator_list", ())))
    }
    for each in ast.walk(module):
        is_text = isinstance(each, ast.Constant) and isinstance(each.value, str)
        if is_text and " " in each.value and each not in docstrings:
            yield each.lineno, " ".join(each.value.split())


def is_command(decorator):
    return isinstance(decorator, ast.Call) and getattr(decorator.func, "attr", "") in (
        "command",
        "group",
    )


def paraphrases_in(module):
    return [
        f"{line}: {found[0]!r}, write {term}"
        for line, text in messages_in(module)
        for pattern, term in TERMS.items()
        if (found := re.search(pattern, text, re.IGNORECASE))
    ]


def test_no_message_has_a_paraphrase_of_a_term():
    found = {path: paraphrases_in(x) for path, x in modules().items() if path not in NO_MESSAGES}
    assert {path: each for path, each in found.items() if each} == {}


def test_a_paraphrase_is_found_in_messages_and_help_but_not_in_keys_and_docstrings():
    source = '''
"""The authority."""
KEY, TEXT = "tls.authorities is single", f"{name} has no majority."
@click.command()
def run():
    """Replace the certificate authority."""
'''
    assert sorted(paraphrases_in(ast.parse(source))) == [
        "3: 'majority', write quorum",
        "6: 'authority', write CA",
    ]
