"""Two members run with older disks, and only expired certificates keep them from an election."""

from lab.generators.simulate.drawing import Action
from lab.generators.simulate.sequence import act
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
