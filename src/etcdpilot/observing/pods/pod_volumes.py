"""Finds the claims that have the data of somebody else's pods, and how to read them."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from datetime import timedelta

from etcdpilot.kube.interface import KubeObject
from etcdpilot.kube.objects import items, name_of, part, time_in
from etcdpilot.model.spec.pod_manager import MemberVolume
from etcdpilot.model.spec.pods import USUAL_TOOLS
from etcdpilot.observing.pods.pod_settings import PodSettings

TOGETHER = timedelta(seconds=30)  # one installation makes its claims within this time
INHERITED = ("nodeName", "securityContext", "imagePullSecrets", "tolerations")


def member_volumes(
    pods: Sequence[PodSettings], claims: Sequence[KubeObject]
) -> Iterator[MemberVolume]:
    """Describe each claim with data. `claims`: those of the namespace, if they can be read."""
    created = {name_of(x): time_in(x["metadata"].get("creationTimestamp")) for x in claims}
    times = [time for pod in pods if (time := created.get(claim_of(pod)))]
    for pod in filter(claim_of, pods):
        own = created.get(claim_of(pod))
        newer = [time for time in times if own and time - own > TOGETHER]
        image = pod.container["image"] if pod.is_bitnami else USUAL_TOOLS
        yield MemberVolume(
            member=pod.options.get("name", pod.name),
            pod=pod.name,
            claim=claim_of(pod),
            data=pod.options["data-dir"],
            image=image,
            reader=json.dumps(reader_of(pod, image), separators=(",", ":")),
            is_older=len(newer) > len(pods) // 2,
        )


def data_volume(pod: PodSettings) -> KubeObject:
    return pod.mount_of(pod.options["data-dir"])[0] if "data-dir" in pod.options else {}


def claim_of(pod: PodSettings) -> str:
    return str(part(data_volume(pod), "persistentVolumeClaim").get("claimName", ""))


def reader_of(pod: PodSettings, image: str) -> KubeObject:
    """Describe a pod that only mounts the data. A copy of the member's would have its hooks."""
    volume = data_volume(pod)
    mounts = [x for x in items(pod.container, "volumeMounts") if x["name"] == volume["name"]]
    container = {
        "name": "read",
        "image": image,
        "command": ["sleep", "3600"],
        "securityContext": part(pod.container, "securityContext"),
        "volumeMounts": [each | {"readOnly": True} for each in mounts],
    }
    spec = {key: value for key, value in pod.pod["spec"].items() if key in INHERITED}
    spec |= {"containers": [container], "volumes": [volume], "terminationGracePeriodSeconds": 1}
    return {"spec": spec}
