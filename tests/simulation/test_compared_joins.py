"""A new member votes only if all keys of the voters were read, and are the same."""

from itertools import product

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.sequence import followable
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.world import raft
from lab.support.extent import long_case
from tests.simulation.story_steps import must

KEY, LARGE = b"/balance", 300 << 20
UNREAD = "REF-059"
LEADER_AND_FOLLOWER = ("etcd-0", "etcd-1")


def each_pair(first, second, third):
    """Give CI four of the eight cases, in which each pair of values occurs."""
    for a, b, c in product((0, 1), repeat=3):
        values = first[a], second[b], third[c]
        yield values if (a + b + c) % 2 else long_case(*values)


def fill(user, size=LARGE):
    """Write the key that can be wrong. Newer writes hide it from samples."""
    world = user.world
    for key in (KEY, *(b"/orders/%d" % number for number in range(40))):
        world.write(world.leader, key)
    raft.replicate(world.leader, world.leader.store.next(old_bytes=size))
    return user


def data_of(user, name):
    return next(each.data for each in user.world.processes if each.options["name"] == name)


def leader_of(user):
    return user.world.leader.options["name"]


def voters(user):
    store = user.world.leader.store
    return sorted(store.members[each].name for each in store.voters)


def wrong_voters(user):
    voting = (each for each in user.world.processes if each.id in user.world.leader.store.voters)
    return sorted(each.options["name"] for each in voting if each.data.wrong_key)


def add(user, name="etcd-3"):
    host = "" if user.world.kubernetes else user.spare_hosts()[0]
    return f"member add {name} {host}"


def keep_data_of(user, name):
    assert "Whose data do you want to keep?" in must(user, "repair --yes", 3)
    must(user, f"repair --yes --member {name}")


def remove_as_advised(user, refused):
    for command in followable(user, refused):
        if "remove" in command:
            result = user.type_literally(command)
            assert result.code == 0, result.text


@pytest.mark.parametrize("loss", ["wipe", "stop"])
def test_a_replacement_does_not_vote_for_the_wrong_value_of_a_large_leader(begin, loss):
    user = fill(begin(tls="off"))
    data_of(user, "etcd-0").wrong_key = KEY
    fault(user, loss, 2)
    refused = user.type("member replace etcd-2 --yes")
    assert refused.code == 4 and "different keys" in refused.text, refused.text
    assert wrong_voters(user) == ["etcd-0"]
    keep_data_of(user, "etcd-1")
    assert not wrong_voters(user) and not why_unhealthy(user)


@pytest.mark.parametrize(
    ("in_pods", "wrong", "size"), [*each_pair((False, True), LEADER_AND_FOLLOWER, (0, LARGE))]
)
def test_a_cluster_grows_only_after_the_repair_of_a_voter_that_differs(begin, in_pods, wrong, size):
    user = fill(begin(tls="off", in_pods=in_pods), size)
    data_of(user, wrong).wrong_key = KEY
    command = add(user)
    refused = user.type(command)
    assert refused.code in (3, 4) and "etcd-3" not in voters(user), refused.text

    keep_data_of(user, "etcd-2")
    must(user, command)
    assert len(voters(user)) == 4 and not wrong_voters(user)


def test_an_external_learner_is_not_promoted_beside_a_large_leader_that_differs(begin):
    user = fill(begin(origin="external", tls="off"))
    data_of(user, leader_of(user)).wrong_key = KEY
    refused = user.type(add(user))
    assert refused.code == 4 and "different keys" in refused.text, refused.text
    assert len(voters(user)) == 3


@pytest.mark.parametrize(
    ("unread", "way_on", "size"),
    [*each_pair(LEADER_AND_FOLLOWER, ("again", "removal"), (0, LARGE))],
)
def test_a_voter_whose_keys_cannot_be_read_blocks_the_promotion(begin, unread, way_on, size):
    user = fill(begin(tls="off"), size)
    data_of(user, unread).is_unreadable = True
    command = add(user)
    refused = user.type(command)
    assert refused.error["code"] == UNREAD and f"keys of {unread}" in refused.text, refused.text
    assert len(voters(user)) == 3

    if way_on == "again":
        data_of(user, unread).is_unreadable = False
    else:
        remove_as_advised(user, refused)
        assert unread not in voters(user)
    must(user, command)
    assert "etcd-3" in voters(user)


@pytest.mark.parametrize("command", ["member replace etcd-2 --yes", "repair --yes"])
@pytest.mark.parametrize("size", [0, LARGE], ids=["small", "large"])
def test_the_advice_leads_from_an_unread_voter_beside_a_lost_one_to_a_cluster(begin, size, command):
    user = fill(begin(tls="off"), size)
    data_of(user, "etcd-1").is_unreadable = True
    fault(user, "wipe", 2)
    refused = user.type(command)
    assert refused.error["code"] == UNREAD, refused.text
    remove_as_advised(user, refused)
    assert "etcd-1" not in voters(user) and not why_unhealthy(user)


@pytest.mark.parametrize("command", ["apply", "member promote"])
def test_the_learner_of_an_interrupted_join_is_compared_itself(begin, command):
    user = fill(begin(tls="off"), 0)
    assert user.type(add(user), killed_at="start etcd-3").code == KILLED
    data_of(user, "etcd-3").wrong_key = KEY  # from a leader that has left since
    assert "etcd-3 differs" in must(user, command, 4)
    assert not wrong_voters(user)
    must(user, "repair --yes")
    assert len(voters(user)) == 4 and not wrong_voters(user)


@pytest.mark.parametrize("origin", ["built", "external"])
def test_a_large_cluster_of_one_grows(begin, origin):
    user = fill(begin(tls="off", members=1, origin=origin))
    must(user, add(user, "etcd-1"))
    assert len(voters(user)) == 2


@pytest.mark.parametrize("loss", ["wipe", "stop"])
def test_a_large_cluster_of_five_replaces_a_member_that_is_down(begin, loss):
    user = fill(begin(tls="off", members=5))
    fault(user, loss, 4)
    said = must(user, "member replace etcd-4 --yes")
    assert "not compared" not in said
    assert "to voter, if etcd-0, etcd-1, etcd-2 and etcd-3 have the same keys" in said
    assert len(voters(user)) == 5


def test_a_large_member_that_serves_is_compared_before_it_leaves(begin):
    user = fill(begin(tls="off"))
    data_of(user, "etcd-0").wrong_key = KEY
    refused = user.type("member replace etcd-2 --yes")
    assert refused.code == 3 and not refused.events("done"), refused.text


def test_repair_replaces_two_large_voters_of_five_that_differ(begin):
    user = fill(begin(tls="off", members=5))
    for name in ("etcd-0", "etcd-3"):
        data_of(user, name).wrong_key = KEY
    keep_data_of(user, "etcd-1")
    assert len(voters(user)) == 5 and not wrong_voters(user)


def test_repair_does_not_call_a_cluster_sound_whose_keys_it_could_not_compare(begin):
    user = fill(begin(tls="off"))
    assert "Nothing needs a repair" in must(user, "repair --yes")
    data_of(user, "etcd-1").is_unreadable = True
    said = must(user, "repair --yes")
    assert "Nothing needs a repair" not in said and "etcd-1 were not compared" in said


def test_the_only_member_that_may_be_right_is_not_removed_on_a_sample(begin):
    user = fill(begin(tls="off", members=2))
    data_of(user, "etcd-0").wrong_key = KEY
    assert "repair --member etcd-1" in must(user, "member remove etcd-1 --yes", 3)
    must(user, "repair --yes --member etcd-1")
    assert not wrong_voters(user)


def test_data_whose_files_could_not_be_read_is_not_replaced(begin):
    user = begin(tls="off")
    data = data_of(user, "etcd-2")
    fault(user, "stop", 2)
    data.is_slow = True
    refused = user.type("member replace etcd-2 --yes")
    assert refused.code == 3 and "data of etcd-2 could not be read" in refused.text, refused.text
    assert not refused.events("done")
    data.is_slow = False
    must(user, "member replace etcd-2 --yes")


def test_repair_sets_data_that_it_could_not_read_aside_only_with_consent(begin):
    user = begin(tls="off")
    data_of(user, "etcd-2").is_slow = True
    fault(user, "damage", 2)
    assert "--accept-data-loss" in must(user, "repair --yes", 3)
    must(user, "repair --yes --accept-data-loss")
    assert not why_unhealthy(user)
