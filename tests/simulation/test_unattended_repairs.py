"""`upkeep run` makes the repair that the rule table has chosen, if its policy permits that."""

from types import SimpleNamespace

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.variants import HOSTS
from lab.generators.simulate.world.api import EtcdApi
from lab.generators.simulate.world.network import Socket
from tests.simulation.story_steps import fill_with_history

REPAIR = "upkeep run --only repair"
LEFT = "the next repair is left to a person"
EXTERNAL = {"origin": "external", "tls": "given"}


def after_runs(user, runs=3):
    """Return what the last of these runs says. An hour passes before each."""
    for _ in range(runs):
        user.world.pass_time(3600)
        result = user.type(REPAIR)
    return " ".join(result.text.split())


def listed(user):
    store = user.world.leader.store
    return {each.name: number for number, each in store.members.items()}


def test_a_lost_host_waits_behind_a_repair_that_only_a_person_may_make(begin):
    user = begin(members=5)
    before = listed(user)
    fault(user, "stop", 0)
    fault(user, "lose", 1)
    assert LEFT in after_runs(user)
    assert listed(user) == before


def test_a_member_with_damaged_data_is_left_to_a_person(begin):
    user = begin(in_pods=True)
    before = listed(user)
    fault(user, "damage", 1)
    assert LEFT in after_runs(user)
    assert listed(user) == before


@pytest.mark.parametrize("is_connected", [True, None])
def test_a_host_is_replaced_only_if_the_members_show_that_they_have_lost_it_too(
    begin, is_connected
):
    user, answer = begin(), Socket.answer
    before = listed(user)
    fault(user, "lose", 1)
    line = f'etcd_network_active_peers{{Remote="{before["etcd-1"]:x}"}} 1\n'

    def with_other_metrics(socket, request):
        if not request.startswith(b"GET /metrics"):
            return answer(socket, request)
        return answer(socket, request) + line.encode() if is_connected else b""

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Socket, "answer", with_other_metrics)
        after_runs(user)
    assert listed(user) == before
    assert "promote etcd-1" in after_runs(user)
    assert not why_unhealthy(user)


def add_learner_that_never_starts(user):
    request = SimpleNamespace(peer_urls=[f"https://{HOSTS[5]}:2380"], is_learner=True)
    EtcdApi(user.world, user.world.leader, "root", {}).member_add(request)


def interrupt_join(user):
    user.type(f"member add etcd-3 {HOSTS[5]}", killed_at="add etcd-3")


def lose_host_of_newcomer(user):
    interrupt_join(user)
    fault(user, "lose", 3)


@pytest.mark.parametrize(
    ("variant", "cause"),
    [
        ({}, add_learner_that_never_starts),
        (EXTERNAL, add_learner_that_never_starts),
        ({}, interrupt_join),
        ({}, lose_host_of_newcomer),
    ],
)
def test_a_learner_that_has_never_started_is_removed_once_that_has_lasted(begin, variant, cause):
    user = permitting(begin(**variant), "learners")
    before = listed(user)
    cause(user)
    assert "was added, but has not started" in after_runs(user, 2)
    assert len(listed(user)) == 4
    after_runs(user, 1)
    assert listed(user) == before


@pytest.mark.parametrize("variant", [{}, EXTERNAL], ids=str)
def test_space_is_freed_at_once(begin, variant):
    user = permitting(begin(**variant), "nospace")
    fill_with_history(user)
    assert "disarm the alarm NOSPACE" in after_runs(user, 1)


def permitting(user, action):
    with user.site.editing() as document:
        document["upkeep"] = {"automatic": [action]}
    return user
