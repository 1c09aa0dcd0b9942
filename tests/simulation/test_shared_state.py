"""Machines that share only the cluster file and a store take turns."""

import json
import shutil

import pytest

from etcdpilot.state.shared_document import open_document
from etcdpilot.state.shelf import DirectoryShelf
from etcdpilot.state.vault import ca_keys_in
from etcdpilot.workflows.context.shared_places import own_keys
from lab.generators.simulate import sharing
from lab.generators.simulate.actions import edit, fault, upgrade_to
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.second_machine import clone_of, put_in_place
from lab.generators.simulate.sequence import followable
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.variants import HOSTS


def must(user, command, code=0):
    result = user.type(command)
    assert result.code == code, result.text
    return result.text


def shared(user):
    sharing.edit_keys(user, 0)
    must(user, "state share")
    return user


def commands_of(user):
    return {
        "replacement": (f"member replace etcd-1 {HOSTS[5]}", "add etcd-1"),
        "upgrade": (f"upgrade {upgrade_to(user, 2)}", "restart etcd"),
        "rotation": ("pki rotate-ca", "restart etcd"),
        "restore before the stop": ("restore latest", 12),
        "restore after the stop": ("restore latest", "stop"),
    }


@pytest.mark.parametrize(
    "operation",
    ["replacement", "upgrade", "rotation", "restore before the stop", "restore after the stop"],
)
def test_a_fresh_clone_finishes_what_a_lost_machine_has_begun(begin, operation):
    user = shared(begin(auth=True))
    password, committed = user.site.password_of("web"), user.site.file.read_text()
    command, moment = commands_of(user)[operation]
    lost = user.type(command, killed_at=moment)
    assert lost.code == KILLED, lost.text
    sharing.another_machine(user.site)
    user.site.file.write_text(committed)
    must(user, command)
    sharing.another_machine(user.site)
    assert "Nothing to do" in must(user, "apply") or "restore" in operation  # it sets passwords
    assert why_unhealthy(user) == "" and user.site.password_of("web") == password != ""


def test_the_advice_for_a_restore_of_another_machine_fetches_its_backup_again(begin):
    user = shared(begin())
    with user.site.editing() as document:  # so that it is not read in place
        document["backup"]["encrypt-to"] = document["state"]["encrypt-to"]
    must(user, "backup save")
    assert user.type("restore latest", killed_at="stop etcd-0").code == KILLED
    user.world.machines[user.members[0]["host"]].prepared.clear()
    sharing.another_machine(user.site)
    (fetching, *_) = followable(user, user.type("restore"))
    assert fetching[1].startswith("prod/2030")
    assert user.type_literally(fetching).code == 0 and why_unhealthy(user) == ""


def test_a_fresh_clone_finishes_a_quorum_recovery(begin):
    user = shared(begin())
    for member in (1, 2):
        fault(user, "wipe", member)
    assert user.type("recover quorum", killed_at="stop").code == KILLED
    sharing.another_machine(user.site)
    must(user, "recover quorum")
    must(user, "apply")
    assert why_unhealthy(user) == ""


@pytest.mark.parametrize("tls", ["given", "requested", "off"])
def test_a_fresh_clone_has_nothing_to_do_with_any_source_of_certificates(begin, tls):
    user = shared(begin(tls=tls))
    sharing.another_machine(user.site)
    must(user, "plan --exit-code")


def test_a_plan_reads_the_store_once(begin, monkeypatch):
    user, fetched, fetch = shared(begin()), [], DirectoryShelf.fetch

    def counted(shelf, name, **how):
        fetched.append(name)
        return fetch(shelf, name, **how)

    monkeypatch.setattr(DirectoryShelf, "fetch", counted)
    must(user, "plan --exit-code")
    assert fetched == ["state.age"]


def test_a_saved_plan_is_applied_from_another_folder_or_refused_as_outdated(begin):
    user = shared(begin(auth=True, consumers=True))
    site, plan = user.site, user.site.home / "plan.json"
    edit(user, "option", 1)
    with site.editing() as document:
        document["auth"]["users"].append({"name": "shop", "roles": [], "login": "password"})
    site.must("plan", "--out", str(plan))
    (site.home / "clone").mkdir(mode=0o700)
    shutil.copy(site.file, site.home / "clone")
    applied = user.type_literally(("apply", str(plan), "-f", f"{site.home}/clone/cluster.yaml"))
    assert applied.code == 0 and "restart" in applied.text, applied.text
    assert "out of date" in must(user, f"apply {plan}", code=4)
    assert "Nothing to do" in must(user, "apply")


@pytest.mark.parametrize("trouble", ["store away", "store damaged", "store rolled back"])
def test_without_the_store_changes_are_refused_and_looks_and_backups_work(begin, trouble):
    user = shared(begin())
    must(user, "restart")
    sharing.happen(user, trouble, 0)
    changes = user.world.changes
    for command in ("plan", "apply", "pki rotate-ca", "member remove etcd-2"):
        must(user, command, code=3)
    assert user.world.changes == changes
    assert "last copy on this machine" in must(user, "status")
    assert "TOOL-006" in user.type("doctor").text
    assert "was not copied" in must(user, "backup save")
    sharing.end_faults(user)
    must(user, "state revert")
    assert "Nothing to do" in must(user, "apply")


def test_a_cluster_is_built_into_an_empty_store_and_comes_back_after_destroy(begin):
    user = shared(begin())
    said = must(user, "destroy")
    number = said.partition("state revert ")[2].split()[0]
    sharing.another_machine(user.site)
    must(user, "apply")
    identity = (user.site.state / "identity.json").read_text()
    must(user, f"state revert {number}")
    assert (user.site.state / "identity.json").read_text() != identity
    versions = json.loads(must(user, "state history -o json"))["versions"]
    assert [each["version"] for each in versions if each["kept_for_good"]] == [int(number)]


def test_the_secrets_that_a_removed_key_could_read_are_replaced_as_advised(begin):
    user = begin(auth=True)
    sharing.edit_keys(user, 1)
    must(user, "state share")
    sharing.edit_keys(user, 0)
    assert "state share" in must(user, "restart", code=3)
    password, advice = user.site.password_of("web"), followable(user, user.type("state share"))
    assert [words[0] for words in advice] == ["pki", "apply"]
    assert [user.type_literally(words).code for words in advice] == [0, 0]
    assert user.site.password_of("web") != password
    assert "Replace them" not in must(user, "state share")


def test_the_hosts_show_a_fresh_clone_that_the_whole_store_was_rolled_back(begin):
    user = shared(begin())
    site, store = user.site, sharing.store_of(user.site)
    shutil.copytree(store, site.home / "earlier")
    must(user, "pki rotate-ca")
    shutil.rmtree(store)
    (site.home / "earlier").rename(store)
    assert "in the store is outdated" in must(user, f"apply --state {site.home}/fresh", code=3)
    must(user, "state revert")
    site.must("plan", "--exit-code", "--state", f"{site.home}/fresh")


def test_a_newer_state_directory_reaches_a_store_that_was_filled_from_an_older_one(begin):
    user = begin()
    site, older = user.site, clone_of(user)
    must(user, "pki rotate-ca")
    newer = clone_of(user)
    put_in_place(user, older.text, older.state)
    shared(user)
    put_in_place(user, site.file.read_text(), newer.state)
    assert "state import DIR/before-sharing-1" in must(user, "apply", code=3)
    must(user, f"state import {site.state}/before-sharing-1")
    assert not list(site.state.glob("before-*/authorities/*.key"))
    sharing.another_machine(site)
    must(user, "plan --exit-code")


def test_a_version_from_before_a_rotation_cannot_undo_it(begin):
    user = shared(begin())
    must(user, "pki rotate-ca")
    must(user, "state revert 1")
    assert "state revert VERSION" in must(user, "apply", code=3)
    must(user, "state revert 2")
    must(user, "plan --exit-code")


def test_a_first_share_without_records_is_finished_wherever_it_was_killed(begin):
    for moment in range(3, 30, 2):
        user = begin()
        user.site.lose_local_state()
        sharing.edit_keys(user, 0)
        user.type("state share", killed_at=moment)
        must(user, "state share")
        must(user, "state history")


def test_a_plan_in_markdown_has_the_steps_and_the_differences(begin):
    user = begin()
    assert "no steps" in must(user, "plan -o markdown")
    edit(user, "option", 1)
    text = must(user, "plan -o markdown")
    assert text.startswith("### Plan for the etcd cluster `prod`: ") and "restart etcd-" in text
    assert "max-txn-ops: 128 → 201" in text and '+ETCD_MAX_TXN_OPS="201"' in text
    user.site.file.write_text("name: [")
    assert "### No plan can be made" in must(user, "plan -o markdown", code=2)


def test_no_kept_version_has_a_ca_key_without_the_passphrase_that_it_got_later(begin, monkeypatch):
    user = shared(begin(members=1))
    must(user, "restart")
    monkeypatch.setenv("ETCDPILOT_CA_PASSPHRASE", "correct horse battery")
    with user.site.editing() as document:
        document.setdefault("tls", {})["authority-passphrase"] = True
    assert "loses its earlier versions" in must(user, "apply")
    must(user, "restart")
    files = list(sharing.store_of(user.site).rglob("*.age"))
    identities = own_keys()
    states = [open_document(file.read_bytes(), identities) for file in files]
    keys = [key for state in states for key in ca_keys_in(state).values()]
    assert len(states) == 3 and len(keys) == 6 and all("ENCRYPTED" in key for key in keys)
    assert "no intact version 1" in must(user, "state revert 1", 2)
