"""When other people's services are rebuilt, and what happens to members from before that."""

from copy import replace
from unittest.mock import AsyncMock

import pytest

from etcdpilot.diagnosing.rules import diagnosis_of
from etcdpilot.hosts.data_directory.member_data import STAGING
from etcdpilot.model.consent import NO_CONSENT
from etcdpilot.model.next_step import Means
from etcdpilot.model.reports.clearance import open_topic
from etcdpilot.model.reports.histories import strangers_among
from etcdpilot.model.reports.reachability import LostMemberProbes
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.model.spec.other_managers import Supervisord, Unmanaged
from etcdpilot.model.staged_data import SwapState
from etcdpilot.model.state.rebuild_record import RebuildRecord
from etcdpilot.workflows.doctor import earlier_repairs
from etcdpilot.workflows.repair.foreign.foreign_certificates import MemberLeaf, Renewal
from etcdpilot.workflows.repair.foreign.foreign_members import ForeignMembers
from etcdpilot.workflows.repair.foreign.other_hosts import were_founded_together
from etcdpilot.workflows.repair.repair_interface import Attempts
from tests.unit.data_copies import data_copy
from tests.unit.doctor_evidence import cluster_evidence, entry
from tests.unit.start_evidence import all_down, seen
from tests.unit.tables import cases
from tests.unit.workflows.repair.broken_clusters import (
    DAMAGED,
    cluster_of,
    diagnosed,
    fault,
    installed,
    outcome,
    three,
)
from tests.unit.workflows.repair.runs import foreign_next_step, unattended

TWO_LOST = (seen(1), seen(2, data=DAMAGED), seen(3, data=DAMAGED))


@pytest.fixture(autouse=True)
def probe(monkeypatch):
    monkeypatch.setattr(ForeignMembers, "would_help", AsyncMock(return_value=True))
    probe = AsyncMock(return_value=LostMemberProbes())
    monkeypatch.setattr("etcdpilot.workflows.repair.lost_host_questions.look_from", probe)
    return probe


async def look(evidence, *findings, run=None):
    diagnosis = diagnosed(evidence, *findings) if findings else diagnosis_of(evidence)
    return await foreign_next_step(cluster_of(evidence), diagnosis, Attempts(), run)


@cases(
    "third, expected",
    {
        "a unit": (installed(3), "REBUILD"),
        "supervisord": (installed(3, Supervisord()), "REBUILD"),
        "a static pod": (installed(3, Kubeadm()), "REBUILD"),
        "its manifest is lost": (installed(3, Kubeadm(parked=Kubeadm.LOST)), "a person"),
        "nothing starts it": (installed(3, Unmanaged()), "a person"),
        "its data may be elsewhere": (replace(installed(3), is_data_guessed=True), "a person"),
        "it has the name of another": (installed(3, options={"name": "m1"}), "a person"),
        "it would go on alone": (installed(3, options={"force-new-cluster": "true"}), "a person"),
    },
)
async def test_a_rebuild_adopts_nothing_and_needs_members_that_it_can_start(third, expected):
    _, step = await look(all_down(*TWO_LOST, installed=(*three()[:2], third)), fault())
    assert outcome(step) == expected
    assert expected == "a person" or step.means is Means.DATA


async def test_a_disk_that_is_not_mounted_may_have_the_newest_data():
    starts = (seen(1, unmounted="/var/lib/etcd"), *TWO_LOST[1:])
    _, step = await look(all_down(*starts, installed=three()))
    assert outcome(step) == "a person" and step.cause.rule == "DATA-021"


@pytest.mark.parametrize(("key", "expected"), [("ca.key", "RENEW"), ("", "a person")])
async def test_expired_certificates_are_renewed_before_a_rebuild(monkeypatch, key, expected):
    renewal = Renewal((MemberLeaf(installed(1), ""),), given_key=key)
    monkeypatch.setattr(ForeignMembers, "unusable_certificates", lambda _: renewal)
    _, step = await look(all_down(*TWO_LOST, installed=three()), fault("TLS-001", stops=True))
    assert outcome(step) == expected


async def test_new_hosts_are_only_for_members_that_a_rebuild_has_left_out(monkeypatch):
    evidence, run = cluster_evidence(installed=three()), unattended("--new-host h4")
    assert (await look(evidence, run=run))[1] is None
    record = RebuildRecord("c1", (), {"m3": "", "m4": ""})
    monkeypatch.setattr(
        "etcdpilot.workflows.repair.foreign.service_repair.rebuild_record_of", lambda _: record
    )
    _, step = await look(evidence, run=run)
    assert [each.verb for each in step.remedy.commands] == ["adopt", "member add"]
    assert step.remedy.commands[1].arguments == ("m4", "h4")


async def test_unnamed_hosts_are_tried_and_probed_before_they_can_be_given_up(probe):
    evidence, run = all_down(seen(1), installed=three()[:1]), unattended()
    assert (await look(evidence, fault(), run=run))[1].means is Means.MORE_HOSTS
    run.has_tried_other_hosts = True
    assert outcome((await look(evidence, fault(), run=run))[1]) == "--lost m2 --lost m3"
    assert probe.call_args.args[1] == {f"m{x}": entry(x).peer_urls for x in (2, 3)}
    probe.return_value = LostMemberProbes({"m3": ("h1", entry(3).peer_urls[0])})
    assert outcome((await look(evidence, fault(), run=run))[1]) == "a person"


@cases(
    "peers, token, is_used",
    {
        "a founder": ("m1=u1,m2=u2", "a", True),
        "it has joined later": ("m1=u1,m2=u2,m3=u3", "", True),
        "it was the first": ("m2=u2", "", True),
        "another name at its address": ("billing=u2", "", False),
        "its name, with other peers": ("m1=v1,m2=u2", "", False),
        "another token": ("m2=u2", "b", False),
        "a fresh package": ("", "", False),
    },
)
def test_an_unnamed_host_is_used_only_if_its_member_is_of_this_cluster(peers, token, is_used):
    known = installed(1, options={"initial-cluster": "m1=u1,m2=u2", "initial-cluster-token": "a"})
    found = installed(2, options={"initial-cluster": peers, "initial-cluster-token": token})
    assert were_founded_together(found, known) is is_used


@cases(
    "name, other, is_stranger",
    {
        "another cluster": ("billing", {}, True),
        "a member that has begun alone": ("m2", {}, False),
        "the same cluster ID": ("billing", {"cluster_id": "c1"}, False),
        "the user has named its host": ("billing", {"place": seen(2).location}, False),
    },
)
def test_only_an_unrelated_cluster_at_a_lost_address_is_ignored(name, other, is_stranger):
    own = data_copy("m1", "c1", members=(entry(1), entry(2)), place=seen(1).location)
    there = replace(data_copy(name, "c2", members=(replace(entry(2), name=name),)), **other)
    assert strangers_among([own, there]) == [there] * is_stranger


async def test_without_a_manager_the_steps_lead_to_the_newest_data_directory():
    starts = (seen(1, data=DAMAGED | {"logged": 5, "applied": 5}), seen(2))
    _, step = await look(all_down(*starts, installed=three(Unmanaged(pid=7))[:2]), fault())
    commands = [str(each) for each in step.remedy.commands]
    assert commands[:2] == [
        str(Unmanaged(pid=7).stop)
    ] * 2 and "On h2, which has the newest" in str(step.remedy)
    assert "repair --data-dir /var/lib/etcd --rebuild" in commands[2]
    _, step = await look(all_down(seen(1), seen(2), installed=three(Unmanaged())[:2]), fault())
    assert "--data-dir" not in str(step.remedy)


async def after_rebuild(monkeypatch, old, *, is_settled=False, recorded="new", first=5):
    """m1 was rebuilt alone, and m2 has the `old` data."""
    record = RebuildRecord(recorded, ("old",), revision=first)
    monkeypatch.setattr(earlier_repairs, "rebuild_record_of", lambda _: record)
    monkeypatch.setattr(earlier_repairs, "is_in_old_data", AsyncMock(return_value=is_settled))
    copies = (
        data_copy(
            "m1", "new", revision=10**9, url="u", leader=1, place=seen(1).location, runs=True
        ),
        data_copy("m2", "old", revision=9, place=seen(2).location, **old),
    )
    evidence = cluster_evidence(installed=three(), copies=copies)
    return await earlier_repairs.with_earlier_repairs(evidence, None)


@cases(
    "old, is_settled, expected",
    {
        "it runs": ({"runs": True}, True, "SET_ASIDE m2"),
        "the rebuild has seen its writes": ({}, True, "SET_ASIDE m2"),
        "it has later writes": ({}, False, "--member m1 or --member m2"),
    },
)
async def test_old_members_are_stopped_and_lose_no_write_unasked(
    monkeypatch, old, is_settled, expected
):
    platform, step = await look(await after_rebuild(monkeypatch, old, is_settled=is_settled))
    assert "CLU-027" in [each.rule for each in platform.faults] and outcome(step) == expected
    ending = platform.end_of_old_members(unattended())
    assert ending.may_have_run == bool(old)
    if not old:
        assert (open_topic(ending.clearance(NO_CONSENT).loss, NO_CONSENT) is None) == is_settled
    if not is_settled:
        topics = [open_topic(ending.clearance(x.consent).loss, x.consent) for x in step.answers]
        assert [each is None for each in topics] == [True, False]


@pytest.mark.parametrize(("first", "is_stopped"), [(5, True), (10**9, False)])
async def test_yes_stops_no_serving_cluster_for_one_that_nobody_has_used(
    monkeypatch, first, is_stopped
):
    _, step = await look(await after_rebuild(monkeypatch, {"runs": True, "leader": 2}, first=first))
    assert outcome(step) == ("SET_ASIDE m2" if is_stopped else "--member m1 or --member m2")


async def test_neither_an_empty_member_nor_a_stale_record_makes_an_old_member(monkeypatch):
    assert not (await after_rebuild(monkeypatch, {"has_no_write": True})).returned
    assert not (await after_rebuild(monkeypatch, {}, recorded="other")).returned


@cases(
    "second, expected",
    {
        "its swap has failed": (SwapState((), "stamp", True, False), "FINISH_REBUILD"),
        "the rebuild has left it out": (
            SwapState((), "", False, False),
            "--member m1 or --member m2",
        ),
    },
)
async def test_a_member_that_awaits_its_swap_has_not_returned(monkeypatch, second, expected):
    states = {"m1": SwapState((), "stamp", True, True), "m2": second}
    monkeypatch.setattr(
        "etcdpilot.workflows.repair.foreign.service_repair.look", AsyncMock(return_value=states)
    )
    evidence = replace(await after_rebuild(monkeypatch, {}), installed=three(files=[STAGING]))
    _, step = await look(evidence)
    assert outcome(step) == expected
