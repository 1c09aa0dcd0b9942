"""An interrupted rebuild goes on with the --member that began it, and with no other."""

from contextlib import nullcontext
from unittest.mock import Mock

import pytest

from etcdpilot.model.errors import Refused
from etcdpilot.model.state.restore_record import GivenUpCopy
from etcdpilot.workflows.backup.recovery_refusals import require_same_choice


@pytest.mark.parametrize(("named", "goes_on"), [("a", True), ("b", True), ("c", False)])
def test_a_rebuild_in_place_knows_its_choice_from_the_copies_that_it_gives_up(named, goes_on):
    sides = {"a": ("a", "b"), "b": ("a", "b"), "c": ("c",)}
    state = Mock()
    state.operation.return_value = None
    state.read.return_value = [GivenUpCopy(x, side=sides[x], successor="a") for x in sides]
    with nullcontext() if goes_on else pytest.raises(Refused):
        require_same_choice(state, (named,))
