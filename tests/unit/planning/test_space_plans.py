"""Which members are defragmented, in what order, and the recovery from NOSPACE."""

from __future__ import annotations

import asyncio
from copy import replace
from datetime import timedelta
from unittest.mock import AsyncMock

import pytest

from etcdpilot.applying.freeing_space import quota_of
from etcdpilot.diagnosing.rules import diagnose
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.answers import Alarm, AlarmType, Header, MemberEntry, MemberStatus
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.backup_settings import interval_of
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.state.observation import EtcdObservation, Observation
from etcdpilot.model.steps.member_steps import MoveLeader
from etcdpilot.model.steps.space_steps import (
    CompactHistory,
    DefragmentMember,
    DisarmNoSpace,
    ProveWrite,
)
from etcdpilot.model.steps.steps import RestartMember, SaveSnapshot
from etcdpilot.planning.checks.proof import full_disk_refusals
from etcdpilot.planning.commands.space_plans import MIB, Worth, defrag_plan, nospace_plan
from tests.unit import doctor_evidence
from tests.unit.clusters import cluster, member, planning_input
from tests.unit.planning.sample_hosts import GOOD, MEMORY, host

NAMES = ("etcd-0", "etcd-1", "etcd-2")
NOSPACE = Alarm(2, AlarmType.NOSPACE)


def status(number: int, **changes: object) -> MemberStatus:
    made = MemberStatus(
        header=Header(1, number + 1, 5000, 1),
        version="3.5.30",
        db_size=400 * MIB,
        db_size_in_use=100 * MIB,
        leader=1,
        raft_index=9000,
        raft_term=1,
        raft_applied_index=9000,
        is_learner=False,
        errors=(),
    )
    return replace(made, **changes)  # type: ignore[arg-type]


def observation(
    *statuses: MemberStatus | None, alarms: tuple[Alarm, ...] = (), learner: str = ""
) -> Observation:
    found = {
        NAMES[at]: Known(each) if each else Unknown("it is down")
        for at, each in enumerate(statuses)
    }
    entries = tuple(
        MemberEntry(at + 1, NAMES[at], (), (), NAMES[at] == learner) for at in range(len(statuses))
    )
    states = {
        name: MemberState.LEARNING
        if name == learner
        else MemberState.VOTING
        if isinstance(said, Known)
        else MemberState.DOWN
        for name, said in found.items()
    }
    etcd = EtcdObservation(Known(entries), tuple(found.items()), alarms)
    return Observation((), etcd, Membership.from_states(states))


def steps(plan: Plan) -> list[object]:
    assert plan.refusals == ()
    return [each.step for each in plan.steps]


def test_only_members_with_much_free_space_are_defragmented_and_the_leader_last() -> None:
    full = status(1, db_size_in_use=300 * MIB)
    plan = defrag_plan(
        planning_input(cluster(), observation(status(0), full, status(2)), MEMORY), Worth()
    )
    first, second, third = steps(plan)
    assert (
        isinstance(first, DefragmentMember)
        and first.member == "etcd-2"
        and "300.0 of 400.0 MiB" in first.because
    )
    assert second == MoveLeader("etcd-0", "etcd-1")
    assert isinstance(third, DefragmentMember) and third.member == "etcd-0"


@pytest.mark.parametrize(("size", "used"), [(400, 230), (90, 1), (400, 400), (100, 120)])
def test_members_with_little_free_space_are_not_defragmented(size: int, used: int) -> None:
    each = [status(number, db_size=size * MIB, db_size_in_use=used * MIB) for number in range(3)]
    assert defrag_plan(
        planning_input(cluster(), observation(*each), MEMORY), Worth()
    ).changes_nothing


def test_a_single_member_is_defragmented_despite_the_pause() -> None:
    (only,) = steps(
        defrag_plan(planning_input(cluster(member(0)), observation(status(0)), MEMORY), Worth())
    )
    assert isinstance(only, DefragmentMember)


def test_no_member_is_defragmented_in_an_unhealthy_cluster() -> None:
    three = [status(0), status(1), status(2)]
    ill = {
        "another member is down": observation(status(0), status(1), None),
        "no quorum": observation(status(0), None, None),
        "the cluster has a learner": observation(
            status(0), status(1), replace(status(2), is_learner=True), learner="etcd-2"
        ),
        "catches up": observation(status(0), status(1), status(2, raft_applied_index=7000)),
        "CORRUPT": observation(*three, alarms=(Alarm(1, AlarmType.CORRUPT),)),
    }
    for said, found in ill.items():
        refusals = defrag_plan(planning_input(cluster(), found, MEMORY), Worth()).refusals
        assert any(said in each.what for each in refusals), said
        assert any(
            said in each.what
            for each in nospace_plan(
                planning_input(cluster(), replace_alarm(found), MEMORY),
                10,
                prove="learner" not in said,
            ).refusals
        ), said


@pytest.mark.parametrize("down", [1, 2])
def test_a_refused_defragmentation_suggests_the_command_that_starts_members(
    down: int,
) -> None:
    answers = [status(0), status(1), status(2)][: 3 - down] + [None] * down
    first = defrag_plan(planning_input(cluster(), observation(*answers), MEMORY), Worth()).refusals[
        0
    ]
    assert str(first.remedy).endswith(("etcdpilot up", "etcdpilot repair"))


def test_the_former_host_of_a_member_does_not_count_as_a_member_that_is_down() -> None:
    found = observation(status(0), status(1), status(2))
    asked = (*found.etcd.statuses, ("etcd-3", Unknown("it does not accept connections")))
    assert steps(
        defrag_plan(
            planning_input(
                cluster(), replace(found, etcd=replace(found.etcd, statuses=asked)), MEMORY
            ),
            Worth(),
        )
    )


def replace_alarm(found: Observation) -> Observation:
    return replace(found, etcd=replace(found.etcd, alarms=(*found.etcd.alarms, NOSPACE)))


def test_recovery_from_nospace_takes_a_snapshot_first_and_tests_a_write_last() -> None:
    slow = status(2, header=Header(1, 3, 4200, 1))
    found = observation(
        status(0), status(1), slow, alarms=(NOSPACE, Alarm(0xABC, AlarmType.NOSPACE))
    )
    first, second, *middle, disarm, proof = steps(
        nospace_plan(planning_input(cluster(), found, MEMORY), 1000)
    )
    assert isinstance(first, SaveSnapshot) and isinstance(second, CompactHistory)
    assert second.revision == 3200, "the slowest member is at revision 4200"
    assert [each.member for each in middle if isinstance(each, DefragmentMember)] == [
        "etcd-1",
        "etcd-2",
        "etcd-0",
    ]
    assert disarm == DisarmNoSpace(("abc", "etcd-1")) and proof == ProveWrite()
    young = observation(
        *(status(each, header=Header(1, each + 1, 500, 1)) for each in range(3)), alarms=(NOSPACE,)
    )
    assert not any(
        isinstance(each, CompactHistory)
        for each in steps(nospace_plan(planning_input(cluster(), young, MEMORY), 1000))
    )


def test_the_quota_of_a_member_is_known_before_its_new_address_is_applied(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Until then, it answers at its earlier address. Without metrics, its options tell it."""
    monkeypatch.setattr(
        "etcdpilot.applying.freeing_space.quota_in_metrics", AsyncMock(return_value=0)
    )
    before = member(0, options=(("quota-backend-bytes", "4096"),))
    wanted = cluster(before=(before,))
    assert asyncio.run(quota_of("etcd-0 (before)", status(0), wanted, None)) == 4096


def test_without_the_nospace_alarm_only_a_write_is_tested() -> None:
    assert steps(
        nospace_plan(
            planning_input(cluster(), observation(status(0), status(1), status(2)), MEMORY), 1000
        )
    ) == [ProveWrite()]


def test_releases_with_defects_in_defragmentation_get_a_warning() -> None:
    for version, risky in (
        ("3.4.23", True),
        ("3.5.22", True),
        ("3.5.30", False),
        ("3.6.4", True),
        ("3.7.5", False),
    ):
        found = observation(*(status(each, version=version) for each in range(3)))
        assert (
            bool(defrag_plan(planning_input(cluster(), found, MEMORY), Worth()).warnings) is risky
        ), version


def test_schedules_are_converted_to_intervals() -> None:
    assert [interval_of(each) for each in ("hourly", "6h", "30m", "2d", "1w")] == [
        timedelta(hours=1),
        timedelta(hours=6),
        timedelta(minutes=30),
        timedelta(days=2),
        timedelta(weeks=1),
    ]
    for wrong in ("", "6", "0h", "sometimes", "-1h", "101y", "5000000y"):
        with pytest.raises(ValueError, match="is not a valid schedule"):
            interval_of(wrong)


@pytest.mark.parametrize("free", [0, 3 * MIB])
def test_a_member_whose_disk_is_full_is_not_restarted(free: int) -> None:
    full = replace(GOOD, free_bytes=free)
    found = Observation(
        (("etcd-0", Known(host(full))), ("etcd-1", Known(host()))), observation().etcd, Membership()
    )
    steps = (
        RestartMember("etcd-0", "it was requested"),
        RestartMember("etcd-1", "it was requested"),
    )
    (refusal,) = full_disk_refusals(planning_input(cluster(), found, MEMORY), steps)
    assert "The disk of etcd-0 is full" in refusal.what


def test_a_completely_full_disk_is_recognised() -> None:
    there = replace(
        observation(status(0)), hosts=(("etcd-0", Known(host(replace(GOOD, free_bytes=0)))),)
    )
    assert (
        "no room"
        in defrag_plan(planning_input(cluster(member(0)), there, MEMORY), Worth()).refusals[0].what
    )


def test_a_learner_cannot_be_promoted_while_the_database_is_full() -> None:
    learner = replace(status(2), is_learner=True)
    found = observation(status(0), status(1), learner, alarms=(NOSPACE,), learner="etcd-2")
    inputs = planning_input(cluster(), found, MEMORY)
    (removal,) = steps(nospace_plan(inputs, 10))
    assert removal.title == "remove etcd-2 (3)"
    (refusal,) = nospace_plan(inputs, 10, prove=False).refusals  # as in automatic maintenance
    assert "etcdpilot apply" not in str(refusal.remedy) and "member remove 3" in str(refusal.remedy)


@pytest.mark.parametrize(
    ("size", "used", "quota", "is_worth_it"),
    [
        (38, 1, 40, True),
        (38, 25, 40, True),
        (38, 36, 40, False),
        (1, 0, 40, False),
        (90, 1, 2048, False),
    ],
)
def test_defrag_has_work_exactly_if_doctor_suggests_it(size, used, quota, is_worth_it) -> None:
    sizes = {"db_size": size * MIB, "db_size_in_use": used * MIB + 1, "db_size_quota": quota * MIB}
    found = diagnose(doctor_evidence.cluster_evidence(doctor_evidence.member(1, status=sizes)))
    is_suggested = any(Command("defrag") in Remedy(each.remedy).commands for each in found)
    observed = observation(*(status(number, **sizes) for number in range(3)))
    plan = defrag_plan(planning_input(cluster(), observed, MEMORY), Worth())
    assert is_suggested == bool(plan.steps) == is_worth_it


def test_a_nearly_full_database_gets_room_before_the_alarm_but_not_unattended() -> None:
    observed = observation(*(status(number, db_size_quota=450 * MIB) for number in range(3)))
    inputs = planning_input(cluster(), observed, MEMORY)
    kinds = {type(each) for each in steps(nospace_plan(inputs, 0))}
    assert {SaveSnapshot, CompactHistory, DefragmentMember} <= kinds and DisarmNoSpace not in kinds
    assert nospace_plan(inputs, 0, prove=False).changes_nothing
