"""The Secret of a program in Kubernetes, in the place of the files on its host."""

import base64
import hashlib
from collections.abc import Mapping, Sequence

from msgspec import Struct

from etcdpilot.hosts.cluster_hosts import kube_of
from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import NAMESPACE, SECRET, KubeKind, KubeNotFound, KubeObject
from etcdpilot.kube.objects import annotations_of
from etcdpilot.model.advice import THEN_AGAIN, Remedy
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.consumers import KEY, WORKLOAD_KINDS, ClientSecret, ConsumerSpec
from etcdpilot.model.spec.host_files import FileObservation
from etcdpilot.model.spec.pod_spec import GROUP

OWNER_ANNOTATION, WAITING_ANNOTATION = f"{GROUP}/client-of", f"{GROUP}/restart-needed"


class SecretHost(Struct, frozen=True):
    consumer: ConsumerSpec

    @property
    def secret(self) -> ClientSecret:
        assert self.consumer.secret is not None
        return self.consumer.secret

    @property
    def api(self) -> KubeApi:
        return kube_of(self.secret.pods)

    async def look(self, paths: Sequence[str], texts: Sequence[str]) -> tuple[FileObservation, ...]:
        found = await self._own()
        contents = {self.secret.path(key): each for key, each in contents_of(found).items()}
        if annotations_of(found).get(WAITING_ANNOTATION):
            contents[self.consumer.waiting] = b""
        modes = {self.secret.path(KEY): 0o600}
        return tuple(
            FileObservation.of(path, modes.get(path, 0o644), content, with_text=path in texts)
            for path, content in contents.items()
            if path in paths
        )

    async def _own(self) -> KubeObject | None:
        """Raises HostFailed if the Secret is not ours."""
        found = await self.api.get(SECRET, self.secret.pods.namespace, self.secret.name)
        if found is None or annotations_of(found).get(OWNER_ANNOTATION) == self.secret.owner:
            return found
        raise HostFailed(
            self.consumer.title,
            f"The Secret {self.secret} belongs to something else, so it is not replaced.",
            remedy=Remedy(
                "Write another `secret` for it in the cluster file. Or, if nothing needs that Secret:",
                self.secret.pods.kubectl("delete secret {}", self.secret.name),
            ),
        )

    async def put(self, changes: Mapping[str, bytes | None]) -> str:
        """All keys in one step; None removes one. Returns a digest of what it has now."""
        found = await self._own() or {"apiVersion": "v1", "kind": SECRET.name, "metadata": {}}
        contents = {k: v for k, v in {**contents_of(found), **changes}.items() if v is not None}
        data = {key: base64.b64encode(each).decode() for key, each in sorted(contents.items())}
        notes = {OWNER_ANNOTATION: self.secret.owner}
        notes |= {WAITING_ANNOTATION: "true"} if self.secret.workloads else {}
        about = found["metadata"] | {
            "name": self.secret.name,
            "namespace": self.secret.pods.namespace,
            "annotations": {**annotations_of(found), **notes},
        }
        write = self.api.replace if found["metadata"] else self.api.create
        try:
            written = await write(found | {"metadata": about, "data": data})
        except KubeNotFound:
            raise self._no_namespace() from None
        # With the UID, the digest does not help to guess a password.
        return hashlib.sha256(repr((written["metadata"]["uid"], data)).encode()).hexdigest()[:16]

    def _no_namespace(self) -> HostFailed:
        namespace = self.secret.pods.namespace
        return HostFailed(
            self.consumer.title,
            f"There is no namespace {namespace} for the Secret of {self.consumer.name}.",
            remedy=Remedy(
                "Create it:",
                self.secret.pods.kubectl("create {} {}", NAMESPACE.name.lower(), namespace),
                THEN_AGAIN,
            ),
        )

    async def note_read(self) -> None:
        change = {"metadata": {"annotations": {WAITING_ANNOTATION: None}}}
        await self.api.patch(SECRET, self.secret.pods.namespace, self.secret.name, change)

    async def roll(self, workload: str, digest: str) -> None:
        """Like `kubectl rollout restart`, but only once for each content of the Secret. A workload
        that is not installed yet reads it when it starts."""
        kind, name = kind_and_name(workload)
        own = hashlib.sha256(self.secret.name.encode()).hexdigest()[:8]
        template = {"metadata": {"annotations": {f"{GROUP}/secret-{own}": digest}}}
        if await self.api.get(kind, self.secret.pods.namespace, name) is not None:
            change = {"spec": {"template": template}}
            await self.api.patch(kind, self.secret.pods.namespace, name, change)

    async def why_not_rolled(self, workload: str) -> str:
        """Empty once all its pods are new and available."""
        kind, name = kind_and_name(workload)
        found = await self.api.get(kind, self.secret.pods.namespace, name)
        return rollout_lack(found) if found else ""


def rollout_lack(workload: KubeObject) -> str:
    status = workload.get("status", {})
    if status.get("observedGeneration", 0) < workload["metadata"]["generation"]:
        return "Kubernetes has not seen the change yet"
    if workload["kind"] == "DaemonSet":
        wanted = status.get("desiredNumberScheduled", 0)
        counts = ("currentNumberScheduled", "updatedNumberScheduled", "numberAvailable")
    else:
        wanted = workload["spec"].get("replicas", 1)
        counts = ("replicas", "updatedReplicas", "availableReplicas")
    there, new, available = (status.get(each, 0) for each in counts)
    if there == new == available == wanted:
        return ""
    return f"{new} of {wanted} pods are new, and {available} of {there} are available"


def kind_and_name(workload: str) -> tuple[KubeKind, str]:
    kind, _, name = workload.partition("/")
    return KubeKind("apps/v1", WORKLOAD_KINDS[kind], f"{kind}s"), name


def contents_of(secret: KubeObject | None) -> dict[str, bytes]:
    data = (secret or {}).get("data") or {}
    return {key: base64.b64decode(text or "") for key, text in data.items()}
