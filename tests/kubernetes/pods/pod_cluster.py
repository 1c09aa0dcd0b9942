"""A cluster in pods that a test manages from the laptop, and what must hold while it changes."""

from __future__ import annotations

import json
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Self

from lab.hosts.kubernetes.namespaces import Namespace

MEMBERS = "etcdpilot.invalid/cluster=prod,app.kubernetes.io/component=member"
PATIENCE = 600  # on a busy machine, a pod may need a minute to start


def until(condition: Callable[[], object], seconds: int) -> None:
    """With pauses, because each look starts a program."""
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"it did not happen within {seconds} s"
        time.sleep(1)


class PodCluster:
    def __init__(self, namespace: Namespace) -> None:
        self.namespace, self.laptop = namespace, namespace.laptop

    def describe(self, minor: str = "3.6", *, one_per_node: bool = False) -> Self:
        """Write the file that `init` prints, with requests and timers for a small machine."""
        release = self.namespace.playground.release(minor)
        options = ("--etcd-version", release, "--etcd-image", "lab.invalid/etcd")
        self.laptop.write(self.run("init", "--namespace", self.namespace.name, *options))
        self.laptop.edit(("cpu: 100m, memory: 256Mi", "cpu: 10m, memory: 32Mi"))
        self.laptop.edit(("  options:\n", "  options:\n    election-timeout: 2500\n"))
        if not one_per_node:
            self.laptop.edit(("one-per-node: true", "one-per-node: false"))
        return self

    def build(self) -> Self:
        self.run("apply", "--yes")
        self.wait_until_healthy()
        return self

    def run(self, *words: str, code: int = 0) -> str:
        done = self.laptop.run(*words, code=None, timeout=PATIENCE)
        said = done.stdout + (done.stderr if code or done.returncode else "")
        assert done.returncode == code, f"{words}:\n{said}\n{self.namespace.describe()}"
        return said

    def kill_at(self, moment: str, *words: str) -> None:
        done = self.laptop.run_and_kill(moment, *words)
        assert done.returncode == -signal.SIGKILL, f"{moment}:\n{done.stdout}{done.stderr}"

    def follow(self, said: str, beginning: str) -> None:
        """Run the first suggested command with this beginning, as it was printed."""
        line = next(x.strip() for x in said.splitlines() if x.strip().startswith(beginning))
        done = self.laptop.run(*line.split()[1:], "--yes", code=None, timeout=PATIENCE)
        assert done.returncode == 0, f"{line}:\n{done.stdout}{done.stderr}"

    def ids(self) -> dict[str, str]:
        """By name, as the members list them."""
        return {each["name"]: each["id"] for each in self.laptop.json_output("member", "list")}

    def pods(self) -> dict[str, Any]:
        found = self.namespace.list("pods", MEMBERS)
        return {each["metadata"]["labels"]["etcdpilot.invalid/member"]: each for each in found}

    def uids(self) -> dict[str, str]:
        return {name: pod["metadata"]["uid"] for name, pod in self.pods().items()}

    def claims(self) -> dict[str, str]:
        """Their names, and whether they are in use."""
        found = (each["metadata"] for each in self.namespace.list("pvc"))
        return {each["name"]: each["labels"]["etcdpilot.invalid/data"] for each in found}

    def claim_of(self, member: str) -> str:
        own = (x for x, state in self.claims().items() if f"-{member}-" in x and state == "current")
        (claim,) = own
        return claim

    def kill_container(self, pod: Any) -> None:
        """The kubelet starts it again in the same pod."""
        task = pod["status"]["containerStatuses"][0]["containerID"].rpartition("/")[2]
        node = self.namespace.playground.lab.host(pod["spec"]["nodeName"])
        node.run(f"ctr -n k8s.io tasks kill -s KILL {task}")

    def wait_until_healthy(self, members: int = 3) -> None:
        self.namespace.wait_until_ready(members, MEMBERS)
        until(lambda: self.laptop.run("status", code=None).returncode == 0, 120)

    def require_nothing_to_do(self) -> None:
        assert self.laptop.json_output("plan")["steps"] == []

    @contextmanager
    def writer(self, *, keeps_quorum: bool = True) -> Iterator[None]:
        """Through the Service. No acknowledged write may be lost."""
        keys = self.laptop.folder / "writer"
        if not keys.exists():
            self.run("pki", "client", "client", "--cn", "root", "--out", str(keys))
        url = f"https://prod-client.{self.namespace.name}.svc:2379"
        with self.namespace.writer([url], keys=keys) as report, self._pod_events() as events:
            yield
        if keeps_quorum:
            assert report["given_up"] == 0, report["causes"]
            assert most_down(events) <= 1

    @contextmanager
    def _pod_events(self) -> Iterator[list[Any]]:
        """Every change of a pod, as the API server has seen it."""
        lab, events = self.namespace.playground.lab, list[Any]()
        words = ["-n", self.namespace.name, "-l", MEMBERS, "--watch", "--output-watch-events"]
        argv = lab.controller_argv(["kubectl", "get", "pods", *words, "-o", "json"])
        with tempfile.TemporaryFile("w+") as file:
            watching = subprocess.Popen(argv, stdout=file, env=lab.environment())
            try:
                yield events
            finally:
                watching.terminate()
                watching.wait()
            file.seek(0)
            events += [json.loads(line) for line in file if line.endswith("}\n")]


def most_down(events: list[Any]) -> int:
    """How many voters were ever down at once. One that does not come back was removed: until it
    is stopped, the kubelet starts it again and again."""
    assert events

    def runs(event: Any) -> bool:
        pod = event["object"]
        states = [each["state"] for each in pod["status"].get("containerStatuses", ())]
        is_ending = event["type"] == "DELETED" or "deletionTimestamp" in pod["metadata"]
        is_voter = pod["metadata"]["labels"]["etcdpilot.invalid/voter"] == "true"
        return is_voter and not is_ending and any("running" in each for each in states)

    def claim(event: Any) -> str:
        volumes = event["object"]["spec"]["volumes"]
        return next(x["persistentVolumeClaim"]["claimName"] for x in volumes if x["name"] == "data")

    last = {claim(each): each["type"] for each in events}
    changes = [(claim(each), runs(each)) for each in events if last[claim(each)] != "DELETED"]
    seen, down, most = set(), set(), 0
    for name, is_up in changes:
        if is_up:
            seen.add(name)
            down.discard(name)
        elif name in seen:
            down.add(name)
        most = max(most, len(down))
    return most
