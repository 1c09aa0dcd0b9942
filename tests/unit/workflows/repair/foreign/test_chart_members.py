"""How the pods of a chart are classified, once their volumes were read."""

from contextlib import nullcontext
from copy import replace
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.diagnosing.pods.pod_faults import advisers_of
from etcdpilot.model.errors import Refused
from etcdpilot.model.knowledge import Known
from etcdpilot.model.repair_picture import Cure, Move
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.model.spec.pod_manager import InPods
from etcdpilot.observing.starts.log_endings import log_report
from etcdpilot.planning.repair.table import moves
from etcdpilot.workflows.repair.foreign import chart_pod_repair
from etcdpilot.workflows.repair.foreign.chart_pod_repair import ChartMembers, is_unusable
from etcdpilot.workflows.repair.foreign.pod_volume_repair import ChartRepair
from etcdpilot.workflows.repair.repair_interface import Attempts
from tests.unit.data_copies import copies_of, data_copy
from tests.unit.doctor_evidence import SILENT, dead, member
from tests.unit.pod_evidence import (
    CRASHED,
    KILLED,
    KUBECTL,
    NO_IMAGE,
    failing,
    in_pods,
    pod,
    reported,
)
from tests.unit.start_evidence import BEGINS, LINES, all_down, seen
from tests.unit.tables import cases, refused_if
from tests.unit.workflows.repair.broken_clusters import (
    DAMAGED,
    cluster_of,
    copy_of,
    diagnosed,
    fault,
    picture,
    pictured,
)
from tests.unit.workflows.repair.runs import unattended, ways_of

SOUND = DataReport(True, (), "2", "c1", voters=3, applied=9000, logged=9000)
BLANK, BROKEN = DataReport(), replace(SOUND, **DAMAGED)
UNREAD = DataReport(unchecked="reading took too long")
WAITING = reported(pod(2))  # its script runs, and has not started etcd
PANICKED = replace(CRASHED, log=Known(log_report([BEGINS, LINES["CLU-038"]])))
MISCONFIGURED = replace(CRASHED, log=Known(log_report([BEGINS, LINES["CLU-035"]])))


def outage(report):
    return in_pods(report, failed=tuple(dead(number, SILENT) for number in (1, 2, 3)))


def second_pod(chart):
    chart.judge_by_volumes()
    return chart.picture.member("m2")


def chart_with(evidence, *findings, unusable=(), has_claims=True):
    chart = ChartMembers(cluster_of(evidence), diagnosed(evidence, *findings), Attempts())
    chart.data = {f"m{n}": Mock(place=seen(n).location) for n in (1, 2, 3)}
    chart.unusable, chart.volumes = unusable, Mock(has_claims=has_claims)
    return chart


@cases(
    "evidence, volume, expected",
    {
        "it waits with sound data": (outage(WAITING), SOUND, False),
        "it waits with unread data": (outage(WAITING), UNREAD, False),
        "it waits with damaged data": (outage(WAITING), BROKEN, True),
        "it waits without data": (outage(WAITING), BLANK, True),
        "its log blames the data": (outage(CRASHED), SOUND, True),
        "an unknown crash in an outage": (outage(PANICKED), SOUND, False),
        "an unknown crash beside a quorum": (failing(PANICKED), SOUND, True),
        "a wrong option": (failing(MISCONFIGURED), BROKEN, False),
        "too little memory": (failing(KILLED), BROKEN, False),
        "no image": (failing(NO_IMAGE), BLANK, False),
        "it works": (in_pods(), BLANK, False),
    },
)
def test_a_volume_is_unusable_only_if_it_explains_the_failure(evidence, volume, expected):
    assert is_unusable(advisers_of(evidence)[1], volume) is expected


@cases(
    "evidence, expected",
    {
        "a voter": (in_pods(), "WORKS SOUND"),
        "a learner": (
            in_pods(failed=(member(2, entry={"is_learner": True}),)),
            "WORKS SOUND LEARNER",
        ),
        "failing": (failing(KILLED), "STUCK UNKNOWN"),
        "known by its URL": (
            in_pods(KILLED, failed=(dead(2, entry={"name": ""}),)),
            "STUCK UNKNOWN",
        ),
        "removed": (replace(failing(KILLED), members=in_pods().members[::2]), "STUCK UNKNOWN OUT"),
        "no member list": (replace(failing(KILLED), members=all_down().members), "STUCK UNKNOWN"),
    },
)
def test_a_pod_with_a_usable_volume_is_left_to_kubernetes(evidence, expected):
    chart = chart_with(evidence)
    assert second_pod(chart) == pictured("m2", expected)
    assert not any(ways_of(chart, Move(Cure.REJOIN, ("m2",)), picture(m2="FAILS UNUSABLE")))


@cases(
    "copy, expected",
    {
        "the quorum has its writes": (copy_of(2, Relation.CONTAINS), "FAILS UNUSABLE"),
        "it is of this cluster": (copy_of(2, Relation.UNKNOWN), "FAILS UNUSABLE"),
        "its origin is unknown": (copy_of(2, Relation.UNKNOWN, ""), "FAILS UNKNOWN"),
        "it has other writes": (copy_of(2, Relation.DIFFERS), "FAILS UNKNOWN"),
        "another has other writes": (copy_of(3, Relation.DIFFERS), "FAILS UNUSABLE"),
    },
)
def test_an_unusable_volume_is_spent_only_if_the_quorum_can_do_without_it(copy, expected):
    evidence = failing(CRASHED, copies=(data_copy("m1", "c1", leader=1),))
    chart = chart_with(evidence, unusable=["m2"])
    chart.facts = replace(chart.facts, volume_copies=copies_of(copy))
    assert second_pod(chart) == pictured("m2", expected)


@cases(
    "unusable, clusters, has_claims, is_offered",
    {
        "an unusable volume": (["m2"], [], True, True),
        "two histories": ([], ["c1", "c2"], True, True),
        "sound volumes": ([], [], True, False),
        "emptyDirs, which a stop deletes": (["m2"], ["c1", "c2"], False, False),
    },
)
def test_all_pods_stop_only_for_bad_data_on_claims(unusable, clusters, has_claims, is_offered):
    copies = tuple(data_copy(f"m{number}", each) for number, each in enumerate(clusters, 1))
    evidence = replace(outage(CRASHED), copies=copies_of(*copies))
    chart = chart_with(evidence, unusable=unusable, has_claims=has_claims)
    assert any(ways_of(chart, Move(Cure.REBUILD), chart.picture)) is is_offered


@cases("rule, is_read", {"logged in": ("POD-004", True), "no login": ("AUTH-004", False)})
def test_no_volume_is_read_while_a_missing_login_may_hide_the_quorum(rule, is_read):
    assert chart_with(outage(CRASHED), fault(), fault(rule)).can_read() is is_read


@cases(
    "requested, note, unusable, is_rebuilding",
    {
        "a repair": ("", "", ["m2"], False),
        "the user replaces a member": ("m3", "", ["m2", "m3"], False),
        "an interrupted rebuild": ("", "3", [], True),
    },
)
async def test_sound_volumes_stay_unless_the_user_names_them(
    monkeypatch, requested, note, unusable, is_rebuilding
):
    reports = {"m1": SOUND, "m2": BROKEN, "m3": SOUND}
    volumes = Mock(helping=nullcontext, read=AsyncMock(return_value=reports))
    volumes.members = {f"m{n}": Mock(place=seen(n).location) for n in (1, 2, 3)}
    monkeypatch.setattr(chart_pod_repair, "ChartRepair", lambda *_: volumes)
    chart = chart_with(outage(WAITING))
    chart.lock = nullcontext
    found = Mock(group=Mock(repair_note=note, stateful_set={}))
    await chart.prepare(found, unattended(), requested)
    assert list(chart.picture.names(lambda each: each.must_rejoin)) == unusable
    assert chart.picture.is_rebuilding is is_rebuilding


@cases(
    "check, has_claims",
    {
        "a deleted claim": ("chart.require_lasting_claims", True),
        "a rollout over emptyDirs": ("require_safe_rollout", False),
    },
)
async def test_no_volume_is_changed_after_a_failed_check(check, has_claims):
    chart = chart_with(failing(CRASHED), has_claims=has_claims)
    chart.volumes.configure_mock(
        chart=AsyncMock(), **{f"{check}.side_effect": Refused("No.", code="POD-011")}
    )
    with pytest.raises(Refused):
        await chart.change_volumes(Mock(), unattended(), None)
    chart.volumes.helping.assert_not_called()


@cases(
    "members, probe, waiting, is_refused",
    {
        "a probe that asks etcd": (3, {"exec": {}}, ["m1"], False),
        "a probe of the port": (3, {"tcpSocket": {}}, ["m1"], True),
        "no probe": (3, {}, ["m1"], True),
        "two members": (2, {"exec": {}}, ["m1"], True),
        "no rollout": (2, {}, [], False),
    },
)
def test_no_rollout_resumes_that_would_empty_most_pods(
    monkeypatch, members, probe, waiting, is_refused
):
    monkeypatch.setattr(
        "etcdpilot.workflows.repair.foreign.pod_volume_repair.awaiting_update", lambda _: waiting
    )
    stateful_set = {"metadata": {"name": "m"}, "spec": {"template": pod(1, readinessProbe=probe)}}
    volumes = Mock(members=range(members), chart=Mock(stateful_set=stateful_set, kubectl=KUBECTL))
    with refused_if(is_refused):
        ChartRepair.require_safe_rollout(volumes)


@cases(
    "survivor, unusable",
    {
        "it has removed m2": ({"removed_ids": ("2",)}, ["m3", "m2"]),
        "raft keeps m2 as a learner": ({"learner_ids": ("2",)}, ["m3", "m2"]),
        "it has removed an earlier member": ({"removed_ids": ("7",)}, ["m3"]),
        "it is of another cluster": ({"removed_ids": ("2",), "cluster_id": "c2"}, ["m3"]),
    },
)
async def test_the_volume_of_a_survivor_shows_who_was_removed(monkeypatch, survivor, unusable):
    second = replace(SOUND, learner_ids=("2",))  # which may be from before its promotion
    reports = {"m1": replace(SOUND, member_id="1", **survivor), "m2": second, "m3": BLANK}
    read = AsyncMock(side_effect=lambda names, **_: {name: reports[name] for name in names})
    volumes = Mock(helping=nullcontext, read=read)
    volumes.members = {f"m{n}": Mock(place=seen(n).location) for n in (1, 2, 3)}
    monkeypatch.setattr(chart_pod_repair, "ChartRepair", lambda *_: volumes)
    leaderless = member(1, read=SILENT, status={"leader": 0})
    chart = chart_with(in_pods(failed=(leaderless, dead(2, SILENT), dead(3, SILENT))))
    chart.lock = nullcontext
    await chart.prepare(Mock(group=Mock(repair_note="", stateful_set={})), unattended())
    assert list(chart.unusable) == unusable
    assert chart.picture.can_have_quorum is ("m2" not in unusable)


@cases(
    "second, third, chart, cure",
    {
        "one voter": ("FAILS UNUSABLE OUT", "FAILS UNUSABLE OUT", {}, Cure.REBUILD),
        "and a learner": ("FAILS UNUSABLE OUT", "WORKS SOUND LEARNER", {}, Cure.REBUILD),
        "two voters": ("FAILS UNUSABLE OUT", "WORKS SOUND", {}, Cure.REJOIN),
        "chart 11": ("FAILS UNUSABLE OUT", "STUCK UNKNOWN OUT", {"is_since_11": True}, Cure.REJOIN),
    },
)
def test_a_rebuild_replaces_a_rejoin_that_would_race_with_the_script(second, third, chart, cure):
    can_learn = InPods(joins_itself=True, **chart).can_learn
    cluster = replace(picture(m2=second, m3=third), has_quorum=True, can_learn=can_learn)
    offered = [move for move in moves(cluster) if move.cure in (Cure.REJOIN, Cure.REBUILD)]
    assert {move.cure for move in offered} == {cure}
    (repair,) = ways_of(chart_with(failing(CRASHED), unusable=["m2", "m3"]), offered[0], cluster)
    assert repair.stops_quorum is (cure is Cure.REBUILD)


def test_a_single_voter_is_not_stopped_if_most_pods_could_not_start():
    cluster = picture(m2="FAILS UNUSABLE OUT", m3="STUCK UNKNOWN OUT")
    members = (*cluster.members, pictured("m4", "STUCK UNKNOWN OUT"))
    cluster = replace(cluster, members=members, has_quorum=True, can_learn=False)
    assert [move.cure for move in moves(cluster)] == [Cure.CALL_PERSON]
