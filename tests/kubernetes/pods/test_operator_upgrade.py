"""The first released operator is replaced by today's, with its definition and its rights."""

from __future__ import annotations

import pytest

from lab.hosts.installations.operated import OPERATOR, Operated
from lab.hosts.kubernetes import pod_images
from lab.support.commits import unpack
from lab.support.extent import only_long
from lab.support.local.commands import Folder
from tests.kubernetes.pods.workloads import reading_deployment
from tests.released.program import NO_HISTORY, Program

pytestmark = [only_long, pytest.mark.timeout(1500)]
CLIENT = {"program": "milvus", "secret": "etcd"}


def test_no_member_restarts_and_clients_are_restarted_afterwards(namespace, tmp_path, monkeypatch):
    tree = unpack("da6460ba", tmp_path / "released") or pytest.skip(NO_HISTORY)
    demo, here = Operated(namespace), namespace.name
    with monkeypatch.context() as patch:
        patch.setattr(pod_images, "SOURCE", tree / "src/etcdpilot")
        image = pod_images.of_etcdpilot()
    for node in namespace.playground.nodes:
        pod_images.load(image, node)
    options = ("--image", image.name, "--namespace", here, "--watch", here)
    old = Program(tree, Folder.at(tmp_path)).run("operator", "manifests", *options)
    pods = {"labels": {"tier": 1}, "one-per-node": "no", "resources": {"requests": {"cpu": 0.01}}}
    resource = demo.example(hosts={"kubernetes": pods}, consumers=[CLIENT])
    del resource["spec"]["etcd"]["watch-after-change"]
    try:
        namespace.kubectl("apply", "-f", "-", stdin=old)
        namespace.kubectl("wait", "crd", "--all", "--for=condition=Established")
        namespace.apply(resource, reading_deployment(namespace))
        demo.wait_until_healthy()
    finally:
        demo.define()
    running = demo.parts("pods")

    namespace.kubectl("apply", "-f", "-", stdin=demo.manifests())
    new_image = namespace.playground.image()
    demo.wait("the new operator", lambda: demo.status.get("toolsImage") == new_image)
    namespace.wait_until_ready(1, OPERATOR)
    demo.wait_until_healthy()
    assert (demo.resource["spec"], demo.resource["metadata"]["generation"]) == (resource["spec"], 1)

    def certificate_in_pod() -> str:
        return namespace.kubectl("exec", "deployment/milvus", "--", "cat", "/etcd/tls.crt")

    before = certificate_in_pod()
    demo.change(consumers=[CLIENT | {"name": "search", "workloads": ["deployment/milvus"]}])
    demo.wait_until_healthy()
    assert namespace.get("deployment", "milvus")["status"]["observedGeneration"] == 2
    demo.wait("the end of the old pod", lambda: len(namespace.list("pods", "app=milvus")) == 1)
    assert certificate_in_pod() != before
    assert demo.parts("pods") == running
    states = (namespace.get("pod", name)["status"]["containerStatuses"][0] for name in running)
    assert [each["restartCount"] for each in states] == [0, 0, 0]
