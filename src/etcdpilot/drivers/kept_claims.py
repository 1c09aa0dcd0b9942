"""Deletes a volume claim that was set aside. Only `backup prune` does that."""

from dataclasses import dataclass

from etcdpilot.drivers.pod_claims import Claim, claims_in
from etcdpilot.drivers.pod_namespace import InNamespace
from etcdpilot.hosts.data_directory.kept_deletion import GuardAnswer
from etcdpilot.kube.api_types import CLAIM, POD, STATEFUL_SET
from etcdpilot.model.reports.pruned_copies import Hold
from etcdpilot.model.spec.pod_spec import COMPONENT_LABEL, ClaimState
from etcdpilot.rendering.helper_pod_objects import HELPER


@dataclass(frozen=True)
class KeptClaim(InNamespace):
    name: str

    async def inspect(self) -> GuardAnswer:
        """Tell whether it must stay. Our own pods that have read it may still be ending."""
        document = await self.api.get(CLAIM, self.namespace, self.name)
        if document is None:
            return GuardAnswer(Hold.CHANGED)
        if Claim(document).state is not ClaimState.ASIDE:
            return GuardAnswer(Hold.LIVE)
        for each in await self.api.list(STATEFUL_SET, self.namespace):
            if each["spec"].get("replicas") and self.name in claims_in(each["spec"]["template"]):
                return GuardAnswer(Hold.LIVE)
        for pod in await self.api.list(POD, self.namespace):
            is_helper = pod["metadata"].get("labels", {}).get(COMPONENT_LABEL) == HELPER
            if self.name in claims_in(pod) and not is_helper:
                return GuardAnswer(Hold.OPEN)
        return GuardAnswer(fingerprint=document["metadata"]["uid"])

    async def delete(self, fingerprint: str) -> GuardAnswer:
        answer = await self.inspect()
        if answer.hold is None:
            await self.api.delete(CLAIM, self.namespace, self.name, uid=fingerprint)
        return answer
