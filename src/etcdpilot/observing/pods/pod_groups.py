"""Finds the pods of a StatefulSet or a Service, and the container that runs etcd."""

import re
from collections.abc import Sequence
from contextlib import suppress

from msgspec import Struct

from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import (
    POD,
    SERVICE,
    STATEFUL_SET,
    KubeFailed,
    KubeForbidden,
    KubeObject,
)
from etcdpilot.kube.objects import annotations_of, items, name_of, owner_of, part, selector_text
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.pod_manager import UNDER_REPAIR, Kubectl

ETCD_IMAGE = re.compile(r"(^|/)[^/]*etcd[^/]*$")
OF_SERVER = re.compile(r"(listen|advertise)[-_]client[-_]urls", re.IGNORECASE)
MOST_SHOWN = 8


class PodGroup(Struct, frozen=True):
    """`pods` includes those that `stateful_set` should have and lacks. They have no `uid`."""

    selector: str
    pods: tuple[KubeObject, ...]
    stateful_set: KubeObject | None = None

    @property
    def repair_note(self) -> str:
        return annotations_of(self.stateful_set).get(UNDER_REPAIR, "")


def etcd_container(pod: KubeObject) -> KubeObject | None:
    """Sidecars for backups and metrics often have etcd in the name of their image too."""

    def signs(container: KubeObject) -> tuple[bool, ...]:
        settings = str([container.get(each) for each in ("command", "args", "env")])
        return (
            bool(OF_SERVER.search(settings)),
            container["name"] == "etcd",
            bool(ETCD_IMAGE.search(container.get("image", ""))),
        )

    best = max(items(pod, "spec", "containers"), key=signs, default=None)
    return best if best and any(signs(best)) else None


def workload_of(pod: KubeObject) -> str:
    """What has the template of the pod, as kubectl names it. Empty for none."""
    owner = owner_of(pod)
    kind, name = owner.get("kind", ""), owner.get("name", "")
    digest = part(pod, "metadata", "labels").get("pod-template-hash")
    if kind == "ReplicaSet" and digest:
        return f"deployment/{name.removesuffix(f'-{digest}')}"
    return f"{kind.lower()}/{name}" if kind in ("StatefulSet", "DaemonSet") else ""


async def find_group(api: KubeApi, kubectl: Kubectl, name: str) -> PodGroup:
    """A StatefulSet counts before a Service of the same name. SpecError if neither has etcd."""
    namespace, refusal = kubectl.namespace, None
    try:
        stateful_set = await api.get(STATEFUL_SET, namespace, name)
    except KubeForbidden as error:
        stateful_set, refusal = None, error
    service = None if stateful_set else await api.get(SERVICE, namespace, name)
    if stateful_set:
        group = await group_of(api, stateful_set)
    elif service:
        group = await behind(api, service)
    else:
        raise refusal or await not_found(api, namespace, name)
    if not group.pods:
        kind = "StatefulSet" if stateful_set else "Service"
        scale = kubectl.command.plus("scale statefulset/{} --replicas COUNT", name)
        raise SpecError(
            f"The {kind} {namespace}/{name} has no pod that runs etcd.",
            remedy=Remedy("It is scaled to 0. To start it:", scale)
            if stateful_set and stateful_set["spec"].get("replicas") == 0
            else Remedy("To see what there is:", kubectl.command.plus("get statefulsets,pods")),
        )
    return group


async def group_of(api: KubeApi, stateful_set: KubeObject) -> PodGroup:
    namespace, spec = stateful_set["metadata"]["namespace"], stateful_set["spec"]
    selector = selector_text(spec["selector"])
    listed = await api.list(POD, namespace, labels=selector)
    own = {name_of(x): x for x in listed if owner_of(x).get("name") == name_of(stateful_set)}
    first = part(spec, "ordinals").get("start", 0)
    note = annotations_of(stateful_set).get(UNDER_REPAIR, "")
    replicas = spec.get("replicas", 1) or (int(note) if re.fullmatch("[0-9]{1,2}", note) else 0)
    for ordinal in range(first, first + replicas):
        planned = planned_pod(stateful_set, ordinal)
        own.setdefault(name_of(planned), planned)
    return PodGroup(selector, with_etcd(list(own.values())), stateful_set)


def planned_pod(stateful_set: KubeObject, ordinal: int) -> KubeObject:
    spec, name = stateful_set["spec"], f"{name_of(stateful_set)}-{ordinal}"
    owner = {"kind": "StatefulSet", "name": name_of(stateful_set), "controller": True}
    about = {"name": name, "namespace": stateful_set["metadata"]["namespace"]}
    claims = [
        {"name": name_of(x), "persistentVolumeClaim": {"claimName": f"{name_of(x)}-{name}"}}
        for x in items(spec, "volumeClaimTemplates")
    ]
    own = {"hostname": name, "subdomain": spec.get("serviceName", "")}
    volumes = [*claims, *items(spec, "template", "spec", "volumes")]
    return {
        "metadata": {**part(spec, "template", "metadata"), **about, "ownerReferences": [owner]},
        "spec": {**part(spec, "template", "spec"), **own, "volumes": volumes},
    }


async def behind(api: KubeApi, service: KubeObject) -> PodGroup:
    """A Service also selects the pods of jobs that have the labels of the chart."""
    namespace, labels = service["metadata"]["namespace"], part(service, "spec", "selector")
    if not labels:
        raise SpecError(
            f"The Service {namespace}/{name_of(service)} selects no pods.",
            remedy="Name the StatefulSet. If etcd runs outside of Kubernetes, use --endpoints or SSH: see --help.",
        )
    selector = selector_text({"matchLabels": labels})
    listed = await api.list(POD, namespace, labels=selector)
    pods = with_etcd([each for each in listed if owner_of(each).get("kind") != "Job"])
    kind, _, name = min(map(workload_of, pods), default="").partition("/")
    if kind == "statefulset" and len(set(map(workload_of, pods))) == 1:
        with suppress(KubeForbidden):
            if stateful_set := await api.get(STATEFUL_SET, namespace, name):
                return await group_of(api, stateful_set)
    return PodGroup(selector, pods)


def with_etcd(pods: Sequence[KubeObject]) -> tuple[KubeObject, ...]:
    """By their ordinals."""
    found = filter(etcd_container, pods)
    return tuple(sorted(found, key=lambda each: (len(name_of(each)), name_of(each))))


async def not_found(api: KubeApi, namespace: str, name: str) -> SpecError:
    found: list[str] = []
    for where in (namespace, ""):
        with suppress(KubeFailed):
            found = found or [
                f"{each['metadata']['namespace']}/{name_of(each)}"
                for each in await api.list(STATEFUL_SET, where)
                if etcd_container(part(each, "spec", "template"))
            ]
    context = f" of the context {api.context}" if api.context else ""
    return SpecError(
        f"There is no StatefulSet or Service {name} in the namespace {namespace}{context}.",
        remedy=Remedy(
            "These run etcd:", *(Command.shell("--pods {}", x) for x in found[:MOST_SHOWN])
        )
        if found
        else "Check the name, and --context.",
    )
