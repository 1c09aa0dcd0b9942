"""What the gate decides, once it has the inventory of the copies."""

import re
from copy import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.model.consent import NO_CONSENT, Consent
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.reports.copies import CopyKind
from etcdpilot.model.reports.raft_logs import RaftLog, Relation
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.spec.cluster_spec import HostKind
from etcdpilot.model.state.installed import LogSource
from etcdpilot.model.state.observation import ReturnedMember
from etcdpilot.model.steps.correction_steps import RecordCorrections
from etcdpilot.model.steps.member_steps import MoveLeader, RemoveMember
from etcdpilot.model.steps.steps import (
    DisableService,
    EnableServices,
    KeepCopy,
    MoveDataAside,
    StartMembers,
    StopMembers,
)
from etcdpilot.planning.checks import copy_checks, gate_verdict, general_checks, proof
from etcdpilot.planning.checks.copy_checks import AffectedMembers
from etcdpilot.workflows.change import gate
from tests.unit.clusters import cluster
from tests.unit.data_copies import at, copies_of, data_copy
from tests.unit.doctor_evidence import cluster_evidence, member
from tests.unit.planning.checks.inputs import NAMES, RECORDED, RESTART, A, B, C, as_read, inputs

VOTERS = tuple(MemberEntry(number, "", (), (), False) for number in range(1, 5))
PLAN = Plan("prod", inputs().observed.membership, ())


def copy(name=A, cluster_id="c5", voters=3, **more):
    return as_read(
        data_copy(name, cluster_id, members=VOTERS[:voters], log=RaftLog(1, 9, 9), **more)
    )


def plan_with(*steps, states="ddd"):
    start = inputs(states=states).observed.membership
    return Plan("prod", start, tuple(proof.planned_steps(steps, start)))


@pytest.mark.parametrize(
    ("revisions", "cluster_id", "backed_up", "is_newer"),
    [
        ((4, 4, 9), "c5", 5, True),
        ((1, 1, 1), "c5", 2, True),
        ((4, 5, 5), "c5", 5, False),
        ((4, 6, 6), "c5", 5, False),
        ((4, None, None), "c5", 5, False),
        ((4, 4, 9, 9), "c5", 5, False),
        ((4, 4, 4), "c4", 5, False),
        ((4, 4, 4), "c6", 5, False),
        ((1, 1, 1), "c5", None, False),
    ],
)
def test_a_backup_is_newer_if_a_majority_of_its_cluster_is_behind(
    revisions, cluster_id, backed_up, is_newer
):
    members = [copy(voters=len(revisions), highest_revision=each) for each in revisions]
    backup = copy(cluster_id=cluster_id, revision=backed_up)
    assert copy_checks.newer_than_quorum([backup], members) == (backup if is_newer else None)


@pytest.mark.parametrize(
    ("returned", "serves", "steps"),
    [(0, True, None), (1, False, None), (1, True, 1), (2, False, 2), (3, False, 3)],
)
def test_a_plan_ends_after_the_stop_of_old_members_that_may_have_a_quorum(returned, serves, steps):
    plan = plan_with(*(DisableService(name, "") for name in NAMES), RESTART)
    members = [
        copy(x, kind=CopyKind.RETURNED if x in NAMES[:returned] else CopyKind.MEMBER) for x in NAMES
    ]
    cut = copy_checks.until_old_cluster_stops(plan, members, serves=serves)
    assert (cut and (cut.steps, cut.continues)) == (steps and (plan.steps[:steps], True))


@pytest.mark.parametrize(
    ("has_leader", "set_aside", "refused"),
    [(True, (), True), (True, (A, B), False), (False, (B,), False)],
)
def test_no_second_cluster_starts_beside_one_that_serves(has_leader, set_aside, refused):
    refusal = copy_checks.second_cluster_refusal(
        AffectedMembers(set_aside=frozenset(set_aside)), [ReturnedMember(A, "c4", has_leader)]
    )
    assert bool(refusal) == refused


@pytest.mark.parametrize(
    ("steps", "done", "starting"),
    [
        ((StartMembers((A, B), (B, C), (C,)),), (), {A}),
        ((StartMembers(NAMES, (A, B), (B, C)),), (), {B, C}),
        ((StartMembers((A,), (B,)),), (), {A}),
        ((StartMembers(NAMES),), (RESTART, StopMembers((B,), ""), EnableServices((C,))), {C}),
        ((MoveDataAside(A, "", ""), StartMembers((A, B))), (), {B}),
    ],
)
def test_only_members_that_start_with_uncompared_data_are_at_stake(steps, done, starting):
    assert copy_checks.affected_members(plan_with(*steps), done).starting == starting


@pytest.mark.parametrize(
    ("sides", "outliers", "leader", "leaving", "outcome"),
    [
        ("b ac", "b", "a", "", ""),
        ("b ac", "b", "c", "", ""),
        ("b ac", "b", "b", "", "hands over"),
        ("b ac", "b", "b", "b", ""),
        ("b ac", "b", "a", "c", "refused"),
        ("a b c", "", "a", "", "refused"),
        ("a b", "", "a", "a", ""),
        ("a b", "", "a", "ab", ""),
    ],
)
def test_a_member_is_filled_only_from_data_on_which_the_others_agree(
    monkeypatch, sides, outliers, leader, leaving, outcome
):
    differences = [
        SimpleNamespace(sides=[]),
        SimpleNamespace(sides=sides.split(), outliers=outliers),
    ]
    monkeypatch.setattr(gate_verdict, "differences_in", lambda _: differences)
    findings = [Finding.error("DAT-001", "", "")] * 2
    members = [copy(x, member_id=x * 16, leader=int(leader * 16, 16)) for x in "abc"]
    affected = AffectedMembers(
        removed=frozenset(leaving), filled=frozenset("d"), removed_first=frozenset(leaving)
    )
    evidence = SimpleNamespace(copies=copies_of(*members), members=())
    plan = gate_verdict.with_difference_settled(PLAN, affected, evidence, findings)
    assert bool(plan.refusals) == (outcome == "refused")
    assert [each.step for each in plan.steps] == [MoveLeader("b", "a")] * (outcome == "hands over")


@pytest.fixture
def through_gate(monkeypatch):
    """Pass a plan through the gate, with these copies in place of hosts and stores."""

    async def run(plan, members, stored=(), consent=NO_CONSENT, managed=True, left=()):
        evidence = SimpleNamespace(
            copies=copies_of(*members), members=(), returned=(), managed=managed
        )
        store = SimpleNamespace(ranked=lambda _: stored, unexamined={})
        monkeypatch.setattr(gate, "evidence_for_plan", AsyncMock(return_value=evidence))
        monkeypatch.setattr(gate, "answering_on_left_hosts", AsyncMock(return_value=left))
        monkeypatch.setattr(
            "etcdpilot.workflows.context.stored_copies.stored_copies", AsyncMock(return_value=store)
        )
        wanted = cluster(kind=HostKind.SSH if managed else HostKind.EXTERNAL)
        context = SimpleNamespace(wanted=wanted, done=(), installed=(), identity=RECORDED)
        return (await gate.through_gate(plan, context, consent)).plan

    return run


@pytest.mark.parametrize(("has_leader", "codes"), [(True, ["REF-044"]), (False, [])])
async def test_no_cluster_starts_while_its_predecessor_serves_on_hosts_that_it_has_left(
    through_gate, has_leader, codes
):
    old = SimpleNamespace(name="old", has_leader=has_leader)
    members = [copy(name) for name in NAMES]
    plan = await through_gate(plan_with(StartMembers(NAMES)), members, left=(old,))
    assert [each.error.code for each in plan.refusals] == codes


@pytest.mark.parametrize(
    ("kind", "leader", "accepts_loss", "advice"),
    [
        (CopyKind.BACKUP, 0, False, ["restore newest"]),
        (CopyKind.RECORDING, 0, False, ["restore --at latest"]),
        (CopyKind.BACKUP, 0, True, []),
        (CopyKind.BACKUP, 1, False, []),
    ],
)
async def test_members_that_are_older_than_the_store_start_only_with_consent(
    through_gate, kind, leader, accepts_loss, advice
):
    members = [copy(name, highest_revision=4, leader=leader) for name in NAMES]
    stored, consent = [copy("newest", revision=5, kind=kind)], Consent(accepts_loss=accepts_loss)
    plan = await through_gate(plan_with(StartMembers(NAMES)), members, stored, consent)
    assert re.findall("restore .*", "".join(str(each.remedy) for each in plan.refusals)) == advice


@pytest.mark.parametrize(
    ("states", "managed", "is_kept"),
    [("d", True, False), ("d", False, True), ("dd", True, True), ("ddd", True, True)],
)
async def test_data_that_a_leader_could_overwrite_is_copied_first(
    through_gate, states, managed, is_kept
):
    members = [copy(place=MemberLocation(A, {}, "/data", LogSource()))]
    plan = await through_gate(
        plan_with(StartMembers((A,)), states=states), members, managed=managed
    )
    assert [type(each.step) for each in plan.steps] == [KeepCopy] * is_kept + [StartMembers]


@pytest.mark.parametrize(
    ("ends", "problem", "codes"),
    [((9, 9, 20), "", ["I7"]), ((9, 20, 20), "", []), ((9, 9, 9), "it failed", ["REF-043"])],
)
async def test_no_restart_connects_running_members_that_would_overwrite_writes(
    through_gate, ends, problem, codes
):
    members = [at(name, last, problem=problem) for name, last in zip(NAMES, ends, strict=True)]
    plan = await through_gate(plan_with(StartMembers(NAMES)), members)
    assert [each.error.code for each in plan.refusals] == codes


@pytest.mark.parametrize(("managed", "warnings"), [(True, 1), (False, 2)])
async def test_data_that_is_given_up_unseen_is_mentioned(through_gate, managed, warnings):
    plan = plan_with(RemoveMember(A, "", ""), MoveDataAside(A, "", ""), RemoveMember(B, "", ""))
    assert len((await through_gate(plan, [], managed=managed)).warnings) == warnings


@pytest.mark.parametrize(
    ("is_own", "directory", "expected"),
    [
        (False, "/z", ("old", "/m", None)),
        (True, "/m", ("new", "/m", None)),
        (True, "/a", ("new", "/a", "/wal")),
        (True, "/z", ("new", "/z", "/wal")),
    ],
)
def test_the_gate_reads_the_data_with_which_a_corrected_member_will_start(
    monkeypatch, is_own, directory, expected
):
    monkeypatch.setattr(
        gate, "locate_member", lambda _: MemberLocation("old", {}, "/m", LogSource())
    )
    correction = SimpleNamespace(
        target=SimpleNamespace(is_for=lambda _: is_own),
        name="new",
        data=as_read(directory),
        wal="/wal",
    )
    place = gate.place_after_edits(None, [RESTART, RecordCorrections((), (correction,))])
    assert (place.name, place.data, place.options.get("wal-dir")) == expected


@pytest.mark.parametrize("stake", ["starting", "set_aside", "removed", "filled"])
def test_each_stake_alone_needs_the_gate(stake):
    assert AffectedMembers(**{stake: frozenset({A})}).is_any
    assert not AffectedMembers().is_any


@pytest.mark.parametrize(
    ("kind", "has_quorum", "starting", "read"),
    [
        (HostKind.SSH, True, {A}, [A, B]),
        (HostKind.SSH, False, {A}, [A, B, C]),
        (HostKind.SSH, False, set(), [A, B, C]),
        (HostKind.KUBERNETES, True, {A}, [A]),
    ],
)
async def test_the_gate_reads_only_the_data_that_matters(
    monkeypatch, kind, has_quorum, starting, read
):
    evidence = cluster_evidence() if has_quorum else replace(cluster_evidence(), members=())
    inventory = Mock(places_of=Mock(return_value=[]), take=AsyncMock(return_value=copies_of()))
    monkeypatch.setattr(gate, "look_and_compare", AsyncMock(return_value=evidence))
    monkeypatch.setattr(gate, "MemberReader", Mock(return_value=inventory))
    wanted = Mock(abilities=cluster(kind=kind).abilities, names=NAMES, former_names=())
    await gate.evidence_for_plan(
        Mock(wanted=wanted), AffectedMembers(frozenset(starting), frozenset({B}))
    )
    inventory.places_of.assert_called_once_with(read)


def test_giving_up_one_of_two_histories_is_a_choice():
    members = copies_of(copy(A, revision=5), copy(B, "c6", revision=5))
    for name in (A, B):
        histories = copy_checks.open_choice(AffectedMembers(set_aside=frozenset({name})), members)
        assert sorted([x.name for x in each] for each in histories) == [[A], [B]]


@pytest.mark.parametrize(("managed", "read"), [(True, [B]), (False, [A, B])])
def test_only_in_a_managed_cluster_a_name_shows_who_has_answered(monkeypatch, managed, read):
    monkeypatch.setattr(gate, "failed_member", lambda *_: SimpleNamespace(works=False))
    evidence = SimpleNamespace(managed=managed, members=[replace(member(1), name=A)])
    places = [MemberLocation(name, {}, "/data", LogSource()) for name in (A, B)]
    assert [each.name for each in gate.silent(places, evidence)] == read


async def test_the_gate_reads_nothing_for_a_plan_that_is_refused_or_touches_no_data(through_gate):
    refused = replace(plan_with(StartMembers(NAMES)), refusals=(Refusal("No.", "", "", "I2"),))
    for plan in (PLAN, refused):
        assert await through_gate(plan, []) is plan
        gate.evidence_for_plan.assert_not_called()


@pytest.mark.parametrize("leaving", [(), (A,)])
def test_only_a_plan_that_gives_data_up_is_told_how_to_do_that_by_hand(leaving):
    histories = [copies_of(copy(A)), copies_of(copy(B, "c6"))]
    affected = AffectedMembers(set_aside=frozenset(leaving))
    refusal = gate.choice_refusal(histories, affected, cluster_evidence())
    assert ("this command gives up" in str(refusal.remedy)) == bool(leaving)


def test_no_voter_of_a_history_that_serves_and_stays_is_stopped_by_hand():
    serving = copies_of(*(copy(name, leader=1) for name in NAMES[:2]))
    histories, affected = (
        [serving, copies_of(copy(NAMES[2], "c6"))],
        AffectedMembers(removed=frozenset(NAMES[:1])),
    )
    refusal = gate.choice_refusal(histories, affected, cluster_evidence())
    assert "this command gives up" not in str(refusal.remedy)


def test_a_refusal_without_steps_gains_none(monkeypatch):
    monkeypatch.setattr(general_checks, "with_failover_paused", lambda *_: (RESTART,))
    assert not general_checks.plan_of(inputs(), refusals=[Refusal("No.", "", "", "I2")]).steps
    assert general_checks.plan_of(inputs()).steps


@pytest.mark.parametrize(("answering", "is_refused"), [((B, C), True), ((A,), False), ((), False)])
async def test_a_plan_for_one_side_is_not_judged_by_the_other_side_alone(
    monkeypatch, answering, is_refused
):
    start = replace(PLAN.start, states=PLAN.start.states[:1])
    plan = Plan("prod", start, ())
    affected = AffectedMembers(set_aside=frozenset({B}))
    seen = tuple(copy(name, leader=1, url=name) for name in answering)
    evidence = replace(cluster_evidence(), copies=copies_of(*seen))
    monkeypatch.setattr(gate, "affected_members", AsyncMock(return_value=affected))
    monkeypatch.setattr(gate, "evidence_for_plan", AsyncMock(return_value=evidence))
    monkeypatch.setattr(gate, "with_deleted_files_copied", AsyncMock(return_value=plan))
    judged = (await gate.through_gate(plan, Mock(), NO_CONSENT)).plan
    assert [each.invariant for each in judged.refusals] == ["CLU-002"] * is_refused


def refusing(number, **signs):
    working, denial = member(number), Unknown("authentication failed")
    signs = {"answer": None, "reads": True, "refuses_login": True} | signs
    return replace(working, status=denial, denied=denial, signs=replace(working.signs, **signs))


@pytest.mark.parametrize(
    ("other", "is_read"),
    [(member(2, metrics={"connected": ()}), True), (member(2), False), (refusing(2), False)],
    ids=["apart", "connected to it", "all refuse"],
)
def test_the_files_of_a_member_are_read_if_it_alone_refuses_the_login(other, is_read):
    evidence = replace(cluster_evidence(), members=(refusing(1), other), managed=True)
    places = [MemberLocation(each.name, {}, "/data", LogSource()) for each in evidence.members]
    assert gate.silent(places, evidence) == places[:1] * is_read


def connected_to_second(member):
    metrics = replace(member.metrics.value, connected=((f"{refusing(2).entry.id:x}", True),))
    return replace(member, metrics=Known(metrics))


ALONE = replace(member(1, metrics={"connected": ()}), name=A)
WITH_OTHER_CA = replace(refusing(2, refuses_tls=True, refuses_login=False), denied=None)
UNREAD, READ = {"fate": Relation.UNKNOWN}, {"fate": Relation.CONTAINS}


@pytest.mark.parametrize("effect", ["set_aside", "starting", "filled"])
@pytest.mark.parametrize(
    ("second", "files", "others", "codes"),
    [
        (refusing(2), UNREAD, [ALONE], ["CLU-002"]),
        (refusing(2), UNREAD, [connected_to_second(ALONE)], []),
        (
            refusing(2, is_connected=True),
            UNREAD,
            [ALONE, connected_to_second(refusing(3))],
            ["CLU-002"],
        ),
        (refusing(2), READ, [ALONE], []),
        (refusing(2), READ | {"has_no_write": True}, [ALONE], ["CLU-002"]),
        (refusing(2), READ | {"is_detached": True}, [ALONE], ["DATA-021"]),
        (WITH_OTHER_CA, READ | {"is_detached": True}, [ALONE], ["DATA-021"]),
        (WITH_OTHER_CA, UNREAD, [ALONE], []),
    ],
)
async def test_a_quorum_that_refuses_us_is_not_touched_without_a_comparison(
    monkeypatch, effect, second, files, others, codes
):
    members = *others, replace(second, name=B)
    seen = copy(A, leader=1, url=A), copy(B, **files)
    evidence = replace(cluster_evidence(), members=members, copies=copies_of(*seen))
    affected = AffectedMembers(**{effect: frozenset({B})})
    monkeypatch.setattr(gate, "with_deleted_files_copied", AsyncMock(return_value=PLAN))
    judged = await gate.with_copies_checked(PLAN, affected, evidence, Mock(), NO_CONSENT)
    assert [each.invariant for each in judged.plan.refusals] == codes
