"""Stops and starts the pods of somebody else's StatefulSet, and reaches their volumes.

Its template is never changed. An annotation records an unfinished repair, for any machine.
"""

import asyncio
import secrets
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial

from etcdpilot.drivers.helper_pods import (
    AGAIN,
    LOOK_SECONDS,
    START_SECONDS,
    helper_failure,
    started,
)
from etcdpilot.drivers.pod_facts import is_ending, is_ready
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import CLAIM, POD, STATEFUL_SET, KubeObject
from etcdpilot.kube.objects import items, name_of, owner_of, part, selector_text
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import HostFailed, Refused
from etcdpilot.model.spec.pod_manager import UNDER_REPAIR, Kubectl
from etcdpilot.model.spec.pod_spec import CONTAINER

OTHER_IMAGE = "Pass --tools-image with an image that has sh and GNU coreutils."
# A missing tool must not show only after the member was removed.
HAS_TOOLS = r"""
for tool in cat chmod chown dd head mkdir mv rm rmdir stat sync touch truncate; do
    command -v $tool >/dev/null || { echo "Its image has no $tool. $1" >&2; exit 1; }
done
"""


@dataclass
class ChartPods:
    """Is the `MemberSupervisor` of a StatefulSet, which stops and starts all members at once."""

    api: KubeApi
    kubectl: Kubectl
    stateful_set: KubeObject
    replicas: int
    helpers: dict[str, str] = field(default_factory=dict)  # by the pod whose volume they have
    unusable: tuple[str, ...] = ()  # the pods that cannot start with their data
    kills: bool = False  # a stop gives no pod its grace period
    was_stopped: bool = False  # by this command
    checked: set[str] = field(default_factory=set)  # the helpers that were seen running

    @property
    def is_stopped(self) -> bool:
        return not self.stateful_set["spec"]["replicas"]

    async def mark(self, note: str | None, **spec: int) -> None:
        change = {"metadata": {"annotations": {UNDER_REPAIR: note}}, "spec": spec}
        address = (STATEFUL_SET, self.kubectl.namespace, name_of(self.stateful_set))
        self.stateful_set = await self.api.patch(*address, change)

    async def require_lasting_claims(self) -> None:
        """Refuse while a claim is Terminating: its volume would be deleted with its pod."""
        volumes = (each for pod in await self.pods() for each in items(pod, "spec", "volumes"))
        used = {part(each, "persistentVolumeClaim").get("claimName") for each in volumes} - {None}
        for claim in await self.api.list(CLAIM, self.kubectl.namespace) if used else ():
            if name_of(claim) in used and is_ending(claim):
                what = f"The claim {name_of(claim)} was deleted, so its pod must not stop."
                remedy = Remedy("See how to keep its volume:", Command("doctor"))
                raise Refused(what, remedy=remedy, code="POD-011")

    async def stop(self, name: str) -> bool:
        """Stop all pods, and give the unusable ones no time. A start script ignores SIGTERM, so
        empty pods would outlive the last member, found a new cluster, and accept writes."""
        await self.require_lasting_claims()
        for unusable in self.unusable:
            await self.api.delete(POD, self.kubectl.namespace, unusable, grace_seconds=1)
        await self.mark(str(self.replicas), replicas=0)
        self.was_stopped = True
        for pod in await self.pods():  # `OrderedReady` would wait for those that crash
            is_unusable = name_of(pod) in self.unusable  # it may be back already
            grace = 1 if self.kills or is_unusable else None
            await self.api.delete(POD, self.kubectl.namespace, name_of(pod), grace_seconds=grace)
        await self.wait_until("stopped", lambda pods: not pods)
        return True

    async def start(self, name: str = "") -> None:
        if self.is_stopped:
            await self.mark(str(self.replicas), replicas=self.replicas)

    async def delete(self, pod: str) -> None:
        await self.api.delete(POD, self.kubectl.namespace, pod)

    async def renew(self, pod: str) -> None:
        """Delete it, and wait until its stop hook and its processes have ended."""
        await self.delete(pod)
        await self.wait_until("stopped", lambda x: pod not in map(name_of, filter(is_ending, x)))

    async def pods(self) -> list[KubeObject]:
        labels = selector_text(self.stateful_set["spec"]["selector"])
        pods = await self.api.list(POD, self.kubectl.namespace, labels=labels)
        return [each for each in pods if owner_of(each).get("name") == name_of(self.stateful_set)]

    async def wait_until(self, state: str, holds: Callable[[list[KubeObject]], bool]) -> None:
        for _ in range(int(START_SECONDS / LOOK_SECONDS)):
            if holds(await self.pods()):
                return
            await asyncio.sleep(LOOK_SECONDS)
        raise self.failure(state)

    def failure(self, state: str) -> HostFailed:
        name = name_of(self.stateful_set)
        remedy = Remedy("See why:", self.kubectl.command.plus("get pods -o wide"), AGAIN)
        return HostFailed(name, f"The pods of {name} have not {state}.", remedy=remedy)

    async def run_script(
        self,
        pod: str,
        spec: KubeObject,
        doing: str,
        script: str,
        *arguments: str,
        stdin: bytes = b"",
        seconds: float = 0,
    ) -> bytes:
        """Run it beside the volume of `pod`. The first call starts a helper with `spec`."""
        if self.helpers.get(pod) not in self.checked:
            await self.start_helper(pod, spec)
        target = (self.helpers[pod], CONTAINER, pod, doing, script)
        return await self.run_in(*target, *arguments, stdin=stdin, seconds=seconds)

    async def order_helper(self, pod: str, spec: KubeObject) -> str:
        """Create one, unless that of an earlier look has neither ended nor been evicted."""
        namespace = self.kubectl.namespace
        if name := self.helpers.get(pod):
            helper = await self.api.get(POD, namespace, name)
            is_alive = part(helper, "status").get("phase") in ("Pending", "Running")
            if helper and is_alive and not is_ending(helper):
                return name
            await self.release(pod)
        name = self.helpers[pod] = f"{pod}-repair-{secrets.token_hex(2)}"
        labels = {UNDER_REPAIR: name_of(self.stateful_set)}
        about = {"name": name, "namespace": namespace, "labels": labels}
        await self.api.create({"apiVersion": "v1", "kind": "Pod", "metadata": about, "spec": spec})
        return name

    async def start_helper(self, pod: str, spec: KubeObject) -> None:
        name, failed = await self.order_helper(pod, spec), partial(helper_failure, pod)
        events = self.kubectl.command.plus("events --for pod/{}", name)
        await started(self.api, self.kubectl.namespace, name, failed, events, OTHER_IMAGE)
        await self.run_in(name, CONTAINER, pod, "checking its tools", HAS_TOOLS, OTHER_IMAGE)
        self.checked.add(name)

    async def run_in(
        self,
        pod: str,
        container: str,
        member: str,
        doing: str,
        script: str,
        *arguments: str,
        stdin: bytes = b"",
        seconds: float = 0,
    ) -> bytes:
        failed = partial(helper_failure, member)
        target = (self.kubectl.namespace, pod, ("sh", "-c", script, "sh", *arguments))
        try:
            async with asyncio.timeout(seconds or START_SECONDS):
                outcome = await self.api.exec(*target, container=container, stdin=stdin)
        except TimeoutError:
            raise failed(doing, "It has stalled.") from None
        if outcome.code:
            raise failed(doing, outcome.stderr.decode(errors="replace").strip())
        return outcome.stdout

    async def release(self, pod: str) -> None:
        """Remove the helper of this pod, because it keeps the volume on its node."""
        if pod in self.helpers:
            await self.delete(self.helpers[pod])
            del self.helpers[pod]

    async def remove_helpers(self) -> None:
        await gather_all(*map(self.release, tuple(self.helpers)))

    async def remove_leftovers(self) -> None:
        """Remove the helpers of a killed command."""
        labels = f"{UNDER_REPAIR}={name_of(self.stateful_set)}"
        for pod in await self.api.list(POD, self.kubectl.namespace, labels=labels):
            if name_of(pod) not in self.helpers.values():
                await self.delete(name_of(pod))


def ready_names(pods: Sequence[KubeObject]) -> set[str]:
    return {name_of(each) for each in pods if is_ready(each)}
