"""A member that an earlier step promotes needs its data like any voter."""

from copy import replace

from etcdpilot.model.steps.member_steps import PromoteLearner
from etcdpilot.model.steps.steps import WriteFiles
from etcdpilot.planning.checks.data_checks import empty_restart_refusals
from etcdpilot.planning.checks.stops import deleted_data_refusals
from tests.unit.planning.checks.inputs import NO_DATA, RESTART, A, codes, inputs, running

STEPS = (PromoteLearner(A), WriteFiles(((A, ()),), because=""), RESTART)


def test_it_does_not_restart_with_new_files_if_the_place_of_its_data_is_unknown():
    seen = inputs(running(data=NO_DATA), states="lvv")
    assert codes(empty_restart_refusals(seen, STEPS)) == "I7"
    assert not codes(empty_restart_refusals(seen, [RESTART]))
    assert not codes(empty_restart_refusals(inputs(states="lvv"), STEPS))


def test_it_does_not_restart_if_its_data_was_deleted():
    host = running()
    host = replace(host, process=replace(host.process, has_deleted_data=True))
    seen = inputs(host, states="lvv")
    assert codes(deleted_data_refusals(seen, STEPS)) == "DATA-021"
    assert not codes(deleted_data_refusals(seen, [RESTART]))
