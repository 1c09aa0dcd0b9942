"""Members in pods. Each has a StatefulSet of its own, which is to it what a unit is on a host."""

import posixpath
from collections.abc import Iterator, Sequence

from etcdpilot.model.advice import Act, Advice, Command, Remedy
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.plans.deleted_pod_claims import claim_refusal
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.spec.host_files import FileSpec, Text
from etcdpilot.model.spec.plan_phrases import FOR_PODS
from etcdpilot.model.spec.pod_spec import (
    DATA_LABEL,
    ClaimState,
    amount,
    member_selector,
    object_name,
    pod_name,
)
from etcdpilot.model.spec.resources import ResourceName
from etcdpilot.model.state.edited_objects import Drift
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.state.rollout import ChangedMember
from etcdpilot.platforms.platform_interface import Platform
from etcdpilot.rendering import pods
from etcdpilot.rendering.options import Options


class MemberPods(Platform):
    wording = FOR_PODS

    def service_files(self, member: MemberSpec, options: Options) -> tuple[FileSpec, ...]:
        documents = {
            pods.STATEFUL_SET_FILE: pods.stateful_set(self.wanted, member, options),
            pods.SERVICES_FILE: {
                each["metadata"]["name"]: each["spec"] for each in pods.services(self.wanted)
            },
            pods.CLAIM_FILE: pods.claim_spec(self.wanted),
            pods.BOOTSTRAP_FILE: {name: options[name] for name in pods.BOOTSTRAP},
        }
        return tuple(
            FileSpec(f"{member.paths.config}/{name}", 0o644, "", Text(pods.as_text(document)))
            for name, document in documents.items()
        )

    def guard_files(self, member: MemberSpec) -> tuple[FileSpec, ...]:
        """etcd itself is the guard: see `rendering.pods.GUARDED`."""
        return ()

    def installed_paths(self, member: MemberSpec, files: Sequence[FileSpec]) -> tuple[str, ...]:
        return tuple(file.path for file in files)

    def data_place(self, member: MemberSpec) -> str:
        """Which generation it is depends on the claims that exist."""
        return "its volume"

    def observed_data_place(self, member: MemberSpec, host: HostObservation) -> str:
        return f"pvc/{host.pod.claim}" if host.pod else self.data_place(member)

    def option_patch(self, option: str, value: str) -> Command | None:
        if not self.wanted.is_from_resource:
            return None
        place = pods.pods_of(self.wanted)
        name = ResourceName(place.namespace, self.wanted.name, place.context)
        return name.patch({"etcd": {"options": {option: value}}})

    def state_place(self) -> str:
        return f"the Secret {self.wanted.name}-state"

    def marker_place(self, member: MemberSpec) -> str:
        return f"configmap/{self.name_of(member)}"

    def name_of(self, member: MemberSpec) -> str:
        return object_name(self.wanted.name, member.name)

    def outdated_service(
        self, member: MemberSpec, host: HostObservation, changed: Sequence[FileSpec]
    ) -> str:
        if any(posixpath.basename(file.path) == pods.STATEFUL_SET_FILE for file in changed):
            return "its pod changes"
        if self.may_restart_changed(host):
            return "its pod is older than its settings or its trusted CAs"
        is_edited = any(x.has_reached_member and not x.may_be_old for x in self.drift(host))
        if is_edited and any(map(self.reverts_drift, changed)):
            return "its pod was made from an edited StatefulSet"
        return ""

    def drift(self, host: HostObservation) -> tuple[Drift, ...]:
        return host.pod.drift if host.pod else ()

    def reverts_drift(self, file: FileSpec) -> bool:
        return posixpath.basename(file.path) == pods.SERVICES_FILE

    def way_to_release(self, drift: Drift) -> Advice:
        return drift.way_to_release(pods.pods_of(self.wanted).kubectl(""))

    def may_restart_changed(self, host: HostObservation) -> bool:
        return host.pod is not None and host.pod.is_outdated

    def ignores_start(self, host: HostObservation) -> bool:
        return host.pod is not None and host.pod.is_ready

    def is_unready(self, host: HostObservation) -> bool:
        return host.pod is not None and not host.pod.is_ready

    def process_mark(self, host: HostObservation) -> str:
        """Use its start, because each process in a pod has the same PID."""
        return f"{host.started} {host.service.restarts}"

    def was_ended_from_outside(self, host: HostObservation, boot: str) -> bool:
        """Tell whether its pod was replaced, as by a drain."""
        return not host.service.restarts and (host.runs or not host.service.log_tail)

    def has_our_service(self, member: MemberSpec, host: HostObservation) -> bool:
        """Only objects with the labels of this member are observed."""
        return self.has_service(host)

    def has_foreign_service(
        self, member: MemberSpec, host: HostObservation, recorded: RecordedState
    ) -> bool:
        return host.pod is not None and bool(host.pod.stranger)

    def is_same_place(self, one: MemberSpec, other: MemberSpec) -> bool:
        return one.host == other.host

    def needs_freeing(self, former: MemberSpec) -> bool:
        return not any(self.is_same_place(former, member) for member in self.wanted.members)

    def start_refusals(
        self, inputs: PlanningInput, member: MemberSpec, host: HostObservation
    ) -> Iterator[Refusal]:
        if host.pod is not None and host.pod.stranger:
            yield Refusal(
                f"{member.name} needs the name of {host.pod.stranger}, which belongs to something else.",
                f"It does not have the labels of {self.wanted.name}. Nothing was changed.",
                "Choose another name or another namespace in the cluster file.",
                "I24",
                members=(member.name,),
            )

    def keeps_placement(self, change: ChangedMember | None, host: HostObservation) -> bool:
        if not (change and host.pod) or host.pod.is_outdated:
            return False
        for old in change.files:
            new = host.file(old.path)
            if new and old.path.endswith(pods.STATEFUL_SET_FILE):
                return pods.placement(old.text) == pods.placement(new.text)
        return False

    def volume_refusals(self, name: str, host: HostObservation) -> Iterator[Refusal]:
        if host.pod is not None and host.pod.deleted_claim is not None:
            place, size = pods.pods_of(self.wanted), len(self.wanted.members)
            yield claim_refusal(place, plain_name(name), host.pod.deleted_claim, size)

    def place_warnings(self, member: MemberSpec, host: HostObservation) -> Iterator[Advice]:
        """A volume can only grow, and Kubernetes may take its time for that."""
        wanted, pod = pods.pods_of(self.wanted), host.pod
        if pod is None or member.retire:
            return
        for refusal in self.volume_refusals(member.name, host):
            yield Remedy(refusal.what, "See how to keep it:", Command("doctor"))
        if pod.deleted_claim or not pod.capacity:
            return
        replacement = Command("member replace {} --allow-reduced-redundancy", member.name)
        replace = Remedy("Only a new volume gets it:", replacement)
        if wanted.storage_class not in ("", pod.storage_class):
            yield f"{pod.claim} cannot change to the class {wanted.storage_class}. " + replace
        elif amount(wanted.storage_size) < amount(pod.size):
            yield f"{pod.claim} cannot shrink from {pod.size} to {wanted.storage_size}. " + replace
        elif amount(pod.capacity) < amount(pod.size):
            yield Remedy(
                f"{pod.claim} has not grown from {pod.capacity} to {pod.size} yet. Some volumes grow only "
                "when their member restarts. To see why:",
                wanted.kubectl("describe pvc {}", pod.claim),
            )

    def log_command(self, member: MemberSpec) -> Command:
        pod = pod_name(self.wanted.name, member.name)
        return pods.pods_of(self.wanted).kubectl("logs {}", pod)

    def stop_command(self, member: MemberSpec, host: HostObservation) -> Command:
        kubectl = pods.pods_of(self.wanted).kubectl
        return kubectl("scale statefulset {} --replicas 0", self.name_of(member)).doing(Act.STOP)

    def way_to_set_aside(self, member: MemberSpec) -> Remedy:
        own = member_selector(self.wanted.name, member.name)
        aside = f"{DATA_LABEL}={ClaimState.ASIDE.value}"
        command = (
            pods.pods_of(self.wanted)
            .kubectl("label pvc -l {} {} --overwrite", own, aside)
            .doing(Act.SET_ASIDE)
        )
        return Remedy("set its volume aside:", command)
