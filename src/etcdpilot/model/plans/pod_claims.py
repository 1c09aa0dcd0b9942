"""Says why a pod whose claim was deleted must keep running, and how to save its data."""

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.spec.pod_manager import Kubectl
from etcdpilot.model.spec.pods import PodsSpec
from etcdpilot.model.state.pods import DeletedClaim

DELETED_CLAIM = "POD-009"


def claim_refusal(place: PodsSpec, member: str, claim: DeletedClaim) -> Refusal:
    """Refuse to end the pod of this member."""
    subject = claim.name if claim.volume else f"{claim.name} or its volume"
    what = f"The claim {subject} was deleted, so {member} loses its data when its pod ends."
    why = "Only that pod still holds the volume, so etcdpilot does not stop or restart it."
    snapshot = Remedy("Save a snapshot:", Command("backup save")) if claim.is_served else None
    if claim.volume:
        kubectl = Kubectl(place.namespace, place.context, place.kubeconfig)
        way_out = Remedy(
            "Set the volume to Retain, and bind it to a new claim. The pod keeps running:",
            kubectl.claiming_again(claim.name, claim.volume),
        )
    else:
        way_out = Remedy(
            "Give the member a new volume:",
            Command("member replace {} --allow-reduced-redundancy", member),
            "If the other members have no quorum, delete the pod once you have the snapshot, "
            "and restore that.",
        )
    remedy = Remedy("Do not delete the pod or drain its node yet.", snapshot, way_out)
    return Refusal(what, why, remedy, DELETED_CLAIM, members=(member,))
