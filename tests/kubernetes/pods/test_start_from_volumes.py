"""A clean-up deletes the resource and all of its objects. Only the volume claims are left."""

from __future__ import annotations

import pytest

from etcdpilot.model.spec.pod_spec import CLUSTER_LABEL
from lab.hosts.installations.operated import Operated
from lab.support.extent import only_long

pytestmark = [only_long, pytest.mark.timeout(1800)]
ALL_BUT_CLAIMS = "statefulsets,pods,services,configmaps,secrets,poddisruptionbudgets"


def test_the_next_step_brings_the_keys_back_from_the_volumes(namespace):
    demo = Operated(namespace)
    demo.install_operator()
    demo.create()
    demo.run("kv", "put", "last", "written")
    demo.kubectl("delete")
    namespace.kubectl("delete", ALL_BUT_CLAIMS, "-l", f"{CLUSTER_LABEL}=demo")
    namespace.kubectl("delete", "secret", "demo-state", "--ignore-not-found")

    namespace.apply(demo.example())
    demo.wait("the question", lambda: demo.status.get("phase") == "NotStarted")
    assert not demo.parts("pods")
    namespace.shell(next(x for x in demo.status["nextStep"].splitlines() if "kubectl" in x))

    demo.wait_until_healthy()
    assert "written" in demo.run("kv", "get", "last")
