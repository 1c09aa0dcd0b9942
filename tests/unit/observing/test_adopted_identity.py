"""`adopt` takes the identity and the members of a cluster from its data, and never chooses between
hosts that contradict each other."""

from __future__ import annotations

import json
from copy import replace

import pytest

from etcdpilot.libs.identifiers import as_hex, cluster_id
from etcdpilot.model.errors import Refused
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.starts import Damage, DataReport, StartEvidence, StartFault
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.installed.adoptable_members import question_of
from etcdpilot.observing.starts.wal_contents import logged_members
from etcdpilot.planning.commands.adoption_plan import (
    AdoptionCandidate,
    MissingHost,
    advice_after,
    first_members,
    identify,
)
from tests.unit.observing.fake_machine import adoptable

FIRST = ",".join(f"n{each}=http://10.0.0.{each}:2380" for each in (1, 2, 3))


def found(number: int) -> InstalledMember:
    options = {
        "name": f"n{number}",
        "initial-cluster": FIRST,
        "initial-advertise-peer-urls": f"http://10.0.0.{number}:2380",
        "listen-client-urls": f"http://10.0.0.{number}:2379,http://127.0.0.1:2379",
        "advertise-client-urls": f"http://10.0.0.{number}:2379",
    }
    login = HostArgument("", "admin", f"10.0.0.{number}", 2222)
    return adoptable(login, "etcd", "etcd", f"/srv/n{number}.etcd", options, runs=False)


MEMBERS = first_members(found(1))
CLUSTER = as_hex(cluster_id(each.id for each in MEMBERS))
NO_DATA = {"has_wal": False, "member_id": "", "cluster_id": "", "stored": ()}
DAMAGED = {"damage": (Damage(StartFault.DATABASE, "its database is damaged"),)}


def stopped(number: int, **data: object) -> AdoptionCandidate:
    own = as_hex(MEMBERS[(number - 1) % 3].id)
    report = replace(DataReport(True, (), own, CLUSTER, logged=10, stored=MEMBERS), **data)
    start = StartEvidence(question_of(found(number)), Unknown("no log"), Known(report))
    return AdoptionCandidate(found(number), "3.5.30", start=start)


def test_a_member_of_a_missing_host_is_modelled_on_its_peer_with_its_own_name_and_address() -> None:
    identity = identify([stopped(1)], [])
    assert identity.cluster_id == CLUSTER
    assert [each.member for each in identity.members[1:]] == [
        replace(found(number), is_read=False) for number in (2, 3)
    ]


def test_the_member_list_is_that_of_the_most_advanced_data() -> None:
    fourth = MemberEntry(4, "", ("http://10.0.0.4:2380",), (), True)
    newer = stopped(2, logged=11, stored=(*MEMBERS[:2], fourth))
    identity = identify([stopped(1), newer], [])
    assert [each.member.login.host for each in identity.members][2:] == ["10.0.0.4"]
    assert [each.member.name for each in identity.voters] == ["n1", "n2"]


def test_a_missing_host_with_another_address_is_only_taken_with_the_name_of_its_member() -> None:
    login = HostArgument("", "", "db3.example", 0)
    with pytest.raises(Refused, match="Cannot tell which member"):
        identify([stopped(1), stopped(2)], [MissingHost(login, "it is off")])
    named = MissingHost(replace(login, name="n3"), "it is off")
    assert identify([stopped(1)], [named]).members[2].member.login == named.login


@pytest.mark.parametrize(
    ("third", "cause"),
    [
        (stopped(3, cluster_id="c2"), "belong to 2 clusters"),
        (stopped(3, member_id=as_hex(MEMBERS[0].id)), "data of the same member"),
        (stopped(3, stored=MEMBERS[2:]), "single-member cluster"),
        (stopped(3, stored=MEMBERS[2:], logged=99), "single-member cluster"),
        (stopped(4, member_id="4", logged=1), "not a member of this cluster"),
    ],
)
def test_hosts_that_contradict_each_other_are_refused(third: AdoptionCandidate, cause: str) -> None:
    with pytest.raises(Refused, match=cause) as refused:
        identify([stopped(1), stopped(2), third], [])
    assert "adopt admin@10.0.0.1:2222 admin@10.0.0.2:2222 > cluster.yaml" in refused.value.remedy


def test_a_cluster_id_is_only_computed_if_the_data_that_is_left_agrees() -> None:
    without_wal = {**NO_DATA, "stored": MEMBERS}
    assert identify([stopped(1, **without_wal)], []).cluster_id == CLUSTER
    restored = tuple(replace(each, id=each.id + 1) for each in MEMBERS)
    with pytest.raises(Refused, match="cluster ID cannot be read"):
        identify([stopped(1, **without_wal | {"stored": restored})], [])


def test_data_that_could_not_be_read_does_not_count_as_no_data() -> None:
    reading = stopped(1)
    unread = replace(reading, start=replace(reading.start, data=Unknown("reading took too long")))
    with pytest.raises(Refused, match="cannot be read"):
        identify([unread], [])


@pytest.mark.parametrize("data", [({}, {}, {}), ({}, DAMAGED), (NO_DATA, NO_DATA, NO_DATA)])
def test_the_choice_of_a_repair_is_left_to_repair(data: tuple[dict, ...]) -> None:
    identity = identify([stopped(number, **each) for number, each in enumerate(data, 1)], [])
    assert [each.verb for each in advice_after(identity, ()).commands] == ["repair"]


def change(kind: int, number: int, **described: object) -> bytes:
    context = json.dumps(described).encode()
    return bytes((0x10, kind, 0x18, number, 0x22, len(context))) + context


def test_changes_of_members_count_as_etcd_applies_them() -> None:
    changes = (
        change(0, 1, name="a", peerURLs=["http://a:1"]),
        change(0, 2, peerURLs=["http://a:1"]),  # rejected: the URL is taken
        change(3, 3, peerURLs=["http://c:1"], isLearner=True),
        change(0, 4, peerURLs=["http://d:1"]),
        change(0, 3, isPromote=True),
        change(2, 1, peerURLs=["http://e:1"]),
        change(1, 4),
    )
    assert logged_members(None, changes) == (
        MemberEntry(1, "a", ("http://e:1",), (), False),
        MemberEntry(3, "", ("http://c:1",), (), False),
    )
    assert logged_members(b"not JSON", changes) == logged_members(None, (b"\xff",)) == ()
