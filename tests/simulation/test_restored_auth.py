"""A restored cluster has the `auth` of the applied cluster file from its first moment on."""

import re

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.site import AUTH
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.world import raft
from tests.simulation.story_steps import must


def enable_auth(user):
    """The last backup is then from before authentication."""
    with user.site.editing() as document:
        document["auth"] = AUTH
    must(user, "apply")


def serves_without_auth(user):
    return any(not process.store.has_auth for process in user.world.processes)


def assert_as_applied(user):
    store = user.world.leader.store
    assert store.has_auth and store.users["web"].password == user.site.password_of("web")
    must(user, "plan --exit-code")


@pytest.mark.parametrize(
    "variant", [{}, {"tls": "off"}, {"in_pods": True}], ids=["hosts", "no TLS", "pods"]
)
def test_no_member_ever_serves_a_backup_from_before_auth_without_it(begin, variant):
    user = begin(**variant)
    enable_auth(user)
    result = user.type("restore latest", killed_at=lambda: serves_without_auth(user))
    assert result.code == 0, user.transcript[-1]
    assert_as_applied(user)


@pytest.mark.parametrize("moment", ["unpack", "rename", "start etcd-0"])
def test_an_interrupted_restore_ends_with_auth_too(begin, moment):
    user = begin()
    enable_auth(user)
    assert user.type("restore latest", killed_at=moment).code == KILLED
    assert not serves_without_auth(user)
    must(user, "restore latest")
    assert_as_applied(user)


def test_an_undo_keeps_auth(begin):
    user = begin()
    event = re.search(r"etcdpilot undo (\w+)", must(user, "restore latest"))[1]
    enable_auth(user)
    must(user, f"undo {event} --yes")
    assert_as_applied(user)


def test_a_repair_from_a_backup_keeps_auth(begin):
    user = begin()
    enable_auth(user)
    for member in range(3):
        fault(user, "wipe", member)
    must(user, "repair --yes --accept-data-loss")
    assert_as_applied(user)


def test_a_user_and_a_password_that_were_revoked_do_not_come_back(begin):
    user = begin(auth=True)
    with user.site.editing() as document:
        document["auth"]["users"].append(
            {"name": "fired", "roles": ["orders"], "login": "password"}
        )
    must(user, "apply")
    must(user, "backup save")
    with user.site.editing() as document:
        document["auth"]["users"].pop()
    must(user, "apply --new-password web")
    must(user, "restore latest")
    assert "fired" not in user.world.leader.store.users
    assert_as_applied(user)


def test_an_auth_that_nobody_has_applied_is_not_turned_on(begin):
    user = begin()
    with user.site.editing() as document:
        document["auth"] = AUTH
    must(user, "restore latest")
    assert not user.world.leader.store.has_auth


@pytest.mark.parametrize("is_in_backup", [True, False])
def test_a_missing_password_file_stops_no_restore(begin, is_in_backup):
    user = begin()
    file = user.site.file.with_name("web.password")
    file.write_text("secret\n")
    file.chmod(0o600)
    with user.site.editing() as document:
        document["auth"] = AUTH | {"users": [AUTH["users"][0] | {"password-file": str(file)}]}
    must(user, "apply")
    if is_in_backup:
        must(user, "backup save")
    file.unlink()

    assert "The password file of web is missing" in must(user, "restore latest")

    store = user.world.leader.store
    assert store.has_auth and (store.users["web"].password == "secret") == is_in_backup


def test_a_password_that_nobody_has_applied_is_not_set(begin):
    user = begin(auth=True)
    applied = user.site.password_of("web")
    (user.site.state / "passwords" / "web").write_text("pending\n")
    must(user, "restore latest")
    assert user.world.leader.store.users["web"].password == applied
    must(user, "apply")
    assert_as_applied(user)


@pytest.mark.parametrize("is_down", [False, True])
def test_auth_that_the_cluster_file_lacks_is_turned_off_only_on_request(begin, is_down):
    user = begin()
    enable_auth(user)
    with user.site.editing() as document:
        del document["auth"]
    must(user, "apply")
    for member in range(3) if is_down else ():
        fault(user, "stop", member)

    assert "--without-auth" in must(user, "restore latest", 3)

    must(user, "restore latest --without-auth")
    assert serves_without_auth(user)


def test_root_gets_a_new_password_if_this_machine_has_no_other_way_in(begin):
    user = begin(origin="adopted", tls="off", auth=True)
    must(user, "backup save")
    must(user, "destroy")
    assert "With another password: " in must(user, "restore latest")
    assert user.world.leader.store.has_auth
    must(user, "kv put /after 1")


def test_members_that_refuse_the_login_are_said_to_accept_writes(begin):
    user = begin(auth=True, tls="off")
    leader = user.world.leader
    root = leader.store.users["root"]._replace(password="changed")
    raft.replicate(leader, leader.store.next(users=leader.store.users | {"root": root}))
    result = user.type_literally(("restore", "latest", "--dry-run", *user.site.selection))
    assert "Clients can still write to etcd-0, etcd-1 and etcd-2" in result.text
