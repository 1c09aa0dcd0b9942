"""Finds the claims that have the data of somebody else's pods, and how to reach them."""

import posixpath
import re
from collections.abc import Iterator, Sequence
from datetime import timedelta

from etcdpilot.kube.api_types import KubeObject
from etcdpilot.kube.objects import items, name_of, part, time_in
from etcdpilot.model.spec.pod_manager import MemberVolume
from etcdpilot.model.spec.pod_spec import CLUSTER_LABEL, CONTAINER
from etcdpilot.observing.pods.pod_groups import planned_pod
from etcdpilot.observing.pods.pod_settings import PodSettings

TOGETHER = timedelta(seconds=30)  # one installation makes its claims within this time
INHERITED = ("nodeName", "nodeSelector", "securityContext", "imagePullSecrets", "tolerations")
GNU_TOOLS = "docker.io/library/debian:stable-slim"
OFFICIAL_IMAGE = re.compile(r"/(coreos|etcd-development)/etcd[:@]")


def member_volumes(
    pods: Sequence[PodSettings], claims: Sequence[KubeObject]
) -> Iterator[MemberVolume]:
    """Describe each claim with data. `claims`: those of the namespace, if they can be read."""
    created = {name_of(x): time_in(x["metadata"].get("creationTimestamp")) for x in claims}
    times = [time for pod in pods if (time := created.get(claim_of(pod)))]
    deleted = (each for each in claims if "deletionTimestamp" in each["metadata"])
    doomed = {name_of(each): part(each, "spec").get("volumeName", "") for each in deleted}
    for pod in filter(claim_of, pods):
        own = created.get(claim_of(pod))
        newer = [time for time in times if own and time - own > TOGETHER]
        is_older = len(newer) > len(pods) // 2
        member, claim = pod.options.get("name", pod.name), claim_of(pod)
        yield MemberVolume(member, pod.name, claim, is_older, doomed.get(claim, ""))


def data_volume(pod: PodSettings) -> KubeObject:
    return pod.mount_of(pod.options["data-dir"])[0] if "data-dir" in pod.options else {}


def claim_of(pod: PodSettings) -> str:
    return str(part(data_volume(pod), "persistentVolumeClaim").get("claimName", ""))


def short_lived_volume(pod: PodSettings) -> str:
    """`emptyDir` or `container`. Empty if the data outlives the pod, or if that is not known."""
    volumes = [pod.mount_of(x["mountPath"])[0] for x in pod.container.get("volumeMounts") or ()]
    data = pod.options.get("data-dir", "")
    if data.startswith("/"):
        volumes = [pod.mount_of(posixpath.normpath(data))[0]]
    only_settings = {"name", "secret", "configMap", "projected", "downwardAPI"}
    writable = [each for each in volumes if each.keys() - only_settings]
    if not all("emptyDir" in each for each in writable):
        return ""
    return "emptyDir" if writable else "container"


def mount_point(pod: PodSettings) -> str:
    paths = (str(each["mountPath"]).rstrip("/") for each in items(pod.container, "volumeMounts"))
    return max(each for each in paths if f"{pod.options['data-dir']}/".startswith(f"{each}/"))


def helper_spec(pod: PodSettings, image: str) -> KubeObject:
    """Describe a pod that only mounts the data. A copy of the member's would have its hooks."""
    volume = data_volume(pod)
    mounts = [x for x in items(pod.container, "volumeMounts") if x["name"] == volume["name"]]
    requests = {"requests": {"cpu": "10m", "memory": "32Mi"}}
    container = {
        "name": CONTAINER,
        "image": image or (pod.container["image"] if pod.is_bitnami else GNU_TOOLS),
        "command": ["sleep", "7200"],
        "securityContext": part(pod.container, "securityContext"),
        "resources": part(pod.container, "resources") | requests,
        "volumeMounts": mounts,
    }
    spec = {key: value for key, value in pod.pod["spec"].items() if key in INHERITED}
    spec |= {"restartPolicy": "Never", "terminationGracePeriodSeconds": 1}
    return spec | {"containers": [container], "volumes": [volume]}


def obstacle_to_repair(stateful_set: KubeObject | None, pod: PodSettings) -> str:
    """Say why the volume of this pod must be left alone, or return an empty text."""
    if stateful_set is None:
        return "they are not those of one StatefulSet"
    for owner in items(stateful_set, "metadata", "ownerReferences"):
        return f"the operator of the {owner['kind']} {owner['name']} owns them"
    if CLUSTER_LABEL in part(stateful_set, "metadata", "labels"):
        return "they have a cluster file, which -f must name"
    if not has_known_start(pod):
        return "it does not know how they start etcd"
    is_in_pod = "emptyDir" in data_volume(pod)
    if not (claim_of(pod) or is_in_pod) or pod.options.get("wal-dir"):
        return "their data is not in one directory on a claim or in an emptyDir"
    if is_in_pod and not joins_if_empty(PodSettings(planned_pod(stateful_set, 0), pod.values)):
        return "without a claim, a pod can rejoin only if its `initial-cluster-state` is `existing`"
    is_named = pod.name in pod.options.get("initial-advertise-peer-urls", "")
    if stateful_set["spec"]["replicas"] > 1 and not is_named:
        return "their peer URLs do not have the names of the pods"
    return ""


def joins_if_empty(pod: PodSettings) -> bool:
    """Without the option, Bitnami's script decides."""
    usual = "existing" if pod.is_bitnami else "new"
    return pod.options.get("initial-cluster-state", usual) == "existing"


def has_known_start(pod: PodSettings) -> bool:
    words = [*(pod.container.get("command") or ()), *(pod.container.get("args") or ())]
    if pod.options.get("force-new-cluster", "false") != "false":
        return False
    if not words:
        return pod.is_bitnami or bool(OFFICIAL_IMAGE.search(pod.container.get("image", "")))
    return bool(re.fullmatch(r"(.*/)?etcd|/opt/bitnami/scripts/etcd/entrypoint\.sh", words[0]))
