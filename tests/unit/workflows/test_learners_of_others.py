"""`repair --yes` removes a working learner only if etcdpilot has added it."""

from copy import replace
from unittest.mock import Mock

import pytest

from etcdpilot.model.next_step import ACCEPT_GUESS, ACCEPT_LOSS, REBUILD, Question, Repair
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
from etcdpilot.planning.repair.faults import INTERRUPTED
from tests.unit.clusters import cluster, member
from tests.unit.planning.checks.inputs import inputs, status
from tests.unit.workflows.repair.runs import managed

LEARNER = MemberPicture("etcd-3", HostState.UP, ServiceState.WORKS, Data.SOUND, Seat.LEARNER, False)


def way_to_remove(**known):
    seen = inputs(states="vvvl", answers=[status(0)], **known)
    move, picture = Move(Cure.REMOVE, (LEARNER.name,)), Picture((LEARNER,), has_quorum=True)
    (way,) = managed(Mock(inputs=seen, members=()), picture).rejoins(INTERRUPTED, move, picture)
    return way


def test_a_learner_that_no_record_has_is_asked_about():
    question = way_to_remove()
    assert isinstance(question, Question)
    assert not question.answered_by([ACCEPT_LOSS, REBUILD])
    assert question.answered_by([ACCEPT_GUESS])


@pytest.mark.parametrize(
    "known",
    [{"wanted": replace(cluster(), former=(member(3),))}, {"member_ids": (("etcd-3", "3eb"),)}],
)
def test_a_learner_that_was_in_the_cluster_file_is_removed(known):
    assert isinstance(way_to_remove(**known), Repair)
