"""An approval lets the operator run one plan, once."""

from copy import deepcopy, replace
from datetime import UTC, datetime, timedelta
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.features.operator import proposals
from etcdpilot.features.operator.approval import Approval, ApprovalState, approval_in
from etcdpilot.features.operator.proposals import ApprovalGate
from etcdpilot.features.operator.round import Round
from etcdpilot.features.operator.status_writer import ResourceReport
from etcdpilot.model.errors import ClusterFailed, StalePlanError
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.resources import APPROVE, PAUSED, REQUEST, ResourceName
from etcdpilot.model.state.restore_record import Restore, RestoreSource
from etcdpilot.model.steps.steps import EnableServices, RestartMember
from etcdpilot.planning.checks.proof import planned_steps
from etcdpilot.workflows.upkeep.unattended import Proposed
from tests.unit.planning.checks.inputs import A, B, inputs
from tests.unit.tables import cases

WISH = Approval("restore old.db", "restore latest")
SOURCE = RestoreSource("old.db", "old.db", 1, "sha", 50, None)


def plan_with(step, states="vvv"):
    start = inputs(states=states).observed.membership
    return Plan("prod", start, tuple(planned_steps([step], start)))


def restoring(cluster_id="new", verb="restore", **source):
    return Restore(verb, replace(SOURCE, **source), "", cluster_id, (), 0)


PLAN, RESTORE = plan_with(RestartMember(A, "")), restoring()


class Resource:
    """Keeps an EtcdCluster in memory, and asks its gate."""

    def __init__(self):
        self.annotations = {REQUEST: WISH.asked}
        self.metadata = {"uid": "u", "generation": 1, "resourceVersion": "7"}
        self.metadata["annotations"] = self.annotations
        self.document = {"metadata": self.metadata, "status": {}}
        self.versions = []  # on which each write depends

    @property
    def approval(self):
        return approval_in(self.document)

    def patch(self, kind, namespace, name, change, part):
        self.versions.append(change["metadata"].get("resourceVersion"))
        self.document["status"] |= change["status"]
        return deepcopy(self.document)

    def report(self):
        api = Mock(blocking=lambda result: result, get=lambda *_: self.document, patch=self.patch)
        return ResourceReport(api, ResourceName("apps", "prod"), deepcopy(self.document))

    async def allows(self, plan=PLAN, restore=RESTORE, wish=WISH, report=None):
        context = Mock(**{"identity.cluster_id": "old", "state.is_being_destroyed": False})
        gate = ApprovalGate(report or self.report(), wish=wish, state=None, restore=lambda: restore)
        try:
            await gate.ask(context, plan)
        except Proposed:
            return False
        return True


@pytest.fixture
async def resource(monkeypatch):
    """Return a resource whose waiting plan a person has approved."""
    monkeypatch.setattr(proposals, "unfinished", lambda _: None)
    resource = Resource()
    assert not await resource.allows()
    resource.annotations[APPROVE] = resource.approval.digest
    return resource


ANNOTATIONS = {
    "its digest": ("{}", True),
    "with a line end": ("{}\n", True),
    "none": ("", False),
    "a word": ("true", False),
    "another digest": ("0" * 20, False),
    "its beginning": ("{:.10}", False),
    "a longer one": ("{}0", False),
}


@cases("annotation, approves", ANNOTATIONS)
async def test_only_its_own_digest_approves_a_plan(resource, annotation, approves):
    waiting = resource.approval
    resource.annotations[APPROVE] = annotation.format(waiting.digest)
    assert await resource.allows() is approves
    state = ApprovalState.RUNNING if approves else ApprovalState.WAITING
    assert resource.approval == replace(waiting, state=state)
    assert set(resource.versions) == {"7"}


@cases("annotation, approves", ANNOTATIONS)
async def test_a_round_takes_up_a_waiting_plan_only_for_its_digest(resource, annotation, approves):
    resource.annotations[APPROVE] = annotation.format(resource.approval.digest)
    this_round = Mock(report=resource.report(), pursue=AsyncMock())
    await Round.keep_proposed(this_round, WISH)
    assert this_round.pursue.called is approves


@pytest.mark.parametrize("has_begun", [False, True])
@cases(
    "changes, metadata",
    {
        "another member": ({"plan": plan_with(RestartMember(B, ""))}, {}),
        "another step": ({"plan": plan_with(EnableServices((A,)))}, {}),
        "a member has failed": ({"plan": plan_with(RestartMember(A, ""), "dvv")}, {}),
        "another backup": ({"restore": restoring(sha256="other")}, {}),
        "another revision": ({"restore": restoring(revision=49)}, {}),
        "a further loss": ({"restore": restoring(accepted_loss=("3 writes",))}, {}),
        "another request": ({"wish": replace(WISH, request="destroy")}, {}),
        "another spec": ({}, {"generation": 2}),
        "a new resource of that name": ({}, {"uid": "other"}),
    },
)
async def test_a_plan_that_has_changed_is_proposed_again(resource, changes, metadata, has_begun):
    if has_begun:
        assert await resource.allows()
    resource.metadata |= metadata
    assert not await resource.allows(**changes)
    assert resource.approval.digest != resource.annotations[APPROVE]


@cases(
    "state, runs",
    {
        "interrupted": (ApprovalState.RUNNING, True),
        "done": (ApprovalState.DONE, False),
        "expired": (ApprovalState.EXPIRED, False),
    },
)
async def test_an_annotation_that_stays_approves_no_second_run(resource, state, runs):
    proposals.record(resource.report(), replace(resource.approval, state=state))
    assert [await resource.allows(), await resource.allows()] == [runs, runs]


@cases(
    "annotations",
    {
        "the approval is withdrawn": {APPROVE: ""},
        "the request is withdrawn": {REQUEST: ""},
        "the resource is paused": {PAUSED: "true"},
    },
)
async def test_only_what_the_resource_says_under_the_lock_counts(resource, annotations):
    earlier = resource.report()
    resource.annotations |= annotations
    with pytest.raises(StalePlanError):
        await resource.allows(report=earlier)


@cases(
    "annotations, minutes, is_void",
    {
        "recent": ({}, 30, False),
        "old": ({}, 61, True),
        "no approval": ({APPROVE: ""}, 0, True),
        "another digest": ({APPROVE: "other"}, 0, True),
        "another request": ({REQUEST: "destroy"}, 0, True),
    },
)
def test_an_interrupted_plan_goes_on_only_while_its_approval_stands(
    resource, annotations, minutes, is_void
):
    resource.annotations |= annotations
    approved_at = datetime.now(UTC) - timedelta(minutes=minutes)
    resource.document["status"]["approvedAt"] = proposals.timestamp(approved_at)
    assert bool(proposals.why_void(resource.report(), resource.approval)) is is_void


@cases(
    "begun, serving, is_rest",
    {
        "nothing has begun": (None, "old", False),
        "the same restore": (RESTORE, "new", True),
        "a recovery": (restoring(verb="recover quorum"), "old", False),
        "another, before its switch": (restoring("other"), "old", True),
        "another, which clients may have used": (restoring("other"), "other", False),
    },
)
def test_an_approval_covers_the_rest_of_its_restore_and_no_second_one(
    monkeypatch, begun, serving, is_rest
):
    monkeypatch.setattr(proposals, "under_way", lambda _: begun)
    state = Mock(identity=lambda: Mock(cluster_id=serving))
    assert proposals.is_under_way(replace(WISH, cluster="old"), state, RESTORE) is is_rest


@cases(
    "serving, has_stopped, goes_on",
    {
        "the old cluster can go on": ("old", False, False),
        "it was stopped for good": ("old", True, True),
        "the new one is recorded": ("new", False, True),
    },
)
async def test_a_withdrawal_stops_a_plan_until_its_point_of_no_return(
    monkeypatch, resource, serving, has_stopped, goes_on
):
    monkeypatch.setattr(proposals, "begun", lambda _: RESTORE if has_stopped else None)
    state = Mock(identity=lambda: Mock(cluster_id=serving), is_being_destroyed=False)
    gate = ApprovalGate(resource.report(), may_pause=False, wish=WISH, state=state)
    assert not gate.is_superseded(resource.document)
    del resource.annotations[APPROVE]
    assert gate.is_superseded(resource.document) is not goes_on


@cases(
    "is_final, state",
    {
        "clients can go on": (False, ApprovalState.EXPIRED),
        "there is no way back": (True, ApprovalState.RUNNING),
    },
)
async def test_a_failed_plan_needs_a_new_approval_if_it_can_wait(
    monkeypatch, resource, is_final, state
):
    monkeypatch.setattr(proposals, "cannot_go_back", AsyncMock(return_value=is_final))
    assert await resource.allows()
    report = resource.report()
    report.api.list = AsyncMock(return_value=[])
    await proposals.expire_after(ClusterFailed("No."), report, None)
    assert resource.approval.state is state


async def test_the_approval_of_a_plan_without_a_restore_covers_no_other_steps(resource):
    assert not await resource.allows(restore=None)
    resource.annotations[APPROVE] = resource.approval.digest
    assert await resource.allows(restore=None)
    assert not await resource.allows(plan_with(RestartMember(B, "")), restore=None)
