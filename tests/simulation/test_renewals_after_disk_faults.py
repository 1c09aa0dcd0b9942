"""Two members run with older disks, and only expired certificates keep them from an election."""

import math

from lab.generators.simulate.drawing import Action
from lab.generators.simulate.sequence import act
from lab.generators.simulate.world.probes import FailedProbe
from tests.simulation.story_steps import must, wait


def keys_of(user):
    words = must(user, "kv get /orders/ --prefix --keys-only").split()
    return [each for each in words if each.startswith("/orders/")]


def kept_apart(begin):
    user = begin()
    act(user, Action("image"))
    act(user, Action("write"))
    newest = keys_of(user)
    for name, members in (("stop", (1, 2, 0)), ("roll back", (1, 2))):
        for member in members:
            act(user, Action(name, member))
    wait(user, 400)
    for member in range(3):
        act(user, Action("start", member))
    return user, newest


def test_no_renewal_lets_them_elect_a_leader_and_the_advice_keeps_the_newer_data(begin):
    user, newest = kept_apart(begin)
    for command in ("upkeep run --only certificates", "apply", "up", "pki rescue", "repair --yes"):
        result = user.type(command)
        user.world.settle()
        assert result.code and "etcd-1 and etcd-2 run without some writes" in result.text, command
        assert user.world.leader is None

    for member in (1, 2):
        act(user, Action("stop", member))
    assert "repair --yes --member etcd-0" in must(user, "repair --yes", 3)
    assert "rebuilt and verified" in user.type("repair --yes --member etcd-0").text
    assert set(newest) <= set(keys_of(user))


def test_no_renewal_trusts_a_reading_that_has_failed(begin):
    user, _ = kept_apart(begin)
    user.world.failed_probe = FailedProbe("reading its data", user.members[0]["host"], math.inf)
    for command in ("pki rescue", "repair --yes"):
        result = user.type(command)
        user.world.settle()
        assert user.world.leader is None, result.text
        assert "The data of etcd-0 could not be read" in result.text
        assert "--accept-data-loss" in result.text

    user.type("repair --yes --accept-data-loss")
    user.world.settle()
    assert user.world.leader is not None
