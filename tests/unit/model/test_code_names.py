"""The names of the codes that logic tests."""

import re
from collections import Counter

from etcdpilot.model import code_names as names
from etcdpilot.model.codes.codes import EXPLANATIONS

CONSTANTS = {name: value for name, value in vars(names).items() if name.isupper()}
PREFIXES = {name: value for name, value in CONSTANTS.items() if name.endswith("_PREFIX")}
CODES = {name: value for name, value in CONSTANTS.items() if name not in PREFIXES}


def test_each_name_stands_for_a_code_that_is_explained():
    assert CODES
    assert {name: code for name, code in CODES.items() if code not in EXPLANATIONS} == {}


def test_each_prefix_begins_several_codes():
    for name, prefix in PREFIXES.items():
        assert sum(code.startswith(prefix) for code in EXPLANATIONS) > 1, name


def test_no_code_has_two_names():
    assert [code for code, times in Counter(CONSTANTS.values()).items() if times > 1] == []


def test_the_names_are_in_the_order_of_their_codes():
    def position(code):
        family, number = re.fullmatch(r"([A-Z]+)-?(\d+)", code).groups()
        return family, int(number)

    assert list(CODES.values()) == sorted(CODES.values(), key=position)
