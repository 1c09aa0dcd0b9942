"""The cluster file for the members that take the place of a chart's."""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress

import yaml

from etcdpilot.clusterfile import option_checks
from etcdpilot.clusterfile.load import load
from etcdpilot.clusterfile.option_checks import why_option_is_owned
from etcdpilot.clusterfile.write import SCHEMA_LINE
from etcdpilot.kube.api_types import KubeObject
from etcdpilot.kube.objects import items, part
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.selection import PodsAsked
from etcdpilot.rendering.pods import filled

# They name files, addresses or the first start of the old pods.
NOT_TAKEN = re.compile(r"-(file|dir|urls|outputs)$|^(discovery|initial-cluster|force-new|peer-)")
DOMAIN = re.compile(r"\.svc\.([a-z0-9.-]+?)\.?:")
HEAD = """\
{schema}
# Written from what was found in statefulset/{name}. You can edit it before the first step.
"""


def moving_in_file(
    name: str,
    asked: PodsAsked,
    stateful_set: KubeObject,
    container: KubeObject,
    *,
    version: Version,
    options: Mapping[str, str],
    nodes: Sequence[str],
    image: str,
    encrypted: bool = False,
) -> str:
    """With the sizes, the places and the options of the old pods. `nodes`: that of each."""
    count = max(3, (len(nodes) - 1) | 1)  # an even number tolerates no more failures
    pod = part(stateful_set, "spec", "template", "spec")
    claim = part(next(iter(items(stateful_set, "spec", "volumeClaimTemplates")), {}), "spec")
    storage = {
        "class": claim.get("storageClassName"),
        "size": part(claim, "resources", "requests").get("storage"),
    }
    resources = {
        side: {k: x for k, x in amounts.items() if k in ("cpu", "memory", "ephemeral-storage")}
        for side in ("requests", "limits")
        if (amounts := part(container, "resources", side))
    }
    domain = DOMAIN.search(options.get("initial-advertise-peer-urls", ""))
    kubernetes = {
        "namespace": asked.namespace,
        "context": asked.context,
        "kubeconfig": asked.kubeconfig,
        "image": image,
        "pull-secrets": [each["name"] for each in items(pod, "imagePullSecrets")],
        "storage": filled(storage),
        "resources": resources,
        "node-selector": pod.get("nodeSelector"),
        "tolerations": pod.get("tolerations"),
        "priority-class": pod.get("priorityClassName"),
        "one-per-node": None if len(set(nodes)) >= count else False,
        "run-as": user_of(pod, container),
        "cluster-domain": domain and domain[1],
    }
    secrets = {"server": f"{name}-server", "peer": f"{name}-peer", "operator": f"{name}-root"}
    document = {
        "name": name,
        "etcd": {"version": str(version), "options": taken_options(options, version)},
        "tls": {"secrets": secrets} if encrypted else {"mode": "off"},
        "hosts": {"kind": "kubernetes", "kubernetes": filled(kubernetes)},
        "members": count,
    }
    body = yaml.safe_dump(document, sort_keys=False, width=1000)
    text = HEAD.format(schema=SCHEMA_LINE, name=asked.name) + body
    load(text)
    return text


def user_of(template: KubeObject, running: KubeObject) -> int | str | None:
    """A user that only the `running` container has was assigned, as OpenShift does it."""
    planned = next((x for x in items(template, "containers") if x["name"] == running["name"]), {})
    fixed = part(template, "securityContext") | part(planned, "securityContext")
    assigned = "auto" if part(running, "securityContext").get("runAsUser") else None
    return fixed.get("runAsUser") or assigned


def taken_options(options: Mapping[str, str], version: Version) -> dict[str, str]:
    """Without compaction the history stays, because clients may read it. Bitnami's image also takes
    options as ETCD_CFG_NAME."""
    taken = {}
    for written, value in options.items():
        name = written.removeprefix("cfg-")
        is_ours = why_option_is_owned(name) or NOT_TAKEN.search(name)
        if value and not is_ours and not option_checks.why_unknown(name, version):
            with suppress(ValueError):
                taken[name] = option_checks.canonical(name, value, version)
    taken.setdefault("auto-compaction-retention", "0")
    return dict(sorted(taken.items()))
