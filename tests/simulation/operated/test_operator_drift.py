"""What the operator does about edited objects, and what it tells Helm."""

import pytest

from etcdpilot.kube.api_types import KubeForbidden
from etcdpilot.model.plans.events import Started
from etcdpilot.model.state.edited_objects import WRITTEN_ANNOTATION
from etcdpilot.state.runs import RunRecord
from lab.generators.simulate import drift
from lab.generators.simulate.operated.api import OperatorKube
from lab.generators.simulate.operated.installation import KEY
from lab.generators.simulate.operated.sequences import happen
from lab.generators.simulate.world.kubernetes.objects import copied, name_of
from lab.support.extent import QUICK

pytestmark = pytest.mark.skipif(QUICK, reason="the quick set has a sample of the sequences")


def specs(owner):
    return copied({name_of(each): each["spec"] for each in drift.written_objects(owner)})


def events(owner, reason):
    return [x["message"] for x in owner.world.kubernetes.operator_events if x["reason"] == reason]


def summary(owner):
    """Name those of the three conditions that are true."""
    return [x for x in ("Ready", "Reconciling", "Stalled") if owner.conditions[x] == "True"]


def upgrade_the_operator(owner):
    drift.as_of_earlier_release(owner)
    owner.status.pop("comparedObjects", None)


def test_all_edits_are_reverted_in_one_round_and_then_nothing_is_written(owner):
    before, processes = specs(owner), set(owner.world.processes)
    for name in drift.DRIFT:
        happen(owner, name)
    drift.patch(owner, "Service", "prod-client", {"spec": {"type": "NodePort"}})
    before["prod-client"]["type"] = "NodePort"
    owner.round()
    assert (specs(owner), set(owner.world.processes)) == (before, processes)
    assert (len(events(owner, "Drift")), len(events(owner, "DriftReverted"))) == (4, 3)
    assert summary(owner) == ["Ready"] and "drift" not in owner.status
    owner.round()
    settled = copied([owner.resource, *drift.written_objects(owner)])
    owner.round()
    assert [owner.resource, *drift.written_objects(owner)] == settled


def test_a_service_is_reverted_although_the_plan_is_refused(owner):
    before = specs(owner)
    happen(owner, "refused release")
    happen(owner, "edit selector")
    objects = owner.world.kubernetes.objects
    objects.remove(objects.get("PodDisruptionBudget", "prod"))
    owner.round()
    assert specs(owner) == before and summary(owner) == ["Stalled"]


def test_a_service_is_reverted_while_a_step_waits(owner):
    before = specs(owner)["prod-client"]
    happen(owner, "no pods")
    happen(owner, "stop")
    edits, began = ["edit selector"], owner.world.seconds

    def edit_once():
        if edits and owner.world.seconds > began + 20:
            assert owner.status["phase"] == "Changing"
            happen(owner, edits.pop())

    owner.judge.during_round = edit_once
    owner.round()
    assert specs(owner)["prod-client"] == before and len(events(owner, "DriftReverted")) == 1


def test_during_a_pause_drift_is_only_reported(owner):
    happen(owner, "pause")
    happen(owner, "edit selector")
    happen(owner, "edit template")
    edited = specs(owner)
    owner.round()
    assert specs(owner) == edited and summary(owner) == []
    assert (len(owner.status["drift"]), owner.status["problems"][0]["code"]) == (2, "POD-012")
    happen(owner, "go on")
    owner.round()
    assert (owner.status["phase"], summary(owner)) == ("Healthy", ["Ready"])
    assert "POD-012" not in str(owner.status)


def test_during_an_open_operation_drift_is_only_reported(owner):
    rotation = ("pki", "rotate-ca", "--until", "trusted", "--yes", "-f", f"etcdcluster/{KEY}")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(RunRecord, "note", lambda *_: None)  # the site expects steps only of rounds
        assert owner.site.run(rotation).code == 0
    happen(owner, "edit budget")
    happen(owner, "edit template")
    edited = specs(owner)
    owner.round()
    assert specs(owner) == edited and len(owner.status["drift"]) == 2


def test_after_an_upgrade_only_later_edits_are_reverted(owner):
    upgrade_the_operator(owner)
    happen(owner, "edit budget")
    untouched = copied(drift.written_objects(owner))
    expected = specs(owner)
    owner.round()
    assert drift.written_objects(owner) == untouched
    (warning,) = (each for each in owner.status["warnings"] if each.startswith("POD-012"))
    assert f"poddisruptionbudget/prod {WRITTEN_ANNOTATION}=revert" in warning

    happen(owner, "edit selector")
    happen(owner, "edit template")
    owner.round()
    assert specs(owner) == expected and summary(owner) == ["Ready"]

    note = {"metadata": {"annotations": {WRITTEN_ANNOTATION: "revert"}}}
    drift.patch(owner, "PodDisruptionBudget", "prod", note)
    owner.round()
    assert specs(owner)["prod"]["minAvailable"] == 2 and "POD-012" not in str(owner.status)


def test_an_old_edit_that_cuts_off_the_clients_is_an_error(owner):
    upgrade_the_operator(owner)
    happen(owner, "edit selector")
    owner.round()
    assert owner.status["phase"] == "Degraded" and "Ready" not in summary(owner)
    assert f"service/prod-client {WRITTEN_ANNOTATION}=revert" in owner.status["nextStep"]


def test_a_new_spec_is_not_ready_before_it_is_applied(owner):
    seen = []
    happen(owner, "option")
    owner.round(meanwhile={(Started, 2): lambda: seen.extend(summary(owner))})
    assert (seen, summary(owner)) == (["Reconciling"], ["Ready"])
    happen(owner, "fatal option")
    owner.round()
    assert summary(owner) == ["Reconciling"]


def test_it_is_not_ready_from_the_first_step_of_a_restore(owner):
    seen = []
    happen(owner, "request")
    owner.round()
    assert summary(owner) == ["Ready"]
    owner.approve()
    owner.round(meanwhile={(Started, 1): lambda: seen.extend(summary(owner))})
    owner.round()
    assert (seen, summary(owner)) == (["Reconciling"], ["Ready"])


def test_one_lost_member_leaves_it_ready_and_a_lost_majority_stalls_it(owner):
    happen(owner, "manual repairs")
    owner.round()
    happen(owner, "wipe", 0)
    owner.round()
    assert (owner.status["phase"], summary(owner)) == ("Degraded", ["Ready"])
    happen(owner, "wipe", 1)
    owner.round()
    assert summary(owner) == ["Stalled"]


def test_with_the_role_of_an_earlier_release_only_readiness_is_unknown(owner, monkeypatch):
    listing = OperatorKube.list

    async def restricted(self, kind, *place, **selectors):
        if kind.name == "EndpointSlice":
            raise KubeForbidden("server", "It is forbidden.")
        return await listing(self, kind, *place, **selectors)

    monkeypatch.setattr(OperatorKube, "list", restricted)
    monkeypatch.setattr(owner.judge, "after_round", lambda: None)  # it expects today's role
    owner.round()
    assert (owner.status["phase"], owner.conditions["Ready"]) == ("Healthy", "Unknown")
