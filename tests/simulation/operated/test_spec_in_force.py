"""A spec is valid but wrong, its correction has a typo, and then a member fails."""

from functools import partial

import pytest

from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from etcdpilot.model.plans.events import Done
from lab.generators.simulate.operated.sequences import follow_next_steps, happen
from lab.support.extent import QUICK, only_long
from tests.simulation.story_steps import before_it_grew

pytestmark = pytest.mark.skipif(QUICK, reason="the quick set has a sample of the sequences")


def test_a_change_that_was_taken_back_does_not_run_when_a_member_stops(owner):
    happen(owner, "pause")
    owner.edit(mistake={"members": 1})
    owner.round()
    for name in ("typo", "go on", "stop"):
        happen(owner, name, 1)
    owner.round()
    assert owner.status["workingVoters"] == 3


@pytest.mark.parametrize(
    "mistake",
    ["refused release", *(pytest.param(x, marks=only_long) for x in ("refused pod", "no node"))],
)
def test_a_member_is_replaced_by_the_spec_with_which_the_others_run(owner, mistake):
    for name in (mistake, "typo", "wipe"):
        happen(owner, name)
        owner.round()
    for _ in range(3):
        owner.round()
    assert (owner.status["workingVoters"], len(owner.status["problems"])) == (3, 1)


def test_a_stopped_member_starts_without_the_rest_of_a_change(owner):
    happen(owner, "option")
    owner.round(meanwhile={(Done, 2): partial(happen, owner, "typo")})
    before = owner.judge.settings()
    happen(owner, "stop")
    owner.round()
    assert owner.judge.settings() == before


def test_a_stopped_member_does_not_wait_for_the_next_try_of_a_change(owner):
    for name in ("refused pod", "stop"):
        happen(owner, name)
        owner.round()
    assert owner.status["workingVoters"] == 3


def test_the_recipient_of_a_refused_spec_stays_in_force(owner):
    key = public_key_of(new_identity())
    owner.edit(mistake={"etcd": {"version": "3.4.45"}, "backup": {"encrypt-to": key}})
    owner.round()
    happen(owner, "typo")
    owner.round(after=3600)
    assert f"still encrypted to {key}." in owner.status["problems"][0]["what"]
    assert list((owner.site.home / "bucket").rglob("*.age"))


def test_a_restore_brings_back_the_members_that_ran_and_not_those_of_a_waiting_spec(owner):
    first = owner.status["clusterID"]
    for member in range(3):
        happen(owner, "wipe", member)
    owner.edit(mistake={"members": 1})
    for name in ("request", "approve"):
        happen(owner, name)
        owner.round()
    assert owner.status["clusterID"] != first
    assert any("restored keys of etcd-0, etcd-1 and etcd-2" in line for line in owner.transcript)


def test_a_restore_that_needs_a_higher_quota_names_the_patch_and_then_takes_it(owner):
    owner.edit({"etcd": {"options": {"quota-backend-bytes": "2000"}}})
    with before_it_grew(owner):
        owner.round()
    for member in range(3):
        happen(owner, "wipe", member)
    happen(owner, "request")
    owner.round()
    assert "kubectl patch" in owner.status["nextStep"]
    follow_next_steps(owner)
    assert {each.options["quota-backend-bytes"] for each in owner.world.processes} == {"1048576"}
