"""Patroni's dynamic configuration is read as Patroni reads it."""

import pytest

from etcdpilot.applying.patroni_keys import is_paused
from etcdpilot.model.json_values import parse_object


@pytest.mark.parametrize(
    ("value", "pauses"),
    [
        ("true", True),
        ('"on"', True),
        ("1", True),
        ('"off"', False),
        ('"false"', False),
        ("null", False),
    ],
)
def test_a_pause_may_be_written_as_text(value, pauses):
    assert is_paused(parse_object(f'{{"pause": {value}}}'.encode())) == pauses
