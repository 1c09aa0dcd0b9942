"""What the members in pods share: the two Services, and the disruption budget."""

import asyncio
from collections.abc import Sequence

from etcdpilot.drivers.owned_fields import edits_of, is_marked, write_owned
from etcdpilot.drivers.pod_namespace import InNamespace
from etcdpilot.drivers.pod_objects import has_labels, reference
from etcdpilot.kube.api_types import (
    BUDGET,
    ENDPOINT_SLICE,
    SERVICE,
    STATEFUL_SET,
    KubeKind,
    KubeObject,
)
from etcdpilot.kube.objects import items, name_of, part, selects_pods
from etcdpilot.model.spec.pod_spec import CLIENT_PORT, CLUSTER_LABEL, client_service, peer_service
from etcdpilot.model.state.edited_objects import Drift
from etcdpilot.rendering.pods import budget, members_of, services, template_labels, voters_of


class SharedObjects(InNamespace):
    @property
    def places(self) -> tuple[tuple[KubeKind, str], ...]:
        name = self.wanted.name
        return ((SERVICE, peer_service(name)), (SERVICE, client_service(name)), (BUDGET, name))

    def documents(self, members: int) -> tuple[KubeObject, ...]:
        """Return what we write, in the order of `places`. The budget counts `members`."""
        return (*services(self.wanted), budget(self.wanted, members))

    async def read(self) -> Sequence[KubeObject | None]:
        getting = (self.api.get(kind, self.namespace, name) for kind, name in self.places)
        return await asyncio.gather(*getting)

    def stranger_in(self, found: Sequence[KubeObject | None]) -> str:
        own = {CLUSTER_LABEL: self.wanted.name}
        return next((reference(each) for each in found if each and not has_labels(each, own)), "")

    async def members(self) -> Sequence[KubeObject]:
        """Their StatefulSets."""
        labels = ",".join(f"{key}={value}" for key, value in members_of(self.wanted.name).items())
        return await self.api.list(STATEFUL_SET, self.namespace, labels=labels)

    async def drift_in(self, found: Sequence[KubeObject | None]) -> tuple[Drift, ...]:
        """Compare what `read` has returned. The members are counted only if something differs."""
        usual = self.documents(len(self.wanted.members))
        if not any(map(self.drift_of, usual, found, strict=False)) or not (
            members := await self.members()
        ):
            return ()
        return tuple(
            filter(None, map(self.drift_of, self.documents(len(members)), found, strict=False))
        )

    def drift_of(self, wanted: KubeObject, live: KubeObject | None) -> Drift | None:
        is_for_clients = reference(wanted) == f"service/{client_service(self.wanted.name)}"
        cuts_off = is_for_clients and not self.leads_to_members(live)
        if live is None:
            return Drift(reference(wanted), cuts_off_clients=cuts_off)
        if self.stranger_in([live]) or not (edits := edits_of(wanted, live)):
            return None
        fields = tuple(each.phrase for each in edits)
        return Drift(reference(wanted), fields, not is_marked(live), cuts_off)

    async def client_service(self) -> KubeObject | None:
        return await self.api.get(SERVICE, self.namespace, client_service(self.wanted.name))

    def leads_to_members(self, service: KubeObject | None) -> bool:
        """Tell whether it selects a voter, and sends the port of the client URL to etcd."""
        voter = voters_of(self.wanted.name)
        labels = (template_labels(self.wanted, each.name) | voter for each in self.wanted.members)
        if service is None or not any(selects_pods(service, each) for each in labels):
            return False
        ports = ((x["port"], x.get("targetPort")) for x in items(service, "spec", "ports"))
        return any(each in ((CLIENT_PORT, CLIENT_PORT), (CLIENT_PORT, "client")) for each in ports)

    async def count_endpoints(self) -> int:
        """Count the ready pods to which Kubernetes sends the clients of the Service."""
        labels = f"kubernetes.io/service-name={client_service(self.wanted.name)}"
        service, slices = await asyncio.gather(
            self.client_service(), self.api.list(ENDPOINT_SLICE, self.namespace, labels=labels)
        )
        if not self.leads_to_members(service):
            return 0
        endpoints = (each for found in slices for each in items(found, "endpoints"))
        ready = (each for each in endpoints if part(each, "conditions").get("ready"))
        return len({part(each, "targetRef").get("name") for each in ready})

    async def write(self, *, at_least: int, coming: str = "", spares_old: bool = False) -> None:
        """`at_least`: members that the budget counts. `coming`: a StatefulSet that may not exist
        yet. With `spares_old`, objects stay as they are if their edits may be old."""
        names = {*map(name_of, await self.members()), coming} - {""}
        drift = await self.drift_in(await self.read()) if spares_old else ()
        spared = {each.reference for each in drift if each.may_be_old}
        documents = self.documents(max(len(names), at_least))
        await asyncio.gather(
            *(write_owned(self.api, x) for x in documents if reference(x) not in spared)
        )

    async def can_spare_one(self, listed_voters: int) -> bool:
        """Whether the budget lets a voter go while all others are ready. A removed member may
        still have its StatefulSet, so the member list counts too, if it is known."""
        members, voter = await self.members(), voters_of(self.wanted.name)
        voters = sum(has_labels(each["spec"]["template"], voter) for each in members)
        voters = min(voters, listed_voters or voters)
        return voters > int(budget(self.wanted, len(members))["spec"]["minAvailable"])

    async def after_removal(self) -> None:
        """They go with the last member."""
        if left := len(await self.members()):
            if await self.api.get(BUDGET, self.namespace, self.wanted.name):
                await write_owned(self.api, budget(self.wanted, left))
            return
        for (kind, name), found in zip(self.places, await self.read(), strict=True):
            if found and not self.stranger_in([found]):
                await self.api.delete(kind, self.namespace, name)
