"""The shortest forms of random sequences that once ended in a dead end."""

import shutil

import pytest

from lab.generators.simulate import disasters
from lab.generators.simulate.actions import DAY, edit, fault
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.sequence import followable, settle
from lab.generators.simulate.variants import HOSTS, NEW, OLD, OLD_PATCHED
from lab.support.extent import only_long


def test_a_destruction_is_finished_without_most_hosts(begin):
    user = begin()
    fault(user, "lose", 0)
    user.type("destroy")
    fault(user, "lose", 2)
    [suggested] = followable(user, user.type("apply"))
    assert suggested == ("destroy", "--lost", "etcd-0", "--lost", "etcd-2")
    assert user.type_literally(suggested).code == 0


def test_members_start_although_the_release_of_one_without_data_is_missing(begin):
    user = begin(origin="adopted")
    fault(user, "stop", 1)
    fault(user, "wipe", 0)
    user.type(f"upgrade {OLD_PATCHED} --etcd-dir {user.site.binaries(OLD_PATCHED)}")
    assert user.world.leader


def test_a_full_database_is_repaired_while_a_member_joins(begin):
    user = begin()
    user.type(f"member add etcd-3 {HOSTS[3]}", killed_at="start etcd-3")
    fault(user, "fill", 0)
    settle(user)
    assert why_unhealthy(user) == ""


def test_a_host_that_a_destruction_has_left_behind_is_freed_for_the_next_cluster(begin):
    user = begin(tls="given")
    fault(user, "lose", 0)
    user.type("destroy --lost etcd-0")
    settle(user)
    assert why_unhealthy(user) == ""


def test_a_stopped_cluster_starts_without_a_member_that_has_not_joined(begin):
    user = begin()
    user.type("down")
    edit(user, "members", 0)
    user.type("up")
    assert user.world.leader


def test_a_restore_names_the_former_host_on_which_an_old_member_runs(begin):
    user = begin(members=1)
    with user.site.editing() as document:
        document["members"][0]["host"] = HOSTS[3]
    freeing, again = followable(user, user.type("restore latest"))
    assert freeing == ("destroy", "--only-host", HOSTS[0])
    assert [user.type_literally(words).code for words in (freeing, again)] == [0, 0]


def test_a_destruction_also_ends_an_adopted_member_that_returns_with_its_own_files(begin):
    user = begin(origin="adopted")
    fault(user, "lose", 0)
    fault(user, "wipe", 2)
    user.type("recover quorum --lost etcd-0")
    user.type("destroy")
    fault(user, "return", 0)
    assert user.type("destroy").code == 0
    assert not user.world.processes


def test_a_lost_member_is_removed_from_a_full_cluster_although_a_restart_waits(begin):
    user = begin()
    fault(user, "fill", 0)
    fault(user, "wipe", 0)
    edit(user, "option", 0)
    settle(user)
    assert why_unhealthy(user) == ""


def test_a_lost_learner_is_removed_while_a_voter_has_no_data(begin):
    user = begin()
    user.type(f"member add etcd-3 {HOSTS[3]}", killed_at="start etcd-3")
    fault(user, "lose", 3)
    fault(user, "wipe", 0)
    settle(user, hosts_return=False)
    assert why_unhealthy(user) == ""


def test_the_log_of_a_lost_member_that_is_back_is_read_before_its_data_is_renamed(begin):
    user = begin()
    user.type("down")
    fault(user, "lose", 2)
    fault(user, "wipe", 0)
    user.type("recover quorum --lost etcd-2", killed_at="rename the old data")
    settle(user)  # raises if an acknowledged write is lost
    assert why_unhealthy(user) == ""


def test_a_voter_that_an_interrupted_command_has_promoted_starts_after_down(begin):
    user = begin(members=1)
    user.type(f"member add etcd-1 {HOSTS[1]}", killed_at="promote etcd-1")
    user.type("down")
    user.type("up")
    assert user.world.leader


def test_after_down_the_diagnosis_names_it_and_advises_a_start(begin):
    user = begin()
    user.type("down")
    for command in ("status", "doctor"):
        result = user.type(command)
        assert "The last change from here was `etcdpilot down`" in result.text
        assert "unknown" not in result.text and "repair" not in result.text
    assert user.type_literally(followable(user, result)[0]).code == 0
    for member in range(3):
        fault(user, "stop", member)
    assert "The last change" not in user.type("doctor").text


def test_the_next_cluster_resumes_the_failover_that_a_destroyed_one_has_paused(begin):
    user = begin(consumers=True)
    user.type("restart", killed_at="pause the automatic failover")
    user.type("destroy")
    assert user.world.is_paused
    user.type("apply")
    assert not user.world.is_paused


def test_the_only_member_is_replaced_after_its_successor_has_lost_its_data(begin):
    user = begin(members=1)
    user.type(f"member replace etcd-0 {HOSTS[1]}", killed_at="start etcd-0")
    fault(user, "wipe", 0)
    user.type("down")
    assert user.type("apply").code == 0


def test_a_check_of_writes_that_fails_at_a_stopped_member_says_how_to_start_it(begin):
    user = begin()
    fault(user, "stop", 0)
    assert ("apply",) in followable(user, user.type("recover nospace"))


def test_of_two_lost_members_of_an_external_cluster_one_leaves_before_the_other_is_replaced(begin):
    user = begin(origin="external", tls="given", members=5, selection="--endpoints")
    fault(user, "wipe", 0)
    fault(user, "wipe", 3)
    settle(user)
    assert why_unhealthy(user) == ""


def test_an_outdated_peer_url_is_corrected_while_another_member_is_down(begin):
    user = begin(origin="external", tls="off", selection="--endpoints")
    user.type(f"member update etcd-0 {HOSTS[3]}")
    fault(user, "wipe", 1)
    assert user.type(f"member update etcd-0 {HOSTS[4]}").code == 3
    settle(user)
    assert why_unhealthy(user) == ""


def test_a_missing_member_joins_although_the_removal_of_another_is_not_confirmed(begin):
    user = begin()
    fault(user, "wipe", 0)
    fault(user, "lose", 2)
    user.type("recover quorum --lost etcd-2")
    user.type("member remove etcd-0")
    settle(user, hosts_return=False)
    assert why_unhealthy(user) == ""


def test_an_old_cluster_on_hosts_that_were_left_behind_is_stopped(begin):
    user = begin()
    fault(user, "lose", 0)
    fault(user, "lose", 2)
    user.type("recover quorum --lost etcd-0 --lost etcd-2")
    user.type(f"member replace etcd-0 {HOSTS[3]}")
    user.type(f"member replace etcd-2 {HOSTS[4]}")
    settle(user)
    assert why_unhealthy(user) == ""
    assert not {HOSTS[0], HOSTS[2]} & {each.machine.address for each in user.world.processes}


@pytest.mark.parametrize("repair", ["pki rescue", "pki rescue --new-ca", "up"])
def test_voters_that_were_to_leave_get_new_certificates_if_the_quorum_needs_them(begin, repair):
    user = begin(members=5)
    user.type(" --to ".join(("migrate", *HOSTS[5:8])), killed_at="remove etcd-2")
    user.world.pass_time(400 * DAY)
    user.type(repair)
    settle(user)
    assert why_unhealthy(user) == ""


def test_a_quorum_is_recovered_without_a_member_that_a_killed_command_has_removed(begin):
    user = begin()
    user.type("member remove etcd-1", killed_at=5)
    fault(user, "wipe", 0)
    settle(user)
    assert why_unhealthy(user) == ""


def test_the_only_member_is_not_replaced_in_the_middle_of_a_change_to_http(begin):
    user = begin(members=1)
    document = user.site.read()
    user.site.write(document | {"tls": {"mode": "off"}})
    user.type("apply", killed_at="configure etcd-0")
    assert user.type(f"member replace etcd-0 {HOSTS[1]}").code == 3
    settle(user)
    assert why_unhealthy(user) == ""


def test_a_member_that_is_to_be_replaced_on_its_host_is_defragmented_too(begin):
    user = begin()
    fault(user, "stop", 2)
    fault(user, "fill", 0)
    fault(user, "stop", 0)
    user.type("member replace etcd-1")
    assert "retire" in user.members[1]
    user.type("recover nospace --keep-history 0")
    assert not any(each.store.is_full for each in user.world.processes)


def test_a_change_to_http_is_taken_back_for_a_replacement_that_has_begun(begin):
    user = begin()
    user.type(f"member replace etcd-1 {HOSTS[3]}", killed_at="start etcd-1")
    user.site.write(user.site.read() | {"tls": {"mode": "off"}})
    settle(user)
    assert why_unhealthy(user) == ""


def test_one_of_two_hosts_that_a_destruction_has_left_behind_is_freed_also_without_data(begin):
    user = begin()
    user.type("member remove etcd-0")
    fault(user, "lose", 0)
    fault(user, "wipe", 0)
    user.type("destroy --lost etcd-1")
    settle(user)
    assert why_unhealthy(user) == ""


def test_adopted_members_are_not_restarted_with_expired_certificates(begin):
    user = begin(origin="adopted")
    edit(user, "option", 0)
    user.type("apply", killed_at="install etcd")
    user.world.pass_time(400 * DAY)
    assert followable(user, user.type("member remove etcd-0"))[0][0] == "repair"
    settle(user)
    assert why_unhealthy(user) == ""


def test_a_member_leaves_from_the_new_address_at_which_it_was_recovered(begin):
    user = begin()
    disasters.renumber(user)
    assert user.type("recover quorum").code == 0
    assert user.type("member remove etcd-2").code == 0
    assert why_unhealthy(user) == ""
    assert not user.world.machines[HOSTS[5]].service("etcd").is_enabled  # its timer depends on it


def test_a_learner_that_answers_does_not_hide_the_loss_of_the_only_voter(begin):
    user = begin(members=1)
    user.type(f"member add etcd-1 {HOSTS[1]}", killed_at="start etcd-1")
    fault(user, "lose", 0)
    assert [each.options["name"] for each in user.world.processes] == ["etcd-1"]
    assert "No voter answers" in user.type("doctor --details").text
    assert user.type("repair --yes").error["facts"]["topic"] == "lost-host"


@only_long
@pytest.mark.parametrize("origin", ["built", "adopted"])
def test_repair_asks_for_an_overwritten_release_that_the_source_lacks(begin, origin):
    user = begin(origin=origin)
    disasters.downgrade(user)
    document = user.site.read()
    document["etcd"] |= {"version": NEW, "source": {"directory": str(user.site.binaries(NEW))}}
    user.site.write(document)
    moved = user.site.binaries(OLD).rename(user.site.root / "elsewhere")
    refused = user.type("repair --yes")
    advised = [each["argv"][1:] for each in refused.error["commands"]]
    assert advised[:1] == [["upgrade", OLD, "--etcd-dir", "DIR"]], refused.text
    assert user.type(f"upgrade {OLD} --etcd-dir {moved}").code == 0
    assert why_unhealthy(user) == ""


@only_long
def test_the_only_pod_is_restored_although_its_node_was_lost_unnoticed(begin):
    user = begin(members=1, in_pods=True)
    fault(user, "wipe", 0)
    user.world.pass_time(60)
    fault(user, "lose", 0)
    user.type("recover quorum")
    assert "add a second member" in user.type("restore latest").text
    user.site.write(user.site.read() | {"members": 2})
    assert user.type("restore latest --lost etcd-0").code == 0
    assert user.type("member remove etcd-0").code == 0
    assert why_unhealthy(user) == ""


@only_long
def test_no_node_is_called_lost_if_a_change_keeps_the_pod_from_it(begin):
    user = begin(in_pods=True)
    fault(user, "stop", 2)
    document = user.site.read()
    document["hosts"]["kubernetes"]["node-selector"] = {"kubernetes.io/hostname": "nowhere"}
    user.site.write(document)
    assert "no node can take its pod" in user.type("apply").text
    assert "gone for good" not in user.type("doctor").text


@only_long
def test_a_lost_password_is_recovered_beside_a_damaged_member(begin):
    user = begin(tls="off", auth=True, release=NEW)
    fault(user, "damage", 1)
    fault(user, "forget", 0)
    assert "--allow-interruption" in user.type("recover password").text
    settle(user)
    assert why_unhealthy(user) == ""


@only_long
def test_a_start_that_needs_a_lost_ca_names_it(begin):
    user = begin()
    user.type("down")
    user.world.pass_time(400 * DAY)
    shutil.rmtree(user.site.state / "authorities")
    assert "The CA " in user.type("up").error["what"]
    settle(user)
    assert why_unhealthy(user) == ""


@pytest.mark.parametrize("is_one_silent", [False, True])
def test_data_at_new_addresses_is_found_although_its_directory_is_edited(begin, is_one_silent):
    user = begin()
    disasters.renumber(user)
    document = user.site.read()
    document["hosts"] = {"paths": {"data": "/srv/etcd"}}
    user.site.write(document)
    if is_one_silent:
        fault(user, "lose", 1)
        assert user.type("repair --yes --accept-data-loss").error["facts"]["topic"] == "lost-host"
    else:
        assert user.type("repair --yes --rebuild").code == 0
    assert not any(user.world.machines[each].services for each in HOSTS[:3])


def test_upkeep_does_not_call_an_outage_repaired(begin):
    user = begin()
    fault(user, "lose", 0)
    fault(user, "lose", 1)
    result = user.type("upkeep run --only repair")
    assert result.code == 1 and "No quorum" in result.text
