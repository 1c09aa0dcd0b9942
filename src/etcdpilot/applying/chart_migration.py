"""Changes the objects of a chart that `migrate` takes over. Each step can be repeated."""

from __future__ import annotations

import ipaddress
from collections.abc import Awaitable, Callable

from etcdpilot.applying import members
from etcdpilot.applying.context import StepContext
from etcdpilot.drivers.pod_facts import is_on_silent_node, is_ready
from etcdpilot.hosts.cluster_hosts import kube_of
from etcdpilot.kube.interface import ENDPOINT_SLICE, POD, SECRET, SERVICE, STATEFUL_SET, KubeObject
from etcdpilot.kube.objects import items, part, selector_text, target_of
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import HostFailed, StalePlanError
from etcdpilot.model.spec.pods import CLIENT_PORT, CLUSTER_LABEL, client_service
from etcdpilot.model.state.operations import OperationKind
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.model.steps.move_in_steps import (
    CopyTokenKey,
    MoveInStep,
    RetireOldPod,
    SwitchService,
)
from etcdpilot.observing.clock import until
from etcdpilot.observing.pods.old_charts import client_port, read_stateful_set, settings_of
from etcdpilot.rendering import pods

PATIENCE = 180.0
PAUSE = 0.3
WHY = "Find out why, then run the same command again:"
SPREADING_SECONDS = 2.0  # until kube-proxy on every node, and DNS, know a change


class ChartChanges:
    def __init__(self, context: StepContext) -> None:
        self.context, self.wanted = context, context.wanted
        self.pods = pods.pods_of(context.wanted)
        self.api, self.namespace = kube_of(self.pods), self.pods.namespace

    async def carry_out(self, step: MoveInStep) -> None:
        if isinstance(step, CopyTokenKey):
            await self.copy_key(step)
        elif isinstance(step, SwitchService):
            await self.switch(step)
        else:
            await self.retire(step)

    async def confirm_lock(self) -> None:
        if self.context.hosts.before_change is not None:
            await self.context.hosts.before_change()

    async def copy_key(self, step: CopyTokenKey) -> None:
        source = await self.api.get(SECRET, self.namespace, step.source)
        there = await self.api.get(SECRET, self.namespace, step.target)
        if there and part(there, "metadata", "labels").get(CLUSTER_LABEL) != self.wanted.name:
            raise HostFailed(
                step.target,
                f"secret/{step.target} exists, and does not belong to {self.wanted.name}.",
                remedy="Rename that Secret. Then run the same command again.",
            )
        if source is None:
            raise gone(f"secret/{step.source}")
        await self.confirm_lock()
        copy = pods.head(self.wanted, SECRET.name, step.target)
        await self.api.apply(copy | {"data": source["data"]})

    async def switch(self, step: SwitchService) -> None:
        """A Service that selects no ready pod would refuse its clients."""
        await self.until_ready()
        stateful_set = await read_stateful_set(self.api, self.namespace, step.stateful_set)
        old = settings_of(self.api, stateful_set)
        service = await self.api.get(SERVICE, self.namespace, step.service)
        if service is None:
            raise gone(f"service/{step.service}")
        service["spec"]["selector"] = pods.voters_of(self.wanted.name)
        for port in items(service, "spec", "ports"):
            if target_of(port, old.pod) == client_port(old):
                port["targetPort"] = CLIENT_PORT
        await self.confirm_lock()
        await self.api.replace(service)

    async def until_ready(self) -> None:
        selector = selector_text({"matchLabels": pods.voters_of(self.wanted.name)})

        async def unready() -> str:
            found = await self.api.list(POD, self.namespace, labels=selector)
            is_whole = sum(map(is_ready, found)) >= len(self.wanted.members)
            return "" if is_whole else "waiting until the pods of all new members are ready"

        what = "The pods of the new members are not ready, so no client was moved to them."
        describe = self.pods.kubectl("describe pods -l {}", selector)
        await self.wait(unready, HostFailed(self.wanted.name, what, remedy=Remedy(WHY, describe)))

    async def wait(self, check: Callable[[], Awaitable[str]], late: HostFailed) -> None:
        clock, show = self.context.clock, self.context.show_wait
        await until(check, clock, PATIENCE, late=lambda _: late, pause=PAUSE, show=show)

    async def retire(self, step: RetireOldPod) -> None:
        """A hook of the chart may remove the member meanwhile, which does no harm."""
        if step.member_id:
            await members.hand_over_first(step.member, self.context)
        await self.stop(step)
        if step.member_id:
            removal = RemoveMember(step.member, step.member_id, because="its pod has stopped")
            await members.remove(removal, self.context)
        if step.ordinal == 0:
            self.context.state.close_operation(OperationKind.MOVE_IN)

    async def stop(self, step: RetireOldPod) -> None:
        await self.until_ready()
        if step.headless:
            await self.keep_name(step)
        await self.context.clock.sleep(SPREADING_SECONDS)
        found = await read_stateful_set(self.api, self.namespace, step.stateful_set)
        if found["spec"]["replicas"] > step.ordinal + 1:
            raise self.scaled_up(step)
        spec: KubeObject = {"replicas": min(step.ordinal, found["spec"]["replicas"])}
        if "Delete" in part(found, "spec", "persistentVolumeClaimRetentionPolicy").values():
            kept = dict.fromkeys(("whenScaled", "whenDeleted"), "Retain")
            spec["persistentVolumeClaimRetentionPolicy"] = kept
        await self.confirm_lock()
        change = {"metadata": {"uid": found["metadata"]["uid"]}, "spec": spec}
        await self.api.patch(STATEFUL_SET, self.namespace, step.stateful_set, change)
        await self.until_gone(step)

    async def until_gone(self, step: RetireOldPod) -> None:
        """A pod on a silent node never ends. No member listens to it after its removal."""

        async def running() -> str:
            found = await read_stateful_set(self.api, self.namespace, step.stateful_set)
            if found["spec"]["replicas"] > step.ordinal:
                raise self.scaled_up(step)
            pod = await self.api.get(POD, self.namespace, step.pod)
            is_gone = pod is None or is_on_silent_node(pod)
            return "" if is_gone else f"waiting until pod/{step.pod} has ended"

        what = f"pod/{step.pod} has not ended within {PATIENCE:.0f} s."
        describe = self.pods.kubectl("describe pod {}", step.pod)
        await self.wait(running, HostFailed(step.pod, what, remedy=Remedy(WHY, describe)))

    def scaled_up(self, step: RetireOldPod) -> HostFailed:
        return HostFailed(
            step.stateful_set,
            f"Something has scaled statefulset/{step.stateful_set} up again.",
            remedy="Suspend what manages it, such as Argo CD or Flux. Then run the same command again.",
        )

    async def keep_name(self, step: RetireOldPod) -> None:
        """Some clients name each pod. DNS answers from all EndpointSlices of a Service, so one of
        ours gives the name the address of our Service, which stays when pods move."""
        name = client_service(self.wanted.name)
        service = await self.api.get(SERVICE, self.namespace, name)
        if service is None:
            raise gone(f"service/{name}")
        address, kind = service["spec"]["clusterIP"], ENDPOINT_SLICE
        alias = pods.head(self.wanted, kind.name, f"{step.pod}-{name}", api=kind.api_version)
        alias["metadata"]["labels"] |= {
            "kubernetes.io/service-name": step.headless,
            "endpointslice.kubernetes.io/managed-by": "etcdpilot",
        }
        owner = {"apiVersion": "v1", "kind": SERVICE.name, "name": name}
        alias["metadata"]["ownerReferences"] = [owner | {"uid": service["metadata"]["uid"]}]
        endpoint = {"addresses": [address], "hostname": step.pod, "conditions": {"ready": True}}
        alias |= {
            "addressType": f"IPv{ipaddress.ip_address(address).version}",
            "endpoints": [endpoint],
            "ports": [{"name": "client", "port": CLIENT_PORT}],
        }
        await self.confirm_lock()
        await self.api.apply(alias)


def gone(what: str) -> StalePlanError:
    return StalePlanError(f"{what} was deleted meanwhile.", remedy="Run the same command again.")
