"""Changes the objects of a chart that `migrate` takes over. Each step can be repeated."""

import ipaddress
from collections.abc import Awaitable, Callable

from etcdpilot.applying import members
from etcdpilot.applying.context import StepContext
from etcdpilot.drivers.pod_facts import is_on_silent_node, is_ready
from etcdpilot.hosts.cluster_hosts import kube_of
from etcdpilot.kube import api_types as kinds
from etcdpilot.kube.api_types import KubeKind, KubeObject
from etcdpilot.kube.objects import items, name_of, part, selector_text, target_of
from etcdpilot.model.advice import THEN_AGAIN, Remedy
from etcdpilot.model.errors import HostFailed, StalePlanError
from etcdpilot.model.spec.pod_spec import CLIENT_PORT, CLUSTER_LABEL, client_service
from etcdpilot.model.state.old_chart import KEEP_NAMES
from etcdpilot.model.state.unfinished_operations import OperationKind
from etcdpilot.model.steps.adoption_steps import (
    CopyTokenKey,
    MoveInStep,
    RetireOldPod,
    SwitchService,
    TryAlias,
)
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.observing.clock import until
from etcdpilot.observing.pods.old_charts import client_port, read_stateful_set, settings_of
from etcdpilot.observing.pods.pod_groups import etcd_container
from etcdpilot.rendering import pods

PATIENCE = 180.0
TRIAL = "etcdpilot-trial"
PAUSE = 0.3
WHY = "Find out why:"
SPREADING_SECONDS = 2.0  # until kube-proxy on every node, and DNS, know a change


class ChartChanges:
    def __init__(self, context: StepContext) -> None:
        self.context, self.wanted = context, context.wanted
        self.pods = pods.pods_of(context.wanted)
        self.api, self.namespace = kube_of(self.pods), self.pods.namespace

    async def carry_out(self, step: MoveInStep) -> None:
        if isinstance(step, TryAlias):
            await self.try_alias(step)
        elif isinstance(step, CopyTokenKey):
            await self.copy_key(step)
        elif isinstance(step, SwitchService):
            await self.switch(step)
        else:
            await self.retire(step)

    async def existing(self, kind: KubeKind, name: str) -> KubeObject:
        if found := await self.api.get(kind, self.namespace, name):
            return found
        what = f"{kind.name.lower()}/{name} was deleted meanwhile."
        raise StalePlanError(what, remedy="Run the same command again.")

    async def try_alias(self, step: TryAlias) -> None:
        """Give an old pod a second name. At a closed port, etcdctl prints the name's address."""
        pod = await self.existing(kinds.POD, f"{step.stateful_set}-0")
        headless, address = pod["spec"]["subdomain"], pod["status"]["podIP"]
        container = (etcd_container(pod) or {}).get("name", "")
        endpoint = f"--endpoints={TRIAL}.{headless}.{self.namespace}.svc:1"
        lookup = ("etcdctl", endpoint, "--command-timeout=2s", "endpoint", "status")

        async def unresolved() -> str:
            await self.context.clock.sleep(SPREADING_SECONDS)
            done = await self.api.exec(self.namespace, name_of(pod), lookup, container=container)
            is_dialled = f"{address}:1:".encode() in done.stderr.replace(b"]", b"")
            return "" if is_dialled else "waiting for DNS"

        what = f"etcdctl in pod/{name_of(pod)} does not resolve a name from an EndpointSlice, as with kube-dns."
        advice = "Make all clients use a Service instead of the pods' names. Confirm that:"
        annotate = self.pods.kubectl("annotate --overwrite statefulset/{}", step.stateful_set)
        remedy = Remedy(advice, annotate.plus("{}=false", KEEP_NAMES), THEN_AGAIN)
        alias = await self.add_alias(TRIAL, headless, address, pod)
        try:
            await self.wait(unresolved, HostFailed(name_of(pod), what, remedy=remedy))
        finally:
            await self.api.delete(kinds.ENDPOINT_SLICE, self.namespace, name_of(alias))

    async def copy_key(self, step: CopyTokenKey) -> None:
        source = await self.existing(kinds.SECRET, step.source)
        there = await self.api.get(kinds.SECRET, self.namespace, step.target)
        if there and part(there, "metadata", "labels").get(CLUSTER_LABEL) != self.wanted.name:
            raise HostFailed(
                step.target,
                f"secret/{step.target} exists, and does not belong to {self.wanted.name}.",
                remedy="Rename that Secret. Then run the same command again.",
            )
        await self.context.hosts.require_lock()
        copy = pods.head(self.wanted, kinds.SECRET.name, step.target)
        await self.api.apply(copy | {"data": source["data"]})

    async def switch(self, step: SwitchService) -> None:
        """A Service that selects no ready pod would refuse its clients."""
        await self.until_ready()
        stateful_set = await read_stateful_set(self.api, self.namespace, step.stateful_set)
        old = settings_of(self.api, stateful_set)
        service = await self.existing(kinds.SERVICE, step.service)
        service["spec"]["selector"] = pods.voters_of(self.wanted.name)
        for port in items(service, "spec", "ports"):
            if target_of(port, old.pod) == client_port(old):
                port["targetPort"] = CLIENT_PORT
        await self.context.hosts.require_lock()
        await self.api.replace(service)

    async def until_ready(self) -> None:
        selector = selector_text({"matchLabels": pods.voters_of(self.wanted.name)})

        async def unready() -> str:
            found = await self.api.list(kinds.POD, self.namespace, labels=selector)
            is_whole = sum(map(is_ready, found)) >= len(self.wanted.members)
            return "" if is_whole else "waiting until the pods of all new members are ready"

        what = "The pods of the new members are not ready, so no client was moved to them."
        describe = self.pods.kubectl("describe pods -l {}", selector)
        await self.wait(
            unready, HostFailed(self.wanted.name, what, remedy=Remedy(WHY, describe, THEN_AGAIN))
        )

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
            service = await self.existing(kinds.SERVICE, client_service(self.wanted.name))
            await self.add_alias(step.pod, step.headless, service["spec"]["clusterIP"], service)
        await self.context.clock.sleep(SPREADING_SECONDS)
        found = await read_stateful_set(self.api, self.namespace, step.stateful_set)
        if found["spec"]["replicas"] > step.ordinal + 1:
            raise self.scaled_up(step)
        spec: KubeObject = {"replicas": min(step.ordinal, found["spec"]["replicas"])}
        if "Delete" in part(found, "spec", "persistentVolumeClaimRetentionPolicy").values():
            kept = dict.fromkeys(("whenScaled", "whenDeleted"), "Retain")
            spec["persistentVolumeClaimRetentionPolicy"] = kept
        await self.context.hosts.require_lock()
        change = {"metadata": {"uid": found["metadata"]["uid"]}, "spec": spec}
        await self.api.patch(kinds.STATEFUL_SET, self.namespace, step.stateful_set, change)
        await self.until_gone(step)

    async def until_gone(self, step: RetireOldPod) -> None:
        """A pod on a silent node never ends. No member listens to it after its removal."""

        async def running() -> str:
            found = await read_stateful_set(self.api, self.namespace, step.stateful_set)
            if found["spec"]["replicas"] > step.ordinal:
                raise self.scaled_up(step)
            pod = await self.api.get(kinds.POD, self.namespace, step.pod)
            is_gone = pod is None or is_on_silent_node(pod)
            return "" if is_gone else f"waiting until pod/{step.pod} has terminated"

        what = f"pod/{step.pod} has not terminated within {PATIENCE:.0f} s."
        describe = self.pods.kubectl("describe pod {}", step.pod)
        await self.wait(
            running, HostFailed(step.pod, what, remedy=Remedy(WHY, describe, THEN_AGAIN))
        )

    def scaled_up(self, step: RetireOldPod) -> HostFailed:
        return HostFailed(
            step.stateful_set,
            f"Something has scaled statefulset/{step.stateful_set} up again.",
            remedy="Suspend what manages it, such as Argo CD or Flux. Then run the same command again.",
        )

    async def add_alias(self, host: str, headless: str, ip: str, owner: KubeObject) -> KubeObject:
        """Some clients name each pod. CoreDNS answers from all EndpointSlices of a Service, so one
        of ours can give such a name the address of its `owner`."""
        name, kind = name_of(owner), kinds.ENDPOINT_SLICE
        alias = pods.head(self.wanted, kind.name, f"{host}-{name}", api=kind.api_version)
        alias["metadata"]["labels"] |= {
            "kubernetes.io/service-name": headless,
            "endpointslice.kubernetes.io/managed-by": "etcdpilot",
        }
        reference = {"apiVersion": "v1", "kind": owner["kind"], "name": name}
        alias["metadata"]["ownerReferences"] = [reference | {"uid": owner["metadata"]["uid"]}]
        alias |= {
            "addressType": f"IPv{ipaddress.ip_address(ip).version}",
            "endpoints": [{"addresses": [ip], "hostname": host, "conditions": {"ready": True}}],
            "ports": [{"name": "client", "port": CLIENT_PORT}],
        }
        await self.context.hosts.require_lock()
        return await self.api.apply(alias)
