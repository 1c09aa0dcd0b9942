"""A cluster that a reader of the operator's guide runs, and the ledger of its writes."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml

from etcdpilot.rendering.pods import NO_DATA
from lab.hosts.installations.operated import EXAMPLE, OPERATOR, Operated, merged, store_on_node
from lab.hosts.kubernetes.namespaces import Namespace
from lab.support.local.s3_server import KEY, SECRET
from tests.support.guides import Guide

HOME = "etcdpilot"  # the namespace of the operator
# Before an upgrade to 3.7, the log is filled up to the next raft snapshot.
IN_THE_LAB = {
    "hosts": {"kubernetes": {"image": "lab.invalid/etcd"}},
    "etcd": {"watch-after-change": "0s", "options": {"snapshot-count": 1000}},
    "upkeep": {"repair-after": "1s"},
}


def commands_in(advice: str) -> list[str]:
    lines = map(str.strip, advice.splitlines())
    return [line for line in lines if line.startswith(("etcdpilot ", "kubectl "))]


class GuidedCluster(Operated):
    def __init__(self, namespace: Namespace, guide: Guide) -> None:
        super().__init__(namespace)
        self.guide = guide
        self.acknowledged: set[str] = set()
        config = yaml.safe_load(namespace.playground.kubeconfig.read_text())
        config["contexts"][0]["context"]["namespace"] = namespace.name
        self.kubeconfig = namespace.laptop.folder / "kubeconfig"
        self.kubeconfig.touch(0o600)
        self.kubeconfig.write_text(yaml.safe_dump(config))

    def shell(self, line: str, *, code: int = 0) -> str:
        """Run a line on a laptop whose context selects the namespace of this cluster."""
        done = self.namespace.shell(f"export KUBECONFIG={self.kubeconfig}; {line}", check=False)
        assert done.returncode == code, f"{line}\n{done.stdout}{done.stderr}\n{self.describe()}"
        return done.stderr if code else done.stdout

    def type(self, beginning: str, *, code: int = 0) -> str:
        return self.shell(self.guide.command(beginning), code=code)

    def printed(self, containing: str) -> dict[str, Any]:
        return yaml.safe_load(self.guide.example(containing))

    def install(self) -> None:
        command = self.guide.command("etcdpilot operator manifests --image")
        if self.namespace.playground.is_kept:  # it must not take the clusters of other users
            command = command.replace(" | ", f" --watch-namespace {self.namespace.name} | ")
        self.shell(command)
        self.wait_for_definition()

    def create_example(self) -> None:
        resource = yaml.safe_load(EXAMPLE.read_text())
        assert merged(resource, self.printed("kind: EtcdCluster")) == resource
        resource = merged(merged(resource, self.printed("one-per-node")), {"spec": IN_THE_LAB})
        copy = self.namespace.laptop.folder / "examples/kubernetes/cluster.yaml"
        copy.parent.mkdir(parents=True)
        copy.write_text(yaml.safe_dump(resource))
        self.type("kubectl apply -f examples")
        assert self.helm_wait() == ""
        self.write_through_service()
        self.type("kubectl wait etcdcluster demo --for=condition=Ready")

    def create_logins(self) -> None:
        self.type("kubectl create secret generic backups")
        self.type("kubectl create secret generic other")

    def prepare_backups(self) -> dict[str, Any]:
        """Create the logins and the key, and return the section `backup` with that key."""
        self.create_logins()
        self.type("ssh-keygen")
        printed_key = self.printed("schedule: hourly")["spec"]["backup"]["recovery-key"]
        self.guide.in_the_lab[printed_key] = self.shell("cat recovery.key.pub").strip()
        return self.printed("schedule: hourly")["spec"]["backup"]

    def add_signer(self) -> None:
        beginnings = ("signer=", 'kubectl patch etcdcluster demo --type=merge -p "spec: {backup')
        self.shell(" && ".join(map(self.guide.command, beginnings)))

    def back_up_now(self) -> str:
        self.type("kubectl annotate --overwrite etcdcluster demo etcdpilot.invalid/backup")
        self.type("kubectl wait etcdcluster demo --for=jsonpath={.status.tasks.backup")
        name = self.type("kubectl get etcdcluster demo -o jsonpath={.status.tasks.backup")
        assert name.startswith("demo/")
        return name

    def listed_backups(self) -> str:
        return self.type("kubectl get etcdcluster demo -o jsonpath='{range .status.backups")

    def warnings(self) -> str:
        return self.type("kubectl get etcdcluster demo -o jsonpath='{range .status.warnings")

    def next_step(self) -> str:
        return self.type("kubectl get etcdcluster demo -o jsonpath={.status.nextStep}")

    def follow(self, advice: str) -> None:
        """Run every command of this advice."""
        commands = commands_in(advice)
        assert commands, advice
        for command in commands:
            self.shell(command)

    @contextmanager
    def paused(self) -> Iterator[None]:
        self.type("kubectl annotate etcdcluster demo etcdpilot.invalid/paused=true")
        self.wait("the pause", lambda: self.status.get("phase") == "Paused")
        yield
        self.type("kubectl annotate etcdcluster demo etcdpilot.invalid/paused-")

    def wait_until_voter(self, approve: Callable[[], None]) -> None:
        """Approve the waiting plan, and wait for its end. If a failed pod changes its state before
        the plan begins, there is a new digest to approve."""
        approved: set[str] = set()

        def is_done() -> bool:
            plan = self.resource["status"].get("approval", {})
            if plan.get("state") == "Waiting" and plan["digest"] not in approved:
                approved.add(plan["digest"])
                approve()
            return plan.get("state") == "Done"

        self.wait("the end of the plan", is_done)
        assert self.events("ApprovalExpired") == []
        self.wait_until_healthy()

    def member_pods(self) -> dict[str, str]:
        return {name: uid for name, uid in self.parts("pods").items() if name.endswith("-0")}

    def lose_claims(self, *members: str) -> None:
        claims = [self.claim_of(member) for member in members]
        self.namespace.kubectl("delete", "pvc", *claims, "--wait=false")
        pods = (f"{self.name}-{member}-0" for member in members)
        self.namespace.kill_pods(*pods)

    def is_kept_down(self, member: str) -> bool:
        pod = self.namespace.get("pod", f"{self.name}-{member}-0")
        if pod is None or "deletionTimestamp" in pod["metadata"]:
            return False
        return NO_DATA in json.dumps(pod["status"])

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Write while the block runs, and then read the whole ledger back."""
        with self.writer() as report:
            yield
        self.acknowledged.update(report["prefix"] + key for key in report["keys"])
        self.require_every_write()

    def put_and_wait_for_recorder(self, name: str) -> None:
        key = f"/recorded/{name}"
        self.run("kv", "put", key, key)
        self.acknowledged.add(key)
        reading = ("-f", self.file, "kv", "get", key, "--at", "latest")
        laptop = self.namespace.laptop
        self.wait(f"the record of {key}", lambda: laptop.run(*reading, code=None).returncode == 0)

    def require_every_write(self) -> None:
        """Ask each member with the etcdctl in its pod. Each value repeats its key."""
        pods = self.member_pods()
        assert len(pods) == 3
        for pod in pods:
            values = self.etcdctl(pod, "127.0.0.1", "get", "/", "--prefix", "--print-value-only")
            assert self.acknowledged - set(values.split()) == set(), pod

    def describe(self) -> str:
        words = ("logs", "-n", HOME, "-l", OPERATOR, "--tail=60")
        return super().describe() + self.namespace.playground.kubectl(*words, check=False)


@contextmanager
def guided_cluster(namespace: Namespace, folder: Path) -> Iterator[GuidedCluster]:
    """Provide the stores and the image of the guide. Afterwards, remove the operator."""
    playground = namespace.playground
    with store_on_node(namespace, folder, "bucket", "other") as endpoint:
        in_the_lab = {
            "registry.example.com/etcdpilot:0.2.0": playground.image(),
            "default/demo": f"{namespace.name}/demo",
            "https://s3.example.com": endpoint,
            "https://s3.example.net": endpoint,
            "AWS_ACCESS_KEY_ID=…": f"AWS_ACCESS_KEY_ID={KEY}",
            "AWS_SECRET_ACCESS_KEY=…": f"AWS_SECRET_ACCESS_KEY={SECRET}",
        }
        try:
            yield GuidedCluster(namespace, Guide("deploy/operator", in_the_lab))
        finally:
            kinds = "deployment,clusterrole,clusterrolebinding"
            playground.kubectl("delete", kinds, "-n", HOME, "-l", OPERATOR)
