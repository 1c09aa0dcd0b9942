"""Decides how thoroughly the tests run. Without any of these variables, they run as in CI.

ETCDPILOT_QUICK=1   `make test`: few random examples, and one release of etcd
ETCDPILOT_LONG=1    `make test-long`: every test and every fault. ETCDPILOT_SEED chooses among
                    releases, layouts and kill points
ETCDPILOT_FULL=1    `make faults`: all their combinations, and new random examples
"""

from __future__ import annotations

import os
from collections.abc import Sequence

import pytest

QUICK = os.environ.get("ETCDPILOT_QUICK") == "1"
FULL = os.environ.get("ETCDPILOT_FULL") == "1"
LONG = os.environ.get("ETCDPILOT_LONG") == "1" or FULL
SEED = int(os.environ.get("ETCDPILOT_SEED") or 1)
TURNS = 4  # so many seeds in a row run all cases that take turns
# The load while a test changes a cluster. 100 writes a second would keep one of two processors
# busy.
WRITES_PER_SECOND = 100 if FULL else 20 if LONG else 10

only_long = pytest.mark.skipif(not LONG, reason="runs only with ETCDPILOT_LONG=1")


def long_case(*values: object):
    """Return a case for `parametrize` that CI leaves to the long tests."""
    return pytest.param(*values, marks=only_long)


def examples(most: int) -> int:
    """How many random examples a test tries, for `@settings(max_examples=examples(300))`."""
    if FULL:
        return most
    return max(10, most // (10 if QUICK else 4 if LONG else 6))


def some[Case](cases: Sequence[Case], place: int) -> Sequence[Case]:
    """With ETCDPILOT_LONG=1 all cases. Otherwise every eighth, and with ETCDPILOT_QUICK=1 every
    sixteenth. `place` is the first one, so that tests with different places use different cases."""
    step = 1 if LONG else 16 if QUICK else 8
    return cases[place % step :: step]


def in_turn[Case](cases: Sequence[Case], turn: int = SEED) -> Sequence[Case]:
    """Return a quarter of the variants of one fault, and at least one. `make faults` gets all."""
    step = 1 if FULL else min(TURNS, len(cases))
    return cases[turn % step :: step]


def kill_points(points: range, every: int) -> range:
    """Return points at a distance of `every`, which the long tests shift by their seed.
    `make faults` gets all."""
    if FULL:
        return points
    first = SEED % every if LONG else 0
    return points[first::every]
