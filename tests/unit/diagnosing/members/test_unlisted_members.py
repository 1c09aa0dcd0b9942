"""The member list of one server is no reason to stop those that have the data."""

from copy import replace
from itertools import permutations

import pytest

from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.model.etcd.answers import Header
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.spec.embedded_etcd import K0s, K3s, Rke2
from etcdpilot.model.spec.managers import PLAIN
from etcdpilot.observing.members.member_evidence import matched_with_entries, with_late_answers
from tests.unit.doctor_evidence import (
    CLUSTER_ID,
    NO_LEADER,
    NOW,
    cluster_evidence,
    dead,
    entry,
    member,
    with_signs,
)


def server(number, *, lists, leader, revision=5000):
    return member(
        number,
        entry=None,
        listed=Known(tuple(map(entry, lists))),
        read=Known(True) if leader else NO_LEADER,
        status={"leader": leader, "header": Header(CLUSTER_ID, number, revision, 3)},
    )


def findings_about(servers, manager=PLAIN):
    """Diagnose them with the member list of the first."""
    entries = servers[0].listed
    members = tuple(matched_with_entries(servers, entries.value, None))
    evidence = ClusterEvidence("c1", NOW, members, entries, Known(()))
    return diagnose(with_signs(replace(evidence, shown_manager=manager)))


@pytest.mark.parametrize("manager", [PLAIN, K3s(), Rke2(), K0s()], ids=lambda each: each.name)
def test_beside_a_server_that_has_started_empty_the_order_of_hosts_accuses_nobody(manager):
    emptied = server(1, lists=[1], leader=1, revision=2)
    serving = [server(number, lists=[2, 3], leader=2) for number in (2, 3)]
    for servers in permutations([emptied, *serving]):
        first, *others = findings_about(servers, manager)
        assert first.rule == "CLU-002"
        assert str(first.remedy).split("To keep the data of ")[1].startswith("m2 and m3")
        assert not {"CLU-005", "CLU-009"} & {each.rule for each in others}


@pytest.mark.parametrize(
    ("unlisted", "advice"),
    [
        (server(3, lists=[1, 2, 3], leader=0, revision=40), "Stop it"),
        (server(3, lists=[2, 3], leader=3), "Leave it running"),
        (server(3, lists=[3, 4], leader=0, revision=40), "Leave it running"),
        (server(3, lists=[2, 3], leader=0, revision=6000), "Leave it running"),
    ],
    ids=["left behind", "has a quorum", "has other members", "is ahead"],
)
def test_only_a_member_that_was_left_behind_is_told_to_stop(unlisted, advice):
    findings = findings_about([server(1, lists=[1, 2], leader=0), unlisted])
    (finding,) = (each for each in findings if each.rule == "CLU-009")
    assert str(finding.remedy).startswith(advice)


def test_the_endpoint_of_a_member_that_has_not_started_is_not_outdated():
    awaited = dead(4, entry=entry(4, name="", client_urls=()))
    found = diagnose(cluster_evidence(awaited, dead(4, entry=None)))
    assert "CLU-023" not in [each.rule for each in found]


def test_an_endpoint_that_answers_at_its_second_chance_is_matched_with_its_entry():
    awaited = dead(4, entry=entry(4, name="", client_urls=()))
    (matched,) = with_late_answers([awaited, member(4, entry=None)])
    assert matched.answers and matched.entry == awaited.entry
