"""Says why a pod whose claim was deleted must keep running, and how to save its data."""

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import EPHEMERAL_DATA
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.pod_manager import Kubectl
from etcdpilot.model.spec.pod_spec import PodsSpec
from etcdpilot.model.state.pod_state import DeletedClaim

KEEP_DISK = "A Terminating volume cannot get a new claim. Set it to Retain, so that its disk stays:"


def claim_refusal(place: PodsSpec, member: str, claim: DeletedClaim, size: int) -> Refusal:
    """Build the refusal to stop a pod whose volume claim was deleted, with how to save its data.

    `size` is the number of members.
    """
    kubectl = Kubectl(place.namespace, place.context, place.kubeconfig)
    if not claim.volume:
        deleted, way_out = f"{claim.name} or its volume was", to_new_volume(member, claim, size)
    elif claim.is_volume_terminating:
        deleted = f"{claim.name} and its volume were"
        keep = kubectl.retaining(claim.volume)
        way_out = Remedy(KEEP_DISK, keep, to_new_volume(member, claim, size))
    else:
        deleted = f"{claim.name} was"
        way_out = Remedy(
            check_of_volumes((claim.volume,)),
            "Otherwise set the volume to Retain, and bind it to a new claim. The pod keeps running:",
            kubectl.claiming_again(claim.name, claim.volume),
        )
    what = f"The claim {deleted} deleted, so {member} loses its data when its pod ends."
    why = "Only that pod still holds the volume, so etcdpilot does not stop or restart it."
    snapshot = Remedy("Save a snapshot:", Command("backup save")) if claim.is_served else None
    remedy = Remedy("Do not delete the pod or drain its node yet.", snapshot, way_out)
    return Refusal(what, why, remedy, EPHEMERAL_DATA, members=(member,))


def check_of_volumes(volumes: tuple[str, ...]) -> str:
    """Tell the user to check that these volumes are not Terminating, which we may not see."""
    return (
        f"Check the status of {listed(tuple(f'pv/{each}' for each in volumes))}. If a volume is Terminating too, "
        "stop here: the next step would finish its deletion. "
        "Then repeat the diagnosis with the right to get PersistentVolumes."
    )


def to_new_volume(member: str, claim: DeletedClaim, size: int) -> Remedy:
    """Advise how to get a member's data off its deleted volume.

    A replacement starts empty, so the only member must first pass its data on.
    """
    copy = "copy its data directory from the volume on its node before the pod ends."
    if size > 1:
        restore = "delete the pod once you have the snapshot, and restore that."
        return Remedy(
            "Give the member a new volume:",
            Command("member replace {} --allow-reduced-redundancy", member),
            f"If the other members have no quorum, {restore if claim.is_served else copy}",
        )
    if not claim.is_served:
        return Remedy(f"It is the only member, and gives no snapshot. So {copy}")
    return Remedy(
        "It is the only member. Add a second one, which copies the data:",
        Command("member add NAME"),
        "Only when that one is a voter, remove the first:",
        Command("member remove {}", member),
    )
