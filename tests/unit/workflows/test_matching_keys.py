"""The keys of a large database are read once for all plans of a change, while that is sound."""

from datetime import timedelta
from types import SimpleNamespace

import pytest

from etcdpilot.model.etcd.comparison import TOO_LARGE, Effort, HashOfPresentKeys, LastRevision
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.histories import differences_in
from etcdpilot.workflows.change import matching_keys
from tests.unit.doctor_evidence import NOW, cluster_evidence, dead, member

SAME, OTHER = Known(HashOfPresentKeys(1, 5000)), Known(HashOfPresentKeys(2, 5000))


class LargeCluster:
    """The third member is down, unless a test says otherwise."""

    def __init__(self):
        self.now, self.readings = NOW, 0
        self.keys = {1: SAME, 2: SAME}
        self.quick_results, self.changes = {}, {}
        self.context = SimpleNamespace(
            connection=SimpleNamespace(matching_keys=None),
            wanted=SimpleNamespace(roster=None),
            clock=SimpleNamespace(now=lambda: self.now),
        )

    async def look(self, _connection, _roster, *, effort):
        self.readings += effort is not Effort.NONE
        results = self.quick_results if effort is Effort.NONE else self.keys
        members = {number: dead(number) for number in (1, 2, 3)}
        for number in self.keys:
            changes = self.changes.get(number, {})
            members[number] = member(number, hash=results.get(number, TOO_LARGE), **changes)
        return cluster_evidence(*members.values())

    async def plan(self):
        return await matching_keys.look_and_compare(self.context, Effort.COMPLETE)


@pytest.fixture
def large(monkeypatch):
    cluster = LargeCluster()
    monkeypatch.setattr(matching_keys, "look_at_members", cluster.look)
    return cluster


async def test_the_plan_after_the_question_reads_no_keys(large):
    first = await large.plan()
    large.now += timedelta(minutes=2)
    assert await large.plan() == first
    assert large.readings == 1


CHANGES = {
    "a restart": lambda large: large.changes.update({2: {"metrics": {"started": 7.0}}}),
    "no metrics": lambda large: large.changes.update({2: {"metrics": Unknown("closed")}}),
    "a member that has returned": lambda large: large.keys.update({3: SAME}),
    "a member that lacks writes": lambda large: large.quick_results.update(
        {2: Known(LastRevision(4999, 5000))}
    ),
    "a long wait": lambda large: setattr(large, "now", NOW + matching_keys.LONGEST),
    "a clock that was set back": lambda large: setattr(large, "now", NOW - timedelta(hours=1)),
}


@pytest.mark.parametrize("change", CHANGES)
async def test_a_difference_is_found_after(large, change):
    await large.plan()
    CHANGES[change](large)
    large.keys[2] = OTHER
    assert any(differences_in(await large.plan()))


@pytest.mark.parametrize("result", [OTHER, TOO_LARGE, Unknown("no answer")])
async def test_only_a_match_is_kept(large, result):
    large.keys[2] = result
    await large.plan()
    await large.plan()
    assert large.readings == 2


async def test_members_that_do_not_tell_their_start_are_compared_each_time(large):
    large.changes = {number: {"metrics": {"started": 0.0}} for number in (1, 2)}
    await large.plan()
    await large.plan()
    assert large.readings == 2
