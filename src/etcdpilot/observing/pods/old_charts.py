"""Reads the StatefulSet that `migrate` takes over, and the objects around it."""

import posixpath
import re
from collections.abc import Callable, Iterator

from etcdpilot.etcd.endpoints import DEFAULT_PORT
from etcdpilot.kube import api_types as kinds
from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import KubeForbidden, KubeKind, KubeObject
from etcdpilot.kube.objects import items, name_of, part, selects, selects_pods, target_of
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.pod_spec import CLUSTER_LABEL, PodsSpec
from etcdpilot.model.state.old_chart import KEEP_NAMES, OldChart
from etcdpilot.observing.pods.pod_access import endpoints_in
from etcdpilot.observing.pods.pod_groups import planned_pod
from etcdpilot.observing.pods.pod_settings import NamespaceValues, PodSettings, StoredValue
from etcdpilot.rendering.pods import TOKEN_PATH, labels_of, pods_of, token_secret

PROGRAM_LABEL = "app.kubernetes.io/name"
SYNCING = {"argocd": "Argo CD", ".toolkit.fluxcd.io/": "Flux"}

CRON_JOB = KubeKind("batch/v1", "CronJob", "cronjobs")
# The cluster file takes these keys of a pod, or our pods have their own. All others are named.
REPLACED = (
    *("affinity", "podAntiAffinity", "nodeSelector", "tolerations", "priorityClassName"),
    *("containers", "volumes", "imagePullSecrets", "securityContext", "enableServiceLinks"),
    *("serviceAccount", "serviceAccountName", "automountServiceAccountToken"),
    "terminationGracePeriodSeconds",
)
DEFAULTS = ("Always", "ClusterFirst", "default-scheduler")
OF_HELM = ("app.kubernetes.io/", "helm.sh/", "checksum/", "kubectl.kubernetes.io/")


async def read_stateful_set(api: KubeApi, namespace: str, name: str) -> KubeObject:
    if found := await api.get(kinds.STATEFUL_SET, namespace, name):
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
    secrets = {each.name if each and each.kind is kinds.SECRET else "" for each in places.values()}
    if pod.values.refusals:
        raise pod.values.refusals[0]
    if "" in secrets or len(secrets) > 1:
        raise Refused(
            f"The keys for the tokens of {pod.name} are not in one Secret.",
            why="The new members need them, to accept the tokens that clients have.",
            remedy="Mount the files that its `auth-token` names from one Secret.",
            code="REF-035",
        )
    settings |= {k: posixpath.join(TOKEN_PATH, x.key) for k, x in places.items() if x}
    return ",".join((kind, *map("=".join, settings.items()))), min(secrets, default="")


async def look_at_chart(api: KubeApi, wanted: ClusterSpec, name: str) -> OldChart:
    namespace = pods_of(wanted).namespace
    stateful_set = await read_stateful_set(api, namespace, name)
    spec, pod = stateful_set["spec"], settings_of(api, stateful_set)
    labels, port = part(spec, "template", "metadata", "labels"), client_port(pod)
    around = [x for x in await api.list(kinds.SERVICE, namespace) if selects_pods(x, labels)]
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
    copy = pod.values.content(kinds.SECRET, token_secret(wanted.name)) if source else None
    keeps_names = part(stateful_set, "metadata", "annotations").get(KEEP_NAMES)
    has_names = is_headless and keeps_names != "false"
    hook_needs_names = has_names and has_upgrade_hook(stateful_set, pod) and keeps_names != "true"
    return OldChart(
        name,
        spec.get("replicas", 1),
        tuple(each for each in for_clients if each != governing or not is_headless),
        governing if has_names and port == DEFAULT_PORT and not hook_needs_names else "",
        token,
        source if source and copy != pod.values.content(kinds.SECRET, source) else "",
        tuple(selecting),
        synced_by(stateful_set),
        hook_needs_names,
        await clients_of_pods(api, wanted, stateful_set) if hook_needs_names else (),
        tuple(dropped_settings(spec, pod.container["name"], pods_of(wanted))),
        await names_of(api, kinds.NETWORK_POLICY, namespace, lambda each: limits(each, labels)),
        await names_of(api, CRON_JOB, namespace, lambda job: (governing or name) in str(job)),
        await lost_shields(api, namespace, labels, ours),
    )


def has_upgrade_hook(stateful_set: KubeObject, pod: PodSettings) -> bool:
    """Bitnami's chart 11 has brought the hook, and dropped `initialClusterState`."""
    chart = part(stateful_set, "metadata", "labels").get("helm.sh/chart", "")
    if release := re.search(r"-(\d+)\.\d+\.\d+", chart):
        return pod.is_bitnami and int(release[1]) >= 11
    return pod.is_bitnami and "initial-cluster-state" not in pod.options


async def clients_of_pods(
    api: KubeApi, wanted: ClusterSpec, stateful_set: KubeObject
) -> tuple[str, ...]:
    """Name the pods and ConfigMaps of the namespace that mention the headless Service."""
    clients = []
    program = part(stateful_set, "spec", "template", "metadata", "labels").get(
        PROGRAM_LABEL, "etcd"
    )
    for kind in (kinds.POD, kinds.CONFIG_MAP):
        for each in await api.list(kind, pods_of(wanted).namespace):
            labels = part(each, "metadata", "labels")
            is_of_etcd = labels.get(PROGRAM_LABEL) == program or CLUSTER_LABEL in labels
            settings = str([each.get("data"), items(each, "spec", "containers")])
            if not is_of_etcd and stateful_set["spec"]["serviceName"] in settings:
                clients.append(f"{kind.name.lower()}/{name_of(each)}")
    return tuple(clients)


def synced_by(stateful_set: KubeObject) -> str:
    """Argo CD before 3.0 sets only a label that Helm's charts have too, but no Helm annotation."""
    about = stateful_set["metadata"]
    marks = [*part(about, "labels"), *part(about, "annotations")]
    writers = [each.get("manager", "") for each in items(about, "managedFields")]
    for sign, program in SYNCING.items():
        if any(sign in each for each in (*marks, *writers)):
            return program
    is_rendered = "app.kubernetes.io/instance" in marks and "meta.helm.sh/release-name" not in marks
    return "Perhaps Argo CD" if is_rendered else ""


def dropped_settings(spec: KubeObject, container: str, ours: PodsSpec) -> Iterator[str]:
    """Name them for the spec of a StatefulSet, in which etcd has this `container`."""
    pod = part(spec, "template", "spec")
    for key, value in (pod | part(pod, "affinity")).items():
        if value and key not in REPLACED and value not in DEFAULTS:
            yield key
    yield from (f"the container {x['name']}" for x in pod["containers"] if x["name"] != container)
    needless = dict(ours.labels + ours.annotations) | part(spec, "selector", "matchLabels")
    for kind in ("label", "annotation"):
        keys = part(spec, "template", "metadata", f"{kind}s").keys() - needless
        yield from (f"the {kind} {key}" for key in sorted(keys) if not key.startswith(OF_HELM))


async def names_of(
    api: KubeApi, kind: KubeKind, namespace: str, has_spec: Callable[[KubeObject], bool]
) -> tuple[str, ...]:
    try:
        objects = await api.list(kind, namespace)
    except KubeForbidden:
        return (f"any {kind.plural} (you may not list them)",)
    return tuple(f"{kind.name.lower()}/{name_of(x)}" for x in objects if has_spec(x["spec"]))


async def lost_shields(
    api: KubeApi, namespace: str, old_labels: KubeObject, new_labels: KubeObject
) -> tuple[str, ...]:
    """Name the policies that keep clients from the old pods, unless one governs the new pods."""
    try:
        policies = await api.list(kinds.NETWORK_POLICY, namespace)
    except KubeForbidden:
        return ()  # `names_of` reports that
    if any(governs_ingress(each["spec"], new_labels) for each in policies):
        return ()
    shields = (each for each in policies if keeps_clients_away(each["spec"], old_labels))
    return tuple(f"networkpolicy/{name_of(each)}" for each in shields)


def governs_ingress(policy: KubeObject, labels: KubeObject) -> bool:
    return "Ingress" in policy["policyTypes"] and selects(part(policy, "podSelector"), labels)


def keeps_clients_away(policy: KubeObject, labels: KubeObject) -> bool:
    rules = items(policy, "ingress")
    is_open = bool(rules) and not any(rule.get("from") for rule in rules)
    return governs_ingress(policy, labels) and not is_open


def limits(policy: KubeObject, labels: KubeObject) -> bool:
    """Tell whether it keeps some pods away. Bitnami's default policy only limits the ports."""
    directions = [items(policy, each.lower()) for each in policy["policyTypes"]]
    names_pods = any(x.get("from") or x.get("to") for rules in directions for x in rules)
    return selects(part(policy, "podSelector"), labels) and (names_pods or not all(directions))
