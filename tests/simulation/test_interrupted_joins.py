"""The rest of an interrupted join warns of other client URLs only if there are others."""

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.terminal import KILLED
from tests.simulation.story_steps import must

WARNING = "The client URLs change"


def kill_in_join(user, command, moment):
    def is_removed():
        return len(user.world.leader.store.voters) == 2

    def is_added():
        return any(each.is_learner for each in user.world.leader.store.members.values())

    result = user.type(command, killed_at=is_removed if moment == "removed" else is_added)
    assert result.code == KILLED, result.text


@pytest.mark.parametrize("moment", ["removed", "added"])
@pytest.mark.parametrize("command", ["repair --yes", "apply"])
def test_a_member_that_rejoins_keeps_its_client_urls(begin, moment, command):
    user = begin(tls="off", members=3)
    fault(user, "wipe", 0)
    kill_in_join(user, "repair --yes", moment)
    assert WARNING not in must(user, command)


@pytest.mark.parametrize("command", ["member add etcd-3", "member replace etcd-1"])
def test_a_member_on_another_host_has_new_client_urls(begin, command):
    user = begin(tls="off", members=3)
    kill_in_join(user, f"{command} {user.spare_hosts()[0]}", "added")
    assert WARNING in must(user, "apply")
