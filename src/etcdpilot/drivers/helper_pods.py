"""Starts and removes the temporary pods of one member."""

import asyncio
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass

from etcdpilot.drivers.pod_facts import condition, is_ending, status_of
from etcdpilot.drivers.pod_namespace import InNamespace
from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import (
    POD,
    ExecOutcome,
    KubeFailed,
    KubeForbidden,
    KubeObject,
    KubeUnreachable,
)
from etcdpilot.kube.objects import FAILED_PULL, IMAGE_FAILURES, name_of
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.spec.pod_spec import CONTAINER, object_name, peer_service
from etcdpilot.rendering.helper_pod_objects import helper_pod, helper_selector, secret_of_pod
from etcdpilot.rendering.pods import Document, member_resources, pods_of

START_SECONDS = 300.0  # for a new node, a new volume and a download
END_SECONDS = 90.0
LOOK_SECONDS = 0.25
ATTEMPTS = 4
HOPELESS = (IMAGE_FAILURES - {FAILED_PULL}) | {"CreateContainerConfigError"}
AGAIN = "Correct that, then run the same command again. It continues where it stopped."


@dataclass(frozen=True)
class HelperPods(InNamespace):
    member: MemberSpec

    def new_name(self, job: str) -> str:
        """So none has to wait until an earlier one is gone."""
        own = object_name(self.wanted.name, self.member.name)
        return f"{own.replace('_', '-')}-{job}-{secrets.token_hex(2)}"

    def host_of(self, pod: KubeObject) -> str:
        """It has no name in DNS. From outside, such a name is forwarded to it all the same."""
        name = f"{name_of(pod)}.{peer_service(self.wanted.name)}.{self.namespace}.svc"
        return pod["status"]["podIP"] if self.api.inside else name

    @asynccontextmanager
    async def running(
        self,
        name: str,
        parts: tuple[Document, Document],
        *,
        image_advice: Advice = "",
        files: Mapping[str, bytes] | None = None,
        alone: bool = True,
    ) -> AsyncIterator[KubeObject]:
        """Yields the pod once its container runs. `parts`: that container, and more of its spec.
        `files` go into a Secret of the same name, which Kubernetes deletes with the pod.
        Unless it runs `alone`, other helpers stay: they may belong to a change that is running."""
        if alone:
            await self.remove_all(wait=False)
        try:
            pod = await self._create(helper_pod(self.wanted, self.member, name, *parts))
            if files:
                await self.api.create(secret_of_pod(self.wanted, pod, files))
            events = pods_of(self.wanted).kubectl("events --for pod/{}", name)
            yield await started(self.api, self.namespace, name, self.failed, events, image_advice)
        finally:
            with suppress(KubeFailed):  # the next command removes it
                await self.api.delete(POD, self.namespace, name)

    async def _create(self, pod: Document) -> KubeObject:
        """A LimitRange may forbid its small requests. Those of the members are allowed."""
        try:
            return await self.api.create(pod)
        except KubeForbidden:
            pod["spec"]["containers"][0]["resources"] = member_resources(self.wanted)
            return await self.api.create(pod)

    async def remove_all(self, *, wait: bool = True) -> None:
        """Also those that a killed command has left: they keep the volume on their node. One on a
        node that does not answer is not waited for to the end."""
        selector = helper_selector(self.wanted.name, self.member.name)
        deadline = asyncio.get_running_loop().time() + END_SECONDS
        while found := await self.api.list(POD, self.namespace, labels=selector):
            for pod in found:
                if not is_ending(pod):
                    await self.api.delete(POD, self.namespace, name_of(pod))
            if not wait or asyncio.get_running_loop().time() > deadline:
                return
            await asyncio.sleep(LOOK_SECONDS)

    async def run(
        self,
        pod: str,
        command: Sequence[str],
        doing: str,
        stdout: Callable[[bytes], Awaitable[None]] | None = None,
    ) -> ExecOutcome:
        """Raises HostFailed unless it succeeds. A busy API server is asked again, unless output has
        gone to `stdout`. So a second run of `command` must be harmless."""
        has_printed = False

        async def passed_on(piece: bytes) -> None:
            nonlocal has_printed
            has_printed = True
            assert stdout is not None
            await stdout(piece)

        for left in reversed(range(ATTEMPTS)):
            try:
                done = await self.api.exec(
                    self.namespace, pod, command, container=CONTAINER, stdout=stdout and passed_on
                )
                break
            except KubeUnreachable:
                if has_printed or not left:
                    raise
        if done.code:
            last = done.stderr.decode(errors="replace").strip().splitlines()[-1:]
            raise self.failed(doing, "".join(last) or f"It exited with code {done.code}.")
        return done

    def failed(self, doing: str, why: str, remedy: Advice = "") -> HostFailed:
        return helper_failure(self.member.name, doing, why, remedy)


def helper_failure(member: str, doing: str, why: str, remedy: Advice = "") -> HostFailed:
    what = f"A temporary pod of {member} failed while {doing}."
    return HostFailed(member, what, why=why, remedy=Remedy(remedy, AGAIN))


async def started(
    api: KubeApi,
    namespace: str,
    name: str,
    failed: Callable[..., HostFailed],
    events: Command,
    image_advice: Advice,
) -> KubeObject:
    deadline = asyncio.get_running_loop().time() + START_SECONDS
    while True:
        pod = await api.get(POD, namespace, name)
        if pod is None or is_ending(pod):
            raise failed("starting", f"{name} was deleted, or evicted from its node.")
        if "running" in status_of(pod).get("state", {}):
            return pod
        reason, why = obstacle_of(pod)
        has_ended = pod["status"].get("phase") in ("Failed", "Succeeded")
        if has_ended or reason in HOPELESS or asyncio.get_running_loop().time() > deadline:
            is_image = reason in IMAGE_FAILURES or reason == "StartError"
            advice = (image_advice if is_image else "") or Remedy("Its events:", events)
            raise failed("starting", why, advice)
        await asyncio.sleep(LOOK_SECONDS)


def obstacle_of(pod: KubeObject) -> tuple[str, str]:
    """The reason as Kubernetes names it, and a sentence."""
    state, status = status_of(pod).get("state", {}), pod["status"]
    found = (
        state.get("waiting") or state.get("terminated") or condition(pod, "PodScheduled") or status
    )
    reason = found.get("reason") or status.get("phase", "")
    last = (found.get("message") or "").strip().splitlines()[-1:]
    return reason, ": ".join((reason, *last))
