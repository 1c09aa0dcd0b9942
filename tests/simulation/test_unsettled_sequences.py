"""The shortest forms of sequences with pending edits that once ended in a dead end."""

import pytest

from lab.generators.simulate.actions import DAYS, edit, fault, lose_state
from lab.generators.simulate.drawing import Action, Sequence
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.sequence import HEALTHY, live, settle
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.variants import Variant
from tests.simulation.story_steps import must

A_YEAR_LATER = Action("wait", DAYS.index(400))  # so that the repair ends with advice

SEQUENCES = {
    "plan on a second machine that has pulled the cluster file": Sequence(
        Variant(selection="--state"),
        (Action("migrate"), Action("wipe"), Action("restart", then="repeat", outdated="file")),
    ),
    "an adopted cluster is destroyed after its data has moved": Sequence(
        Variant(origin="adopted", auth=True), (Action("edit data"), Action("destroy"))
    ),
    "a repair removes the lost one of two members after its rebuild": Sequence(
        Variant(members=1),
        (Action("member add"), Action("lose"), A_YEAR_LATER, Action("draft option")),
        hosts_return=False,
    ),
    "a repair replaces a lost pod after its rebuild": Sequence(
        Variant(in_pods=True),
        (Action("lose"), A_YEAR_LATER, Action("delete claim", 2), Action("draft members")),
        hosts_return=False,
    ),
    "a recovery at new addresses leaves the deletion of a member pending": Sequence(
        Variant(), (Action("disaster", 13), Action("draft members", 45), Action("recover data"))
    ),
}


@pytest.mark.parametrize("name", SEQUENCES)
def test_it_ends_healthy(site, name):
    run = live(site, SEQUENCES[name])
    assert run.ending == HEALTHY, f"{run.transcript}\n{run.problem}"


def test_repair_asks_after_an_interrupted_apply_of_auth_and_changes_no_adopted_member(begin):
    user = begin(origin="adopted")
    edit(user, "auth", 0)
    assert user.type("apply", killed_at="create the role").code == KILLED
    asked = user.type("repair --yes")
    assert asked.error["facts"]["topic"] == "consent" and not asked.events("done"), asked.text
    settle(user)


def test_apply_is_not_the_next_step_while_it_lacks_the_signer_for_a_new_member(site):
    actions = (
        Action("draft members"),
        Action("pki rotate-ca", killed_at=7),  # before it has created the new CA
        Action("member replace", then="advice"),
    )
    run = live(site, Sequence(Variant(tls="signer"), actions))
    assert run.ending == HEALTHY, f"{run.transcript}\n{run.problem}"
    assert "Next step: No signing key or command is available" in run.transcript


def test_members_without_a_login_get_no_backup_timer_while_the_cluster_is_down(begin):
    user = begin(auth=True, tls="off")
    must(user, "down")
    refused = user.type("backup schedule daily --on-members")
    assert refused.error["code"] == "REF-032" and not refused.events("done"), refused.text


@pytest.mark.parametrize("killed_at", [0, "remove etcd-0"])
def test_the_removal_of_the_only_endpoint_first_names_the_others(begin, killed_at):
    user = begin(origin="external", tls="off", selection="-f")
    with user.site.editing() as document:
        del document["access"]["endpoints"][1:]
    user.type("member remove etcd-0", killed_at)
    assert len(user.site.read()["access"]["endpoints"]) == 2
    must(user, "status")


def recover_without_two_hosts(user):
    fault(user, "lose", 0)
    fault(user, "lose", 2)
    must(user, "recover quorum --lost etcd-0 --lost etcd-2")


def test_old_members_do_not_start_if_their_guards_reach_the_restored_cluster(begin):
    user = begin()
    user.world.guards_reach_peers = True
    recover_without_two_hosts(user)
    fault(user, "return", 1)
    assert [each.options["name"] for each in user.world.processes] == ["etcd-1"]
    must(user, "repair --yes")
    assert not why_unhealthy(user)


@pytest.mark.parametrize("guards_reach_peers", [False, True], ids=["running", "kept down"])
def test_a_lost_state_is_rescued_beside_members_from_before_a_recovery(begin, guards_reach_peers):
    user = begin()
    user.world.guards_reach_peers = guards_reach_peers
    recover_without_two_hosts(user)
    assert lose_state(user)
    fault(user, "return", 1)
    user.type("pki rescue --new-ca")
    assert [each.options["name"] for each in user.world.processes] == ["etcd-1"]
    settle(user)
