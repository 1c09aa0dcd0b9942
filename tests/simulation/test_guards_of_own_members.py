"""The columns of our own hosts and pods in the table of guards by platform."""

import pytest

from tests.simulation.own_guards import GUARDS


@pytest.mark.parametrize("in_pods", [False, True], ids=["hosts", "pods"])
@pytest.mark.parametrize("guard", GUARDS, ids=lambda guard: guard.__name__)
def test_the_guard_holds(begin, guard, in_pods):
    guard(begin(in_pods=in_pods))
