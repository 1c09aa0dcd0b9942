"""Decides how thoroughly the tests run. `make test` sets ETCDPILOT_QUICK=1: fewer random examples,
and only one release of etcd. `make test-long` sets ETCDPILOT_LONG=1: all examples, every minor
version of etcd, and also the tests that take long."""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import TypeVar

import pytest

Case = TypeVar("Case")

QUICK = os.environ.get("ETCDPILOT_QUICK") == "1"
LONG = os.environ.get("ETCDPILOT_LONG") == "1"
# The load while a test changes a cluster. 100 writes a second would keep one of two processors
# busy.
WRITES_PER_SECOND = 100 if LONG else 20

only_long = pytest.mark.skipif(not LONG, reason="runs only with ETCDPILOT_LONG=1")


def long_case(*values: object):
    """Return a case for `parametrize` that only `make test-long` runs."""
    return pytest.param(*values, marks=only_long)


def examples(most: int) -> int:
    """How many random examples a test tries, for `@settings(max_examples=examples(300))`."""
    return most if LONG else max(10, most // (10 if QUICK else 6))


def some(cases: Sequence[Case], place: int) -> Sequence[Case]:
    """With ETCDPILOT_LONG=1 all cases. Otherwise every eighth, and with ETCDPILOT_QUICK=1 every
    sixteenth. `place` is the first one, so that tests with different places use different cases."""
    step = 1 if LONG else 16 if QUICK else 8
    return cases[place % step :: step]
