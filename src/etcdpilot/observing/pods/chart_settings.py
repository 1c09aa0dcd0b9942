"""Finds what applies to the pods of a chart, and would not apply to the new members."""

from collections.abc import Callable, Iterator

from etcdpilot.kube.client import KubeApi
from etcdpilot.kube.errors import KubeForbidden
from etcdpilot.kube.interface import KubeKind, KubeObject
from etcdpilot.kube.objects import items, name_of, part, selects
from etcdpilot.model.spec.pods import PodsSpec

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


def limits(policy: KubeObject, labels: KubeObject) -> bool:
    """Tell whether it keeps some pods away. Bitnami's default policy only limits the ports."""
    directions = [items(policy, each.lower()) for each in policy["policyTypes"]]
    names_pods = any(x.get("from") or x.get("to") for rules in directions for x in rules)
    return selects(part(policy, "podSelector"), labels) and (names_pods or not all(directions))
