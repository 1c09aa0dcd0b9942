"""Messages, help and docs use the terms of the field, which people search for."""

import ast
import re

import pytest

from lab.support.paths import ROOT
from tests.support.command_blocks import CONTRIBUTORS_PAGES
from tests.unit.project.command_parser import SOURCE, modules

# What an operator would not say, and what to write. These are also refused in the docs.
PHRASES = {
    r"\b(end|(re)?start|crash|stop)\w* (\w+ ){0,2}again and again\b": "crash-looping",
    r"\bend(s|ed)? with (the |an? )?(exit )?(code|status)\b": "exits with code",
    r"\b(cannot|can|not) be looked at\b": "unreachable",
    r"\banew\b": "rejoin, or again",
    r"\bvoters (runs?|\{\}) without a leader\b": "No quorum: 1 of 3 voters up, 2 needed",
    r"\b(1|one) (of|in) (10|ten) round trips\b": "peer latency p90",
    r"\bworks, but \S+ needs attention\b": "is up, but has 1 error",
    r"\b(an)?other known reason\b": "the reason itself",
    r"\brun (this|the|the same) (command )?again:( \||$)": "THEN_AGAIN, below the other command",
    r"\bleast loss\b": "Fix what doctor finds",
    r"\bPlan: [^:.]+(\.\d+)* – ": "what has happened, such as Upgraded to 3.6.18",
}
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
    r"\bother programs are locked out\b": "clients",
    r"\boperator(?:'s)? (client )?certificate\b": "etcdpilot's own client certificate",
    r"\bconsuming (program|client)s?\b": "consumer",
    r"\b(state|rescue|emergency) key\b": "recovery key",
    r"\b(store of|store for) (the )?backups\b": "backup store",
    r"\bstore (of|for) the (shared )?state\b": "state store",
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


def sentences_in(module):
    """Yield its messages, and each f-string with {} for its values: a phrase may span them."""
    yield from (text for _, text in messages_in(module))
    for each in ast.walk(module):
        if isinstance(each, ast.JoinedStr):
            yield "".join(x.value if isinstance(x, ast.Constant) else "{}" for x in each.values)


def phrases_in(text):
    words = " ".join(text.replace("\\\n", "").split())
    matches = ((re.search(each, words, re.IGNORECASE), term) for each, term in PHRASES.items())
    return [f"{match[0]!r}, write {term}" for match, term in matches if match]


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


def test_messages_help_dashboard_and_docs_are_in_the_words_of_an_operator():
    texts = {x: " | ".join(sentences_in(y)) for x, y in modules().items() if x not in NO_MESSAGES}
    files = [path for kind in ("toml", "txt", "js") for path in SOURCE.rglob(f"*.{kind}")]
    files += [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("docs/images/*.svg")]
    files += CONTRIBUTORS_PAGES
    texts |= {str(path): path.read_text() for path in files}
    assert {path: phrases for path, text in texts.items() if (phrases := phrases_in(text))} == {}


@pytest.mark.parametrize(
    "message",
    [
        "etcd ends again and again",
        "It has ended by itself again and again.",
        "it ends with code {code}",
        "It ended with the exit code 2.",
        "its host cannot be looked at",
        "it joins anew",
        "{up} of {voters} voters {verb} without a leader",
        "1 of 10 round trips takes longer than",
        "{name} works, but {where} needs attention",
        "A member ends for another known reason",
        "Repair it, least loss first.",
        "Find out why, then run the same command again:",
        "Plan: upgrade 3.6.18 – save a snapshot",
    ],
)
def test_a_phrase_is_found_across_the_values_of_a_message(message):
    assert any(map(phrases_in, sentences_in(ast.parse(f"text = f{message!r}"))))
