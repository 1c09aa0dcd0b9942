"""etcd as others install it. These imitate the layouts of their charts, not their images."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import trustme
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from lab.hosts.etcd_binaries import etcd_folder
from lab.hosts.kubernetes import pod_images
from lab.hosts.kubernetes.namespaces import Namespace
from lab.support.waits import until

PASSWORD = "first pa$$word"
SECURITY = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "runAsNonRoot": True,
    "runAsUser": 1001,
    "seccompProfile": {"type": "RuntimeDefault"},
}
POD_NAME = {"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}
SCRIPTS = "/opt/bitnami/scripts/etcd"
TOOLS = (
    *("chmod", "chown", "cut", "dd", "dirname", "getent", "grep", "head", "id", "ls", "mv"),
    *("readlink", "rm", "rmdir", "sed", "stat", "sync", "tail", "touch", "tr", "truncate"),
)


def image_with_tools(namespace: Namespace, release: str = "") -> str:
    playground = namespace.playground
    release = release or playground.release("3.5")
    name = pod_images.etcd_name(release).replace("etcd:", "etcd-with-tools:")
    for node in playground.nodes:
        if not pod_images.has_image(node, name):
            base = pod_images.of_etcd(etcd_folder() / release, with_shell=True)
            pod_images.load(pod_images.with_tools(base, name, TOOLS), node)
    return name


def document(kind: str, name: str, **rest: Any) -> dict[str, Any]:
    version = {"StatefulSet": "apps/v1", "Job": "batch/v1"}.get(kind, "v1")
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **rest}


def secret(name: str, content: dict[str, bytes], **rest: Any) -> dict[str, Any]:
    data = {key: base64.b64encode(value).decode() for key, value in content.items()}
    return document("Secret", name, data=data, **rest)


def service(name: str, labels: dict[str, str], *, headless: bool = False) -> dict[str, Any]:
    ports = [
        {"name": "client", "port": 2379, "targetPort": "client"},
        {"name": "peer", "port": 2380, "targetPort": "peer"},
    ]
    own = {"clusterIP": "None", "publishNotReadyAddresses": True} if headless else {}
    return document("Service", name, spec={"selector": labels, "ports": ports, **own})


def stateful_set(
    name: str,
    labels: dict[str, str],
    replicas: int,
    container: dict[str, Any],
    volumes: list[dict[str, Any]],
    *,
    persistent: bool = True,
) -> dict[str, Any]:
    ports = [{"name": "client", "containerPort": 2379}, {"name": "peer", "containerPort": 2380}]
    pod = {
        "containers": [{"name": "etcd", "ports": ports, "securityContext": SECURITY, **container}],
        "securityContext": {"fsGroup": 1001},
        "terminationGracePeriodSeconds": 10,
        "volumes": volumes if persistent else [*volumes, {"name": "data", "emptyDir": {}}],
    }
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    spec = {
        "replicas": replicas,
        "serviceName": f"{name}-headless",
        "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}] * persistent,
    }
    return document("StatefulSet", name, spec=spec)


def pair(issued: trustme.LeafCert, certificate: str, key: str) -> dict[str, bytes]:
    return {certificate: issued.cert_chain_pems[0].bytes(), key: issued.private_key_pem.bytes()}


def bitnami(
    namespace: Namespace,
    name: str = "etcd",
    replicas: int = 3,
    *,
    chart: int = 12,
    tls: bool = False,
    password_file: bool = False,
    more: Mapping[str, str] | None = None,
) -> list[dict[str, Any]]:
    """With a password for root and signed tokens, which are the chart's defaults. `tls`: for
    clients. `more`: variables. The StatefulSet comes last."""
    labels = {"app.kubernetes.io/name": "etcd", "app.kubernetes.io/instance": name}
    domain = f"{name}-headless.{namespace.name}.svc.cluster.local"
    scheme, own = "https" if tls else "http", f"{name}.{namespace.name}.svc.cluster.local"
    peers = (f"{name}-{x}=http://{name}-{x}.{domain}:2380" for x in range(replicas))
    token = "/opt/bitnami/etcd/certs/token"
    values = {
        "ETCD_ON_K8S": "yes",
        "ETCD_NAME": "$(POD)",
        "ETCD_DATA_DIR": "/bitnami/etcd/data",
        "ETCD_AUTH_TOKEN": f"jwt,priv-key={token}/jwt-token.pem,sign-method=RS256,ttl=10m",
        "ETCD_ADVERTISE_CLIENT_URLS": f"{scheme}://$(POD).{domain}:2379,{scheme}://{own}:2379",
        "ETCD_LISTEN_CLIENT_URLS": f"{scheme}://0.0.0.0:2379",
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": f"http://$(POD).{domain}:2380",
        "ETCD_LISTEN_PEER_URLS": "http://0.0.0.0:2380",
        "ETCD_INITIAL_CLUSTER": ",".join(peers),
        "ETCD_INITIAL_CLUSTER_TOKEN": "etcd-cluster-k8s",
        "ETCD_AUTO_COMPACTION_MODE": "revision",
        "ETCD_AUTO_COMPACTION_RETENTION": "100000",
        "ETCD_BCRYPT_COST": "4",  # every command logs in
        "ETCD_CLUSTER_DOMAIN": domain,
        "CHART": str(chart),
    }
    if chart < 11:
        values["ETCD_INITIAL_CLUSTER_STATE"] = "new"
    signing = rsa.generate_private_key(65537, 2048).private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.TraditionalOpenSSL,
        serialization.NoEncryption(),
    )
    secrets = {
        name: ("/opt/bitnami/etcd/secrets", {"etcd-root-password": PASSWORD.encode()}),
        f"{name}-jwt-token": (token, {"jwt-token.pem": signing}),
    }
    if tls:
        ca, folder = trustme.CA(), "/opt/bitnami/etcd/certs/client"
        files = {"ca.crt": ca.cert_pem.bytes(), **pair(ca.issue_cert(own), "cert.pem", "key.pem")}
        secrets[f"{name}-certs"] = (f"{folder}/", files)
        values |= {"ETCD_CERT_FILE": f"{folder}/cert.pem", "ETCD_KEY_FILE": f"{folder}/key.pem"}
        values |= {"ETCD_TRUSTED_CA_FILE": f"{folder}/ca.crt", "ETCD_CLIENT_CERT_AUTH": "true"}
    values |= more or {}
    variables = [POD_NAME, *({"name": key, "value": value} for key, value in values.items())]
    mounted = {f"secret-{i}": x for i, x in enumerate(secrets) if password_file or x != name}
    if password_file:
        path = "/opt/bitnami/etcd/secrets/etcd-root-password"
        variables.append({"name": "ETCD_ROOT_PASSWORD_FILE", "value": path})
    else:
        source = {"secretKeyRef": {"name": name, "key": "etcd-root-password"}}
        variables.append({"name": "ETCD_ROOT_PASSWORD", "valueFrom": source})
    container = {
        "image": image_with_tools(namespace),
        "command": [f"{SCRIPTS}/entrypoint.sh"],
        "env": variables,
        "readinessProbe": {"tcpSocket": {"port": 2379}, "periodSeconds": 1},
        "volumeMounts": [
            {"name": "data", "mountPath": "/bitnami/etcd"},
            {"name": "scripts", "mountPath": SCRIPTS},
            *({"name": volume, "mountPath": secrets[x][0]} for volume, x in mounted.items()),
        ],
    }
    volumes = [{"name": volume, "secret": {"secretName": x}} for volume, x in mounted.items()]
    volumes.append({"name": "scripts", "configMap": {"name": name, "defaultMode": 0o555}})
    script = Path(__file__).with_name("bitnami_chart.sh").read_text()
    scripts = dict.fromkeys(("entrypoint.sh", "prestop.sh", "preupgrade.sh"), script)
    if chart < 11 and replicas > 1:
        container["lifecycle"] = {"preStop": {"exec": {"command": [f"{SCRIPTS}/prestop.sh"]}}}
    return [
        document("ConfigMap", name, data=scripts),
        *(secret(each, content) for each, (_, content) in secrets.items()),
        service(name, labels),
        service(f"{name}-headless", labels, headless=True),
        stateful_set(name, labels, replicas, container, volumes),
    ]


def enable_auth(namespace: Namespace, pod: str, *flags: str) -> None:
    def run(*words: str) -> str:
        return namespace.kubectl("exec", pod, "--", "etcdctl", *flags, *words, check=False)

    until(lambda: "OK" in run("put", "before", "1"), 120)
    run("user", "add", f"root:{PASSWORD}")
    assert "Enabled" in run("auth", "enable")


def with_flags(
    namespace: Namespace, name: str, replicas: int, *flags: str, scheme: str = "http"
) -> dict[str, Any]:
    """The container of a plain StatefulSet, in the official image."""
    domain = f"{name}-headless.{namespace.name}.svc"
    peers = (f"{name}-{x}=http://{name}-{x}.{domain}:2380" for x in range(replicas))
    return {
        "image": namespace.playground.etcd_image("3.5"),
        "command": [
            *("etcd", "--name=$(POD)", "--data-dir", "/var/run/etcd/data"),
            f"--listen-client-urls={scheme}://0.0.0.0:2379",
            f"--advertise-client-urls={scheme}://$(POD).{domain}:2379",
            "--listen-peer-urls=http://0.0.0.0:2380",
            f"--initial-advertise-peer-urls=http://$(POD).{domain}:2380",
            f"--initial-cluster={','.join(peers)}",
            *flags,
        ],
        "env": [POD_NAME],
        "volumeMounts": [{"name": "data", "mountPath": "/var/run/etcd"}],
    }


def plain(
    namespace: Namespace, name: str, replicas: int, *, persistent: bool = True, **more: Any
) -> list[dict[str, Any]]:
    container = with_flags(namespace, name, replicas) | more
    return [
        service(f"{name}-headless", {"app": name}, headless=True),
        stateful_set(name, {"app": name}, replicas, container, [], persistent=persistent),
    ]


def kamaji(namespace: Namespace, name: str) -> list[dict[str, Any]]:
    """One member. The certificate of root is in a Secret that it does not mount."""
    ca, pki = trustme.CA(), "/etc/etcd/pki"
    server = ca.issue_cert(f"*.{name}-headless.{namespace.name}.svc", common_name="etcd")
    root = ca.issue_cert("root", common_name="root")
    stranger = trustme.CA().issue_cert("root", common_name="root")
    files = (f"--cert-file={pki}/server.pem", f"--key-file={pki}/server-key.pem")
    trust = ("--client-cert-auth=true", f"--trusted-ca-file={pki}/ca.crt")
    container = with_flags(namespace, name, 1, *files, *trust, scheme="https")
    container["volumeMounts"].append({"name": "certs", "mountPath": pki})
    paths = {"ca.crt": "ca.crt", "tls.crt": "server.pem", "tls.key": "server-key.pem"}
    source = {"name": f"{name}-certs", "items": [{"key": k, "path": x} for k, x in paths.items()]}
    volume = {"name": "certs", "projected": {"sources": [{"secret": source}]}}
    tls = {"type": "kubernetes.io/tls"}
    own = {"ca.crt": ca.cert_pem.bytes(), **pair(server, "tls.crt", "tls.key")}
    return [
        secret(f"{name}-certs", own, **tls),
        secret("another-root", pair(stranger, "tls.crt", "tls.key"), **tls),
        secret(f"{name}-root-client-certs", pair(root, "tls.crt", "tls.key"), **tls),
        service(f"{name}-headless", {"app": name}, headless=True),
        stateful_set(name, {"app": name}, 1, container, [volume]),
    ]
