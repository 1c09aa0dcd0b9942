"""The rule table of `repair` keeps its promises in every state, and needs each of its rules."""

import inspect
from copy import replace

import pytest

from etcdpilot.model.repair_picture import (
    Cure,
    Data,
    HostState,
    MemberPicture,
    Move,
    Picture,
    Seat,
    ServiceState,
)
from etcdpilot.planning.repair import table
from lab.generators.repair_table.check import Check
from lab.generators.repair_table.cluster import Cluster, Member, picture_of
from lab.generators.repair_table.effects import Violation
from lab.generators.repair_table.traces import deviation

WELL, EMPTY = Member(), Member(unit="down", data="none")


@pytest.mark.parametrize(("members", "faults"), [(1, 9), (2, 3), (3, 2), (5, 2), (3, 4)])
def test_every_state_leads_to_health_without_harm(members, faults):
    check = Check().run(members, faults)
    assert len(check.steps) > 100 and max(check.steps.values()) < 20
    if faults > 3 and members > 1:
        assert check.cures == set(Cure)


@pytest.mark.parametrize(
    ("rule", "without", "violation"),
    [
        ("if cluster.is_rebuilding:", "if False:", "between two clusters|dead end"),
        ("if cluster.histories:", "if False:", "history|dead end|differ"),
        ("elif not cluster.can_have_quorum:", "elif not cluster.has_quorum:", "could start"),
        ("elif superseded:", "elif False:", "beside the cluster from before"),
        ("if cluster.has_quorum:", "if True:", "without a quorum|etcd refuses"),
        (
            "member.can_start",
            "not member.works and member.host is HostState.UP",
            "without its data|history",
        ),
        ("member.host is HostState.LOST", "member.host is not HostState.UP", "silent host"),
        ("Move(Cure.ASK_LOSS, name)", "Move(Cure.REJOIN, name)", "without consent"),
        (" and ailing in ((), name)", "", "etcd refuses|wrong data|costs the quorum"),
        ("(learners or has_alarm)", "learners", "during an alarm"),
        ("(learners or has_alarm)", "has_alarm", "etcd refuses"),
        ("if not ailing:", "if True:", "while a voter is down|while members differ"),
        (" if name not in cluster.at_stake", "", "overwrite another history"),
        ("member.stays and ailing", "ailing", "was to leave"),
        ("cluster.member(learners[0]).stays", "True", "was to leave"),
        ("if cluster.has_other_faults:", "if False:", "dead end"),
        ("if silent := cluster", "if silent := () and cluster", "unseen"),
        ("if not is_healthy(cluster):", "if False:", "false success"),
    ],
)
def test_the_check_fails_without_a_rule(rule, without, violation):
    source, names = inspect.getsource(table), {}
    assert rule in source
    exec(source.replace(rule, without, 1), names)  # noqa: S102
    with pytest.raises(Violation, match=violation):
        Check(names["moves"]).run(3, 4)


@pytest.mark.parametrize(
    ("member", "stays", "cure"),
    [
        (EMPTY, True, Cure.REJOIN),
        (EMPTY, False, Cure.REMOVE),
        (Member(seat="learner"), True, Cure.PROMOTE),
        (Member(seat="learner"), False, Cure.REMOVE),
        (Member(unit="down"), False, Cure.START),
    ],
)
def test_a_member_that_was_leaving_does_not_join_again(member, stays, cure):
    picture = picture_of(Cluster((member, WELL, WELL)))
    first, *others = picture.members
    picture = replace(picture, members=(first._replace(stays=stays), *others))
    assert next(table.moves(picture)) == Move(cure, ("0",))


@pytest.mark.parametrize(("third", "mends"), [(WELL, True), (EMPTY, False)])
def test_other_faults_wait_until_all_members_work(third, mends):
    picture = replace(picture_of(Cluster((WELL, WELL, third))), has_other_faults=True)
    assert (Move(Cure.MEND) in table.moves(picture)) is mends


def test_a_real_move_with_another_effect_than_in_the_model_is_noticed():
    def picture(**third):
        well = {"host": "up", "service": "works", "data": "sound", "seat": "voter"}
        return {"quorum": True, "alarms": [], "members": {"a": well, "b": well, "c": well | third}}

    move = {"cure": "rejoin", "members": ["c"], "before": picture(service="down", data="unusable")}
    assert deviation(move | {"after": picture()}) == ""
    assert (
        deviation(move | {"after": picture(seat="learner")}) == "c is learner, works after rejoin"
    )


@pytest.mark.parametrize("seat", Seat)
def test_only_a_voter_whose_data_was_given_up_prevents_a_start(seat):
    down = MemberPicture("a", HostState.UP, ServiceState.DOWN, Data.SOUND, Seat.VOTER)
    rival = down._replace(name="c", data=Data.GIVEN_UP, seat=seat)
    picture = Picture((down, down._replace(name="b"), rival), has_quorum=False)
    assert picture.can_have_quorum == (seat is not Seat.VOTER)
