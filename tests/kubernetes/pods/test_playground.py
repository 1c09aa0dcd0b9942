"""What the other tests rely on."""

from __future__ import annotations

import pytest

from lab.hosts.kubernetes.namespaces import Namespace
from lab.support.extent import only_long
from lab.support.programs import LabError
from lab.support.waits import until
from tests.kubernetes.pods.pod_security import RESTRICTED


def claim(size: str) -> dict:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "data"},
        "spec": spec,
    }


def etcd_pod(namespace: Namespace, security: dict) -> dict:
    urls = ["--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://etcd:2379"]
    container = {
        "name": "etcd",
        "image": namespace.playground.etcd_image("3.5"),
        "command": ["etcd", "--data-dir=/data/etcd", *urls],
        "securityContext": security,
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    spec = {
        "containers": [container],
        "securityContext": {"fsGroup": 65532},
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
    }
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "etcd", "labels": {"app": "etcd"}},
        "spec": spec,
    }


@only_long
def test_a_namespace_refuses_pods_that_are_not_restricted(namespace: Namespace) -> None:
    until(lambda: namespace.get("serviceaccount", "default"), 60)
    with pytest.raises(LabError, match="violates PodSecurity"):
        namespace.apply(etcd_pod(namespace, {}))


@only_long
def test_etcd_has_no_shell_and_a_volume_that_grows(namespace: Namespace) -> None:
    until(lambda: namespace.get("serviceaccount", "default"), 60)
    namespace.apply(claim("1Gi"), etcd_pod(namespace, RESTRICTED))
    namespace.kubectl("expose", "pod/etcd", "--port=2379")
    namespace.wait_until_ready(1)
    with namespace.writer([f"http://etcd.{namespace.name}.svc:2379"]) as report:
        namespace.apply(claim("2Gi"))
        until(lambda: namespace.get("pvc", "data")["status"]["capacity"] == {"storage": "2Gi"}, 60)
    assert report["given_up"] == 0
    assert (namespace.volume_of("data") / "etcd/member/snap/db").exists()
    with pytest.raises(LabError, match="executable file not found"):
        namespace.kubectl("exec", "etcd", "--", "sh", "-c", "true")


@only_long
def test_the_image_of_etcdpilot_runs_without_root(namespace: Namespace) -> None:
    until(lambda: namespace.get("serviceaccount", "default"), 60)
    container = {"name": "it", "image": namespace.playground.image(), "args": ["--version"]}
    spec = {"containers": [{**container, "securityContext": RESTRICTED}], "restartPolicy": "Never"}
    namespace.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "it"}, "spec": spec})
    until(lambda: namespace.get("pod", "it")["status"]["phase"] in ("Succeeded", "Failed"), 120)
    assert namespace.kubectl("logs", "it") == namespace.laptop.run("--version").stdout
