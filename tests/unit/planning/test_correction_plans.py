"""The order in which members that somebody else runs are corrected, and when none is."""

from copy import replace

import pytest

from etcdpilot.console.changing.plan_output import plan_text
from etcdpilot.model.corrections import CorrectionFacts, MemberCorrection
from etcdpilot.model.edits import CertificateEdit, EditTarget, Rejoin, ServiceEdit
from etcdpilot.model.knowledge import Known
from etcdpilot.model.spec.cluster_spec import HostKind
from etcdpilot.model.state.member_state import Standing
from etcdpilot.model.state.membership import Quorum
from etcdpilot.model.state.observation import Observation
from etcdpilot.model.steps.correction_steps import (
    CorrectMembers,
    EmptyMembers,
    RecordCorrections,
    RenewInPlace,
)
from etcdpilot.model.steps.member_steps import AddLearner, MoveLeader, PromoteLearner, RemoveMember
from etcdpilot.planning.checks.copy_checks import affected_members
from etcdpilot.planning.checks.proof import ROOM_TO_START
from etcdpilot.planning.commands.member_corrections import (
    MAY_PAUSE,
    PAUSE,
    RESTART_LATER,
    correction_plan,
)
from tests.unit.clusters import cluster
from tests.unit.planning.checks.inputs import NAMES, A, B, C, codes, inputs, status
from tests.unit.tables import cases


def facts(name, *edits, member_id="", was_working=True, **changes):
    """Describe a member that runs, has its data, and needs a correction."""
    correction = MemberCorrection(EditTarget(name, "", "etcd"), edits, "now", "/data", "/wal", name)
    correction = replace(correction, member_id=member_id, was_working=was_working)
    return replace(CorrectionFacts(correction, {}, (), True, True, None, may_vote=True), **changes)


def idle(name, *edits, **changes):
    return facts(name, *edits, was_working=False, may_vote=False, **changes)


def silent(name):
    """Describe a member that runs, and does not answer this machine."""
    return facts(name, was_working=False)


def rejoining(name, **changes):
    old_id = f"{status(NAMES.index(name)).member_id:x}"
    return idle(name, Rejoin(EditTarget(name, "", "etcd")), **{"member_id": old_id, **changes})


def plan_for(states, members, running=None, **membership):
    """Plan with a letter of `states` for each member. The first one that votes is the leader."""
    leader = status(states.find("v")).member_id
    answers = [
        replace(status(at), leader=leader) if x == "v" else None for at, x in enumerate(states)
    ]
    before = inputs(states=states, answers=answers, wanted=cluster(kind=HostKind.EXTERNAL))
    pairs = zip(before.observed.etcd.members.value, states, strict=True)
    entries = tuple(replace(entry, is_learner=x in "al") for entry, x in pairs if x != "-")
    etcd = replace(before.observed.etcd, members=Known(entries))
    observed = Observation((), etcd, replace(before.observed.membership, **membership))
    running = running or observed.membership.quorum
    return correction_plan(replace(before, observed=observed), members, running)


def restarts(plan):
    return [each.step.members for each in plan.steps if isinstance(each.step, CorrectMembers)]


def kinds(plan):
    return [type(each.step) for each in plan.steps]


@cases(
    "states, members, groups",
    {
        "nothing to correct": ("vvv", [], []),
        "stopped members": ("ddd", [idle(A), idle(B), idle(C)], [(A, B, C)]),
        "working members, the leader last": (
            "vvv",
            [facts(A), facts(B), facts(C)],
            [(B,), (C,), (A,)],
        ),
        "silent members may have a quorum": ("ddd", [silent(A), silent(B)], [(A,), (B,)]),
        "silent members outside of the quorum": ("ddvvv", [silent(A), silent(B)], [(A, B)]),
        "stopped before working": ("vvd", [facts(A), idle(C)], [(C,)]),
        "stopped before silent": ("ddd", [silent(A), idle(C)], [(C,)]),
        "stopped before rejoining": ("ddvvv", [rejoining(A), idle(B)], [(B,)]),
        "rejoining before working": ("vvd", [facts(A), rejoining(C)], [(C,)]),
        "one rejoin at a time": ("vvv", [rejoining(B), rejoining(C)], [(B,)]),
        "silent before working": ("vdd", [facts(A), silent(B)], [(B,)]),
        "stopped, beside a refused one": ("ddd", [idle(A, unmounted="/var"), idle(B)], [(B,)]),
    },
)
def test_only_members_that_cannot_vote_restart_together(states, members, groups):
    assert restarts(plan_for(states, members)) == groups


def test_a_quorum_that_rests_on_hidden_members_cannot_spare_them():
    hidden = ((B, Standing.HIDDEN), (C, Standing.HIDDEN))
    plan = plan_for("vdd", [silent(B), silent(C)], standings=hidden, is_proven=True)
    assert restarts(plan) == [(B,), (C,)]


@cases(
    "member, is_refused",
    {
        "force-new-cluster": (idle(C, options={"force-new-cluster": "True"}), True),
        "the same as 1": (facts(C, options={"force-new-cluster": "1"}), True),
        "the same as t": (rejoining(C, options={"force-new-cluster": "t"}), True),
        "switched off": (idle(C, options={"force-new-cluster": "false"}), False),
        "a disk that is not mounted": (idle(C, unmounted="/var"), True),
        "a rejoin onto it": (rejoining(C, unmounted="/var"), True),
        "it would vote with an empty log": (idle(C, has_data=False), True),
        "it would not start again": (facts(C, obstacles=("/etc/site.env is missing.",)), True),
        "it is new": (idle(C, has_data=False, has_served=False), False),
        "it rejoins": (rejoining(C, has_data=False), False),
        "it runs on a full disk": (facts(C, free_bytes=0), True),
        "too little room": (facts(C, free_bytes=ROOM_TO_START - 1), True),
        "just enough room": (facts(C, free_bytes=ROOM_TO_START), False),
        "much room": (facts(C, free_bytes=2 * ROOM_TO_START), False),
        "it is down anyway": (idle(C, free_bytes=0), False),
    },
)
def test_no_member_starts_if_a_second_mistake_would_do_harm(member, is_refused):
    plan = plan_for("vvv" if member.may_vote else "vvd", [member])
    assert (codes(plan.refusals), restarts(plan)) == (("I7", []) if is_refused else ("", [(C,)]))


def test_no_working_member_restarts_while_another_is_refused():
    plan = plan_for("vvv", [facts(B), facts(C, unmounted="/var")])
    assert (codes(plan.refusals), plan.steps) == ("I7", ())


JOIN = [EmptyMembers, AddLearner, CorrectMembers, PromoteLearner]


@cases(
    "states, member, steps",
    {
        "a restart of the leader": ("vvv", facts(A), [MoveLeader, CorrectMembers]),
        "a rejoin": ("vvd", rejoining(C), [RemoveMember, *JOIN]),
        "a rejoin of the leader": ("vvv", rejoining(A), [MoveLeader, RemoveMember, *JOIN]),
        "interrupted after the removal": ("vv-", rejoining(C), JOIN),
        "after it was added": (
            "vva",
            rejoining(C, member_id="1"),
            [CorrectMembers, PromoteLearner],
        ),
        "after it was promoted": ("vvd", rejoining(C, member_id="f"), [CorrectMembers]),
    },
)
def test_the_old_id_leaves_before_the_data_and_a_new_id_stays(states, member, steps):
    plan = plan_for(states, [member])
    assert (kinds(plan), plan.refusals) == ([RecordCorrections, *steps], ())


@cases(
    "states, member",
    {
        "a restart that the quorum cannot spare": ("vvd", facts(B)),
        "a rejoin without a quorum": ("ddd", rejoining(C)),
        "a rejoin while another is down": ("vvddv", rejoining(C)),
    },
)
def test_what_the_other_members_cannot_carry_is_refused(states, member):
    assert plan_for(states, [member]).refusals


@cases(
    "running, is_refused",
    {
        "all three run": (Quorum(3, 3), False),
        "two of three run": (Quorum(3, 2), True),
        "one runs, and one may": (Quorum(3, 1, unseen=1), True),
        "one runs, and two may": (Quorum(3, 1, unseen=2), True),
        "there is no quorum to lose": (Quorum(3, 1), False),
        "three of five run": (Quorum(5, 3), True),
        "four of five run": (Quorum(5, 4), False),
        "two members must pause": (Quorum(2, 2), False),
        "so must one": (Quorum(1, 1), False),
    },
)
def test_no_silent_member_restarts_if_the_quorum_may_need_it(running, is_refused):
    plan = plan_for("ddd", [silent(A)], running)
    assert codes(plan.refusals) == ("I2" if is_refused else "")
    assert (PAUSE in plan.warnings) is (running.voters < 3)


@cases(
    "states, switching, is_refused",
    {
        "one of three": ("vvv", [A], False),
        "two of three": ("vvv", [A, B], True),
        "all three": ("vvv", [A, B, C], True),
        "both": ("vv", [A, B], True),
        "the only member": ("v", [A], False),
    },
)
def test_no_majority_switches_to_other_data_while_the_others_run(states, switching, is_refused):
    members = [facts(name, switches_data=name in switching) for name in NAMES[: len(states)]]
    assert codes(plan_for(states, members).refusals) == ("I7" if is_refused else "")


@pytest.mark.parametrize("describe", [idle, facts, rejoining])
@pytest.mark.parametrize("is_static_pod", [False, True])
def test_only_an_edit_of_a_manifest_announces_a_restart_of_the_api_server(is_static_pod, describe):
    plan = plan_for("vvv", [describe(A, is_static_pod=is_static_pod)])
    assert any("kube-apiserver" in str(each) for each in plan.warnings) == is_static_pod


@pytest.mark.parametrize(
    ("states", "forecast"),
    [
        ("ddd", "2 of 3 voters up, enough to elect a leader"),
        ("ddddd", "no quorum (2 of 5 voters up but leaderless, 3 needed)"),
    ],
)
def test_the_forecast_counts_a_member_that_waits_for_a_leader(states, forecast):
    plan = plan_for(states, [idle(B)], standings=((A, Standing.NO_LEADER),))
    assert plan_text(plan).endswith(f"→ {forecast}")


def renewing(name, *, is_authority=False, **changes):
    target = EditTarget(name, "", "etcd")
    edit = CertificateEdit(target, "/pki/file", "old", "new", is_authority=is_authority)
    return facts(name, edit, ServiceEdit(target, "etcd"), **changes)


@cases(
    "members, running, groups",
    {
        "all run": ([renewing(x) for x in (A, B, C)], Quorum(3, 3), []),
        "one is down": ([renewing(A), renewing(B), renewing(C, may_vote=False)], None, [(C,)]),
        "it has no data": ([renewing(C, may_vote=False, has_data=False)], None, []),
        "the CA of the peers": (
            [renewing(x, is_authority=True, renews_peer_ca=True) for x in (A, B, C)],
            Quorum(3, 3),
            [(A, B, C)],
        ),
        "the CA of the clients": (
            [renewing(x, is_authority=True) for x in (A, B, C)],
            Quorum(3, 3),
            [(A,), (B,), (C,)],
        ),
        "that CA, and one is down": (
            [renewing(x, is_authority=True, may_vote=x != C) for x in (A, B, C)],
            None,
            [(C,), (A,), (B,)],
        ),
        "the CA of a minority": ([renewing(A, is_authority=True)], Quorum(3, 1, unseen=2), []),
    },
)
def test_all_certificates_are_renewed_before_the_few_restarts(members, running, groups):
    plan = plan_for("vvv" if running else "vvd", members, running)
    assert not plan.refusals and kinds(plan)[:2] == [RecordCorrections, RenewInPlace]
    assert restarts(plan) == groups


def test_no_ca_is_renewed_if_a_running_member_would_not_start_again():
    members = [renewing(x, is_authority=True) for x in (A, B)]
    members.append(renewing(C, is_authority=True, obstacles=("Its binary is gone.",)))
    assert codes(plan_for("vvv", members).refusals) == "I7"


def test_a_minority_is_told_that_it_keeps_the_expired_ca_until_a_restart():
    plan = plan_for("vvv", [renewing(A, is_authority=True)], Quorum(3, 1, unseen=2))
    assert RESTART_LATER.format(A) in plan.warnings


@pytest.mark.parametrize(("states", "may_pause"), [("vvv", False), ("vvd", True)])
def test_a_rolling_restart_for_a_ca_warns_of_a_pause_only_without_a_spare_voter(states, may_pause):
    plan = plan_for(states, [renewing(x, is_authority=True) for x in (A, B)])
    assert not plan.refusals and (MAY_PAUSE in plan.warnings) == may_pause


def test_a_renewal_in_place_is_judged_only_for_members_that_take_no_part():
    plan = plan_for("vvd", [renewing(x) for x in (A, B, C)])
    assert affected_members(plan, ()).connected == {C}
