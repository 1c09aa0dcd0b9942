"""The gate also judges stops, restores, rebuilds and whatever drops a part of the data."""

from copy import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from etcdpilot.model.consent import NO_CONSENT, Consent
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.clearance import Clearance, PlannedLoss
from etcdpilot.model.spec.managers import Manager
from etcdpilot.model.state.observation import LoginRefused
from etcdpilot.model.steps.correction_steps import CorrectMembers, EmptyMembers
from etcdpilot.model.steps.member_steps import RecreateMember
from etcdpilot.model.steps.release_steps import DropV2Store
from etcdpilot.model.steps.restore_steps import (
    BlockStarts,
    KeepDeletedFiles,
    ProveRestored,
    SwitchToRestoredCluster,
)
from etcdpilot.model.steps.space_steps import CompactHistory, DefragmentMember
from etcdpilot.model.steps.step_facts import DataEffect
from etcdpilot.model.steps.steps import MoveData, MoveDataAside, RenameData, StartMembers
from etcdpilot.observing.members.signs import membership
from etcdpilot.planning.checks import stops
from etcdpilot.planning.checks.proof import planned_steps
from etcdpilot.workflows.change import gate
from tests.unit.clusters import cluster
from tests.unit.data_copies import copies_of, data_copy
from tests.unit.planning.checks.inputs import RESTART, A, B, C, codes, inputs
from tests.unit.tables import cases

SWITCH, RESCUE = SwitchToRestoredCluster((A,), (A,), "c6", ""), KeepDeletedFiles(A, 9, "")
RESTORE = [SWITCH, MoveDataAside(B, "", ""), StartMembers((A,)), ProveRestored((A,), "")]
WHOLE = Clearance(DataEffect.ABANDONS)
LOSSY = replace(WHOLE, loss=PlannedLoss(writes=("It has gaps.",)))


async def gated(steps, clearance=None, installed=()):
    start = inputs().observed.membership
    plan = Plan("prod", start, tuple(planned_steps(steps, start)), clearance=clearance)
    context = SimpleNamespace(wanted=cluster(), done=(), installed=installed)
    return (await gate.through_gate(plan, context, NO_CONSENT)).plan


@cases(
    "steps, clearance, code",
    {
        "a restore": (RESTORE, WHOLE, ""),
        "its steps in another command": (RESTORE, None, "REF-001"),
        "those of a rebuild": ([BlockStarts((A,))], None, "REF-001"),
        "those of destroy": ([RenameData(((A, "/d"),), "")], None, "REF-001"),
        "a compaction": ([CompactHistory(5, "")], Clearance(DataEffect.DROPS_HISTORY), ""),
        "another effect": ([DropV2Store("", "")], Clearance(DataEffect.DROPS_HISTORY), "REF-001"),
        "a loss that nobody has accepted": (RESTORE, LOSSY, "REF-043"),
        "an accepted one": (RESTORE, replace(LOSSY, consent=Consent(accepts_loss=True)), ""),
        "no choice": (RESTORE, replace(WHOLE, loss=PlannedLoss(is_chosen=False)), "CLU-002"),
    },
)
async def test_data_is_given_up_as_a_whole_only_with_its_clearance(steps, clearance, code):
    assert codes((await gated(steps, clearance)).refusals) == code


async def test_a_dead_host_is_named_and_not_asked_again(monkeypatch):
    monkeypatch.setattr(gate, "evidence_for_plan", AsyncMock(side_effect=AssertionError))
    plan = await gated(RESTORE, replace(WHOLE, unread=(C,)))
    assert not plan.refusals and C in str(plan.warnings[0])


@cases(
    "copies, code",
    {
        "settled": ([data_copy(B, "c5", is_settled=True)], ""),
        "with later writes": ([data_copy(B, "c5")], "REF-043"),
        "unreadable": ([], "REF-043"),
    },
)
async def test_only_a_member_that_the_consent_does_not_cover_is_read(monkeypatch, copies, code):
    read = AsyncMock(return_value=SimpleNamespace(copies=copies_of(*copies)))
    monkeypatch.setattr(gate, "evidence_for_plan", read)
    assert codes((await gated(RESTORE, replace(WHOLE, members=(A,)))).refusals) == code
    assert read.call_args.args[1].set_aside == {B}


FILES, CONTAINER = stops.in_deleted_files(A), stops.in_container(A)


@cases(
    "data, steps, states, outcome",
    {
        "a restart": (FILES, [RESTART], "vvv", "refused"),
        "of another member": (stops.in_deleted_files(B), [RESTART], "vvv", ""),
        "of a spare one": (FILES, [RESTART], "dvv", ""),
        "without a quorum": (FILES, [RESTART], "ddv", "refused"),
        "a kill": (FILES, [StartMembers((A,), (A,), (A,))], "ddv", "refused"),
        "a move": (FILES, [MoveData(A, "/a", "/b", "")], "vvv", "refused"),
        "a restore without a copy": (FILES, [SWITCH], "vvv", "refused"),
        "with one": (FILES, [RESCUE, SWITCH], "vvv", ""),
        "with one too late": (FILES, [SWITCH, RESCUE], "vvv", "refused"),
        "a container is not copied": (CONTAINER, [RESCUE, SWITCH], "vvv", "refused"),
        "defragmented files": (FILES, [DefragmentMember(A, "")], "vvv", "refused"),
        "a defragmented container": (CONTAINER, [DefragmentMember(A, "")], "vvv", ""),
        "a rejoin": (FILES, [EmptyMembers((A,)), CorrectMembers((A,))], "vvv", "warned"),
    },
)
def test_a_stop_that_the_data_would_not_survive(data, steps, states, outcome):
    members = inputs(states=states).observed.membership
    assert any(stops.stop_refusals(steps, members, [data])) == (outcome == "refused")
    assert any(stops.stop_warnings(steps, [data])) == (outcome == "warned")


@pytest.mark.parametrize(
    ("status", "is_refused"), [(Unknown("it hangs"), False), (LoginRefused("wrong password"), True)]
)
def test_a_member_that_serves_beside_the_quorum_is_not_spare(status, is_refused):
    seen = inputs(states="dvv")
    etcd = replace(seen.observed.etcd, statuses=((A, status),))
    may_serve = membership(seen.wanted.roster, etcd, seen.recorded).may_serve
    members = replace(seen.observed.membership, may_serve=may_serve)
    assert any(stops.stop_refusals([RESTART], members, [FILES])) == is_refused


def test_a_plan_says_that_an_empty_dir_is_not_kept():
    (warning,) = stops.unkept_data_warnings(inputs(), [RecreateMember(A)])
    assert f"No copy of the data of {A}" in warning


@cases(
    "is_deleted, engine, code",
    {
        "a unit": (False, None, ""),
        "on deleted files": (True, None, "DATA-021"),
        "on a volume": (False, SimpleNamespace(is_up=True, stop_deletes_data=False), ""),
        "with --rm": (False, SimpleNamespace(is_up=True, stop_deletes_data=True), "DATA-022"),
        "stopped already": (False, SimpleNamespace(is_up=False, stop_deletes_data=True), ""),
    },
)
async def test_a_member_of_somebody_else_is_examined_first(monkeypatch, is_deleted, engine, code):
    monkeypatch.setattr(gate, "holder_of_deleted_data", AsyncMock(return_value=is_deleted))
    monkeypatch.setattr(gate, "locate_member", lambda member: member)
    installed = [
        SimpleNamespace(name=x, is_hidden=False, engine=engine, manager=Manager(), data="/data")
        for x in (A, B)
    ]
    assert codes((await gated([CorrectMembers((A,))], installed=installed)).refusals) == code
