"""Why the pod of a member does not run, from its status, its events and etcd's last words."""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta

from etcdpilot.diagnosing.cluster_state import quorum_of, standing
from etcdpilot.diagnosing.starts import OF_CLUSTER, OF_MEMBER, following
from etcdpilot.diagnosing.thresholds import MANY_RESTARTS
from etcdpilot.model.advice import Advice, Command, Placeholder, Remedy, mention
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.handshakes import HandshakeOutcome
from etcdpilot.model.reports.pods import PodCondition, PodReport, PodsEvidence
from etcdpilot.model.reports.starts import Crash, LogReport, StartFault
from etcdpilot.model.spec.pod_manager import OLDER_CLAIM, InPods
from etcdpilot.model.units import size

RECENTLY = timedelta(days=1)
MIB = 2**20
IN_CHART = "If a chart has made it, change its values too."
OF_IDENTITY = (
    StartFault.UNKNOWN,
    StartFault.OTHER_CLUSTER,
    StartFault.MEMBER_LIST,
    StartFault.NOT_ADDED,
)
FROM_HERE, NOT_A_MEMBER = "CLU-018", "CLU-023"
LACKING_CREDENTIALS = (
    HandshakeOutcome.WRONG_AUTHORITY,
    HandshakeOutcome.CLIENT_MISSING,
    HandshakeOutcome.CLIENT_OF_ANOTHER_AUTHORITY,
    HandshakeOutcome.SPEAKS_TLS,
)


def with_pod_faults(
    found: list[Finding], evidence: ClusterEvidence, pods: PodsEvidence
) -> list[Finding]:
    """The causes come first. Their consequences follow, and point to them. With a cluster file,
    the driver has explained the members that are down, but not that memory was short."""
    advisers = [PodAdviser(each, pods, evidence) for each in pods.pods]
    faults = [(each, fault) for each in advisers if (fault := each.fault())]
    if evidence.managed:
        return [*found, *(fault for _, fault in faults if fault.rule == "POD-005")]
    causes = {fault.where: fault for x, fault in faults if not x.works}
    rest = (
        following(each, causes, has_fault=False) if causes and each.rule not in OF_CLUSTER else each
        for each in found
        if not (each.rule == NOT_A_MEMBER and causes)  # such as a pod that has never started
    )
    kept = [with_kubectl(each, evidence, pods, causes) for each in rest if each is not None]
    return [*(fault for _, fault in faults), *kept]


def needs_credentials(name: str, evidence: ClusterEvidence) -> bool:
    """Tell whether the member was reached, and a certificate is what this machine lacks."""
    handshakes = (each.handshake for each in evidence.members if each.name == name)
    return any(each is not None and each.outcome in LACKING_CREDENTIALS for each in handshakes)


def with_kubectl(
    found: Finding, evidence: ClusterEvidence, pods: PodsEvidence, causes: dict[str, Finding]
) -> Finding:
    """Rules for hosts say "look at its log"."""
    pod, kubectl = pods.of(found.where), pods.kubectl.command
    if found.rule in OF_CLUSTER and causes:
        first = f"First follow the findings of {', '.join(causes)}."
        return replace(found, remedy=Remedy(first, found.remedy if found.rule == "CLU-003" else ""))
    if pod is None or found.where in causes:
        return found
    if found.rule == FROM_HERE and not needs_credentials(found.where, evidence):
        forward = kubectl.plus("port-forward pod/{} :2379", pod.name)
        way = "The API server must reach the kubelet of its node. To see why it does not:"
        return replace(found, remedy=Remedy(way, forward))
    if found.rule in OF_MEMBER:
        log = kubectl.plus("logs {} -c {} --tail 50", pod.name, pod.container)
        return replace(found, remedy=Remedy(found.remedy, "Its log:", log))
    return found


def pod_gaps(pods: PodsEvidence) -> Iterator[str]:
    yield from pods.unread
    for pod in pods.pods:
        if isinstance(pod.log, Unknown) and pod.condition is PodCondition.ENDED:
            yield f"the log of {pod.name}: {pod.log.why}"


class PodAdviser:
    """The finding about one pod, with advice that changes its workload."""

    def __init__(self, pod: PodReport, pods: PodsEvidence, evidence: ClusterEvidence) -> None:
        self.pod, self.pods, self.evidence = pod, pods, evidence
        self.kubectl = pods.kubectl.command
        self.member = next((x for x in evidence.members if pods.of(x.name) is pod), None)
        self.name = self.member.name if self.member else pod.member
        self.works = self.member is not None and bool(standing(self.member, evidence).works)

    def fault(self) -> Finding | None:
        pod = self.pod
        match pod.condition:
            case PodCondition.MISSING if pod.message:
                what = f"The pod {pod.name} cannot be created."
                return self.finding("POD-003", what, self.unblocking)
            case PodCondition.UNSCHEDULED:
                what = f"The pod {pod.name} is Pending: no node can take it."
                return self.finding("POD-001", what, self.scheduling)
            case PodCondition.NO_IMAGE:
                what = f"The pod {pod.name} does not start: an image cannot be pulled."
                return self.finding("POD-002", what, self.another_image)
            case PodCondition.BLOCKED:
                return self.finding(
                    "POD-003", f"The pod {pod.name} does not start.", self.unblocking
                )
            case PodCondition.NODE_SILENT if not self.works:
                what = f"The node {pod.node} of the pod {pod.name} does not report to Kubernetes."
                why = "etcd may still run there. Kubernetes starts no second pod until the node is back or deleted."
                return self.finding("POD-006", what, self.for_silent_node, why)
            case PodCondition.ENDED | PodCondition.RUNNING:
                return self.after_an_end() or self.while_running()
            case _:
                return None

    def finding(self, code: str, what: str, remedy: Advice, why: str = "") -> Finding:
        has_margin = quorum_of(self.evidence).tolerance > 0
        severity = Severity.ERROR if has_margin else Severity.CRITICAL
        why = why or f"Kubernetes says: {self.pod.message}."
        return Finding(
            code, Severity.WARNING if self.works else severity, self.name, what, why, remedy
        )

    def after_an_end(self) -> Finding | None:
        pod, end = self.pod, self.pod.last_end
        is_down = pod.condition is PodCondition.ENDED
        if end is None or not (is_down or (end.at and self.evidence.now - end.at < RECENTLY)):
            return None
        restarts = f"Restarts of its container: {pod.restarts}."
        if end.is_out_of_memory:
            limit = (
                f"its limit is {size(pod.memory_limit)}" if pod.memory_limit else "it has no limit"
            )
            what = f"etcd in the pod {pod.name} was killed for lack of memory (OOMKilled): {limit}."
            return self.finding("POD-005", what, self.more_memory, restarts)
        if signs := "; ".join(self.signs_of_separate_history()):
            return self.separate_history(signs)
        if self.works and not is_down and not (self.crash and pod.restarts >= MANY_RESTARTS):
            return None
        if not (is_down or self.crash):
            has_started = self.log.has_served or self.log.awaits_quorum
            if self.log.waiting or (pod.restarts < MANY_RESTARTS and (has_started or not end.code)):
                return None
        how = f"it ends with code {end.code}"
        if pod.liveness and pod.liveness.has_killed and not self.crash:
            how = "the kubelet ends it, because its liveness probe fails"
        sentence = (self.crash and self.crash.sentence) or how
        state = "has ended again and again" if self.works else "is in a crash loop"
        line = self.crash.line if self.crash else pod.last_line
        why = f"{restarts} Its log says: {line}" if line else restarts
        return self.finding("POD-004", f"The pod {pod.name} {state}: {sentence}.", self.repair, why)

    def while_running(self) -> Finding | None:
        """Report a container that runs in vain, because etcd hangs or a script outlives it."""
        is_locked = self.log.waiting and self.log.waiting.fault is StartFault.LOCKED
        crash = self.crash or (self.log.waiting if is_locked else None)
        line = crash.line if crash else "" if self.pod.last_end else self.pod.last_line
        if self.works or not line or (not crash and (self.log.has_served or self.log.version)):
            return None
        sentence = (crash and crash.sentence) or "its start reports an error"
        what = f"The pod {self.pod.name} runs, but does not work: {sentence}."
        return self.finding("POD-004", what, self.repair, f"Its log says: {line}")

    @property
    def log(self) -> LogReport:
        return self.pod.log.value if isinstance(self.pod.log, Known) else LogReport()

    @property
    def manager(self) -> InPods:
        manager = self.evidence.manager
        return manager if isinstance(manager, InPods) else InPods(kubectl=self.pods.kubectl)

    def signs_of_separate_history(self) -> Iterator[str]:
        """Name what suggests that the others have formed their quorum without this pod's data."""
        fault = self.crash.fault if self.crash else StartFault.UNKNOWN
        has_other_cause = not fault.spoils_data and fault not in OF_IDENTITY
        if self.works or has_other_cause or not quorum_of(self.evidence).holds:
            return
        volume = self.manager.volume_of(self.pod.name)
        if volume and volume.is_older:
            yield OLDER_CLAIM
        if self.pod.is_stranger or fault is StartFault.FOREIGN_DATA:
            yield "the others do not know its member ID or its cluster ID"
        if not self.has_run and fault is not StartFault.REMOVED:
            yield "their member list does not show that it has ever started"

    def separate_history(self, signs: str) -> Finding:
        line = self.crash.line if self.crash else self.pod.last_line
        return self.finding(
            "POD-004",
            f"The pod {self.pod.name} is in a crash loop, and its volume may hold a separate history.",
            Remedy(
                self.manager.comparison(self.pod.member),
                f"If you choose the history of the others instead, {mention('member replace')} has the steps.",
            ),
            f"Clients may now reach a cluster without their keys: {signs}. Its log says: {line}",
        )

    @property
    def crash(self) -> Crash | None:
        return self.log.crash or (self.log.repeated if self.works else None)

    @property
    def repair(self) -> Advice:
        pod, crash = self.pod, self.crash
        log = self.kubectl.plus("logs {} -c {} --tail 50", pod.name, pod.container)
        if pod.condition is PodCondition.RUNNING and pod.last_end and not self.log.waiting:
            log = log.plus("--previous")
        if crash and crash.fault.spoils_data and not self.works:
            if quorum_of(self.evidence).holds:
                return self.replacement("It cannot go on with its data. To replace it:")
            return (
                "Keep its volume: it may have the newest data. First bring the other members back."
            )
        place = self.evidence.manager.options_place
        return Remedy("Keep its volume, and correct what its log names:", log, place)

    def replacement(self, introduction: str) -> Remedy:
        command = Command("member replace {}", self.name)
        if self.evidence.manager.steps_for(command):
            return Remedy(introduction, command)
        is_listed = self.member is not None and self.member.entry is not None
        return Remedy(
            introduction,
            self.manager.comparison(self.pod.member),
            "Only if you choose the history of the others instead:",
            command if is_listed else Command("member add {} HOST", self.name),
            "Keep the old data. Let its pod start with an empty data directory, and with the options that this prints.",
        )

    @property
    def scheduling(self) -> Remedy:
        return Remedy(
            "Give it what this names: a node with room, or its volume. For the details:",
            self.kubectl.plus("describe pod {}", self.pod.name),
            self.kubectl.plus("get pvc"),
            self.replacement("If its volume is gone with its node, replace the member:")
            if self.has_run and quorum_of(self.evidence).holds
            else None,
        )

    @property
    def has_run(self) -> bool:
        return bool(self.member and self.member.entry and self.member.entry.client_urls)

    @property
    def unblocking(self) -> Remedy:
        pod = self.pod
        subject = pod.workload if pod.condition is PodCondition.MISSING else f"pod/{pod.name}"
        return Remedy(
            "Correct what this names. Kubernetes tries again by itself. For the details:",
            self.kubectl.plus("describe {}", subject),
        )

    @property
    def for_silent_node(self) -> Remedy:
        return Remedy(
            "Bring the node back. Do not delete the pod with --force. To see the state of the node:",
            self.kubectl.plus("describe node {}", self.pod.node),
            self.replacement("If the node is gone for good, replace the member:")
            if quorum_of(self.evidence).holds
            else None,
        )

    @property
    def another_image(self) -> Remedy:
        pod = self.pod
        running = {x.image for x in self.pods.pods if x.condition is PodCondition.RUNNING}
        moved = pod.image.replace("bitnami/etcd", "bitnamilegacy/etcd")
        image = min(running - {pod.image}, default=moved)
        why = "Bitnami has moved its images. " if image == moved != pod.image else ""
        change = self.kubectl.plus("set image {}", pod.workload or f"pod/{pod.name}")
        change = change.plus(
            "{}",
            Placeholder(f"{pod.container}=IMAGE")
            if image == pod.image
            else f"{pod.container}={image}",
        )
        return self.changing(
            f"{why}Use an image that can be pulled, or add its pull secret:", change
        )

    @property
    def more_memory(self) -> Remedy:
        if not self.pod.memory_limit:
            return Remedy(
                "Its node has too little memory. Give etcd a request, so that it keeps its share."
            )
        twice = f"{math.ceil(max(2 * self.pod.memory_limit / MIB, 256))}Mi"
        if self.evidence.managed:
            key = f"Set `hosts.kubernetes.resources.limits.memory` to {twice} in the cluster file. Then:"
            return Remedy(key, Command("apply"))
        workload = self.pod.workload or Placeholder("KIND/NAME")
        change = self.kubectl.plus("set resources {} -c {}", workload, self.pod.container)
        return self.changing("Raise the limit:", change.plus("--limits memory={}", twice))

    def changing(self, introduction: str, change: Command) -> Remedy:
        """A StatefulSet does not replace a pod that is not ready."""
        if any(each.data_volume for each in self.pods.pods):
            return Remedy(
                "A change of the template replaces all pods, and their data with them. First follow POD-009.",
                introduction,
                change,
            )
        is_stuck = not self.works and self.pod.workload.startswith("statefulset/")
        again = self.kubectl.plus("delete pod {}", self.pod.name) if is_stuck else None
        return Remedy(introduction, change, again, f"The other pods then restart. {IN_CHART}")
