"""etcd checks permissions only when a watch begins, so members restart when access is taken."""

import pytest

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
