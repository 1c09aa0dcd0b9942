"""Tries the next pod, claim and image of a member, while that still runs with the old ones.

Kubernetes admits pods and claims in a dry run, and an image is pulled to the member's node. No
member then stops for an image that is missing, and none waits for a download while it is down.
"""

import asyncio
import re
from contextlib import suppress

from etcdpilot.drivers import pod_facts
from etcdpilot.drivers.pod_claims import Claims
from etcdpilot.drivers.pod_objects import MemberObjects
from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import (
    POD,
    KubeConflict,
    KubeFailed,
    KubeForbidden,
    KubeObject,
    KubeRejected,
)
from etcdpilot.kube.objects import IMAGE_FAILURES, annotations_of, items, name_of, part
from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.pod_spec import CONTAINER, ClaimState, amount
from etcdpilot.rendering.pods import RELEASE_ANNOTATION, head, pods_of

PULL_SECONDS, PAUSE_SECONDS = 600, 0.25
AMOUNTS = {"cpu": "100m", "memory": "64Mi"}  # a quota may demand them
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
        remedy=Remedy(
            "Correct `hosts.kubernetes` in the cluster file, or the quota or policy of the namespace.",
            THEN_AGAIN,
        ),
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
    except KeyError, ValueError:
        return True  # the restart will show it


def share_of(pod: KubeObject, resource: str) -> float:
    """Return the most that a pod uses of a quota for a resource such as `limits.cpu`."""
    if resource in ("pods", "count/pods"):
        return 1
    side = "limits" if resource.startswith("limits.") else "requests"
    containers = items(pod, "spec", "containers") + items(pod, "spec", "initContainers")
    shares = [part(pod, "spec", "overhead"), *(part(x, "resources", side) for x in containers)]
    return sum(amount(each.get(resource.removeprefix(f"{side}."), "0")) for each in shares)


async def require_image(api: KubeApi, found: MemberObjects, template: KubeObject) -> None:
    """`template`: of its next pod. HostFailed if its image cannot be pulled, or has another
    release. If the trial cannot run, the restart will show it."""
    pod, image = found.pod, pod_facts.container_of(template)["image"]
    if pod is None or not pod_facts.runs(pod) or pod_facts.container_of(pod)["image"] == image:
        return
    namespace, name = pods_of(found.wanted).namespace, f"{name_of(pod)}-image"
    await api.delete(POD, namespace, name, force=True)  # of an interrupted command
    try:
        await api.create(trial_pod(found, name, pod["spec"]["nodeName"], template))
    except KubeForbidden, KubeRejected:  # by a quota, or a policy of the namespace
        return
    try:
        why = await why_unusable(api, namespace, name, annotations_of(template)[RELEASE_ANNOTATION])
    finally:
        with suppress(KubeFailed):
            await api.delete(POD, namespace, name, force=True)
    if why:
        before, release = (annotations_of(each).get(RELEASE_ANNOTATION) for each in (pod, template))
        back = Remedy("To stay with the release that it runs:", Command("upgrade {}", before))
        raise HostFailed(
            found.member.name,
            f"{found.member.name} cannot use the image {image}. It keeps running as before.",
            why=f"{why}.",
            remedy=Remedy(
                "Make the image available, or correct `image` and `pull-secrets` in the cluster file.",
                THEN_AGAIN,
                back if before != release else "",
            ),
        )


def trial_pod(found: MemberObjects, name: str, node: str, template: KubeObject) -> KubeObject:
    spec, etcd = template["spec"], pod_facts.container_of(template)
    kept = ("name", "image", "imagePullPolicy", "command", "securityContext")
    container = {key: etcd[key] for key in kept} | {
        "args": ["--version"],
        "resources": {"requests": AMOUNTS, "limits": AMOUNTS},
    }
    basics = {key: value for key, value in spec.items() if key not in ("affinity", "volumes")}
    own = {"nodeName": node, "restartPolicy": "Never", "activeDeadlineSeconds": PULL_SECONDS}
    return head(found.wanted, POD.name, name) | {"spec": basics | own | {"containers": [container]}}


async def why_unusable(api: KubeApi, namespace: str, name: str, release: str) -> str:
    for _ in range(int(PULL_SECONDS / PAUSE_SECONDS)):
        pod = await api.get(POD, namespace, name)
        reason, message = pod_facts.waiting_of(pod)
        ending = pod_facts.last_ending(pod)
        if reason in IMAGE_FAILURES:
            return f"Its node cannot pull it: {message or reason}"
        if ending.get("reason") == "StartError":
            return f"Its etcd does not start: {ending.get('message', '').rstrip('.')}"
        if ending.get("reason") == "Completed":
            said = (await api.logs(namespace, name, container=CONTAINER)).splitlines()
            found = next((x.split()[-1] for x in said if x.startswith("etcd Version:")), release)
            return "" if found == release else f"It contains etcd {found}, not {release}"
        if pod is None or ending or pod.get("status", {}).get("phase") == "Failed":
            return ""
        await asyncio.sleep(PAUSE_SECONDS)
    return f"Its node has not pulled it within {PULL_SECONDS} s"
