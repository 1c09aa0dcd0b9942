"""One object of Kubernetes that belongs to the state of a cluster, for synchronous callers."""

import asyncio
import json
from collections.abc import Awaitable, Callable, Mapping

from msgspec import Struct, field

from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import KubeKind, KubeNotFound, KubeObject, KubeUnreachable
from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.spec.pod_spec import GROUP

ANSWER_SECONDS = 15.0


def annotation(name: str) -> str:
    return f"{GROUP}/{name}"


class NamedObject(Struct, frozen=True):
    """`kubectl`: how the user reaches its namespace."""

    api: KubeApi
    kind: KubeKind
    namespace: str
    name: str
    kubectl: Command
    labels: Mapping[str, str] = field(default_factory=dict)

    def __str__(self) -> str:
        return f"the {self.kind.name} {self.namespace}/{self.name}"

    @property
    def keeper(self) -> str:
        return "Kubernetes"

    def copying_to(self, name: str) -> Command:
        renamed = json.dumps({"metadata": {"name": name}})
        showing = self.kubectl.plus("patch {} {}", self.kind.name.lower(), self.name)
        printing = showing.plus("--dry-run=client -o json -p {}", renamed)
        return printing.plus("| {} create -f -", self.kubectl.words)

    def get(self) -> KubeObject | None:
        return self._wait_for(lambda: self.api.get(self.kind, self.namespace, self.name))

    def put(
        self, before: KubeObject | None, content: KubeObject, annotations: Mapping[str, str]
    ) -> KubeObject:
        """Raises KubeConflict unless the object is still `before`. What others have added stays,
        except for an owner, with which Kubernetes would delete it."""
        old = before["metadata"] if before else {}
        metadata = {
            **{x: old[x] for x in ("resourceVersion", "uid", "finalizers") if x in old},
            "name": self.name,
            "namespace": self.namespace,
            "labels": {**(old.get("labels") or {}), **self.labels},
            "annotations": {**(old.get("annotations") or {}), **annotations},
        }
        head = {"apiVersion": self.kind.api_version, "kind": self.kind.name, "metadata": metadata}
        document = head | content
        if before:
            return self._wait_for(lambda: self.api.replace(document))
        try:
            return self._wait_for(lambda: self.api.create(document))
        except KubeNotFound as error:
            error.what = f"There is no namespace {self.namespace} at {self.api.server}."
            creating = self.kubectl.plus("create namespace {}", self.namespace)
            error.why, error.advice = "", Remedy("Create it:", creating, THEN_AGAIN)
            raise

    def delete(self, before: KubeObject) -> None:
        """Raises KubeConflict unless the object is still `before`."""
        uid, version = (before["metadata"][each] for each in ("uid", "resourceVersion"))
        self._wait_for(
            lambda: self.api.delete(self.kind, self.namespace, self.name, uid=uid, version=version)
        )

    def _wait_for[Answer](self, request: Callable[[], Awaitable[Answer]]) -> Answer:
        async def in_time() -> Answer:
            return await asyncio.wait_for(request(), ANSWER_SECONDS)

        try:
            return self.api.blocking(in_time())
        except TimeoutError:
            raise KubeUnreachable(
                self.api.server,
                f"The API server at {self.api.server} does not answer.",
                why=f"A request for {self} took more than {ANSWER_SECONDS:.0f} s.",
            ) from None
