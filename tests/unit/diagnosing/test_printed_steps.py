"""Steps by hand pass the checks of plans, and state the same costs."""

import subprocess
from copy import deepcopy, replace

import pytest

from etcdpilot.catalog.lookup import entries
from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.model.advice import (
    UNSELECTED,
    Act,
    Command,
    Remedy,
    cleaned,
    conditions_of,
    instruct,
    rendered,
)
from etcdpilot.model.codes.codes import EXPLANATIONS
from etcdpilot.model.etcd.v2_api import COST_OF_DEFAULT, COST_OF_REMOVAL
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.reports.copies import not_compared
from etcdpilot.model.reports.judged_advice import AdvisedCluster, judged_advice
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.spec.embedded_etcd import K0s, K3s, Rancher, Rke2
from etcdpilot.model.spec.managers import PLAIN, Kubeadm, setting_aside
from etcdpilot.model.spec.pod_manager import InPods, MemberVolume
from etcdpilot.model.state.membership import PAUSE, Membership, MemberState
from tests.unit.data_copies import copies_of, data_copy
from tests.unit.doctor_evidence import NOW, cluster_evidence, cut_off, dead, entry, member

REMOVE, RENAME = Command("member remove a"), setting_aside("/data/member", NOW)


def printed(advice, up, down="", **known):
    """Judge advice about `a`. Each letter is a voter."""
    states = dict.fromkeys(up, MemberState.VOTING) | dict.fromkeys(down, MemberState.DOWN)
    cluster = AdvisedCluster(Membership.from_states(states), **known)
    return rendered(judged_advice(advice, cluster, ["a"]), UNSELECTED)


def remedies(evidence):
    return {each.rule: rendered(each.remedy, UNSELECTED) for each in diagnose(evidence)}


@pytest.mark.parametrize(
    "manager", [PLAIN, Kubeadm(), K3s(), Rke2(), K0s(), Rancher()], ids=lambda each: each.name
)
def test_a_replacement_is_printed_only_if_the_quorum_survives_it(manager):
    steps = manager.replacement("a")
    for up, down in (("abc", ""), ("ab", ""), ("bc", "a")):
        assert printed(steps, up, down).startswith(str(steps))
    for up, down in (("a", ""), ("ab", "c"), ("b", "ac")):
        assert len(printed(steps, up, down).splitlines()) == 2


def test_one_of_two_voters_is_removed_before_it_stops():
    steps = Remedy(PLAIN.stop, REMOVE, RENAME)
    assert printed(steps, "abc").startswith(str(steps))
    instead = printed(steps, "ab")
    assert str(REMOVE) in instead and "systemctl" not in instead and "mv -T" not in instead


def test_a_restart_states_its_pause_or_waits_for_the_member_that_is_down():
    steps = Remedy("Restart it:", PLAIN.restart)
    assert printed(steps, "abc") == printed(steps, "bc", "a") == str(steps)
    assert printed(steps, "ab").endswith(PAUSE)
    assert printed(steps, "ab", "c").startswith("First bring back c")


def test_stops_add_up_until_their_members_start():
    second = Remedy(PLAIN.stop).on("b")
    assert "First bring back a" in printed(Remedy(PLAIN.stop, second), "abc")
    assert "First" not in printed(Remedy(PLAIN.stop, PLAIN.start, second), "abc")


@pytest.mark.parametrize("fate", Relation)
def test_data_with_other_writes_is_renamed_only_by_choice(fate):
    copies = copies_of(data_copy("a", "1", fate=fate), data_copy("b", "1", leader=2))
    text = printed(Remedy(REMOVE, RENAME), "bc", "a", copies=copies)
    assert (str(RENAME) in text) == (fate is not Relation.DIFFERS)
    assert (not_compared("a") in text) == (fate is Relation.UNKNOWN)
    chosen = Remedy(instruct("To keep b:", Act.KEEP, on="b"), RENAME)
    assert str(RENAME) in printed(chosen, "bc", "a", copies=copies)


@pytest.mark.parametrize("steps", [PLAIN.restart, PLAIN.restoring], ids=["restart", "restore"])
def test_a_member_whose_data_ends_with_it_stops_only_after_a_backup(steps):
    fragile = {"a": "Save it."}
    assert "systemctl" not in printed(steps, "abc", fragile=fragile)
    text = printed(Remedy(Command("backup save"), steps), "abc", fragile=fragile)
    assert text.index("would lose its data") < text.index("systemctl")


def test_only_a_quorum_of_its_own_history_excuses_the_stop_of_such_a_member():
    steps, fragile = Remedy(PLAIN.stop, REMOVE), {"a": "Save it."}
    assert "systemctl" in printed(steps, "abc", fragile=fragile)
    chosen = Remedy(instruct("To keep b:", Act.KEEP, on="b"), steps)
    assert "systemctl" not in printed(chosen, "abc", fragile=fragile)


def test_no_new_cluster_is_forced_beside_a_quorum_or_newer_data():
    force = instruct("Force it.", Act.FORCE_NEW)
    newer = data_copy("b", "1", missing_in=frozenset("a"))
    assert printed(force, "", "ab", unwritten=frozenset("b")) == force
    assert not_compared("b") in printed(force, "", "ab")
    assert force not in printed(force, "bc", "a") + printed(
        force, "", "ab", copies=copies_of(newer)
    )


@pytest.mark.parametrize(
    ("minor", "options", "target", "costs"),
    [
        (2, {}, 3, []),
        (3, {}, 4, [COST_OF_DEFAULT]),
        (3, {"enable-v2": "false"}, 6, []),
        (5, {"enable-v2": "true"}, 6, [COST_OF_REMOVAL]),
        (5, {}, 6, []),
    ],
)
def test_an_upgrade_says_what_becomes_of_v2_keys(minor, options, target, costs):
    upgrade = instruct("Upgrade.", Act.UPGRADE, release=(3, target))
    text = printed(upgrade, "abc", releases={"a": Version(3, minor, 1)}, options={"a": options})
    assert [each for each in (COST_OF_DEFAULT, COST_OF_REMOVAL) if each in text] == costs


def test_a_lost_member_of_3_3_rejoins_without_an_upgrade():
    old = member(1, status={"version": "3.3.15"}).status
    found = remedies(
        cluster_evidence(replace(cut_off(3, number=1), status=old), cut_off(3, number=2), dead(3))
    )
    assert "member add m3 --peer-urls" in found["CLU-004"] and "Upgrade" not in found["CLU-004"]
    assert found["VER-005"].startswith("First bring back m3")


@pytest.mark.parametrize("pod", ["etcd-2", "etcd-9"])
def test_a_member_that_never_started_is_not_removed_while_its_pod_has_a_claim(pod):
    unstarted = entry(3, name="", client_urls=(), peer_urls=(f"http://{pod}.headless:2380",))
    chart = InPods(volumes=(MemberVolume("etcd-2", "etcd-2", "data-etcd-2"),))
    remedy = remedies(cluster_evidence(dead(3, entry=unstarted), shown_manager=chart))["CLU-006"]
    assert ("member remove" in remedy) == (pod == "etcd-9")


def test_advice_that_no_cluster_has_judged_states_its_condition():
    (condition,) = conditions_of(Act.RESTART)
    advice = Remedy("Edit it.", "Then: " + instruct("restart it.", Act.RESTART) + Command("status"))
    assert [bool(Remedy(line).actions) for line in advice.lines()] == [False, True]
    for each in (
        cleaned(advice),
        advice.indented(" "),
        deepcopy(advice),
        EXPLANATIONS["CLU-009"].todo,
    ):
        assert rendered(each, UNSELECTED).count(condition) == 1


@pytest.mark.parametrize("now", [NOW, None])
def test_a_repeated_rename_loses_no_copy(tmp_path, now):
    for text in ("first", "second"):
        (tmp_path / "member").mkdir()
        (tmp_path / "member/db").write_text(text)
        subprocess.run(setting_aside(f"{tmp_path}/member/", now).words, check=False)
    assert {each.read_text() for each in tmp_path.glob("member*/db")} == {"first", "second"}


def test_the_catalogue_does_not_mean_the_member_whose_log_has_the_line():
    todo = entries()["other-address"].todo
    assert printed(todo, "abc") == rendered(todo, UNSELECTED)
