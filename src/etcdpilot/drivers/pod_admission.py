"""Asks Kubernetes in a dry run whether it would create the next pod or claim of a member."""

import re

from etcdpilot.drivers import pod_facts
from etcdpilot.drivers.pod_claims import Claims
from etcdpilot.drivers.pod_objects import MemberObjects
from etcdpilot.kube.client import KubeApi
from etcdpilot.kube.errors import KubeConflict, KubeForbidden, KubeRejected
from etcdpilot.kube.interface import KubeObject
from etcdpilot.kube.objects import items, part
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.pods import ClaimState, amount

# Only the messages of the API server tell these apart from a refusal of the pod.
CANNOT_TRY = re.compile(r'cannot create resource "pods"|does not support dry run')
OVER_QUOTA = re.compile(r"exceeded quota: \S+ requested: (\S+), used: (\S+), limited: (\S+)")


async def require_admission(api: KubeApi, found: MemberObjects) -> None:
    """Raise HostFailed if a working member would get no pod again. The trial has the name and the
    owner of the present pod, because policies may look at them."""
    pod = found.pod
    if not (pod and found.claim and found.settings and pod_facts.is_ready(pod)):
        return
    template = found.next_stateful_set()["spec"]["template"]
    about = template["metadata"] | {key: pod["metadata"][key] for key in ("name", "namespace")}
    owners = items(pod, "metadata", "ownerReferences")
    about["ownerReferences"] = [owner | {"blockOwnerDeletion": False} for owner in owners]
    trial = {"apiVersion": "v1", "kind": "Pod", "metadata": about, "spec": template["spec"]}
    try:
        await api.create(trial, dry_run=True)
    except KubeConflict:
        return  # the name is checked last
    except (KubeForbidden, KubeRejected) as error:
        if CANNOT_TRY.search(error.answer) or fits_without(pod, error.answer):
            return
        raise not_admitted(found.member.name, "pod", error.why) from None


async def require_next_claim(claims: Claims) -> None:
    try:
        await claims.create(ClaimState.CURRENT, dry_run=True)
    except (KubeForbidden, KubeRejected) as error:
        if not CANNOT_TRY.search(error.answer):
            raise not_admitted(claims.member.name, "volume", error.why) from None


def not_admitted(member: str, kind: str, why: str) -> HostFailed:
    return HostFailed(
        member,
        f"Kubernetes would refuse the next {kind} of {member}. It keeps running as before.",
        why=why,
        remedy="Correct `hosts.kubernetes` in the cluster file, or the quota or policy of the namespace. "
        "Then run the same command again.",
    )


def fits_without(pod: KubeObject, refusal: str) -> bool:
    """Tell whether a quota is exceeded only because the present pod still counts."""
    excess = OVER_QUOTA.search(refusal)
    if excess is None:
        return False
    requested, used, limits = (dict(re.findall(r"([^,]+)=([^,]+)", x)) for x in excess.groups())
    try:
        needs = {x: amount(used[x]) - share_of(pod, x) + amount(requested[x]) for x in limits}
        return all(round(needs[name], 3) <= amount(limits[name]) for name in limits)
    except (KeyError, ValueError):
        return True  # the restart will show it


def share_of(pod: KubeObject, resource: str) -> float:
    """Return the most that a pod uses of a quota for a resource such as `limits.cpu`."""
    if resource in ("pods", "count/pods"):
        return 1
    side = "limits" if resource.startswith("limits.") else "requests"
    containers = items(pod, "spec", "containers") + items(pod, "spec", "initContainers")
    shares = [part(pod, "spec", "overhead"), *(part(x, "resources", side) for x in containers)]
    return sum(amount(each.get(resource.removeprefix(f"{side}."), "0")) for each in shares)
