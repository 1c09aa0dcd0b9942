"""Looks at claims and the client Service for `status`: the members answer as usual without them."""

import asyncio

from etcdpilot.drivers.pod_claims import Claim
from etcdpilot.drivers.pod_services import SharedObjects
from etcdpilot.hosts.cluster_hosts import kube_of
from etcdpilot.kube.errors import KubeFailed
from etcdpilot.kube.interface import CLAIM
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.spec.pods import CLUSTER_LABEL, DATA_LABEL, ClaimState
from etcdpilot.rendering.pods import pods_of
from etcdpilot.workflows.change.returned_members import HOST_SECONDS


async def may_lack_claims(wanted: ClusterSpec, members: int) -> bool:
    """Tell whether a member's PersistentVolumeClaim may be missing, so that a diagnosis is due.

    That is so if there are fewer current claims than `members`, if one is lost or being deleted, or
    if Kubernetes does not answer.
    """
    place = pods_of(wanted)
    labels = f"{CLUSTER_LABEL}={wanted.name},{DATA_LABEL}={ClaimState.CURRENT.value}"
    try:
        async with asyncio.timeout(HOST_SECONDS):
            claims = await kube_of(place).list(CLAIM, place.namespace, labels=labels)
    except KubeFailed, TimeoutError:
        return True
    return len(claims) < members or any(Claim(each).is_going for each in claims)


async def may_cut_off_clients(wanted: ClusterSpec) -> bool:
    """Tell whether the client Service does not lead to the members, or cannot be read."""
    shared = SharedObjects(wanted)
    try:
        async with asyncio.timeout(HOST_SECONDS):
            return not shared.leads_to_members(await shared.client_service())
    except KubeFailed, TimeoutError:
        return True
