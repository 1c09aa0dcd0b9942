"""Short sequences, each with one thing that must hold."""

from unittest.mock import patch

import pytest

from etcdpilot.model.errors import ClusterFailed
from lab.generators.simulate.actions import edit, fault
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.sequence import followable, settle
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.variants import HOSTS, OLD_PATCHED


def learners(user):
    return [each.id for each in user.world.leader.store.members.values() if each.is_learner]


def interrupt_join(user):
    assert user.type(f"member add etcd-3 {HOSTS[3]}", killed_at="start etcd-3").code == KILLED
    assert learners(user)


def follow(user, result):
    """The first suggestion, which must succeed."""
    assert user.type_literally(followable(user, result)[0]).code == 0, user.transcript[-1]


@pytest.mark.parametrize("change", ["upgrade", "option"])
def test_an_interrupted_join_is_finished_together_with_the_next_change(begin, change):
    user = begin()
    interrupt_join(user)
    if change == "upgrade":
        user.type(f"upgrade {OLD_PATCHED} --etcd-dir {user.site.binaries(OLD_PATCHED)}")
    else:
        edit(user, "option", 0)
        user.type("apply")
    assert why_unhealthy(user) == ""


def test_a_learner_without_its_data_is_removed_and_joins_again(begin):
    """If a member has fewer log entries than the leader expects, etcd ends with "tocommit is out of
    range"."""
    user = begin()
    interrupt_join(user)
    [before] = learners(user)
    fault(user, "wipe", 3)
    user.type("apply")
    assert before in user.world.leader.store.removed
    assert why_unhealthy(user) == ""


def test_no_healthy_member_is_removed_while_a_failed_one_cannot_be_replaced(begin):
    user = begin()
    user.type(f"member add etcd-3 {HOSTS[3]}")
    fault(user, "lose", 0)
    user.type("member replace etcd-0")
    user.type("member remove etcd-3")
    assert "etcd-3" in [each.name for each in user.world.leader.store.members.values()]


def test_a_member_whose_line_was_deleted_is_removed_by_the_suggested_command(begin):
    user = begin(members=5, selection="--state")
    edit(user, "members", 1)
    follow(user, user.type("apply"))
    assert why_unhealthy(user) == ""


def test_after_a_recovery_without_most_hosts_the_advice_leads_to_new_ones(begin):
    user = begin()
    fault(user, "lose", 0)
    fault(user, "lose", 1)
    assert user.type("recover quorum --lost etcd-0 --lost etcd-1").code == 0
    settle(user, hosts_return=False)
    assert len(user.world.leader.store.voters) == 3


def test_a_removed_member_does_not_count_when_no_other_answers_any_more(begin):
    user = begin()
    assert user.type("member remove etcd-2", killed_at="remove etcd-2").code == KILLED
    fault(user, "lose", 0)
    fault(user, "reboot", 1)
    assert user.type("recover quorum --lost etcd-0").code == 0, user.transcript[-1]


def test_the_restore_that_a_recovery_suggests_leaves_out_the_lost_hosts(begin):
    user = begin()
    fault(user, "lose", 0)
    fault(user, "lose", 1)
    fault(user, "wipe", 2)
    follow(user, user.type("recover quorum --lost etcd-0 --lost etcd-1"))
    assert user.world.leader


def test_a_full_database_is_freed_although_two_members_are_lost(begin):
    user = begin(members=5)
    fault(user, "fill", 0)
    fault(user, "lose", 0)
    fault(user, "wipe", 3)
    settle(user, hosts_return=False)
    assert not user.world.leader.store.is_full


def test_a_restore_is_continued_without_the_hosts_that_were_lost_during_it(begin):
    user = begin()
    assert user.type("restore latest", killed_at="configure").code == KILLED
    fault(user, "lose", 0)
    fault(user, "lose", 1)
    follow(user, user.type("apply"))
    assert user.world.leader


def test_the_suggested_recovery_also_leaves_out_a_host_that_has_not_joined_again(begin):
    user = begin()
    fault(user, "lose", 1)
    assert user.type("restore latest --lost etcd-1").code == 0
    fault(user, "lose", 0)
    follow(user, user.type("apply"))
    assert user.world.leader


@pytest.mark.parametrize("is_stopped", [False, True])
def test_the_data_of_an_adopted_member_moves_only_once_its_service_has_a_guard(begin, is_stopped):
    user = begin(origin="adopted", members=1)
    if is_stopped:
        fault(user, "stop", 0)
    as_adopted = user.site.read()
    edit(user, "data", 0)
    refused = user.type("apply", killed_at="stop etcd-0 and move its data")
    assert refused.code == 3
    user.site.write(as_adopted)
    settle(user)
    if is_stopped:  # the next step was its start
        edit(user, "data", 0)
        refused = user.type("apply")
        user.site.write(as_adopted)
    follow(user, refused)
    edit(user, "data", 0)
    assert user.type("apply", killed_at="stop etcd-0 and move its data").code == KILLED
    fault(user, "reboot", 0)
    settle(user)
    assert user.world.leader.options["data-dir"] == "/srv/etcd0"


@pytest.mark.parametrize("is_rebooted", [False, True])
def test_after_the_certificates_of_an_adopted_cluster_expired_the_advice_heals_it(
    begin, is_rebooted
):
    user = begin(origin="adopted")
    user.world.pass_time(400 * 86400)
    if is_rebooted:
        fault(user, "reboot", 0)
    assert user.type("upkeep run --only certificates").code == 1
    settle(user)
    assert why_unhealthy(user) == ""
    assert user.type("pki status").code == 0


def test_an_interrupted_restore_is_continued_although_an_earlier_one_is_complete(begin):
    user = begin()
    assert user.type("restore latest").code == 0
    assert user.type("restore latest", killed_at="configure").code == KILLED
    follow(user, user.type("apply"))
    assert why_unhealthy(user) == ""


@pytest.mark.parametrize("is_taken_back", [False, True])
def test_repair_settles_a_learner_of_its_own_without_a_question(begin, is_taken_back):
    user = begin(tls="off")
    interrupt_join(user)
    if is_taken_back:
        with patch("etcdpilot.applying.members.remove", side_effect=ClusterFailed("No answer.")):
            user.type("member remove etcd-3")
        assert learners(user) and len(user.members) == 3
    done = user.type("repair --yes")
    assert done.code == 0, done.text
    assert not learners(user) and len(user.world.leader.store.voters) == 4 - is_taken_back
