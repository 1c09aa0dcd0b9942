"""An operator that watches one namespace of the test Kubernetes, and the example cluster in it."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Any

import trustme
import yaml

from etcdpilot.model.spec.pod_spec import CLUSTER_LABEL, GROUP
from lab.hosts.kubernetes.namespaces import Namespace
from lab.support.local.s3_server import KEY, SECRET, s3_server
from lab.support.paths import ROOT

EXAMPLE = ROOT / "examples/kubernetes/cluster.yaml"
OPERATOR = "app.kubernetes.io/name=etcdpilot-operator"
PATIENCE = 400


def merged(base: dict[str, Any], more: dict[str, Any]) -> dict[str, Any]:
    inner = {
        key: merged(base[key], value)
        for key, value in more.items()
        if isinstance(value, dict) and isinstance(base.get(key), dict)
    }
    return base | more | inner


class Operated:
    """The resource `name` in a namespace."""

    def __init__(self, namespace: Namespace, name: str = "demo") -> None:
        self.namespace, self.name = namespace, name
        self.key = f"{namespace.name}/{name}"
        self.file = f"etcdcluster/{self.key}"

    def manifests(self) -> str:
        here, image = self.namespace.name, self.namespace.playground.image()
        options = ("--image", image, "--namespace", here, "--watch-namespace", here)
        return self.namespace.laptop.run("operator", "manifests", *options).stdout

    def define(self) -> None:
        self.namespace.shell("etcdpilot operator manifests --only definition | kubectl apply -f -")
        self.wait_for_definition()

    def wait_for_definition(self) -> None:
        definition = f"crd/etcdclusters.{GROUP}"
        self.namespace.kubectl("wait", definition, "--for=condition=Established", "--timeout=120s")

    def install_operator(self) -> None:
        self.define()
        self.namespace.kubectl("apply", "-f", "-", stdin=self.manifests())

    def example(self, **spec: Any) -> dict[str, Any]:
        """With the lab's image of etcd, and for any number of nodes."""
        resource = yaml.safe_load(EXAMPLE.read_text())
        pods = {"image": "lab.invalid/etcd", "one-per-node": False}
        resource["spec"]["etcd"]["watch-after-change"] = "0s"
        resource["spec"] = merged(merged(resource["spec"], {"hosts": {"kubernetes": pods}}), spec)
        resource["metadata"]["name"] = self.name
        return resource

    def create(self, **spec: Any) -> None:
        self.namespace.apply(self.example(**spec))
        self.wait_until_healthy()

    def change(self, **spec: Any) -> None:
        self.kubectl("patch", "--type=merge", "-p", json.dumps({"spec": spec}))

    def annotate(self, name: str, value: str | None) -> None:
        word = f"{GROUP}/{name}" + ("-" if value is None else f"={value}")
        self.kubectl("annotate", "--overwrite", word)

    def kubectl(self, verb: str, *words: str) -> str:
        return self.namespace.kubectl(verb, "etcdcluster", self.name, *words)

    def run(self, *words: str, code: int | None = 0) -> str:
        """A command of etcdpilot on the laptop, which has no cluster file."""
        done = self.namespace.laptop.run("-f", self.file, *words, code=code, timeout=PATIENCE)
        return done.stdout + done.stderr

    @property
    def resource(self) -> dict[str, Any]:
        return self.namespace.get("etcdcluster", self.name)

    @property
    def status(self) -> dict[str, Any]:
        """Empty until it is about the present spec."""
        resource = self.resource
        status = resource.get("status", {})
        return (
            status if status.get("observedGeneration") == resource["metadata"]["generation"] else {}
        )

    def condition(self, kind: str) -> dict[str, str]:
        return next((x for x in self.status.get("conditions", ()) if x["type"] == kind), {})

    def member_ids(self) -> dict[str, str]:
        return {each["name"]: each["id"] for each in self.status.get("members", ())}

    def parts(self, kind: str) -> dict[str, str]:
        """The UIDs of its objects, by name."""
        found = self.namespace.list(kind, f"{CLUSTER_LABEL}={self.name}")
        return {each["metadata"]["name"]: each["metadata"]["uid"] for each in found}

    def events(self, reason: str) -> list[str]:
        about = f"involvedObject.kind=EtcdCluster,involvedObject.name={self.name},reason={reason}"
        found = self.namespace.kubectl("get", "events", "--field-selector", about, "-o", "json")
        return [each["message"] for each in json.loads(found)["items"]]

    def wait[Found](self, what: str, find: Callable[[], Found]) -> Found:
        deadline = time.monotonic() + PATIENCE
        while not (found := find()):
            assert time.monotonic() < deadline, f"waited for {what}:\n{self.describe()}"
            time.sleep(1.5)
        return found

    def wait_until_healthy(self, voters: int = 3) -> None:
        def is_healthy() -> bool:
            status = self.status
            return status.get("phase") == "Healthy" and status["workingVoters"] == voters

        self.wait(f"{voters} healthy members", is_healthy)

    def wait_for_plan(self, state: str = "Waiting", *, besides: str = "") -> dict[str, Any]:
        """`besides`: the digest of an earlier one."""

        def plan() -> dict[str, Any]:
            found = self.resource["status"].get("approval", {})
            return found if found.get("state") == state and found["digest"] != besides else {}

        return self.wait(f"a plan that is {state}", plan)

    def claim_of(self, member: str) -> str:
        (claim,) = self.namespace.list(
            "pvc", f"{CLUSTER_LABEL}={self.name},{GROUP}/member={member},{GROUP}/data=current"
        )
        return str(claim["metadata"]["name"])

    def lose_volume(self, member: str) -> None:
        self.namespace.empty_volume(self.claim_of(member))
        self.namespace.kubectl("delete", "pod", f"{self.name}-{member}-0", "--wait=false")

    def writer(self) -> AbstractContextManager[dict[str, Any]]:
        keys = self.namespace.laptop.folder / "keys"
        if not keys.exists():
            keys.mkdir()
            variables = self.namespace.laptop.run("-f", self.file, "env").stdout
            copy = "cp $ETCDCTL_CACERT keys/ca.crt; cp $ETCDCTL_CERT keys/client.crt; cp $ETCDCTL_KEY keys/client.key"
            self.namespace.shell(f"{variables}\n{copy}")
        url = f"https://{self.name}-client.{self.namespace.name}.svc:2379"
        return self.namespace.writer([url], keys=keys)

    def etcdctl(self, pod: str, endpoint: str, *words: str) -> str:
        """Run the etcdctl in a member's pod, with that member's certificate."""
        container = self.namespace.get("pod", pod)["spec"]["containers"][0]
        flags = dict(each.split("=", 1) for each in container["args"] if "=" in each)
        etcdctl = (
            *("etcdctl", f"--endpoints=https://{endpoint}:2379", "--command-timeout=60s"),
            *("--dial-timeout=60s", "--cacert", flags["--trusted-ca-file"]),
            *("--cert", flags["--cert-file"], "--key", flags["--key-file"]),
        )
        return self.namespace.kubectl("exec", pod, "--", *etcdctl, *words)

    def write_through_service(self) -> None:
        service = f"{self.name}-client.{self.namespace.name}.svc"
        assert self.etcdctl(f"{self.name}-etcd-0-0", service, "put", "client", "1") == "OK\n"

    def helm_wait(self, seconds: int = PATIENCE) -> str:
        """Deploy the present spec as a chart, with `--wait`. Return Helm's error, or nothing."""
        chart, present = self.namespace.laptop.folder / f"chart-{self.name}", self.resource
        (chart / "templates").mkdir(parents=True, exist_ok=True)
        about = {"apiVersion": "v2", "name": self.name, "version": "1.0.0"}
        (chart / "Chart.yaml").write_text(yaml.safe_dump(about))
        resource = {key: present[key] for key in ("apiVersion", "kind", "spec")}
        resource["metadata"] = {"name": self.name}
        (chart / "templates/cluster.yaml").write_text(yaml.safe_dump(resource))
        helm = f"helm upgrade --install {self.name} {chart} -n {self.namespace.name}"
        options = f"--take-ownership --force-conflicts --wait --timeout={seconds}s"
        done = self.namespace.shell(f"{helm} {options}", check=False)
        return done.stderr if done.returncode else ""

    def is_ready_for_kubectl(self) -> bool:
        wait = ("wait", "etcdcluster", self.name, "--for=condition=Ready", "--timeout=0")
        return "condition met" in self.namespace.kubectl(*wait, check=False)

    def describe(self) -> str:
        log = self.namespace.kubectl("logs", "-l", OPERATOR, "--tail=40", check=False)
        status = yaml.safe_dump((self.resource or {}).get("status"))
        return f"{self.namespace.describe()}\n{log}\n{status}"


@contextmanager
def store_on_node(namespace: Namespace, folder: Path, *buckets: str) -> Iterator[str]:
    """Yield the URL of a real S3 server on the first node, which pods and the laptop reach."""
    playground = namespace.playground
    node = playground.nodes[0]
    with playground.lab.inside_host(node.name), s3_server(folder, node.address) as server:
        for bucket in buckets:
            server.make_bucket(bucket)
        yield server.endpoint


@contextmanager
def backup_section(namespace: Namespace, folder: Path) -> Iterator[dict[str, Any]]:
    """Yield the section `backup` for such a server, and create its Secret."""
    with store_on_node(namespace, folder, "backups") as endpoint:
        login = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}
        login["ca.crt"] = trustme.CA().cert_pem.bytes().decode()  # as for a private CA
        about = {"name": "backups"}
        namespace.apply(
            {"apiVersion": "v1", "kind": "Secret", "metadata": about, "stringData": login}
        )
        yield {"store": "s3://backups/etcd", "endpoint": endpoint, "secret": "backups"}
