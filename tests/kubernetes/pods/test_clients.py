"""The Secrets of programs in Kubernetes."""

from __future__ import annotations

import base64
import shlex

from lab.hosts.kubernetes.namespaces import Namespace
from lab.support.extent import only_long
from tests.kubernetes.pods.with_data import ClusterWithData
from tests.kubernetes.pods.workloads import reading_deployment

pytestmark = only_long


def test_clients_in_other_namespaces_follow_a_rotation_of_the_cas(namespace: Namespace) -> None:
    with namespace.playground.namespace(namespace.laptop.folder / "apps") as apps:
        cluster = ClusterWithData(
            namespace,
            "auth: {users: [{name: other, roles: [root]}, {name: Jo Doe, login: password}]}\n"
            "consumers:\n  - {program: other}\n"
            f"  - {{program: milvus, namespace: {apps.name}, secret: etcd, workloads: [deployment/milvus]}}\n",
        )
        apps.apply(reading_deployment(apps))
        cluster.build()
        (of_user,) = (x for x in namespace.list("secret") if "jo-doe" in x["metadata"]["name"])
        assert base64.b64decode(of_user["data"]["username"]) == b"Jo Doe"
        before = apps.get("secret", "etcd")["data"]
        with cluster.client():
            cluster.run("pki", "rotate-ca", "--yes")
        after = apps.get("secret", "etcd")["data"]
        assert all(after[key] != before[key] for key in ("ca.crt", "tls.crt", "tls.key"))
        files = ["--cacert=/etcd/ca.crt", "--cert=/etcd/tls.crt", "--key=/etcd/tls.key"]
        url = base64.b64decode(after["endpoints"]).decode()
        apps.wait_until_ready(1)
        etcdctl = ("exec", "deployment/milvus", "--", "etcdctl", *files, f"--endpoints={url}")
        assert apps.kubectl(*etcdctl, "put", "by-dev/meta", "1") == "OK\n"
        outside_its_prefix = ["kubectl", "-n", apps.name, *etcdctl, "put", "elsewhere", "1"]
        denied = apps.shell(shlex.join(outside_its_prefix), check=False)
        assert "etcdserver: permission denied" in denied.stderr
        cluster.require_nothing_to_do()
