"""No plan promotes a learner, and then restarts it without its data."""

import pytest

from lab.generators.simulate import learners
from lab.generators.simulate.actions import edit
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.sequence import HEALTHY, live, settle
from lab.support.extent import LONG, in_turn
from tests.simulation.story_steps import must


@pytest.fixture
def user(begin):
    return begin(tls="off", members=1)


def interrupt_join(user):
    user.type(f"member add etcd-1 {user.spare_hosts()[0]}", killed_at="start etcd-1")
    assert why_unhealthy(user) == "a learner is left"


def test_a_learner_of_others_in_the_cluster_file_must_rejoin(user):
    learners.add_by_hand(user)
    assert f"member add standby {learners.HOST}" in must(user, "repair --yes", 3)
    learners.add_to_file(user)
    assert "member add" not in must(user, "repair --yes", 3)
    assert "did not set up" in must(user, "apply", 3)
    settle(user)
    assert len(user.world.leader.store.voters) == 2


def test_a_voter_of_others_in_the_cluster_file_must_rejoin(user):
    learners.add_by_hand(user)
    learners.promote_by_hand(user)
    learners.add_to_file(user)
    assert "is a voter that etcdpilot did not set up" in must(user, "apply", 3)
    settle(user)
    assert len(user.world.leader.store.voters) == 2


def test_the_data_of_an_own_learner_moves_like_that_of_a_voter(user):
    interrupt_join(user)
    edit(user, "data", 0)
    must(user, "apply")
    assert not why_unhealthy(user)
    assert all("/var/lib/etcd" not in each.machine.data for each in user.world.processes)


def test_a_learner_that_runs_on_another_host_is_not_promoted(user):
    interrupt_join(user)
    with user.site.editing() as document:
        document["members"][1]["host"] = learners.HOST
    assert "runs on another host" in must(user, "apply", 3)
    assert len(user.world.leader.store.voters) == 1


@pytest.mark.parametrize("seed", in_turn(range(20)) if LONG else [0])
def test_the_advice_leads_from_a_learner_of_others_to_a_healthy_cluster(site, seed):
    run = live(site, learners.draw_learner(seed))
    assert run.ending == HEALTHY, f"{run.problem}\n{run.transcript}"


def test_certificates_are_renewed_beside_a_learner_of_others(begin):
    user = begin(members=1)
    learners.add_by_hand(user)
    assert "The new certificates are valid" in user.type("pki renew").text
    assert len(user.world.leader.store.members) == 2
