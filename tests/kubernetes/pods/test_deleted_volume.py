"""The claim and the volume of the only member are both deleted under its pod."""

from lab.hosts.kubernetes.namespaces import Namespace
from lab.support.extent import only_long
from tests.kubernetes.pods.pod_cluster import PodCluster

CLUSTER = """
name: prod
etcd: {{version: {release}}}
hosts:
  kind: kubernetes
  kubernetes: {{namespace: {namespace}, image: lab.invalid/etcd, one-per-node: false}}
members: 1
"""


@only_long
def test_the_only_member_leaves_a_terminating_volume_with_its_keys(namespace: Namespace) -> None:
    cluster, release = PodCluster(namespace), namespace.playground.release("3.6")
    cluster.laptop.write(CLUSTER.format(release=release, namespace=namespace.name))
    cluster.run("apply", "--yes")
    cluster.run("kv", "put", "color", "green")
    (claim,) = namespace.list("pvc")
    namespace.kubectl("delete", "pvc", claim["metadata"]["name"], "--wait=false")
    namespace.kubectl("delete", "pv", claim["spec"]["volumeName"], "--wait=false")

    finding = cluster.laptop.json_output("doctor")["findings"][0]
    assert finding["rule"] == "POD-009" and "finalizers" not in finding["remedy"]
    save, retain, add, remove = (each["line"] for each in finding["commands"])
    cluster.run(*save.split()[1:])
    namespace.shell(retain)
    cluster.follow(add.replace("NAME", "etcd-1"), "etcdpilot member add")
    cluster.follow(remove, "etcdpilot member remove")

    cluster.wait_until_healthy(1)
    assert list(cluster.ids()) == ["etcd-1"]
    assert "green" in cluster.run("kv", "get", "color")
