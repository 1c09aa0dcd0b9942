"""Compares the arithmetic of a quorum with the table that Raft prescribes."""

import pytest

from etcdpilot.model.state.member_state import Standing, majority
from etcdpilot.model.state.membership import Quorum

pytestmark = pytest.mark.parametrize(
    ("voters", "needed", "tolerated"),
    [(1, 1, 0), (2, 2, 0), (3, 2, 1), (4, 3, 1), (5, 3, 2), (6, 4, 2), (7, 4, 3)],
)


def test_a_quorum_holds_until_more_voters_fail_than_it_tolerates(voters, needed, tolerated):
    assert majority(voters) == needed
    for down in range(voters + 1):
        standings = [Standing.DOWN] * down + [Standing.WORKING] * (voters - down)
        quorum = Quorum.of(standings, proven=False)
        assert (quorum.needed, quorum.tolerance) == (needed, tolerated - down)
        assert (quorum.holds, quorum.is_complete) == (down <= tolerated, down == 0)


def test_only_a_majority_can_elect_or_serve_unseen(voters, needed, tolerated):
    for count in range(voters + 1):
        assert Quorum(voters, 0, leaderless=count).may_be_electing == (count >= needed)
        assert Quorum(voters, 0, unreached=count).may_hold_elsewhere == (count >= needed)


def test_a_linearizable_read_proves_a_majority_and_no_more(voters, needed, tolerated):
    standings = [Standing.WORKING] + [Standing.UNSEEN] * (voters - 1)
    assert Quorum.of(standings, proven=True) == Quorum(voters, needed)
