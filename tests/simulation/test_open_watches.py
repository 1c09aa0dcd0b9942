"""etcd checks permissions only when a watch begins, so members restart when access is taken."""

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.site import AUTH
from lab.generators.simulate.terminal import KILLED
from lab.support.extent import long_case
from tests.simulation.story_steps import must

OPEN_WATCHES = "AUTH-008"


def processes(user):
    return list(user.world.processes)


def survivors(user, before):
    """Count the processes that still run, and with them their watches."""
    return sum(any(now is each for now in user.world.processes) for each in before)


def with_permission(**permission):
    def edit(auth):
        auth["roles"][0]["permissions"] = [permission]

    return edit


def remove_user(auth):
    auth["users"] = []


def revoke_role(auth):
    auth["roles"].append({"name": "other", "permissions": [{"access": "read", "key": "/a"}]})
    auth["users"][0]["roles"] = ["other"]


def switch_to_certificate(auth):
    auth["users"][0]["login"] = "certificate"


def add_user(auth):
    auth["users"].append({"name": "shop", "roles": ["orders"], "login": "password"})


def change_auth(user, edit):
    with user.site.editing() as document:
        edit(document["auth"])


@pytest.mark.parametrize(
    ("edit", "left"),
    [
        (remove_user, 0),
        (revoke_role, 0),
        (switch_to_certificate, 0),
        (with_permission(access="readwrite", prefix="/orders/new/"), 0),
        (with_permission(access="write", prefix="/orders/"), 0),
        (with_permission(access="readwrite", prefix="/"), 3),
        (add_user, 3),
    ],
)
def test_members_restart_if_and_only_if_somebody_loses_access(begin, edit, left):
    user = begin(auth=True)
    before = processes(user)
    change_auth(user, edit)
    assert must(user, "plan", code=0).count(". restart etcd-") == 3 - left
    must(user, "apply --yes")
    assert survivors(user, before) == left
    assert OPEN_WATCHES not in must(user, "doctor --details")


@pytest.mark.parametrize(
    ("command", "variant"),
    [
        ("apply --new-password web", {}),
        ("recover password", {}),
        long_case("apply --new-password web", {"in_pods": True}),
        long_case("apply --new-password patroni", {"consumers": True}),
        long_case("apply --new-password web", {"origin": "adopted"}),
    ],
)
def test_a_new_password_ends_the_watches_of_the_old_one(begin, command, variant):
    user = begin(auth=True, **variant)
    before = processes(user)
    must(user, f"{command} --yes")
    assert survivors(user, before) == 0
    assert OPEN_WATCHES not in must(user, "doctor --details")


def test_the_first_apply_with_auth_restarts_nobody(begin):
    user = begin(auth=True)
    assert "restart" not in (user.site.state / "journal.jsonl").read_text()
    assert OPEN_WATCHES not in must(user, "doctor --details")


def test_members_restart_once_for_a_removed_user_and_a_new_option(begin):
    user = begin(auth=True)
    change_auth(user, remove_user)
    with user.site.editing() as document:
        document["etcd"]["options"] = {"snapshot-count": 4321}
    said = must(user, "plan")
    assert said.count(". restart etcd-") == 3
    assert said.index("remove the user web") < said.index(". restart etcd-")


@pytest.mark.parametrize("variant", [{}, long_case({"in_pods": True})])
@pytest.mark.parametrize(("moment", "restarts"), [("enable authentication", 3), ("restart", 2)])
def test_the_same_command_finishes_an_interrupted_restart(begin, variant, moment, restarts):
    user = begin(**variant)
    before = processes(user)
    with user.site.editing() as document:
        document["auth"] = AUTH
    assert user.type("apply --yes", killed_at=moment).code == KILLED
    user.world.pass_time(60)
    assert must(user, "plan").count(". restart etcd-") == restarts
    must(user, "apply --yes")
    assert survivors(user, before) == 0
    assert "restart" not in must(user, "plan")


def is_reported(user):
    """Tell whether `doctor` has the problem, and check that the maintenance agrees."""
    is_found = OPEN_WATCHES in user.type("doctor --details").text
    user.type("upkeep run --only doctor")
    assert (OPEN_WATCHES in user.type("upkeep status").text) == is_found
    return is_found


@pytest.mark.parametrize(
    "variant",
    [{"members": 1}, long_case({"members": 2}), long_case({"members": 1, "in_pods": True})],
)
def test_a_small_cluster_keeps_an_open_problem_until_its_members_restart(begin, variant):
    user = begin(auth=True, **variant)
    before = processes(user)
    change_auth(user, remove_user)
    assert "etcdpilot restart" in must(user, "apply --yes")
    assert "web" not in user.world.leader.store.users
    must(user, "apply --yes")
    assert survivors(user, before) == len(before) and is_reported(user)
    must(user, "restart --yes")
    assert not is_reported(user)


def test_access_is_taken_while_a_host_is_down_and_the_restart_follows_later(begin):
    user = begin(auth=True)
    fault(user, "lose", 2)
    before = processes(user)
    change_auth(user, remove_user)
    user.type("apply --yes")
    assert "web" not in user.world.leader.store.users
    assert survivors(user, before) == 2 and is_reported(user)
    user.world.pass_time(600)
    fault(user, "return", 0)
    fault(user, "reboot", 1)
    assert "started since: etcd-0." in must(user, "doctor --details")
    assert must(user, "plan").count(". restart etcd-") == 1
    must(user, "apply --yes")
    assert survivors(user, before) == 0 and not is_reported(user)


def test_a_stopped_member_that_the_same_plan_starts_has_no_open_watch(begin):
    user = begin(auth=True)
    fault(user, "stop", 2)
    before = processes(user)
    change_auth(user, remove_user)
    must(user, "apply --yes")
    assert survivors(user, before) == 0
    assert OPEN_WATCHES not in must(user, "doctor --details")


def test_a_person_ends_the_problem_but_not_the_next_one(begin):
    user = begin(auth=True, members=1)
    must(user, "apply --new-password web --yes")
    assert is_reported(user)
    must(user, f"upkeep accept {OPEN_WATCHES}")
    assert OPEN_WATCHES not in must(user, "doctor --details")
    user.world.pass_time(60)
    must(user, "apply --new-password web --yes")
    assert is_reported(user)
