"""An API server that is slow or fails says nothing about the nodes."""

import asyncio

import pytest

from etcdpilot.kube.api_types import KubeUnreachable
from lab.generators.simulate import in_pods
from lab.generators.simulate.world.kubernetes.api import MemoryKube


@pytest.mark.parametrize(("seconds", "unread"), [(60, "-0"), (0, "etcd-1-0")])
def test_no_node_is_given_up_for_a_pod_that_cannot_be_read(begin, monkeypatch, seconds, unread):
    async def get_or_fail(self, kind, namespace, name):
        if kind.name == "Pod" and name.endswith(unread):
            await asyncio.sleep(seconds)
            raise KubeUnreachable(self.server, "The API server does not answer.")
        return await get(self, kind, namespace, name)

    user, get = begin(in_pods=True), MemoryKube.get
    for member in ("etcd-0", "etcd-1"):
        in_pods.fault(user, "delete claim", member)
    user.type("status")
    monkeypatch.setattr(MemoryKube, "get", get_or_fail)
    said = " ".join(user.type("doctor").text.split())
    assert "When Kubernetes answers" in said.partition("Next step:")[2]
    assert "gone for good?" not in said and "--lost" not in said
