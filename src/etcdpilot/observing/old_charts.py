"""Reads the StatefulSet that `migrate` takes over, and the objects around it."""

from __future__ import annotations

import posixpath

from etcdpilot.etcd.endpoints import DEFAULT_PORT
from etcdpilot.kube.interface import SECRET, SERVICE, STATEFUL_SET, KubeApi, KubeObject
from etcdpilot.kube.objects import items, name_of, part, selects
from etcdpilot.kube.services import selects_pods, target_of
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.state.old_chart import OldChart
from etcdpilot.observing.pod_access import endpoints_in
from etcdpilot.observing.pod_groups import planned_pod
from etcdpilot.observing.pod_settings import NamespaceValues, PodSettings, StoredValue
from etcdpilot.rendering.pods import TOKEN_PATH, labels_of, pods_of, token_secret

SYNCING = {"argocd.argoproj.io/": "Argo CD", ".toolkit.fluxcd.io/": "Flux"}


async def read_stateful_set(api: KubeApi, namespace: str, name: str) -> KubeObject:
    if found := await api.get(STATEFUL_SET, namespace, name):
        return found
    raise SpecError(
        f"There is no StatefulSet {name} in the namespace {namespace}.",
        remedy="Check the name. `migrate` takes that of the StatefulSet, not that of a Service.",
    )


def settings_of(api: KubeApi, stateful_set: KubeObject) -> PodSettings:
    """By its template, so also when no pod is left."""
    values = NamespaceValues(api, stateful_set["metadata"]["namespace"])
    return PodSettings(planned_pod(stateful_set, 0), values)


def client_port(pod: PodSettings) -> int:
    return next((each.port for each in endpoints_in(pod, "listen-client-urls")), DEFAULT_PORT)


def token_of(pod: PodSettings) -> tuple[str, str]:
    """Its `auth-token` with the paths that our pods have, and the Secret with these files."""
    kind, *words = (pod.options.get("auth-token") or "simple").split(",")
    settings = dict(word.partition("=")[::2] for word in words)
    places: dict[str, StoredValue | None] = {
        name: pod.place_of(path) for name, path in settings.items() if name.endswith("-key")
    }
    secrets = {each.name if each and each.kind is SECRET else "" for each in places.values()}
    if pod.values.refusals:
        raise pod.values.refusals[0]
    if "" in secrets or len(secrets) > 1:
        raise Refused(
            f"The keys for the tokens of {pod.name} are not in one Secret.",
            why="The new members need them, to accept the tokens that clients have.",
            remedy="Mount the files that its `auth-token` names from one Secret.",
        )
    settings |= {k: posixpath.join(TOKEN_PATH, x.key) for k, x in places.items() if x}
    return ",".join((kind, *map("=".join, settings.items()))), min(secrets, default="")


async def look_at_chart(api: KubeApi, wanted: ClusterSpec, name: str) -> OldChart:
    namespace = pods_of(wanted).namespace
    stateful_set = await read_stateful_set(api, namespace, name)
    spec, pod = stateful_set["spec"], settings_of(api, stateful_set)
    labels, port = part(spec, "template", "metadata", "labels"), client_port(pod)
    around = [x for x in await api.list(SERVICE, namespace) if selects_pods(x, labels)]
    for_clients = [
        name_of(each)
        for each in around
        if any(target_of(x, pod.pod) == port for x in items(each, "spec", "ports"))
    ]
    governing = spec.get("serviceName", "")
    is_headless = any(
        name_of(x) == governing and x["spec"].get("clusterIP") == "None" for x in around
    )
    ours = labels_of(wanted.name, wanted.members[0].name) | dict(pods_of(wanted).labels)
    selecting = [f"service/{name_of(x)}" for x in around if selects_pods(x, ours)]
    selecting += [f"statefulset/{name}"] * selects(spec["selector"], ours)
    token, source = token_of(pod)
    copy = pod.values.content(SECRET, token_secret(wanted.name)) if source else None
    marks = str([[*part(stateful_set, "metadata", each)] for each in ("labels", "annotations")])
    return OldChart(
        name,
        spec.get("replicas", 1),
        tuple(each for each in for_clients if each != governing or not is_headless),
        governing if is_headless and port == DEFAULT_PORT else "",
        token,
        source if source and copy != pod.values.content(SECRET, source) else "",
        tuple(selecting),
        next((program for sign, program in SYNCING.items() if sign in marks), ""),
    )
