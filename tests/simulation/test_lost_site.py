"""The hosts or the namespace are lost together with the state. One restore brings all back."""

import re
from unittest.mock import AsyncMock

import pytest

from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.store_interface import StoreFailed
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import CLIENT_CA
from lab.generators.simulate import sharing
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.terminal import KILLED
from lab.support.extent import kill_points, only_long
from tests.simulation.lost_sites import lose_site
from tests.simulation.story_steps import must, wait


def protect(user, *, is_shared=False):
    """Take a signed backup, and return the CA of the clients."""
    site = user.site
    with site.editing() as document:
        document["backup"]["encrypt-to"] = [document["backup"]["recovery-key"]]
    signer = re.search(r"ssh-ed25519 [^\]]+", site.must("backup", "save"))[0]
    with site.editing() as document:
        document["backup"]["signed-by"] = [signer]
    site.export_key(site.home / "recovery.key")
    if is_shared:
        sharing.edit_keys(user, 0)
        site.must("state", "share")
    return StateFolder(site.state).read(CLIENT_CA)


def restore(user, ca):
    result = user.type("restore latest")
    assert result.code == 0 and "anyway" not in result.text, result.text
    assert StateFolder(user.site.state).read(CLIENT_CA) == ca


@pytest.mark.parametrize(
    "variant",
    [
        {"auth": True},
        {"in_pods": True, "members": 1},
        {"tls": "requested", "members": 1},
        pytest.param({"tls": "given"}, marks=only_long),
        pytest.param({"tls": "off", "auth": True}, marks=only_long),
        pytest.param({"origin": "adopted"}, marks=only_long),
        pytest.param({"tls": "signer"}, marks=only_long),
    ],
    ids=str,
)
def test_the_advised_restore_brings_back_the_cas(begin, variant):
    user = begin(**variant)
    ca = protect(user)
    lose_site(user)
    for command in ("doctor", "repair"):
        assert "etcdpilot restore latest" in user.type(command).text, user.transcript[-1]
    restore(user, ca)
    assert user.type("apply").code == 0, user.transcript[-1]
    assert why_unhealthy(user) == ""


def test_a_lost_shared_state_begins_anew(begin):
    user = begin(members=1)
    ca = protect(user, is_shared=True)
    lose_site(user)
    restore(user, ca)


@only_long
@pytest.mark.parametrize("place", ["directory", "shared", "pods"])
def test_the_same_command_finishes_after_a_kill_at_any_moment(begin, place):
    user = begin(in_pods=place == "pods", members=1)
    ca = protect(user, is_shared=place == "shared")
    store = user.site.home / "backups"
    before = set(store.glob("*/*"))
    for moment in kill_points(range(1, 600, 9 if place == "shared" else 1), every=4):
        lose_site(user)
        for path in set(store.glob("*/*")) - before:
            path.unlink()
        if (code := user.type("restore latest", killed_at=moment).code) != KILLED:
            break
        restore(user, ca)
    assert code == 0 and moment > 15, user.transcript[-1]


def export_without_recovery_key(user, **backup):
    with user.site.editing() as document:
        del document["backup"]["recovery-key"]
        document["backup"] |= backup
    for command in ("apply", "backup save", f"state export {user.site.home}/old.state"):
        must(user, command)


def require_refusal_of_former_cas(user):
    lose_site(user)
    must(user, f"state import {user.site.home}/old.state")
    assert "BAK-018" in must(user, "restore latest", 3)


@pytest.mark.parametrize("in_pods", [False, pytest.param(True, marks=only_long)])
def test_a_restore_with_an_export_from_before_a_rotation_is_refused(begin, in_pods):
    user = begin(members=1, in_pods=in_pods)
    export_without_recovery_key(user)
    must(user, "pki rotate-ca")
    require_refusal_of_former_cas(user)


def test_imported_cas_need_consent_while_the_store_cannot_confirm_them(begin, monkeypatch):
    user = begin(members=1)
    export_without_recovery_key(user)
    must(user, f"backup save {user.site.home}/by-hand.db")
    lose_site(user)
    must(user, f"state import {user.site.home}/old.state")
    monkeypatch.setattr(
        DirectoryStore, "list", AsyncMock(side_effect=StoreFailed("", "No answer."))
    )
    assert "BAK-018" in must(user, f"restore {user.site.home}/by-hand.db", 3)
    (with_consent,) = advised(user.results[-1])
    must(user, with_consent)


def test_a_restore_with_an_export_from_before_a_rescue_is_refused(begin):
    user = begin(members=1)
    export_without_recovery_key(user)
    must(user, "down")
    assert user.type("pki rescue --new-ca", killed_at="archive the old").code == KILLED
    must(user, "pki rescue --new-ca")
    require_refusal_of_former_cas(user)


def test_doctor_asks_for_the_backup_that_an_interrupted_rotation_owes(begin):
    user = begin(members=1)
    export_without_recovery_key(user)
    assert user.type("pki rotate-ca", killed_at="archive the old").code == KILLED
    assert "bring the former CAs back" in must(user, "doctor")
    must(user, "backup save")
    assert "former CAs" not in must(user, "doctor")
    require_refusal_of_former_cas(user)


def test_a_rotation_is_finished_only_when_both_stores_name_the_new_cas(begin):
    user = begin(members=1)
    first, second = user.site.home / "backups", user.site.home / "copies"
    export_without_recovery_key(user, copy=f"file://{second}")
    for store in (first, second):
        store.rename(store.with_name("unmounted"))
        assert "not every backup store" in must(user, "pki rotate-ca", 5)
        store.with_name("unmounted").rename(store)
    ca = StateFolder(user.site.state).read(CLIENT_CA)
    wait(user, 2)
    assert "save a snapshot" in must(user, "pki rotate-ca")
    assert StateFolder(user.site.state).read(CLIENT_CA) == ca
    with user.site.editing() as document:
        document["backup"]["store"] = document["backup"].pop("copy")
    require_refusal_of_former_cas(user)


@pytest.mark.parametrize("name", ["backups", "copies"])
def test_latest_is_not_taken_from_one_store_while_the_other_has_only_foreign_files(begin, name):
    user = begin(members=1)
    store = user.site.home / name
    export_without_recovery_key(user, copy=f"file://{user.site.home}/copies")
    lose_site(user)
    store.rename(store.with_name("unmounted"))
    store.mkdir()
    (store / "README").write_text("The disk for backups is mounted here.")
    must(user, f"state import {user.site.home}/old.state")
    assert f"{store} may have newer data" in must(user, "restore latest", 3)
    (by_name,) = advised(user.results[-1])
    must(user, by_name)


@only_long
def test_a_rotation_after_the_last_backup_is_not_undone(begin):
    user = begin()
    protect(user)
    user.site.must("pki", "rotate-ca", "--until", "trusted")
    ca = StateFolder(user.site.state).read(CLIENT_CA)
    lose_site(user)
    restore(user, ca)
    assert user.type("pki rotate-ca").code == 0, user.transcript[-1]


@only_long
def test_a_cluster_file_that_is_newer_than_the_copy_may_take_a_change_back(begin):
    user = begin(members=1)
    ca = protect(user)
    for limit in (200, 300, 200):
        user.site.must("backup", "save")
        with user.site.editing() as document:
            document["backup"]["keep"] = {"last": limit}
        user.site.must("apply")
    lose_site(user)
    restore(user, ca)


@only_long
def test_the_keys_come_back_although_all_copies_of_the_state_are_cut(begin):
    user = begin(members=1)
    protect(user)
    lose_site(user)
    for copy in user.site.home.glob("backups/*/*.state"):
        copy.write_bytes(copy.read_bytes()[:-9])
    advice = re.search("restore latest.*--without-state", user.type("restore latest").text)[0]
    result = user.type(advice)
    assert result.code == 0 and "new CAs" in result.text


def test_a_machine_without_the_state_does_not_restore_over_running_members(begin):
    user = begin(members=1)
    protect(user)
    user.site.lose_local_state()
    assert user.type("restore latest").code == 3
    assert StateFolder(user.site.state).identity() is None


def advised(result):
    return re.findall(r"^ +etcdpilot (.*)", result.text, re.MULTILINE)


@pytest.mark.parametrize("how", ["changed", pytest.param("missing", marks=only_long)])
def test_verify_fails_until_the_store_has_an_intact_copy_of_the_state(begin, how):
    user = begin(members=1)
    (copy,) = user.site.home.glob("backups/*/*.state")
    copy.write_bytes(copy.read_bytes()[:-9] + bytes(9))
    if how == "missing":
        copy.unlink()
    result = user.type("backup verify --repair")
    assert result.code == 1 and "BAK-011" in user.type("doctor").text
    assert "damaged" not in user.type("backup list").text
    assert [user.type(each).code for each in advised(result)] == [0, 0]
    assert "BAK-011" not in user.type("doctor").text


def test_a_restore_into_a_successor_says_how_to_get_the_cas_back(begin):
    user = begin(members=1)
    ca = protect(user)
    lose_site(user)
    user.site.must("apply", "--empty")
    lineage = re.search(r"Lineages: (\w+)", user.type("restore latest").text)[1]
    for command in advised(user.type(f"restore latest --lineage {lineage}"))[:2]:
        result = user.type(command.replace("FILE", str(user.site.home / "recovery.key")))
    assert result.code == 0 and "keeps its own CAs" not in result.text
    assert StateFolder(user.site.state).read(CLIENT_CA) == ca


@only_long
def test_a_wrong_key_does_not_lead_to_new_cas(begin):
    user = begin(members=1)
    wrong = user.site.home / "wrong.key"
    user.site.must("state", "new-key", str(wrong))
    lose_site(user)
    assert user.type(f"restore latest --decrypt-with {wrong}").code == 2
    assert StateFolder(user.site.state).identity() is None


@only_long
def test_a_replaced_signer_does_not_return_with_an_outdated_cluster_file(begin):
    user = begin(members=1)
    protect(user)
    site, signer = user.site, user.site.state / "backup-signing.json"
    signer.unlink()
    site.must("backup", "sign", *site.read()["backup"]["signed-by"])
    new = signer.read_text()
    lose_site(user)
    site.must("restore", "latest", "--trust-state-copy")
    assert signer.read_text() == new


@only_long
def test_an_unreadable_old_copy_of_the_state_stops_no_restore(begin, monkeypatch):
    user = begin(members=1)
    (old,) = user.site.home.glob("backups/*/*.state")
    ca, get = protect(user), DirectoryStore.get

    def failing(store, name):
        if name.endswith(old.name):
            raise StoreFailed(store.url, "Input/output error.")
        return get(store, name)

    lose_site(user)
    monkeypatch.setattr(DirectoryStore, "get", failing)
    restore(user, ca)
