"""Our own parsers end in a result or in their own error. `make faults-parsers` tries more."""

from __future__ import annotations

import shlex

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from etcdpilot.lint.fragments import Fragment, FragmentKind
from etcdpilot.lint.shell_commands import commands_in
from etcdpilot.lint.texts import Document
from etcdpilot.lint.unit_lines import command_words, read_unit, variables_in
from etcdpilot.rendering.unit import env_quoted
from etcdpilot.rendering.unit_quoting import quoted
from lab.generators.fuzz.targets import TARGETS
from lab.support.extent import examples

WORDS = st.lists(st.text("ab -=#;'\"\\|é", min_size=1, max_size=8), min_size=1, max_size=5)


@pytest.mark.parametrize("name", TARGETS)
def test_damaged_input_ends_in_a_result_or_in_our_own_error(name):
    target, results = TARGETS[name], 0
    for seed in range(examples(600) * target.weight):
        try:
            results += target.run(seed)
        except Exception as error:
            error.add_note(f"lab/bin/fuzz --only {name!r} --seed {seed} --show")
            raise
    assert results, "every input was refused, so little of the parser has run"


def fragment(kind, text):
    return Fragment(Document("a", text), kind, 0, len(text), "a", text)


@settings(derandomize=True)
@given(WORDS)
def test_a_quoted_command_of_a_shell_is_read_as_its_words(words):
    (command,) = commands_in(shlex.join(words), 0)
    assert [word.text for word in command.words] == words


@settings(derandomize=True)
@given(WORDS)
def test_a_quoted_command_of_a_unit_is_read_as_its_words(words):
    text = "[Service]\nExecStart=" + " \\\n  ".join(map(quoted, ["/bin/a", *words])) + "\n"
    (entry,) = read_unit(fragment(FragmentKind.UNIT, text)).entries
    assert [word.text for word in command_words(entry)][1:] == words


@settings(derandomize=True)
@given(WORDS)
def test_each_quoted_value_of_an_environment_file_is_read_as_one(values):
    text = "".join(f"ETCD_NAME={env_quoted(value)}\n" for value in values)
    found = variables_in(fragment(FragmentKind.ENVIRONMENT, text))
    assert [each.value_place.text for each in found] == [env_quoted(x)[1:-1] for x in values]
