"""The volumes of a member in a pod. Each new start with other data gets a new claim, with the next
generation in its name. No claim has an owner, and only `backup prune` deletes one that a member
has used."""

import secrets
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime

from etcdpilot.drivers.pod_namespace import InNamespace
from etcdpilot.kube.api_types import CLAIM, STATEFUL_SET, KubeForbidden, KubeObject, KubeRejected
from etcdpilot.kube.objects import annotations_of, name_of
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.spec.pod_spec import (
    DATA_LABEL,
    GROUP,
    MEMBER_LABEL,
    ClaimState,
    amount,
    claim_name,
    member_selector,
    object_name,
)
from etcdpilot.rendering.pods import claim_spec, filled, head, pods_of

DIRECTORY_ANNOTATION = f"{GROUP}/directory"  # of the volume, in which the data is
RUN_ANNOTATION = f"{GROUP}/has-run"
MEMBER_ANNOTATION, CLUSTER_ANNOTATION = f"{GROUP}/member-id", f"{GROUP}/cluster-id"
MARK_ANNOTATION, READY_ANNOTATION = f"{GROUP}/restore", f"{GROUP}/restored"
ASIDE_ANNOTATION = f"{GROUP}/set-aside"
ASKED_ANNOTATION = f"{GROUP}/asked-for"  # Kubernetes adds a default class to the spec


@dataclass(frozen=True)
class Claim:
    document: KubeObject

    @staticmethod
    def current_of(claims: Iterable[Claim]) -> Claim | None:
        current = [each for each in claims if each.state is ClaimState.CURRENT]
        return max(current, key=lambda each: each.generation, default=None)

    @property
    def name(self) -> str:
        return name_of(self.document)

    @property
    def member(self) -> str:
        return str(self.document["metadata"]["labels"].get(MEMBER_LABEL, ""))

    @property
    def created(self) -> datetime:
        return datetime.fromisoformat(self.document["metadata"]["creationTimestamp"])

    @property
    def generation(self) -> int:
        return generation_of(self.name)

    @property
    def state(self) -> ClaimState:
        label = self.document["metadata"]["labels"].get(DATA_LABEL)
        return next((each for each in ClaimState if each.value == label), ClaimState.ASIDE)

    def noted(self, annotation: str) -> str:
        return annotations_of(self.document).get(annotation, "")

    @property
    def directory(self) -> str:
        return self.noted(DIRECTORY_ANNOTATION) or self.name

    @property
    def has_run(self) -> bool:
        """Whether etcd may have written to it."""
        return bool(self.noted(RUN_ANNOTATION))

    @property
    def member_id(self) -> str:
        return self.noted(MEMBER_ANNOTATION)

    @property
    def cluster_id(self) -> str:
        return self.noted(CLUSTER_ANNOTATION)

    @property
    def mark(self) -> str:
        """Of the restore for which it was created."""
        return self.noted(MARK_ANNOTATION)

    @property
    def is_ready(self) -> bool:
        """Whether that restore has filled it."""
        return bool(self.noted(READY_ANNOTATION))

    @property
    def size(self) -> str:
        return str(self.document["spec"]["resources"]["requests"]["storage"])

    @property
    def capacity(self) -> str:
        """Empty until it has a volume."""
        return str(self.document.get("status", {}).get("capacity", {}).get("storage", ""))

    @property
    def has_no_volume(self) -> bool:
        """It never had one, so it has no data."""
        is_pending = self.document.get("status", {}).get("phase", "Pending") == "Pending"
        return is_pending and not self.document["spec"].get("volumeName")

    @property
    def bound_volume(self) -> str:
        """Name its PersistentVolume, or return "" if it has none, or has lost it."""
        is_bound = self.document.get("status", {}).get("phase") == "Bound"
        return str(self.document["spec"].get("volumeName", "")) if is_bound else ""

    @property
    def is_going(self) -> bool:
        """Somebody has deleted it or its volume. A pod that runs still has the files."""
        is_lost = self.document.get("status", {}).get("phase") == "Lost"
        return is_lost or "deletionTimestamp" in self.document["metadata"]

    @property
    def may_have_data(self) -> bool:
        """Whether a member has run with it, and a new pod can still mount it."""
        return bool(self.member) and self.has_run and not (self.is_going or self.has_no_volume)


@dataclass(frozen=True)
class Claims(InNamespace):
    member: MemberSpec

    async def all(self) -> tuple[Claim, ...]:
        """The oldest first."""
        own = member_selector(self.wanted.name, self.member.name)
        found = await self.api.list(CLAIM, self.namespace, labels=own)
        return tuple(sorted(map(Claim, found), key=lambda each: each.generation))

    async def current(self) -> Claim | None:
        return Claim.current_of(await self.all())

    async def create(self, state: ClaimState, *, mark: str = "", dry_run: bool = False) -> Claim:
        """Never with the name of a deleted claim for which a pod still waits."""
        cluster, member = self.wanted.name, self.member.name
        running = await self.api.get(STATEFUL_SET, self.namespace, object_name(cluster, member))
        used = [each.name for each in await self.all()]
        used += claims_in(running["spec"]["template"]) if running else ()
        name = claim_name(cluster, member, max(map(generation_of, used), default=0) + 1)
        document = head(self.wanted, CLAIM.name, name, member) | {"spec": claim_spec(self.wanted)}
        document["metadata"]["labels"][DATA_LABEL] = state.value
        document["metadata"]["annotations"] = filled(
            {
                DIRECTORY_ANNOTATION: f"{name}-{secrets.token_hex(4)}",
                MARK_ANNOTATION: mark,
                ASKED_ANNOTATION: self._asked_for,
            }
        )
        return Claim(await self.api.create(document, dry_run=dry_run))

    @property
    def _asked_for(self) -> str:
        pods = pods_of(self.wanted)
        return f"{pods.storage_size} {pods.storage_class}".strip()

    def needs_new_claim(self, claim: Claim) -> bool:
        """Tell whether an unbound claim asks for an outdated class or size. Both are immutable."""
        is_outdated = claim.noted(ASKED_ANNOTATION) != self._asked_for
        return is_outdated and claim.has_no_volume and not claim.member_id

    async def note(self, claim: Claim, notes: dict[str, str], state: ClaimState) -> Claim:
        change = {"labels": {DATA_LABEL: state.value}, "annotations": notes}
        return Claim(await self.api.patch(CLAIM, self.namespace, claim.name, {"metadata": change}))

    async def note_ready(self, claim: Claim) -> Claim:
        return await self.note(claim, {READY_ANNOTATION: "true"}, claim.state)

    async def activate(self, claim: Claim) -> Claim:
        """From now on it counts as the data of the member."""
        return await self.note(claim, {RUN_ANNOTATION: "true"}, ClaimState.CURRENT)

    async def note_owner(self, claim: Claim, cluster_id: str, member_id: str) -> Claim:
        ids = {CLUSTER_ANNOTATION: cluster_id, MEMBER_ANNOTATION: member_id}
        return await self.note(claim, ids, claim.state)

    async def set_aside(self, suffix: str) -> str:
        """The claim that has this `suffix` now, also from an earlier call; empty if none has."""
        kept = ""
        for claim in await self.all():
            if claim.state is ClaimState.CURRENT:
                claim = await self.note(claim, {ASIDE_ANNOTATION: suffix}, ClaimState.ASIDE)
            kept = claim.name if claim.noted(ASIDE_ANNOTATION) == suffix else kept
        return kept

    async def grow(self, claim: Claim, size: str) -> None:
        if amount(size) <= amount(claim.size) or claim.is_going or claim.has_no_volume:
            return
        change = {"spec": {"resources": {"requests": {"storage": size}}}}
        try:
            await self.api.patch(CLAIM, self.namespace, claim.name, change)
        except (KubeForbidden, KubeRejected) as error:
            raise HostFailed(
                self.member.name,
                f"The volume of {self.member.name} cannot grow from {claim.size} to {size}.",
                why=error.why or error.what,
                remedy=Remedy(
                    "Set storage.size back, or allow the expansion in its StorageClass. Or give the "
                    "member a new volume:",
                    Command("member replace {} --allow-reduced-redundancy", self.member.name),
                ),
            ) from None


def generation_of(claim: str) -> int:
    number = claim.rpartition("-")[2]
    return int(number) if number.isdecimal() else 0


def claims_in(pod: KubeObject) -> list[str]:
    """Those that a pod, or the template of one, mounts."""
    volumes = (each.get("persistentVolumeClaim") for each in pod["spec"].get("volumes") or ())
    return [each["claimName"] for each in volumes if each]
