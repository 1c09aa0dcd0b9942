"""What the members in pods share: the two Services, and the disruption budget."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress

from etcdpilot.drivers.pod_namespace import InNamespace
from etcdpilot.drivers.pod_objects import has_labels, reference
from etcdpilot.kube.errors import KubeNotFound
from etcdpilot.kube.interface import BUDGET, SERVICE, STATEFUL_SET, KubeKind, KubeObject
from etcdpilot.model.spec.pods import CLUSTER_LABEL, client_service, peer_service
from etcdpilot.rendering.pods import budget, members_of, services, voters_of


class SharedObjects(InNamespace):
    @property
    def places(self) -> tuple[tuple[KubeKind, str], ...]:
        name = self.wanted.name
        return ((SERVICE, peer_service(name)), (SERVICE, client_service(name)), (BUDGET, name))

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

    async def write(self, *, at_least: int, coming: str = "") -> None:
        """`at_least`: members that the budget counts. `coming`: a StatefulSet that may not exist
        yet."""
        names = {each["metadata"]["name"] for each in await self.members()} | {coming}
        documents = (*services(self.wanted), budget(self.wanted, max(len(names - {""}), at_least)))
        await asyncio.gather(*map(self.api.apply, documents))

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
            change = {"spec": budget(self.wanted, left)["spec"]}
            with suppress(KubeNotFound):
                await self.api.patch(BUDGET, self.namespace, self.wanted.name, change)
            return
        for (kind, name), found in zip(self.places, await self.read(), strict=True):
            if found and not self.stranger_in([found]):
                await self.api.delete(kind, self.namespace, name)
