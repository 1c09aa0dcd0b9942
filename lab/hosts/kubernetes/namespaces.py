"""One namespace of a `Playground`, as a test uses it: objects, volumes, a laptop and a writer."""

from __future__ import annotations

import json
import shutil
import subprocess
import time
from collections.abc import Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from lab.hosts.kubernetes import writing
from lab.hosts.kubernetes.cluster import PATIENCE
from lab.hosts.kubernetes.volumes import folder_of
from lab.hosts.site import Site

if TYPE_CHECKING:
    from lab.hosts.kubernetes.playground import Playground

_ENFORCE = "pod-security.kubernetes.io/enforce"


class Namespace:
    def __init__(self, playground: Playground, name: str, folder: Path) -> None:
        self.playground, self.name = playground, name
        self.laptop = Site(playground.lab, folder)

    def create(self, *, restricted: bool) -> None:
        about = {"name": self.name, "labels": {_ENFORCE: "restricted"} if restricted else {}}
        self.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": about})

    def delete(self) -> None:
        """Does not wait until it is gone."""
        self.kubectl("delete", "namespace", self.name, "--wait=false", check=False)

    def allow_root(self) -> None:
        self.kubectl("label", "namespace", self.name, f"{_ENFORCE}-")

    def kubectl(self, *words: str, stdin: str = "", check: bool = True) -> str:
        return self.playground.kubectl("-n", self.name, *words, stdin=stdin, check=check)

    def kill_pods(self, *selection: str) -> None:
        """Wait until they are gone. kubectl itself may wait for a successor of the same name."""
        ids = set(self.kubectl("get", "pods", *selection, "-ojsonpath={..metadata.uid}").split())
        assert ids, selection
        self.kubectl("delete", "pods", *selection, "--grace-period=1", "--wait=false")
        deadline = time.monotonic() + PATIENCE
        while any(pod["metadata"]["uid"] in ids for pod in self.list("pods")):
            assert time.monotonic() < deadline, f"a deleted pod stays:\n{self.describe()}"
            time.sleep(0.2)

    def apply(self, *objects: dict[str, Any]) -> None:
        self.kubectl("apply", "-f", "-", stdin="\n".join(map(json.dumps, objects)))

    def get(self, kind: str, name: str) -> Any:
        """The object, or None if there is none."""
        return self.playground.api.get(self.name, kind, name)

    def list(self, kind: str, selector: str = "") -> Any:
        return self.playground.api.list(self.name, kind, selector)

    def shell(self, line: str, *, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Run a command on the laptop as it was printed."""
        argv, folder = ["sh", "-c", line], self.laptop.folder
        return self.playground.lab.controller(argv, cwd=folder, check=check, timeout=2 * PATIENCE)

    def wait_until_ready(self, count: int, selector: str = "") -> None:
        """Until exactly this many pods are ready."""
        deadline = time.monotonic() + PATIENCE
        while sum(map(_is_ready, self.list("pods", selector))) != count:
            assert time.monotonic() < deadline, f"not {count} ready pods:\n{self.describe()}"
            time.sleep(1)

    def describe(self) -> str:
        """Pods, claims, events and the ends of the logs, for the message of a failed test."""
        parts = [
            self.kubectl("get", "pods,pvc", "-o", "wide", check=False),
            self.kubectl("events", check=False)[-4000:],
        ]
        for pod in self.kubectl("get", "pods", "-o", "name", check=False).split():
            parts.append(
                self.kubectl("logs", pod, "--all-containers", "--prefix", "--tail=8", check=False)
            )
        return "\n".join(parts)

    def volume_of(self, claim: str) -> Path:
        """The files of a claim on this machine."""
        volume = self.get("pv", self.get("pvc", claim)["spec"]["volumeName"])
        return folder_of(self.playground.lab.folder, volume)

    def empty_volume(self, claim: str) -> None:
        """As if its disk had been replaced. A running pod keeps the files that it has opened."""
        for path in self.volume_of(claim).iterdir():
            shutil.rmtree(path) if path.is_dir() else path.unlink()

    def writer(
        self,
        endpoints: Sequence[str],
        *,
        secret: str = "",
        keys: Path | None = None,
        login: str = "",
    ) -> AbstractContextManager[dict[str, Any]]:
        """Write while the block runs, and fail if an acknowledged write is lost. Yields the report,
        which is filled at the end.

        `secret`: has ca.crt, tls.crt and tls.key, and is read again every second. `keys`: a folder
        instead, see `lab.support.load.ClientFiles`. `login`: USER:PASSWORD."""
        return writing.writer(self, endpoints, secret=secret, keys=keys, login=login)


def _is_ready(pod: dict[str, Any]) -> bool:
    conditions = {each["type"]: each["status"] for each in pod["status"].get("conditions", ())}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]
