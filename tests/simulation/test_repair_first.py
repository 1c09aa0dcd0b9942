"""A change waits in the cluster file while members are lost. The printed advice repairs them."""

import pytest

from lab.generators.simulate.actions import edit, fault
from lab.generators.simulate.sequence import followable, settle
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.variants import HOSTS, RELEASES
from lab.support.extent import long_case, only_long


def voters(user):
    store = user.world.leader.store
    return sorted(store.members[each].name for each in store.voters)


@pytest.mark.parametrize("loss", ["lose", long_case("wipe")])
def test_a_member_is_replaced_although_the_removal_of_another_waits(begin, loss):
    user = begin()
    fault(user, loss, 0)
    edit(user, "members", 1)
    assert user.type(f"member replace etcd-0 {HOSTS[3]}").code == 0, user.transcript[-1]
    assert len(voters(user)) == len(user.world.processes) == 3
    refused = user.type("apply")
    assert refused.code == 3 and "etcd-1 would leave" in refused.text
    assert user.type_literally(followable(user, refused)[0]).code == 0, user.transcript[-1]
    assert voters(user) == ["etcd-0", "etcd-2"]


def test_a_lost_member_is_removed_although_the_removal_of_another_waits(begin):
    user = begin(members=5)
    fault(user, "lose", 0)
    edit(user, "members", 1)
    assert user.type("member remove etcd-0").code == 0, user.transcript[-1]
    assert voters(user) == ["etcd-1", "etcd-2", "etcd-3", "etcd-4"]
    refused = user.type("apply")
    assert user.type_literally(followable(user, refused)[0]).code == 0, user.transcript[-1]
    assert voters(user) == ["etcd-2", "etcd-3", "etcd-4"]


def test_two_lost_members_are_replaced_before_a_removal_that_waits(begin):
    user = begin(members=5)
    fault(user, "lose", 0)
    fault(user, "lose", 2)
    edit(user, "members", 1)
    settle(user, hosts_return=False)
    assert voters(user) == ["etcd-0", "etcd-2", "etcd-3", "etcd-4"]


@pytest.mark.parametrize("loss", [long_case("lose"), "wipe"])
def test_the_replacement_of_one_of_two_lost_members_leads_to_that_of_the_other(begin, loss):
    user = begin(members=5)
    fault(user, loss, 0)
    fault(user, loss, 1)
    result = user.type_literally(followable(user, user.type("doctor"))[0])
    if loss == "lose":
        assert result.error["facts"]["topic"] == "lost-host"
        result = user.type_literally(followable(user, result)[-1])
    assert result.code == 0, user.transcript[-1]
    assert len(voters(user)) == len(user.world.processes) == 5


def test_of_two_lost_members_of_an_external_cluster_one_is_removed_first(begin):
    user = begin(members=5, origin="external", tls="off")
    fault(user, "wipe", 0)
    fault(user, "wipe", 1)
    assert followable(user, user.type("member replace etcd-0"))[0][:2] == ("member", "remove")
    first = followable(user, user.type("doctor"))[0]
    assert first[:2] == ("member", "remove")
    user.type_literally(first)
    user.type_literally(next(x for x in followable(user, user.type("doctor")) if "replace" in x))
    assert len(voters(user)) == len(user.world.processes) == 4


def test_after_a_restore_a_change_of_tls_does_not_wait_for_a_lost_host(begin):
    user = begin()
    fault(user, "lose", 0)
    assert user.type("restore latest --lost etcd-0").code == 0
    edit(user, "tls", 0)
    settle(user, hosts_return=False)
    assert len(voters(user)) == 3


@pytest.mark.parametrize(
    "losses", [long_case(("lose", "lose")), long_case(("wipe", "wipe")), ("lose", "wipe")]
)
def test_two_lost_members_do_not_block_each_other_while_a_change_of_tls_waits(begin, losses):
    user = begin(members=5)
    for place, loss in enumerate(losses):
        fault(user, loss, place)
    edit(user, "tls", 0)
    settle(user, hosts_return=False)
    assert len(voters(user)) >= 3  # five, if the advice was to take the change back


def test_two_lost_members_are_replaced_during_an_upgrade_to_the_next_minor_release(begin):
    user = begin(members=5)
    upgrade = f"upgrade {RELEASES[-1]} --etcd-dir {user.site.binaries(RELEASES[-1])}"
    assert user.type(upgrade, killed_at="save").code == KILLED, user.transcript[-1]
    fault(user, "lose", 0)
    fault(user, "lose", 1)
    settle(user, hosts_return=False)
    assert len(voters(user)) == 5


@pytest.mark.parametrize("lost", [[1], [1, 2]])
def test_lost_members_move_to_the_hosts_that_are_named_in_advance(begin, lost):
    user = begin()
    for place in lost:
        fault(user, "lose", place)
    names = " ".join(f"--lost etcd-{place}" for place in lost)
    hosts = HOSTS[3 : 3 + len(lost)]
    result = user.type(f"repair --yes --rebuild {names} --new-host {' '.join(hosts)}")
    assert result.code == 0, user.transcript[-1]
    assert voters(user) == ["etcd-0", "etcd-1", "etcd-2"]
    assert all(host in str(user.site.read()["members"]) for host in hosts)


def test_a_restart_that_needs_a_lost_member_suggests_its_replacement(begin):
    user = begin()
    fault(user, "lose", 0)
    edit(user, "option", 0)
    advice = followable(user, user.type("apply"))[0]
    assert advice[:4] == ("repair", "--lost", "etcd-0", "--new-host")
    assert user.type_literally(advice).code == 0, user.transcript[-1]


@pytest.mark.parametrize(
    ("section", "key", "new"), [("tls", "mode", "off"), ("etcd", "version", "3.4.23")]
)
def test_a_change_that_cannot_be_applied_does_not_block_a_replacement(begin, section, key, new):
    user = begin()
    fault(user, "lose", 0)
    with user.site.editing() as document:
        document.setdefault(section, {})[key] = new
    assert user.type(f"member replace etcd-0 {HOSTS[3]}").code == 0, user.transcript[-1]
    assert len(voters(user)) == 3 and user.site.read()[section][key] == new


@pytest.mark.parametrize("loss", ["lose", pytest.param("wipe", marks=only_long)])
def test_a_pod_rejoins_after_the_others_have_finished_a_change_of_tls(begin, loss):
    user = begin(in_pods=True)
    edit(user, "tls", 0)
    assert user.type("apply", killed_at="restart").code == KILLED
    fault(user, loss, 0)
    user.world.pass_time(60)
    assert "--finish-change" in user.type("repair --yes --lost etcd-0").text
    result = user.type("repair --yes --lost etcd-0 --finish-change")
    assert result.code == 0, result.text
    assert len(voters(user)) == 3
