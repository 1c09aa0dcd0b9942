"""Installs and upgrades the imitation of Bitnami's chart with the real Helm."""

from __future__ import annotations

import copy
import json
import subprocess
import tempfile
import time
from collections.abc import Callable
from typing import Any

from lab.hosts.installations import charts
from lab.hosts.kubernetes.helm import PROGRAM
from lab.hosts.kubernetes.namespaces import Namespace
from lab.support.waits import until

PATIENCE = 240


def eventually(condition: Callable[[], Any]) -> Any:
    return until(lambda: condition() or time.sleep(2), PATIENCE)


class ChartRelease:
    def __init__(self, namespace: Namespace, chart: int) -> None:
        self.namespace, self.chart, self.revision = namespace, chart, 0
        self.selection = ("--pods", f"{namespace.name}/etcd")
        self.has_fs_group = True
        self.secrets: list[dict[str, Any]] = []

    def documents(self, values: dict[str, str]) -> list[dict[str, Any]]:
        more = {key: value for key, value in values.items() if key.startswith("ETCD_")}
        more["WAIT"] = "12s"  # a busy machine must not change what the scripts decide
        if self.chart < 11:
            state = "existing" if self.revision else "new"
            more["ETCD_INITIAL_CLUSTER_STATE"] = values.get("initialClusterState", state)
        replicas = int(values.get("replicaCount", 3))
        documents = charts.bitnami(self.namespace, replicas=replicas, chart=self.chart, more=more)
        self.secrets = self.secrets or [each for each in documents if each["kind"] == "Secret"]
        template = documents[-1]["spec"]["template"]
        template["metadata"]["annotations"] = {"revision": str(self.revision)}
        pod = template["spec"]
        pod["terminationGracePeriodSeconds"] = int(values.get("terminationGracePeriodSeconds", 30))
        if tag := values.get("image.tag"):
            pod["containers"][0]["image"] = charts.image_with_tools(self.namespace, tag)
        login = f"root:{charts.PASSWORD}".replace("$", "$$")  # the kubelet expands variables
        check = ["etcdctl", "--user", login, "endpoint", "health"]
        if values.get("auth.rbac.create") == "false":
            del check[1:3]
            variables = pod["containers"][0]["env"]
            variables[:] = [each for each in variables if each["name"] != "ETCD_ROOT_PASSWORD"]
        check += ["--dial-timeout=20s", "--command-timeout=20s"]
        health = {"exec": {"command": check}, "periodSeconds": 5, "timeoutSeconds": 30}
        pod["containers"][0]["readinessProbe"] = health | {"initialDelaySeconds": 10}
        if values.get("persistence.enabled") == "false":
            documents[-1]["spec"]["volumeClaimTemplates"] = []
            pod["volumes"].append({"name": "data", "emptyDir": {}})
        if not self.has_fs_group:
            del pod["securityContext"]
        if values.get("volumePermissions.enabled") == "true":
            shared = {key: pod["containers"][0][key] for key in ("image", "volumeMounts")}
            command = ["chown", "-R", "1001:1001", "/bitnami/etcd"]
            pod["initContainers"] = [{"name": "owner", "command": command, **shared}]
        hooks = [upgrade_hook(pod)] if self.chart >= 11 else []
        return [*self.secrets, *hooks, *(each for each in documents if each["kind"] != "Secret")]

    def upgrade(self, *words: str) -> None:
        """Take values as NAME=VALUE, and --no-hooks. Every upgrade replaces the pods."""
        values = dict(each.split("=") for each in words if "=" in each)
        folder = self.namespace.laptop.folder / "chart"
        (folder / "templates").mkdir(parents=True, exist_ok=True)
        (folder / "Chart.yaml").write_text(f"apiVersion: v2\nname: etcd\nversion: {self.chart}.0.0")
        text = "\n---\n".join(map(json.dumps, self.documents(values)))
        text = text.replace("cluster.local", values.get("clusterDomain", "cluster.local"))
        (folder / "templates/all.yaml").write_text(text)
        hooks = "--no-hooks" if "--no-hooks" in words else ""
        self.namespace.shell(f"{PROGRAM} upgrade -i etcd ./chart -n {self.namespace.name} {hooks}")
        self.revision += 1

    def install(self, *words: str) -> None:
        self.upgrade(*words)
        self.write()

    def write(self) -> None:
        eventually(lambda: "OK" in self.etcdctl(0, "put", "precious", "kept"))
        self.require_key()

    def etcdctl(self, ordinal: int, *words: str) -> str:
        command = ("etcdctl", "--user", f"root:{charts.PASSWORD}", *words)
        return self.namespace.kubectl("exec", f"etcd-{ordinal}", "--", *command, check=False)

    def require_key(self) -> None:
        for ordinal in range(self.namespace.get("statefulset", "etcd")["spec"]["replicas"]):
            eventually(lambda at=ordinal: "kept" in self.etcdctl(at, "get", "precious"))

    def require_upgradable(self) -> None:
        self.require_key()
        self.upgrade()
        rollout = f"kubectl -n {self.namespace.name} rollout status statefulset/etcd"
        done = self.namespace.shell(f"{rollout} --timeout={PATIENCE:.0f}s", check=False)
        assert done.returncode == 0, done.stderr + self.namespace.describe()
        self.require_key()
        assert self.etcdctl(0, "member", "list").count(", started,") == 3

    def crash(self, ordinal: int) -> None:
        """End its container without the stop hook."""
        self.namespace.kubectl("exec", f"etcd-{ordinal}", "--", "sh", "-c", "kill 1", check=False)

    def lose_volumes(self, *ordinals: int) -> None:
        """Let these pods restart without their data."""
        for ordinal in ordinals:
            volume = self.namespace.volume_of(f"data-etcd-{ordinal}")
            (volume / "data").rename(tempfile.mkdtemp(prefix="lost-", dir=volume))
        for ordinal in ordinals:
            self.crash(ordinal)

    def first_finding(self, words: str) -> dict[str, Any]:
        def look() -> dict[str, Any] | None:
            first = self.namespace.laptop.json_output("doctor", *self.selection)["findings"][0]
            print(first["what"], flush=True)
            return first if words in first["what"] else None

        return eventually(look)

    def repair(self, *words: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        command = ("repair", "--yes", *self.selection, *words)
        done = self.namespace.laptop.run(*command, code=code, timeout=2 * PATIENCE)
        print(done.stdout, done.stderr, flush=True)
        return done


def upgrade_hook(member: dict[str, Any]) -> dict[str, Any]:
    pod = copy.deepcopy(member) | {"restartPolicy": "Never", "initContainers": []}
    others = (each for each in pod["volumes"] if each["name"] != "data")
    pod["volumes"] = [*others, {"name": "data", "emptyDir": {}}]
    pod["containers"][0]["command"] = [f"{charts.SCRIPTS}/preupgrade.sh"]
    job = charts.document("Job", "etcd-pre-upgrade", spec={"template": {"spec": pod}})
    job["metadata"]["annotations"] = {"helm.sh/hook": "pre-upgrade"}
    return job
