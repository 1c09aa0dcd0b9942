"""A JSON value is shown with other whitespace, and otherwise as it is stored."""

import json

from hypothesis import given
from hypothesis import strategies as st

from etcdpilot.console.results.key_value_output import indented_json, plain_lines

VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
    max_leaves=12,
)


def test_numbers_and_repeated_fields_stay():
    lines = plain_lines(b'{"v":1.10,"v":0.12345678901234567891,"e":1E2, "none":[ ]}')
    assert "".join(lines) == '{  "v": 1.10,  "v": 0.12345678901234567891,  "e": 1E2,  "none": []}'


@given(VALUES)
def test_the_indentation_is_the_usual_one(value):
    assert "".join(indented_json(json.dumps(value))) == json.dumps(value, indent=2)
