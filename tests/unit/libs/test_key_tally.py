"""The counts by prefix, against a plain comparison of two dictionaries."""

import random

import pytest

from etcdpilot.libs import key_tally
from etcdpilot.libs.key_tally import KeyTally


def rows_of(before, after):
    tally, before, after = KeyTally(), dict(before), dict(after)
    for key in sorted(before | after):
        old, new = before.get(key), after.get(key)
        if old != new:
            tally.add(key, was_there=old is not None, is_there=new is not None)
    return tally.rows()


@pytest.mark.parametrize("folders", [1, 3, 40])
def test_each_difference_counts_for_its_longest_listed_prefix(folders, monkeypatch):
    monkeypatch.setattr(key_tally, "MOST_PREFIXES", 20)
    draw = random.Random(folders)

    def write():
        path = b"".join(b"/%d" % draw.randrange(folders) for _ in range(draw.randrange(4)))
        return path + b"/k%d" % draw.randrange(30), draw.choice((None, b"", b"a", b"b"))

    sides = [[write() for _ in range(1500)] for _ in range(2)]
    rows = rows_of(*sides)
    before, after = map(dict, sides)
    expected = {row[0]: [0, 0, 0] for row in rows}
    for key in before | after:
        old, new = before.get(key), after.get(key)
        if old != new:
            prefix = max(filter(key.startswith, expected), key=len)
            expected[prefix][0 if new is None else 2 if old is None else 1] += 1
    assert {prefix: counts for prefix, *counts in rows} == expected
    assert len(rows) <= 2 * key_tally.MOST_ROWS + 1


def test_many_small_folders_share_the_row_of_their_parent():
    users = [(b"/users/%d/name" % number, b"") for number in range(500)]
    pods = [(b"/registry/pods/default/%d" % number, b"") for number in range(50)]
    assert rows_of(users + pods, []) == [(b"/users/", 500, 0, 0), (b"/registry/pods/", 50, 0, 0)]
