"""Why the pod of a member does not run, from its status, its events and etcd's last words."""

import math
import re
from collections.abc import Iterator
from datetime import timedelta

from etcdpilot.diagnosing.cluster_state import OUTAGES, quorum_of, standing
from etcdpilot.diagnosing.failed_starts.start_findings import OF_MEMBER, following
from etcdpilot.diagnosing.faults.start_faults import has_run_less
from etcdpilot.diagnosing.pods.pod_errors import script_error, value_correction
from etcdpilot.diagnosing.pods.pod_rollouts import depends_on_data, has_untried_image
from etcdpilot.diagnosing.thresholds import LAST_HOUR, MANY_RESTARTS
from etcdpilot.model.advice import Act, Advice, Command, Placeholder, Remedy
from etcdpilot.model.code_names import (
    NO_QUORUM,
    NOT_A_MEMBER,
    POD_CRASH_LOOP,
    POD_OUT_OF_MEMORY,
    UNREACHABLE_FROM_HERE,
)
from etcdpilot.model.etcd.capabilities import HiddenLearner
from etcdpilot.model.etcd.space import MIB
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.handshakes import HandshakeOutcome
from etcdpilot.model.reports.pod_conditions import PodCondition, PodReport, PodsEvidence
from etcdpilot.model.reports.starts import Crash, LogReport, StartFault
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.managers import OF_KUBELET
from etcdpilot.model.spec.pod_manager import OLDER_CLAIM, InPods, helm_values
from etcdpilot.model.units import size

RECENTLY = timedelta(days=1)
IN_CHART = "If a chart has made it, change its values too."
OF_IDENTITY = (
    StartFault.UNKNOWN,
    StartFault.OTHER_CLUSTER,
    StartFault.MEMBER_LIST,
    StartFault.NOT_ADDED,
)
# An empty member would have these faults too.
OF_TEMPLATE_OR_DISK = (
    *(StartFault.OPTION, StartFault.CERTIFICATE, StartFault.PORT, StartFault.RELEASE),
    *(StartFault.PERMISSION, StartFault.DISK_FULL, StartFault.DISK_FAILS),
)
BLOCKED = "blocked-by-repair"  # in the catalogue
HAS_VOLUME = (PodCondition.RUNNING, PodCondition.ENDED)
DATA_DENIED = re.compile(r"(data directory|etcd/data|/member\b).*permission denied", re.IGNORECASE)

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
    advisers = sorted(advisers_of(evidence), key=lambda each: each.hides_cause)
    faults = [(each, fault) for each in advisers if (fault := each.fault())]
    if evidence.managed:
        return [*found, *(fault for _, fault in faults if fault.rule == POD_OUT_OF_MEMORY)]
    waiting = {each.name for each in advisers if each.awaited}
    causes = {fault.where: fault for x, fault in faults if not (x.works or x.name in waiting)}
    rest = (
        following(each, causes, has_fault=False) if causes and each.rule not in OUTAGES else each
        for each in found
        if not (each.rule == NOT_A_MEMBER and causes)  # such as a pod that has never started
        if not (each.rule in OF_MEMBER and each.where in waiting)
    )
    kept = [with_kubectl(each, evidence, pods, causes) for each in rest if each is not None]
    return [*(fault for _, fault in faults), *kept]


def advisers_of(evidence: ClusterEvidence) -> list[PodAdviser]:
    pods = evidence.pods
    return [PodAdviser(each, pods, evidence) for each in pods.pods] if pods else []


def failing_pods(evidence: ClusterEvidence) -> list[str]:
    return [each.pod.name for each in advisers_of(evidence) if not each.works]


def is_under_repair(evidence: ClusterEvidence) -> bool:
    return evidence.pods is not None and evidence.pods.is_under_repair


def needs_volumes(evidence: ClusterEvidence, *, is_split: bool) -> bool:
    """Tell whether `repair` can go on with the volumes. Without a quorum it needs all of them."""
    advisers = advisers_of(evidence)
    if not advisers or advisers[0].manager.obstacle:
        return False
    has_all = all(x.pod.condition in HAS_VOLUME and not x.pod.data_volume for x in advisers)
    has_suspect = any(each.needs_reading for each in advisers)
    return (is_split or has_suspect) and (has_all or quorum_of(evidence).holds)


def chart_advice(evidence: ClusterEvidence, *, is_full: bool, bars_rejoin: bool = False) -> Advice:
    """Say what is left to do when `repair` has no further step."""
    manager = evidence.manager
    if not isinstance(manager, InPods):
        return ""
    if not manager.has_claims and (bars_rejoin or not quorum_of(evidence).holds):
        return Remedy("Pods without claims cannot be rebuilt in place.", manager.recovery)
    return "" if is_full else manager.refusal


def quota_of_chart(quota: int, evidence: ClusterEvidence) -> str:
    """Say how the pods of a chart get this quota, or nothing for other members."""
    if not isinstance(evidence.manager, InPods):
        return ""
    return f"Set ETCD_QUOTA_BACKEND_BYTES={quota} (Bitnami's `extraEnvVars`), and wait for the rollout."


def needs_credentials(name: str, evidence: ClusterEvidence) -> bool:
    """Tell whether the member was reached, and a certificate is what this machine lacks."""
    handshakes = (each.handshake for each in evidence.members if each.name == name)
    return any(each is not None and each.outcome in LACKING_CREDENTIALS for each in handshakes)


def with_kubectl(
    found: Finding, evidence: ClusterEvidence, pods: PodsEvidence, causes: dict[str, Finding]
) -> Finding:
    """Rules for hosts say "look at its log"."""
    pod, kubectl = pods.of(found.where), pods.kubectl.command
    if found.rule in OUTAGES and causes:
        first = f"First follow the findings of {', '.join(causes)}."
        if found.rule == NO_QUORUM:
            return found.reworded(Remedy(first, found.remedy))
        return found.instead(first)
    if pod is None or found.where in causes:
        return found
    if found.rule == UNREACHABLE_FROM_HERE and not needs_credentials(found.where, evidence):
        forward = kubectl.plus("port-forward pod/{} :2379", pod.name)
        way = "The API server must reach the kubelet of its node. To see why it does not:"
        return found.instead(Remedy(way, forward))
    if found.rule in OF_MEMBER:
        log = kubectl.plus("logs {} -c {} --tail 50", pod.name, pod.container)
        return found.reworded(Remedy(found.remedy, "Its log:", log))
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
            case PodCondition.ENDED | PodCondition.RUNNING if awaited := self.awaited:
                what = f"The pod {pod.name} waits for {listed(awaited)}."
                why = "It needs the other pods to start, and its log shows no fault of its own."
                return Finding.warning("POD-004", self.name, what, why, "Repair those first.")
            case PodCondition.ENDED | PodCondition.RUNNING:
                logged = self.wrong_value() or self.after_an_end() or self.while_running()
                return logged or self.in_script() or self.outside()
            case _:
                return None

    def finding(self, code: str, what: str, remedy: Advice, why: str = "") -> Finding:
        has_margin = quorum_of(self.evidence).tolerance > 0
        severity = Severity.ERROR if has_margin else Severity.CRITICAL
        why = why or f"Kubernetes says: {self.pod.message}."
        is_fine = self.works and not (code == POD_CRASH_LOOP and self.loop)
        return Finding(
            code, Severity.WARNING if is_fine else severity, self.name, what, why, remedy
        )

    @property
    def awaited(self) -> tuple[str, ...]:
        """Name the pods that cannot start, if this one shows only that it waits for others."""
        pod, end = self.pod, self.pod.last_end
        is_quiet = not self.crash and not (end and end.is_out_of_memory)
        waits = self.log.awaits_quorum or (pod.script_step and not (end and pod.last_line))
        has_lost_data = self.blames_data or (pod.starts_empty and self.has_run)
        if quorum_of(self.evidence).holds or has_lost_data:
            return ()
        others = [each for each in advisers_of(self.evidence) if each.pod is not pod]
        absent = tuple(x.pod.name for x in others if x.pod.message and not x.works)
        crashing = tuple(x.pod.name for x in others if x.crash and not x.pod.lacks_dns)
        return absent if pod.lacks_dns else (*absent, *crashing) if is_quiet and waits else ()

    @property
    def should_rejoin(self) -> bool:
        """Tell whether it can never vote, or keeps failing beside a quorum and may work if empty.
        Start scripts have files of their own, so sound data does not rule that out."""
        pod, end, evidence = self.pod, self.pod.last_end, self.evidence
        if self.member and isinstance(self.member.entry, HiddenLearner):
            return pod.condition in HAS_VOLUME
        if self.works or pod.condition not in HAS_VOLUME or not quorum_of(evidence).holds:
            return False
        if self.wrong_value() or (end and end.is_out_of_memory):
            return False
        if has_untried_image(self.pods, failing_pods(evidence)):
            return False
        is_before_etcd = isinstance(pod.log, Known) and not (
            self.log.version or self.log.has_served
        )
        fails = pod.script_step or (end and is_before_etcd)
        if self.crash:
            fails = self.crash.fault not in OF_TEMPLATE_OR_DISK
        return bool(fails) and pod.has_had_its_chance(evidence.now)

    @property
    def needs_reading(self) -> bool:
        is_down = not self.works and self.pod.condition in HAS_VOLUME
        return self.is_suspect or self.should_rejoin or (is_down and depends_on_data(self.pods))

    @property
    def loop(self) -> Crash | None:
        """Return how its containers end, if it works only between restarts."""
        is_recent = self.works and has_run_less(LAST_HOUR, self.member, self.evidence)
        return self.log.cut_short if is_recent and self.pod.restarts >= MANY_RESTARTS else None

    @property
    def blames_data(self) -> bool:
        """Tell whether its log rules out its data. With a quorum, a new file also ends a lock."""
        crash = self.crash or self.log.waiting
        if crash is None or crash.fault is StartFault.UNKNOWN:
            return self.pod.is_stranger
        if crash.fault is StartFault.LOCKED:
            return quorum_of(self.evidence).holds
        return crash.fault.spoils_data or crash.fault in OF_IDENTITY or crash.entry == BLOCKED

    @property
    def is_suspect(self) -> bool:
        """Tell whether its volume may be the cause. A script can wait without an error."""
        end = self.pod.last_end
        if self.works or self.pod.condition not in HAS_VOLUME or self.wrong_value():
            return False
        is_up = (self.member and self.member.answers) or (self.log.has_served and not end)
        has_cause = self.crash and self.crash.fault is not StartFault.UNKNOWN
        return self.blames_data or not (is_up or has_cause or (end and end.is_out_of_memory))

    def wrong_value(self) -> Finding | None:
        """Report the faults that only the values of the chart cure."""
        pod, domain = self.pod, self.pods.dns_domain
        urls = (x.options.get("initial-advertise-peer-urls", "") for x in self.evidence.installed)
        used = re.search(r"\.svc\.([\w.-]*\w)", " ".join(urls))
        got_further = self.log.has_served or self.log.awaits_quorum or self.log.waiting
        if self.works or (got_further and not self.crash):
            return None
        if DATA_DENIED.search(pod.last_error):
            cause = "its user has no permission for its volume, which has another owner or mode"
            values = ["volumePermissions.enabled=true"]
        elif pod.lacks_dns and used and used[1] != domain:
            real = domain or "the one after `svc.` in the /etc/resolv.conf of any pod"
            cause = f"its names in {used[1]} do not resolve. The cluster domain is {real}"
            cause += "" if domain else ". If that is the same, DNS fails, and no value helps"
            values = [f"clusterDomain={domain or 'DOMAIN'}"]
        else:
            return None
        if self.manager.cluster_state == "new" and not quorum_of(self.evidence).holds:
            values.append("initialClusterState=new")  # an upgrade would make it `existing`
        stuck = failing_pods(self.evidence)
        remedy = Remedy(
            helm_values(*values),
            "Then:",
            self.kubectl.plus("delete pod {}", stuck).doing(Act.RESTART, on=stuck),
        )
        what = f"The pod {pod.name} does not start: {cause}."
        return self.finding("POD-004", what, remedy, f"Its log says: {pod.last_error}")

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
        how = f"it exits with code {end.code}"
        if meaning := script_error(pod.last_line):
            how += f". Its last error: {meaning}"
        if pod.liveness and pod.liveness.has_killed and not self.crash:
            how = "the kubelet kills it, because its liveness probe fails"
        sentence = (self.crash and self.crash.sentence) or how
        state = "keeps crashing" if self.works else "is in a crash loop"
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
    def hides_cause(self) -> bool:
        return bool(self.pod.script_step) and not (self.crash or self.pod.is_stranger)

    def outside(self) -> Finding | None:
        """Report a pod that has not become a member, also if its log is not understood."""
        pod, evidence = self.pod, self.evidence
        is_outside = quorum_of(evidence).holds and not (self.member and self.member.entry)
        if not (is_outside and self.is_suspect and pod.has_had_its_chance(evidence.now)):
            return None
        what = f"The pod {pod.name} runs, but has not joined the cluster."
        why = "It is not in the member list. A start script may wait for other new pods."
        return self.finding("POD-004", what, self.manager.replacement(pod.member), why)

    def in_script(self) -> Finding | None:
        """Report Bitnami's start script, which hides the log of its trial runs of etcd."""
        pod = self.pod
        if not (pod.script_step and self.is_suspect):
            return None
        what = f"The pod {pod.name} runs, but its start script has not finished."
        if pod.starts_empty and self.has_run:
            what = f"The pod {pod.name} has lost its data: its start script has found none."
        remedy = Remedy("Give the script two minutes.", self.manager.replacement(pod.member))
        return self.finding("POD-004", what, remedy, f"Its log says: {pod.script_step}")

    @property
    def log(self) -> LogReport:
        return self.pod.log.value if isinstance(self.pod.log, Known) else LogReport()

    @property
    def manager(self) -> InPods:
        manager = self.evidence.manager
        return manager if isinstance(manager, InPods) else InPods(kubectl=self.pods.kubectl)

    @property
    def is_joining(self) -> bool:
        """Tell whether etcd has just started for a new entry. Any signs are of its old data."""
        pod, entry = self.pod, self.member.entry if self.member else None
        is_added = entry is not None and (entry.is_learner or not self.has_run)
        is_fresh = pod.started is not None and not pod.is_overdue(self.evidence.now)
        return (
            is_added and is_fresh and pod.condition is PodCondition.RUNNING and not pod.script_step
        )

    def signs_of_separate_history(self) -> Iterator[str]:
        """Name what suggests that the others have formed their quorum without this pod's data."""
        fault = self.crash.fault if self.crash else StartFault.UNKNOWN
        has_other_cause = not fault.spoils_data and fault not in OF_IDENTITY
        if self.works or self.is_joining or has_other_cause or not quorum_of(self.evidence).holds:
            return
        volume = self.manager.volume_of(self.pod.name)
        if volume and volume.is_older:
            yield OLDER_CLAIM
        if self.pod.is_stranger or fault is StartFault.FOREIGN_DATA:
            yield "the others do not know its member ID or its cluster ID"
        if not self.has_run and fault is not StartFault.REMOVED:
            yield "their member list does not show that it has ever started"

    def separate_history(self, signs: str) -> Finding:
        cause = "its volume may hold a separate history"
        risk = "Clients may now reach a cluster without their keys"
        if self.pod.is_stranger and not self.crash:
            cause = "it was removed from the cluster, or its volume holds a separate history"
            risk = risk if OLDER_CLAIM in signs else "Only its data shows which"
        return self.finding(
            "POD-004",
            f"The pod {self.pod.name} is in a crash loop: {cause}.",
            self.manager.replacement(self.pod.member),
            f"{risk}: {signs}. Its log says: {self.pod.last_error}",
        )

    @property
    def crash(self) -> Crash | None:
        return self.log.crash or (self.log.repeated if self.works else None) or self.loop

    @property
    def repair(self) -> Advice:
        pod = self.pod
        log = self.kubectl.plus("logs {} -c {} --tail 50", pod.name, pod.container)
        if pod.condition is PodCondition.RUNNING and pod.last_end and not self.log.waiting:
            log = log.plus("--previous")
        if (self.blames_data and not self.works) or self.should_rejoin:
            return self.manager.replacement(pod.member)
        if self.loop and not self.loop.line:
            return Remedy(OF_KUBELET, "Its events:", self.kubectl.plus("describe pod {}", pod.name))
        place = self.evidence.manager.options_place
        if correction := value_correction(self.crash, pod.member, self.evidence):
            return Remedy(f"Keep its volume. {correction}", place)
        return Remedy("Keep its volume, and correct what its log names:", log, place)

    @property
    def scheduling(self) -> Remedy:
        return Remedy(
            "Give it what this names: a node with room, or its volume. For the details:",
            self.kubectl.plus("describe pod {}", self.pod.name),
            self.kubectl.plus("get pvc"),
            self.manager.new_volume(self.pod.name) if self.has_run else None,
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
            self.manager.new_volume(self.pod.name) if quorum_of(self.evidence).holds else None,
        )

    @property
    def another_image(self) -> Remedy:
        pod = self.pod
        running = {x.image for x in self.pods.pods if x.condition is PodCondition.RUNNING}
        moved = pod.image.replace("bitnami/etcd", "bitnamilegacy/etcd")
        image = min(running - {pod.image}, default=moved)
        why = "Bitnami has moved its images. " if image == moved != pod.image else ""
        change = self.kubectl.plus("set image {}", pod.workload or f"pod/{pod.name}").doing(
            Act.RESTART
        )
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
        change = self.kubectl.plus("set resources {} -c {}", workload, self.pod.container).doing(
            Act.RESTART
        )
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
        again = (
            self.kubectl.plus("delete pod {}", self.pod.name).doing(Act.RESTART)
            if is_stuck
            else None
        )
        return Remedy(introduction, change, again, f"The other pods then restart. {IN_CHART}")
