"""The objects that install the operator. The Helm chart has the same ones, and a test compares."""

from collections.abc import Iterator

from etcdpilot.files.permissions import SAFE
from etcdpilot.kube.api_types import RBAC, KubeObject
from etcdpilot.model.spec.pod_spec import GROUP

NAME = "etcdpilot-operator"
USUAL_NAMESPACE = "etcdpilot"
METRICS_PORT = 8080
HEALTH_PATH = "/healthz"
FOLDER = "/work"
LABELS = {"app.kubernetes.io/name": NAME}

# In the namespaces of the clusters. The operator may write the status of a resource, and nothing
# else of it. It may delete no claim, and it reads no node.
RULES = (
    (GROUP, "etcdclusters", "get list watch"),
    (GROUP, "etcdclusters/status", "patch"),
    ("", "events", "list create"),
    ("", "pods", "get list watch create patch delete"),
    ("", "pods/eviction", "create"),
    ("", "pods/exec", "get create"),
    ("", "pods/log", "get"),
    ("", "pods/portforward", "get create"),
    ("", "persistentvolumeclaims", "get list watch create patch"),
    ("", "secrets", "get create update patch delete"),
    ("", "configmaps", "get create patch delete"),
    ("", "services", "get list watch create patch delete"),
    ("discovery.k8s.io", "endpointslices", "list"),
    ("apps", "statefulsets", "get list create patch delete"),
    ("apps", "deployments", "get patch"),  # the `workloads` of consumers
    ("apps", "daemonsets", "get patch"),
    ("policy", "poddisruptionbudgets", "get list watch create patch delete"),
    ("coordination.k8s.io", "leases", "get create update delete"),
)
ELECTION = (("coordination.k8s.io", "leases", "get create update"),)
# For the users of a namespace, by the built-in roles that include them. Only the operator writes
# the status, which has the approved plan and the last valid spec.
USER_RULES = {
    "view": (
        (GROUP, "etcdclusters", "get list watch"),
        (GROUP, "etcdclusters/status", "get"),
        (GROUP, "etcdclusters/scale", "get"),
    ),
    "edit": (
        (GROUP, "etcdclusters", "create update patch delete deletecollection"),
        (GROUP, "etcdclusters/scale", "update patch"),
    ),
}


def lease_name(watched: tuple[str, ...]) -> str:
    """Operators for other namespaces do not wait for each other."""
    return "-".join((NAME, *sorted(watched)[:1]))


def own_namespace() -> KubeObject:
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    about = {"name": USUAL_NAMESPACE, "labels": labels}
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": about}


def operator_objects(
    image: str, namespace: str, watched: tuple[str, ...], pull_secrets: tuple[str, ...]
) -> Iterator[KubeObject]:
    """Without `watched` namespaces, it works in all."""
    yield {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata(NAME, namespace)}
    yield from permissions(f"{NAME}-election", namespace, ELECTION, namespace)
    for place in watched or ("",):
        yield from permissions(NAME, place, RULES, namespace)
    yield deployment(image, namespace, watched, pull_secrets)
    yield metrics_service(namespace)


def metrics_service(namespace: str) -> KubeObject:
    """It has no address of its own, because each replica has other metrics."""
    port = {"name": "metrics", "port": METRICS_PORT, "targetPort": "metrics"}
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": metadata(NAME, namespace),
        "spec": {"clusterIP": "None", "selector": dict(LABELS), "ports": [port]},
    }


def metadata(name: str, namespace: str) -> KubeObject:
    return {"name": name, **({"namespace": namespace} if namespace else {}), "labels": dict(LABELS)}


def as_rules(rules: tuple[tuple[str, str, str], ...]) -> list[KubeObject]:
    return [
        {"apiGroups": [group], "resources": [resource], "verbs": verbs.split()}
        for group, resource, verbs in rules
    ]


def user_roles() -> Iterator[KubeObject]:
    """They are bound to nobody. Kubernetes adds `view` to `edit`, and `edit` to `admin`."""
    for role, rules in USER_RULES.items():
        labels = {f"rbac.authorization.k8s.io/aggregate-to-{role}": "true"}
        about = {"name": f"{NAME}-{role}", "labels": LABELS | labels}
        yield {
            "apiVersion": RBAC,
            "kind": "ClusterRole",
            "metadata": about,
            "rules": as_rules(rules),
        }


def permissions(
    name: str, place: str, rules: tuple[tuple[str, str, str], ...], home: str
) -> Iterator[KubeObject]:
    """For the account in the namespace `home`. Without a `place`, they hold in all namespaces."""
    role = "Role" if place else "ClusterRole"
    yield {
        "apiVersion": RBAC,
        "kind": role,
        "metadata": metadata(name, place),
        "rules": as_rules(rules),
    }
    yield {
        "apiVersion": RBAC,
        "kind": f"{role}Binding",
        "metadata": metadata(name, place),
        "roleRef": {"apiGroup": RBAC.partition("/")[0], "kind": role, "name": name},
        "subjects": [{"kind": "ServiceAccount", "name": NAME, "namespace": home}],
    }


def deployment(
    image: str, namespace: str, watched: tuple[str, ...], pull_secrets: tuple[str, ...]
) -> KubeObject:
    container = {
        "name": "operator",
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "args": [
            *("operator", "run", f"--image={image}", f"--folder={FOLDER}"),
            *("--metrics-address=$(POD_IP)", f"--metrics-port={METRICS_PORT}"),
            *(f"--watch-namespace={each}" for each in watched),
        ],
        "env": [
            {"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
            {"name": "HOME", "value": FOLDER},
            {"name": "TMPDIR", "value": FOLDER},
            {"name": SAFE, "value": FOLDER},  # its mode is 0777, but nobody else is in this pod
        ],
        "ports": [{"name": "metrics", "containerPort": METRICS_PORT}],
        "startupProbe": {
            "tcpSocket": {"port": "metrics"},
            "periodSeconds": 5,
            "failureThreshold": 120,
        },
        "readinessProbe": {"tcpSocket": {"port": "metrics"}},
        "livenessProbe": {
            "httpGet": {"path": HEALTH_PATH, "port": "metrics"},
            "periodSeconds": 30,
            "timeoutSeconds": 20,
            "failureThreshold": 4,
        },
        "resources": {"requests": {"cpu": "100m", "memory": "256Mi"}},
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"]},
            "readOnlyRootFilesystem": True,
        },
        "volumeMounts": [{"name": "work", "mountPath": FOLDER}],
    }
    pod = {
        "serviceAccountName": NAME,
        "enableServiceLinks": False,
        **({"imagePullSecrets": [{"name": each} for each in pull_secrets]} if pull_secrets else {}),
        # The image names the user, and OpenShift chooses another.
        "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [container],
        "volumes": [{"name": "work", "emptyDir": {}}],
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": metadata(NAME, namespace),
        "spec": {
            "replicas": 1,
            "selector": {"matchLabels": dict(LABELS)},
            "template": {"metadata": {"labels": dict(LABELS)}, "spec": pod},
        },
    }
