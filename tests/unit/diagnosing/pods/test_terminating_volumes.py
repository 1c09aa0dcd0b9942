"""Releasing a claim finishes the deletion of a volume that is Terminating too."""

from types import SimpleNamespace

import pytest

from etcdpilot.diagnosing.pods.pod_risks import steps_to_keep
from etcdpilot.kube.api_types import KubeForbidden
from etcdpilot.kube.objects import is_seen_terminating
from etcdpilot.model.advice import Remedy
from etcdpilot.model.plans.deleted_pod_claims import claim_refusal
from etcdpilot.model.spec.pod_manager import InPods, Kubectl, MemberVolume
from etcdpilot.model.state.pod_state import DeletedClaim


async def test_without_the_right_to_read_the_volume_the_user_checks_it_first():
    async def get(*_):
        raise KubeForbidden("server", "Kubernetes forbids it.")

    claim = DeletedClaim("c", "v", True, await is_seen_terminating(SimpleNamespace(get=get), "v"))
    advice = str(claim_refusal(Kubectl(), "a", claim, 1).remedy)
    assert advice.index("pv/v") < advice.index("stop here") < advice.index("finalizers")


@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.parametrize(("volume", "is_served"), [("", True), ("v", True), ("v", False)])
def test_only_a_member_beside_others_is_replaced(volume, is_served, size):
    claim = DeletedClaim("c", volume, is_served, is_volume_terminating=bool(volume))
    advice = str(claim_refusal(Kubectl(), "a", claim, size).remedy)
    assert "finalizers" not in advice
    assert ("member replace" in advice) == (size > 1)


def test_of_a_chart_only_the_claims_of_lasting_volumes_are_released():
    volumes = [MemberVolume(x, x, x, doomed=f"v-{x}", is_terminating=x == "b") for x in "ab"]
    advice = str(Remedy(*steps_to_keep(volumes, InPods())))
    assert "patch pvc a" in advice and "patch pvc b" not in advice
    assert "patch pv v-b" in advice and "backup save" in advice
