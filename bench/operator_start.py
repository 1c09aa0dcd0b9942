"""Measures how long a running operator takes to build a cluster, and compares it with a plain
StatefulSet of three etcd pods with a static bootstrap and without TLS.

    python -m bench.operator_start [--rounds 3] [--nodes 3]

Both get new volumes. The operator's time ends when it has verified the cluster, and that of the
StatefulSet when all pods are ready. Needs root.
"""

from __future__ import annotations

import secrets
import sys
from typing import Any

from bench.budgets import Budget
from bench.harness import Report, command_line, in_turns, positive, scratch, timed
from lab.hosts.installations.operated import OPERATOR, Operated
from lab.hosts.kubernetes.namespaces import Namespace
from lab.hosts.kubernetes.playground import Playground

BUDGET = Budget(2, "as much again for certificates and checks")
PATIENCE = "--timeout=200s"


def main() -> int:
    parser = command_line(__doc__, rounds=3)
    parser.add_argument("--nodes", type=positive, default=3, help="of Kubernetes")
    options, report = parser.parse_args(), Report()
    with (
        scratch() as folder,
        Playground.up(nodes=options.nodes) as playground,
        playground.namespace(folder) as namespace,
    ):
        Operated(namespace).install_operator()
        namespace.wait_until_ready(1, OPERATOR)
        ways = {"operator": lambda: by_operator(namespace), "plain": lambda: plain(namespace)}
        times = in_turns(options.rounds, ways, warm_up=True)
    report.ratio("a new cluster", times["operator"], times["plain"], "a StatefulSet", BUDGET)
    return report.exit_code


def by_operator(namespace: Namespace) -> float:
    cluster = Operated(namespace, f"new-{secrets.token_hex(2)}")

    def create() -> None:
        namespace.apply(cluster.example())
        cluster.kubectl("wait", "--for=jsonpath={.status.phase}=Healthy", PATIENCE)

    seconds = timed(create)
    cluster.kubectl("delete")
    namespace.kubectl("delete", "statefulsets", "--all", "--cascade=foreground")
    return seconds


def plain(namespace: Namespace) -> float:
    name = f"plain-{secrets.token_hex(2)}"

    def create() -> None:
        namespace.apply(*plain_objects(name, namespace))
        ready = "--for=jsonpath={.status.readyReplicas}=3"
        namespace.kubectl("wait", f"statefulset/{name}", ready, PATIENCE)

    seconds = timed(create)
    namespace.kubectl("delete", "statefulsets", "--all", "--cascade=foreground")
    return seconds


def plain_objects(name: str, namespace: Namespace) -> list[dict[str, Any]]:
    """As fast as it can be: all pods start at once, and are probed every second."""
    labels, domain = {"app": name}, f"{name}.{namespace.name}.svc"
    peers = ",".join(f"{name}-{n}=http://{name}-{n}.{domain}:2380" for n in range(3))
    container = {
        "name": "etcd",
        "image": namespace.playground.etcd_image("3.6"),
        "command": [
            *("/usr/local/bin/etcd", "--name=$(POD)", "--data-dir=/data/etcd"),
            *("--listen-peer-urls=http://0.0.0.0:2380", "--listen-client-urls=http://0.0.0.0:2379"),
            f"--initial-advertise-peer-urls=http://$(POD).{domain}:2380",
            f"--advertise-client-urls=http://$(POD).{domain}:2379",
            f"--initial-cluster={peers}",
        ],
        "env": [{"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}],
        "readinessProbe": {"httpGet": {"path": "/readyz", "port": 2379}, "periodSeconds": 1},
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    user = {"runAsNonRoot": True, "runAsUser": 65532, "fsGroup": 65532}
    pod = {
        "containers": [container],
        "securityContext": user | {"seccompProfile": {"type": "RuntimeDefault"}},
    }
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "8Gi"}}}
    service = {"clusterIP": "None", "publishNotReadyAddresses": True, "selector": labels}
    members = {
        "serviceName": name,
        "replicas": 3,
        "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    }
    about = {"metadata": {"name": name}}
    return [
        {"apiVersion": "v1", "kind": "Service", **about, "spec": service},
        {"apiVersion": "apps/v1", "kind": "StatefulSet", **about, "spec": members},
    ]


if __name__ == "__main__":
    sys.exit(main())
