"""Which listed voters are taken for learners, and for which clusters that is asked at all."""

from copy import replace
from types import SimpleNamespace

import pytest

from etcdpilot.diagnosing.member_views import member_views
from etcdpilot.libs.identifiers import cluster_id
from etcdpilot.model.etcd.capabilities import RaftRoles, remembering_voters
from etcdpilot.model.repair_picture import Seat
from etcdpilot.observing.members import raft_roles
from etcdpilot.observing.members.raft_roles import doubtful_voters, learners_in_outage
from tests.unit.doctor_evidence import ENTRIES, SILENT, member, status
from tests.unit.start_evidence import all_down, seen


@pytest.mark.parametrize(
    ("version", "founders", "doubtful"),
    [
        ("3.5.30", [1], {2, 3}),
        ("3.6.11", [1], {2, 3}),
        ("3.5.30", [1, 2, 3], set()),
        ("3.5.31", [1], set()),
        ("3.6.12", [1], set()),
    ],
)
def test_only_later_members_of_an_affected_release_are_examined(version, founders, doubtful):
    header = replace(status(1).header, cluster_id=cluster_id(founders))
    answer = replace(status(1), header=header, version=version, leader=1)
    assert doubtful_voters(ENTRIES[:3], [answer]) == doubtful


@pytest.mark.parametrize(
    ("in_snapshot", "snapshots", "learners"),
    [({2: False, 3: False}, 1, []), ({2: False, 3: True}, 2, [3]), ({}, 2, [])],
    ids=["voters", "a hidden learner", "unreadable"],
)
async def test_a_repair_reads_another_snapshot_only_for_a_member_that_is_not_proven(
    in_snapshot, snapshots, learners, monkeypatch
):
    read = []

    async def roles_in_snapshot(*_):
        read.append(in_snapshot)
        return in_snapshot

    async def look():
        answer = replace(status(1), version="3.5.30", leader=1, db_size=1)
        connection = SimpleNamespace(raft_roles=RaftRoles())
        entries = await raft_roles.with_raft_roles(ENTRIES[:3], [("one", answer)], connection, 1)
        return [each.id for each in entries if each.is_learner]

    monkeypatch.setattr(raft_roles, "roles_in_snapshot", roles_in_snapshot)
    with remembering_voters():
        assert [await look(), await look()] == [learners, learners]
    assert len(read) == snapshots
    await look()
    assert len(read) == snapshots + 1


@pytest.mark.parametrize(("index", "learners"), [(9, {2}), (8, set())])
def test_in_an_outage_its_metrics_count_unless_it_is_behind(index, learners):
    voter = member(1, read=SILENT, metrics={"raft_index": 9})
    learner = member(2, read=SILENT, metrics={"raft_index": index, "is_learner": True})
    assert learners_in_outage([voter, learner]) == learners


@pytest.mark.parametrize(("by_peer", "seat"), [(("2",), Seat.LEARNER), ((), Seat.VOTER)])
def test_a_stopped_member_is_a_learner_if_the_data_of_its_peer_agrees(by_peer, seat):
    evidence = all_down(
        seen(1, data={"learner_ids": by_peer}), seen(2, data={"learner_ids": ("2",)})
    )
    assert member_views(evidence)[1].seat is seat
