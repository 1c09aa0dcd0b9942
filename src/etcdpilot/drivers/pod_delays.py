"""Why a member has no pod, or why that is pending. Only the events of Kubernetes tell."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from etcdpilot.drivers.pod_objects import MemberObjects
from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import EVENT, KubeFailed, KubeObject
from etcdpilot.kube.objects import BLOCKING_EVENTS, last_seen, part

NODE_COMES = ("TriggeredScaleUp", "Nominated")  # of the Cluster Autoscaler, and of Karpenter
OF_AUTOSCALERS = (*NODE_COMES, "NotTriggerScaleUp")
NO_VOLUME = ("ProvisioningFailed", "FailedBinding")
VOLUME_COMES = ("Provisioning", "ExternalProvisioning")


@dataclass(frozen=True)
class PodDelay:
    """`passes`: something is at work on it, and may need minutes."""

    text: str = ""
    passes: bool = False


async def delay_of(api: KubeApi, found: MemberObjects) -> PodDelay:
    pod, claim = found.pod, found.claim
    if pod is None:  # such as for a quota, or a policy of the namespace
        events = await events_of(api, found.stateful_set if found.is_wanted_up else None)
        refusal = last(events, ("FailedCreate",))
        return PodDelay(refusal and f"Kubernetes refuses its pod: {refusal}")
    if part(pod, "status").get("phase") != "Pending":
        return PodDelay()
    waiting = claim.document if claim and claim.has_no_volume else None
    return why_pending(pod, *await asyncio.gather(events_of(api, pod), events_of(api, waiting)))


def why_pending(
    pod: KubeObject, own: Sequence[KubeObject], of_claim: Sequence[KubeObject]
) -> PodDelay:
    """`of_claim`: none if that has its volume."""
    if pod["spec"].get("nodeName"):
        # A volume that moves to another node fails to attach until the old one has let it go.
        has_containers = last(own, ("Pulling", "Pulled", "Failed", "ErrImageNeverPull"))
        blocked = "" if has_containers else last(own, BLOCKING_EVENTS)
        return PodDelay(blocked, passes=bool(blocked))
    scaling = [each for each in own if each.get("reason") in OF_AUTOSCALERS]
    if last(scaling[-1:], NODE_COMES) or pod["status"].get("nominatedNodeName"):
        return PodDelay("it waits for a node", passes=True)
    if failure := last(of_claim, NO_VOLUME):
        return PodDelay(f"its claim gets no volume: {failure}")
    coming = last(of_claim, VOLUME_COMES)
    return PodDelay(coming, passes=bool(coming))


def last(events: Sequence[KubeObject], reasons: Sequence[str]) -> str:
    """The message of the newest one with such a reason."""
    found = [each.get("message", "") for each in events if each.get("reason") in reasons]
    return "".join(found[-1:]).rstrip(".")


async def events_of(api: KubeApi, subject: KubeObject | None) -> list[KubeObject]:
    """The newest last. None without the permission."""
    if subject is None:
        return []
    about = subject["metadata"]
    try:
        events = await api.list(
            EVENT, about["namespace"], fields=f"involvedObject.uid={about['uid']}"
        )
    except KubeFailed:
        return []
    return sorted(events, key=last_seen)
