"""Clusters in pods for the tests of state, lock, data and clients."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from typing import Any

from lab.hosts.kubernetes.namespaces import Namespace
from lab.hosts.site import Site
from tests.kubernetes.pods.pod_cluster import PodCluster, until

CONFIRMED = ("--yes-i-mean", "prod")
SECRET = "prod-client-other"
HOLD_LOCK = """
import sys
from datetime import UTC, datetime
from pathlib import Path
from etcdpilot.state.lock import locked
from etcdpilot.workflows.context.cluster_file import read_file
from etcdpilot.workflows.context.state_places import state_of
state = state_of(read_file(Path("cluster.yaml"))[0], Path(".etcdpilot/prod"))
with locked(state, "upgrade 3.7", datetime.now(UTC)):
    print("held", flush=True)
    sys.stdin.read()
"""


class ClusterWithData(PodCluster):
    def __init__(self, namespace: Namespace, more: str = "", minor: str = "3.6") -> None:
        """`more`: further sections of the cluster file. The writer has an entry in it."""
        super().__init__(namespace)
        self._laptops = count(1)
        tools = namespace.playground.etcd_image("3.5", with_shell=True)
        self.describe(minor, one_per_node=len(namespace.playground.nodes) > 2)
        self.laptop.edit(("    namespace: ", f"    tools-image: {tools}\n    namespace: "))
        more += "" if "consumers:" in more else "consumers: [{program: other}]\n"
        self.laptop.set_sections(more)

    def fresh_laptop(self) -> PodCluster:
        """It has only the cluster file and the kubeconfig."""
        folder = self.laptop.folder / f"laptop-{next(self._laptops)}"
        other = PodCluster(self.namespace)
        other.laptop = Site(self.laptop.lab, folder).write(self.laptop.file.read_text())
        return other

    @contextmanager
    def client(self) -> Iterator[dict[str, Any]]:
        """Writes with its Secret. No acknowledged write may be lost."""
        url = f"https://prod-client.{self.namespace.name}.svc:2379"
        with self.namespace.writer([url], secret=SECRET) as report:
            before = self.revision()
            until(lambda: self.revision() > before, 120)
            yield report

    def revision(self) -> int:
        return int(self.laptop.json_output("status")["cluster"]["revision"] or 0)

    def lose_volume(self, member: str) -> None:
        self.namespace.kubectl("delete", "pvc", self.claim_of(member), "--wait=false")
        self.namespace.kill_pods(f"prod-{member}-0")

    def helpers(self) -> list[Any]:
        return list(self.namespace.list("pods", "app.kubernetes.io/component=helper"))

    @contextmanager
    def locked_by_another(self) -> Iterator[subprocess.Popen[str]]:
        lab, folder = self.laptop.lab, self.fresh_laptop().laptop.folder
        argv = lab.controller_argv([sys.executable, "-c", HOLD_LOCK])
        streams = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with subprocess.Popen(argv, cwd=folder, env=lab.environment(), text=True, **streams) as run:
            assert run.stdout.readline() == "held\n"
            yield run
