"""`upkeep run` replaces a member in a pod that has lost its volume."""

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.terminal import KILLED

REPAIR = "upkeep run --only repair"


def with_policy(begin, *automatic):
    user = begin(in_pods=True)
    with user.site.editing() as document:
        document["upkeep"] = {"automatic": list(automatic), "repair-after": "1s"}
    return user


def voters(user):
    store = user.world.leader.store
    return {store.members[each].name: each for each in store.voters}


def repair(user, runs=4, **how):
    for _ in range(runs):
        user.world.pass_time(60)
        result = user.type(REPAIR, **how)
    return result


@pytest.mark.parametrize("loss", ["wipe", "delete claim"])
def test_it_gets_a_new_volume_and_a_new_id(begin, loss):
    user = with_policy(begin, "replace")
    before = voters(user)
    fault(user, loss, 1)
    assert repair(user).code == 0, user.transcript[-1]
    assert [name for name, new in voters(user).items() if new != before[name]] == ["etcd-1"]
    assert len(user.world.processes) == 3


def test_it_is_only_proposed_unless_the_policy_allows_it(begin):
    user = with_policy(begin, "certificates")
    before = voters(user)
    fault(user, "wipe", 1)
    assert "1 change waits for your consent" in repair(user).text
    assert voters(user) == before


def test_nothing_is_replaced_without_a_quorum(begin):
    user = with_policy(begin, "replace")
    fault(user, "wipe", 0)
    fault(user, "wipe", 1)
    assert "No quorum is seen" in repair(user).text


def test_the_next_run_finishes_an_interrupted_replacement(begin):
    """The first two runs only look."""
    user = with_policy(begin, "replace")
    fault(user, "wipe", 1)
    repair(user, 2)
    assert repair(user, 1, killed_at=12).code == KILLED
    assert repair(user, 1).code == 0, user.transcript[-1]
    assert len(voters(user)) == len(user.world.processes) == 3
