"""The new host fails while `member replace` moves a member that still works."""

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.editing import edit_for
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.sequence import followable
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.variants import HOSTS
from lab.support.extent import only_long

OLD_HOST, NEW_HOST, THIRD_HOST = HOSTS[0], HOSTS[3], HOSTS[4]


def fail_after(user, step, kind):
    user.type(f"member replace etcd-0 {NEW_HOST}", killed_at=step)
    fault(user, kind, 0)
    user.world.pass_time(60)
    return user


def assert_healthy_on(user, host):
    assert why_unhealthy(user) == ""
    assert user.members[0] == {"name": "etcd-0", "host": host}
    assert user.type("plan --exit-code").code == 0


@pytest.mark.parametrize(
    ("step", "kind", "command"),
    [
        ("start", "damage", "repair --yes --details"),
        ("promote", "damage", f"member replace etcd-0 {NEW_HOST}"),
        ("promote", "wipe", "repair --yes --details"),
    ],
)
def test_a_new_member_that_loses_its_data_joins_anew(begin, step, kind, command):
    user = fail_after(begin(), step, kind)
    done = user.type(command)
    assert done.code == 0
    before_start = done.text.rpartition("] start etcd-0 as a learner")[0]
    assert "] record the ID" in before_start or "] configure" in before_start  # its data directory
    if command.startswith("repair"):  # it removes no member that works
        assert user.type_literally(followable(user, done)[-1]).code == 0
    assert_healthy_on(user, NEW_HOST)


@pytest.mark.parametrize(
    ("members", "step"), [(1, "configure"), (1, "start"), (3, "add"), (3, "promote")]
)
def test_the_move_to_a_lost_host_is_taken_back(begin, members, step):
    user = fail_after(begin(members=members), step, "lose")
    cluster_id = user.world.promises.cluster_id
    assert user.type("repair --yes").error["facts"]["topic"] == "lost-host"
    assert user.type("repair --yes --lost etcd-0").code == 0
    assert_healthy_on(user, OLD_HOST)
    assert user.world.promises.cluster_id == cluster_id


@pytest.mark.parametrize("step", ["add", "promote"])
def test_a_move_to_a_third_host_follows_the_way_back(begin, step):
    user = fail_after(begin(), step, "lose")
    refused = user.type(f"member replace etcd-0 {THIRD_HOST}")
    assert user.type_literally(followable(user, refused)[0]).code == 0
    assert user.type_literally(refused.words).code == 0
    assert_healthy_on(user, THIRD_HOST)


def test_a_learner_that_repair_has_removed_to_free_space_joins_again(begin):
    user = fail_after(begin(tls="off"), "start", "fill")
    done = user.type("repair --yes --delete-history")
    assert done.code == 0 and len(user.world.leader.store.voters) == 4, done.text
    assert ("apply",) in followable(user, done) and user.type("apply").code == 0
    assert_healthy_on(user, NEW_HOST)


def test_apply_keeps_the_old_member_while_the_new_host_is_lost(begin):
    user = fail_after(begin(), "promote", "lose")
    user.type("apply")
    assert len(user.world.leader.store.members) == 4


@pytest.mark.parametrize("step", ["promote", "remove the old"])
def test_the_only_member_is_recovered_on_its_old_host(begin, step):
    user = fail_after(begin(members=1), step, "lose")
    assert edit_for(user, user.type("doctor").documents.steps[0])
    assert user.type("recover quorum").code == 0
    assert user.type("apply").code == 0
    assert_healthy_on(user, OLD_HOST)


def test_a_stopped_cluster_counts_the_member_that_was_promoted_last(begin):
    user = fail_after(begin(), "remove the old", "stop")
    fault(user, "wipe", 1)
    fault(user, "stop", 2)
    assert user.type("repair --yes").code == 0
    assert_healthy_on(user, NEW_HOST)


@only_long
@pytest.mark.parametrize(("kind", "host"), [("lose", OLD_HOST), ("damage", NEW_HOST)])
def test_the_same_command_finishes_after_a_kill(begin, kind, host):
    for moment in range(1, 40):
        user = fail_after(begin(), "promote", kind)
        command = f"member replace etcd-0 {host}"
        if user.type(command, killed_at=moment).code == KILLED and "retire" in user.members[0]:
            assert user.type(command).code == 0, moment
        assert_healthy_on(user, host)
