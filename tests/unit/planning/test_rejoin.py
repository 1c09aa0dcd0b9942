"""The one order of a rejoin, and members that have the data of another."""

from copy import replace

import pytest

from etcdpilot.model.knowledge import Absent
from etcdpilot.model.steps.member_steps import (
    AddEmptyMember,
    AwaitVote,
    EmptyVolume,
    RemoveMember,
    StartEmptyMember,
)
from etcdpilot.model.steps.step_facts import DataEffect, affected
from etcdpilot.planning.checks.data_checks import lost_data
from etcdpilot.planning.converge.member_changes import OwnJoiner
from etcdpilot.planning.converge.membership_refusals import occupied_host_refusals
from etcdpilot.planning.converge.rejoin import Departure, rejoin_steps
from etcdpilot.planning.repair.volumes import VolumeJoiner, volume_plan
from tests.unit.planning.checks.inputs import DATA, A, B, inputs, marker, running, status, stopped

LEAVES = Departure((), RemoveMember(A, "a5", ""))
OF_B = replace(DATA, member_id=f"{1001:x}")


@pytest.mark.parametrize("leaves", [True, False])
def test_the_data_of_a_voter_is_set_aside_only_after_its_removal(leaves):
    given = inputs(states="dvv")
    joiner = OwnJoiner(given.wanted.member(A), {}, given)
    steps = list(rejoin_steps(given.observed.membership, [LEAVES] * leaves, joiner))
    assert (steps[0] == LEAVES.removal) == leaves
    assert (A in affected(steps, DataEffect.SETS_ASIDE)) == leaves


@pytest.mark.parametrize(
    ("states", "can_learn", "is_safe"),
    [
        ("dvv", True, True),
        ("-v", True, True),
        ("-v", False, False),
        ("dvv", False, True),
        ("vv", False, False),
        ("vvvd", False, False),
        ("dvvvd", False, True),
    ],
)
def test_a_newcomer_votes_at_once_only_if_it_must_and_is_spare(states, can_learn, is_safe):
    joiner = VolumeJoiner(A, (), can_learn)
    plan = volume_plan(inputs(states=states), joiner, joins=True, is_given_up=True)
    assert any("as a voter" in str(each.step) for each in plan.steps) != can_learn
    assert any("cannot rejoin" in each.what for each in plan.refusals) != is_safe


@pytest.mark.parametrize(
    ("host", "is_refused"),
    [
        (stopped(data=OF_B, marker=marker(member=A)), False),
        (stopped(data=OF_B, marker=Absent()), False),
        (running(data=OF_B, marker=marker(member=B)), True),
        (running(data=OF_B, marker=Absent()), True),
    ],
    ids=["a copy", "a copy on an adopted host", "a second address", "that of an adopted host"],
)
def test_a_copy_of_its_data_does_not_make_a_member_the_owner_of_a_host(host, is_refused):
    given = inputs(host, running(data=OF_B), states="-vv", answers=[None, status(1), status(2)])
    assert any(occupied_host_refusals(given)) == is_refused


@pytest.mark.parametrize(("data", "lost"), [(DATA, []), (OF_B, [A])])
def test_no_member_starts_with_the_data_of_another(data, lost):
    given = inputs(stopped(data=data), states="dvv", member_ids=((A, "a5"), (B, OF_B.member_id)))
    assert list(lost_data(given)) == lost


@pytest.mark.parametrize(
    ("states", "joins", "is_given_up", "done", "removes", "empties"),
    [
        ("dvv", True, False, [], True, True),
        ("dvv", False, False, [], True, False),
        ("vvv", True, False, [], False, False),
        ("vvv", True, True, [], True, True),
        ("vvv", True, True, [EmptyVolume(A)], False, False),
    ],
    ids=["down", "only leaves", "votes again", "votes, but given up", "votes with new data"],
)
def test_a_volume_is_emptied_only_after_its_member_has_left(
    states, joins, is_given_up, done, removes, empties
):
    given = inputs(states=states, answers=[None, status(1), status(2)])
    plan = volume_plan(given, VolumeJoiner(A, ()), done, joins=joins, is_given_up=is_given_up)
    joining = [EmptyVolume, AddEmptyMember, StartEmptyMember, AwaitVote]
    assert [type(each.step) for each in plan.steps] == [RemoveMember] * removes + joining * empties
