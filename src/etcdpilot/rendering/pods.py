"""The objects of members in Kubernetes. decisions/pods.md has the reasons.

A member has files like one on a host, so the planner compares them in the same way. They are kept
in its ConfigMap and its Secret. Its StatefulSet is made from them when it starts.
"""

import json
from collections.abc import Mapping
from typing import Any

from etcdpilot.model.etcd.supported_processors import CONSENT, needs_consent
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.pod_spec import (
    ALONE_LABEL,
    BINARIES,
    CLIENT_PORT,
    CLUSTER_LABEL,
    COMPONENT_LABEL,
    CONTAINER,
    GROUP,
    MEMBER_LABEL,
    METRICS_PORT,
    PEER_PORT,
    VOLUME_PATH,
    VOTER_LABEL,
    PodsSpec,
    client_service,
    object_name,
    peer_service,
    secret_name,
)
from etcdpilot.model.state.member_state import majority
from etcdpilot.rendering.options import Options, flag, variable

Document = dict[str, Any]

STATEFUL_SET_FILE, CLAIM_FILE, BOOTSTRAP_FILE = "statefulset.json", "claim.json", "bootstrap.json"
SERVICES_FILE = "services.json"  # stands for the objects that all members share, and for drift
TOKEN_PATH = "/etc/etcd-token"
RELEASE_ANNOTATION = f"{GROUP}/release"
ZONE, NODE = "topology.kubernetes.io/zone", "kubernetes.io/hostname"

# The kubelet reads these from the ConfigMap at every start of the container. Arguments would stay
# as they were for the life of the pod, also after a reboot of its node.
BOOTSTRAP = ("initial-cluster", "initial-cluster-state", "initial-cluster-token")
# The guard. etcd reads `initial-cluster` only if it has no WAL, and then ends with this text.
NO_DATA = "etcdpilot-keeps-this-member-down-because-it-has-lost-its-data"
GUARDED = {"initial-cluster": f"guard={NO_DATA}", "initial-cluster-state": "existing"}
# For a member that a restore has left out. etcd checks this value at every start, and quotes it.
REPLACED = {
    "initial-cluster-state": "etcdpilot-keeps-this-member-down-because-its-cluster-was-replaced. "
    "To let it start all the same, set initial-cluster-state to existing in its ConfigMap"
}

CONTAINER_SECURITY: Document = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "readOnlyRootFilesystem": True,
}


def pods_of(wanted: ClusterSpec) -> PodsSpec:
    assert wanted.pods is not None, f"{wanted.name} does not run in pods"
    return wanted.pods


def as_text(document: Document) -> str:
    return json.dumps(document, indent=2) + "\n"


def filled(document: Document) -> Document:
    """Without the keys that have no value."""
    return {key: value for key, value in document.items() if value not in (None, "", [], {})}


def members_of(cluster: str) -> dict[str, str]:
    """The labels of the pods of all members, and of no temporary pod."""
    return {CLUSTER_LABEL: cluster, COMPONENT_LABEL: "member"}


def voters_of(cluster: str) -> dict[str, str]:
    return members_of(cluster) | {VOTER_LABEL: "true"}


def labels_of(cluster: str, member: str = "") -> dict[str, str]:
    """Without app.kubernetes.io/instance: Argo CD deletes what has the name of its application
    there, but is not in Git."""
    own = members_of(cluster) | {MEMBER_LABEL: plain_name(member)} if member else {}
    return {
        "app.kubernetes.io/name": "etcd",
        "app.kubernetes.io/managed-by": "etcdpilot",
        CLUSTER_LABEL: cluster,
    } | own


def head(wanted: ClusterSpec, kind: str, name: str, member: str = "", api: str = "v1") -> Document:
    """No object has an owner, so none is deleted with another one."""
    namespace, labels = pods_of(wanted).namespace, labels_of(wanted.name, member)
    metadata = {"name": name, "namespace": namespace, "labels": labels}
    return {"apiVersion": api, "kind": kind, "metadata": metadata}


def pod_basics(wanted: ClusterSpec, member: MemberSpec) -> Document:
    """What the pod of a member has in common with temporary pods that use its volume."""
    pods = pods_of(wanted)
    user = dict.fromkeys(("runAsUser", "runAsGroup", "fsGroup"), pods.run_as)
    tolerations = (
        {"key": x.key, "operator": x.operator, "value": x.value, "effect": x.effect}
        | {"tolerationSeconds": x.seconds}
        for x in pods.tolerations
    )
    return filled(
        {
            "automountServiceAccountToken": False,
            "enableServiceLinks": False,  # etcd would take ETCD_* of a Service for its options
            "securityContext": {
                "runAsNonRoot": True,
                **filled(user),
                "fsGroupChangePolicy": "OnRootMismatch",
                "seccompProfile": {"type": "RuntimeDefault"},
            },
            "imagePullSecrets": [{"name": name} for name in pods.pull_secrets],
            "nodeSelector": dict(pods.node_selector) | filled({ZONE: member.zone}),
            "tolerations": [filled(each) for each in tolerations],
            "priorityClassName": pods.priority_class,
        }
    )


def own_node(wanted: ClusterSpec) -> dict[str, str]:
    return {ALONE_LABEL: "true"} if pods_of(wanted).one_per_node else {}


def template_labels(wanted: ClusterSpec, member: str) -> dict[str, str]:
    return labels_of(wanted.name, member) | own_node(wanted) | dict(pods_of(wanted).labels)


def spreading(wanted: ClusterSpec) -> Document:
    """Zones are only preferred, because nodes need not have one. The rule of a running pod also
    binds new ones, so it names only those that have it too. Otherwise `one-per-node: false` would
    not help a member that finds no node."""
    others = {"labelSelector": {"matchLabels": members_of(wanted.name)}}
    nodes, zones = others | {"topologyKey": NODE}, others | {"topologyKey": ZONE}
    alone = nodes | {"labelSelector": {"matchLabels": members_of(wanted.name) | own_node(wanted)}}
    terms = {
        "requiredDuringSchedulingIgnoredDuringExecution": [alone] if own_node(wanted) else [],
        "preferredDuringSchedulingIgnoredDuringExecution": [
            {"weight": 100, "podAffinityTerm": term} for term in (zones, nodes)
        ],
    }
    return {"podAntiAffinity": filled(terms)}


def readiness_path(version: Version) -> str:
    """A full database still serves reads and deletions, so its alarm must not take it from its
    clients."""
    first = Version(3, 4, 29) if version.line == (3, 4) else Version(3, 5, 11)
    return "/readyz" if version >= first else "/health?exclude=NOSPACE"


def etcd_container(wanted: ClusterSpec, version: Version | None) -> Document:
    """Without arguments and volumes."""
    pods = pods_of(wanted)
    image = pods.image_of(version)
    processor = image.rpartition("-")[2]  # who selects the image for it has given their consent
    consent = {"env": [{"name": CONSENT, "value": processor}]}
    return (consent if version and needs_consent(version, processor) else {}) | {
        "name": CONTAINER,
        "image": image,
        "imagePullPolicy": pods.pull_policy,
        "command": [f"{BINARIES}/etcd"],
        "securityContext": CONTAINER_SECURITY,
        "terminationMessagePolicy": "FallbackToLogsOnError",
    }


def member_resources(wanted: ClusterSpec) -> Document:
    pods = pods_of(wanted)
    return filled({"requests": dict(pods.requests), "limits": dict(pods.limits)})


def member_container(wanted: ClusterSpec, member: MemberSpec, options: Options) -> Document:
    """It has no liveness probe and no hook: a restart repairs nothing, and can cost the quorum."""
    assert wanted.version is not None
    settings = object_name(wanted.name, member.name)
    ports = {"client": CLIENT_PORT, "peer": PEER_PORT, "metrics": METRICS_PORT}
    certificates = {"name": "tls", "mountPath": member.paths.tls, "readOnly": True}
    container = etcd_container(wanted, wanted.version)
    return container | {
        "args": [flag(name, value) for name, value in options.items() if name not in BOOTSTRAP],
        "env": [
            {
                "name": variable(name),
                "valueFrom": {"configMapKeyRef": {"name": settings, "key": name}},
            }
            for name in BOOTSTRAP
        ]
        + container.get("env", []),
        "ports": [{"name": name, "containerPort": port} for name, port in ports.items()],
        "readinessProbe": {
            "httpGet": {"path": readiness_path(wanted.version), "port": "metrics"},
            "periodSeconds": 2,
            "timeoutSeconds": 3,
            "failureThreshold": 3,
        },
        "resources": member_resources(wanted),
        "volumeMounts": ([certificates] if wanted.encrypted else []) + token_mounts(options),
    }


def stateful_set(wanted: ClusterSpec, member: MemberSpec, options: Options) -> Document:
    """Without its replicas and its data, which depend on the moment of the start."""
    pods, name = pods_of(wanted), plain_name(member.name)
    secrets = {"tls": secret_name(wanted.name, name), "token": token_secret(wanted.name)}
    container = member_container(wanted, member, options)
    mounted = (each["name"] for each in container["volumeMounts"])
    template = {
        "metadata": {
            "labels": template_labels(wanted, name),
            "annotations": dict(pods.annotations) | {RELEASE_ANNOTATION: str(wanted.version)},
        },
        "spec": pod_basics(wanted, member)
        | {
            "affinity": spreading(wanted),
            "containers": [container],
            "volumes": [secret_volume(each, secrets[each]) for each in mounted],
        },
    }
    return head(wanted, "StatefulSet", object_name(wanted.name, name), name, "apps/v1") | {
        "spec": {
            "serviceName": peer_service(wanted.name),
            "podManagementPolicy": "Parallel",  # else a pod that is not ready could not be stopped
            "updateStrategy": {"type": "OnDelete"},
            "revisionHistoryLimit": 2,
            "selector": {"matchLabels": members_of(wanted.name) | {MEMBER_LABEL: name}},
            "template": template,
        }
    }


def placement(stateful_set_text: str) -> object:
    """Return all that can decide which nodes take the pod."""
    spec = json.loads(stateful_set_text)["spec"]["template"]["spec"]
    return spec | {"containers": [each.get("resources") for each in spec["containers"]]}


def token_secret(cluster: str) -> str:
    return f"{cluster}-token"


def token_mounts(options: Mapping[str, str]) -> list[Document]:
    """For the keys of signed tokens, if `auth-token` names them."""
    is_named = f"={TOKEN_PATH}/" in options.get("auth-token", "")
    return [{"name": "token", "mountPath": TOKEN_PATH, "readOnly": True}] if is_named else []


def secret_volume(name: str, secret: str) -> Document:
    return {"name": name, "secret": {"secretName": secret, "defaultMode": 0o440}}


def data_volume(claim: str) -> Document:
    return {"name": "data", "persistentVolumeClaim": {"claimName": claim}}


def data_mount(directory: str) -> Document:
    """Each claim has a directory of its own, so it never sees old data on a reused volume."""
    return {"name": "data", "mountPath": VOLUME_PATH, "subPath": directory}


def claim_spec(wanted: ClusterSpec) -> Document:
    pods = pods_of(wanted)
    return filled(
        {
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": pods.storage_class,
            "resources": {"requests": {"storage": pods.storage_size}},
        }
    )


def services(wanted: ClusterSpec) -> tuple[Document, Document]:
    """Members must find each other before they are ready. Clients get only ready voters."""
    client, peer, metrics = (
        {"name": name, "port": port, "targetPort": port}
        for name, port in (("client", CLIENT_PORT), ("peer", PEER_PORT), ("metrics", METRICS_PORT))
    )
    peers = {
        "clusterIP": "None",
        "publishNotReadyAddresses": True,
        "selector": members_of(wanted.name),
        "ports": [client, peer, metrics],
    }
    clients = {"selector": voters_of(wanted.name), "ports": [client]}
    return (
        head(wanted, "Service", peer_service(wanted.name)) | {"spec": peers},
        head(wanted, "Service", client_service(wanted.name)) | {"spec": clients},
    )


def budget(wanted: ClusterSpec, members: int) -> Document:
    """`members`: all that are configured, so it is tighter while one joins or leaves. A pod that is
    not ready may go only while the quorum holds, which is the default of Kubernetes."""
    spec = {"minAvailable": majority(members), "selector": {"matchLabels": voters_of(wanted.name)}}
    return head(wanted, "PodDisruptionBudget", wanted.name, api="policy/v1") | {"spec": spec}
