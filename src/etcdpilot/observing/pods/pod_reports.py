"""Reads the status, the events and the logs of pods, and their disruption budgets."""

import asyncio
import math
import re
from collections.abc import Awaitable, Mapping, Sequence
from copy import replace
from datetime import timedelta

from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import BUDGET, EVENT, POD, SERVICE, KubeFailed, KubeObject
from etcdpilot.kube.objects import (
    BLOCKING_EVENTS,
    IMAGE_FAILURES,
    failed_readiness,
    items,
    last_seen,
    name_of,
    owner_of,
    part,
    selector_text,
    selects,
    selects_pods,
    time_in,
)
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.redaction import redacted, redacted_command
from etcdpilot.model.reports.member_blocks import FailedProbe, QuotedLine
from etcdpilot.model.reports.pod_conditions import (
    ContainerEnd,
    PodBudget,
    PodCondition,
    PodLiveness,
    PodReport,
    PodsEvidence,
    Unreadiness,
)
from etcdpilot.model.sentences import clean
from etcdpilot.model.spec.pod_manager import Kubectl
from etcdpilot.model.spec.pod_spec import MEMBER_LABEL, PodsSpec, amount
from etcdpilot.observing.pods.pod_groups import etcd_container, with_etcd, workload_of
from etcdpilot.observing.starts.log_endings import NEXT_RUN, log_report, plain_lines
from etcdpilot.observing.starts.log_excerpts import excerpt_of
from etcdpilot.rendering.pods import voters_of

BLOCKED = {"CreateContainerConfigError", "CreateContainerError", "RunContainerError"}
LEAVES = re.compile(r"member\W+remove")
STRANGER = re.compile(r"member not found|cluster ID (mismatch|is different)")
WITHOUT_QUORUM = re.compile(r"^/(livez|metrics|version)|serializable=true")
SCRIPT_ERROR = re.compile(r"^(?:[^\s{]+ +){0,3}\[?(?:ERROR|FATAL|Error)\b")
FAILED_PROBE = re.compile(r"(Liveness|Readiness|Startup) probe (?:failed|errored):?(.*)", re.DOTALL)
SCRIPT_STEP, NO_DATA = " ==> ", "no data from previous deployments"
READY_SECONDS = 30  # for etcd to start, beside the times of its probes
LOG_LINES, LOG_SECONDS, SHOWN = 400, 10.0, 400


async def look_at_pods(api: KubeApi, cluster: str, place: PodsSpec) -> PodsEvidence:
    """Of the voters of a cluster file. What cannot be read is named, and never raised."""
    kubectl = Kubectl(place.namespace, place.context, place.kubeconfig)
    labels = selector_text({"matchLabels": voters_of(cluster)})
    try:
        pods = with_etcd(await api.list(POD, kubectl.namespace, labels=labels))
    except KubeFailed as error:
        return PodsEvidence(kubectl, labels, unread=(f"the pods: {reason_of(error)}",))
    members = {name_of(x): part(x, "metadata", "labels").get(MEMBER_LABEL, "") for x in pods}
    return await evidence_of(api, kubectl, labels, pods, members)


async def evidence_of(
    api: KubeApi,
    kubectl: Kubectl,
    selector: str,
    pods: Sequence[KubeObject],
    members: Mapping[str, str],
    has_failure: bool = False,
) -> PodsEvidence:
    """`members`: their names, by those of the pods. If a member fails, all logs are read."""
    namespace = kubectl.namespace
    events, budgets = await asyncio.gather(
        answered(api.list(EVENT, namespace, fields="type=Warning")),
        answered(api.list(BUDGET, namespace)),
    )
    warnings = sorted(events.value, key=last_seen) if isinstance(events, Known) else []
    reports = (report_of(x, members.get(name_of(x)) or name_of(x), warnings) for x in pods)
    unread = [f"the events of the pods: {events.why}"] if isinstance(events, Unknown) else []
    if isinstance(budgets, Unknown):
        unread.append(f"the disruption budget: {budgets.why}")
    return PodsEvidence(
        kubectl,
        selector,
        tuple(await asyncio.gather(*(with_log(api, namespace, x, has_failure) for x in reports))),
        Known(budgets_of(pods, budgets.value)) if isinstance(budgets, Known) else budgets,
        tuple(unread),
        naming=await naming_of(api, namespace, pods),
    )


async def naming_of(api: KubeApi, namespace: str, pods: Sequence[KubeObject]) -> str:
    """Say what keeps the Service of pods that are not ready from giving them their DNS names."""
    pod = next((x for x in pods if failed_readiness(x) and part(x, "spec").get("subdomain")), None)
    if pod is None:
        return ""
    name = pod["spec"]["subdomain"]
    try:
        service = await api.get(SERVICE, namespace, name)
    except KubeFailed:
        return ""
    if service is None:
        return f"the Service {name}, which gives the pods their names, does not exist"
    if not selects_pods(service, part(pod, "metadata", "labels")):
        return f"the Service {name}, which gives the pods their names, does not select them"
    if not part(service, "spec").get("publishNotReadyAddresses"):
        return f"the Service {name} lacks publishNotReadyAddresses, so only ready pods have a name"
    return ""


async def answered(
    asking: Awaitable[Sequence[KubeObject]],
) -> Known[Sequence[KubeObject]] | Unknown:
    try:
        return Known(await asking)
    except KubeFailed as error:
        return Unknown(reason_of(error))


def reason_of(error: KubeFailed) -> str:
    return shortened(error.why or error.what)


def shortened(text: str) -> str:
    words = clean(" ".join(text.split())).rstrip(".")
    return words if len(words) <= SHOWN else f"{words[:SHOWN]}…"


def report_of(pod: KubeObject, member: str, warnings: Sequence[KubeObject]) -> PodReport:
    """`warnings`: the events of the namespace, the newest last."""
    container = etcd_container(pod) or {}
    statuses = items(pod, "status", "containerStatuses")
    status = next((each for each in statuses if each["name"] == container["name"]), {})
    uid = pod["metadata"].get("uid")
    own = [each for each in warnings if uid and part(each, "involvedObject").get("uid") == uid]
    condition, message = condition_of(pod, status, own) if uid else missing(pod, warnings)
    ended = part(status, "state", "terminated") or part(status, "lastState", "terminated")
    return PodReport(
        name_of(pod),
        member,
        condition,
        shortened(message),
        workload_of(pod),
        container["name"],
        container.get("image", ""),
        pod["spec"].get("nodeName", ""),
        status.get("restartCount", 0),
        ContainerEnd(ended["exitCode"], ended.get("reason", ""), time_in(ended.get("finishedAt")))
        if ended
        else None,
        bytes_in(str(part(container, "resources", "limits").get("memory"))),
        liveness=liveness_of(part(container, "livenessProbe"), own),
        has_readiness=bool(container.get("readinessProbe")),
        unready=unreadiness_of(pod, own) if condition is PodCondition.RUNNING else None,
        leaves_on_stop=leaves_on_stop(container),
        started=time_in(part(status, "state", "running").get("startedAt")),
        created=time_in(pod["metadata"].get("creationTimestamp")),
        command=redacted_command(
            [*(container.get("command") or ()), *(container.get("args") or ())]
        ),
        failed_probes=failed_probes(own),
    )


def failed_probes(events: Sequence[KubeObject]) -> tuple[FailedProbe, ...]:
    """Return the last failure of each kind of probe, without etcdctl's log of its retries."""
    probes = {}
    for event in events:
        message = re.sub(r'\{"level":.*\n', "", event.get("message", ""))
        if failure := FAILED_PROBE.match(message):
            output = QuotedLine(redacted(failure[2]) or "no output", time_in(last_seen(event)))
            probes[failure[1]] = FailedProbe(failure[1].lower(), output)
    return tuple(probes.values())


def unreadiness_of(pod: KubeObject, events: Sequence[KubeObject]) -> Unreadiness | None:
    ready = failed_readiness(pod)
    since = time_in(ready.get("lastTransitionTime"))
    if since is None:
        return None
    seconds = READY_SECONDS
    for container in items(pod, "spec", "containers"):
        for probe in filter(None, map(container.get, ("startupProbe", "readinessProbe"))):
            rounds = probe.get("successThreshold", 1) + 1
            seconds += probe.get("initialDelaySeconds", 0) + rounds * probe.get("periodSeconds", 10)
    messages = (each.get("message", "") for each in events)
    failures = [each for each in messages if each.startswith(("Readiness probe", "Startup probe"))]
    message = re.sub(r'\{"level":.*\n', "", "".join(failures[-1:]))  # etcdctl's log of retries
    return Unreadiness(since, timedelta(seconds=seconds), shortened(message))


def leaves_on_stop(container: KubeObject) -> bool:
    """Milvus's image has the script of Bitnami's hook, but it is empty."""
    hook = str(part(container, "lifecycle", "preStop"))
    has_script = "/etcd/prestop" in hook and "milvusdb/etcd" not in container.get("image", "")
    return has_script or bool(LEAVES.search(hook))


def bytes_in(quantity: str) -> int:
    try:
        return int(amount(quantity))
    except ValueError:
        return 0


def missing(pod: KubeObject, warnings: Sequence[KubeObject]) -> tuple[PodCondition, str]:
    owner = owner_of(pod).get("name")
    failed = [
        each.get("message", "")
        for each in warnings
        if each.get("reason") == "FailedCreate"
        and part(each, "involvedObject").get("name") == owner
        and f" {name_of(pod)} " in each.get("message", "")
    ]
    return PodCondition.MISSING, "".join(failed[-1:])


def condition_of(
    pod: KubeObject, status: KubeObject, events: Sequence[KubeObject]
) -> tuple[PodCondition, str]:
    conditions = {each["type"]: each for each in items(pod, "status", "conditions")}
    if not pod["spec"].get("nodeName"):
        message = part(conditions, "PodScheduled").get("message", "")
        return PodCondition.UNSCHEDULED if message else PodCondition.STARTING, message
    if is_node_silent(conditions, events):
        return PodCondition.NODE_SILENT, ""
    if pod["metadata"].get("deletionTimestamp"):
        return PodCondition.STOPPING, ""
    if "running" in part(status, "state"):
        return PodCondition.RUNNING, ""
    if part(pod, "status").get("phase") == "Failed" and pod["status"].get("message"):
        return PodCondition.BLOCKED, pod["status"]["message"]  # such as an eviction by the kubelet
    for each in (*items(pod, "status", "initContainerStatuses"), status):
        if found := obstacle_of(each, is_etcd=each is status):
            return found
    blocking = [each for each in events if each.get("reason") in BLOCKING_EVENTS]
    if blocking:
        return PodCondition.BLOCKED, blocking[-1].get("message", "")
    return PodCondition.STARTING, ""


def is_node_silent(conditions: Mapping[str, KubeObject], events: Sequence[KubeObject]) -> bool:
    """The control plane then marks the pod as not ready, and leaves the rest of its status."""
    ready, containers = (part(conditions, x).get("status") for x in ("Ready", "ContainersReady"))
    is_gated = part(conditions, "Ready").get("reason") == "ReadinessGatesNotReady"
    is_tainted = part(conditions, "DisruptionTarget").get("reason") == "DeletionByTaintManager"
    was_last = [each.get("reason") for each in events[-1:]] == ["NodeNotReady"]
    return ready == "False" and (
        is_tainted or (containers == "True" and (was_last or not is_gated))
    )


def obstacle_of(status: KubeObject, *, is_etcd: bool) -> tuple[PodCondition, str] | None:
    waiting, ended = part(status, "state", "waiting"), part(status, "state", "terminated")
    reason = waiting.get("reason")
    if reason in IMAGE_FAILURES:
        return PodCondition.NO_IMAGE, waiting.get("message") or str(reason)
    if reason in BLOCKED:
        return PodCondition.BLOCKED, waiting.get("message") or str(reason)
    if reason == "CrashLoopBackOff":
        ended = part(status, "lastState", "terminated") or {"exitCode": 1}
    if ended.get("reason") == "StartError":
        return PodCondition.BLOCKED, ended.get("message", "")
    if ended and is_etcd:
        return PodCondition.ENDED, ""
    if ended.get("exitCode"):
        said = f"the init container {status['name']} exits with code {ended['exitCode']}"
        return PodCondition.BLOCKED, f"{said}. {ended.get('message', '')}"
    return None


def liveness_of(probe: KubeObject, events: Sequence[KubeObject]) -> PodLiveness | None:
    if not probe:
        return None
    failures = (each for each in events if each.get("message", "").startswith("Liveness probe"))
    is_enough = sum(each.get("count") or 1 for each in failures) >= probe.get("failureThreshold", 3)
    if "httpGet" in probe:
        path = probe["httpGet"].get("path", "/")
        return PodLiveness(shortened(path), not WITHOUT_QUORUM.search(path), is_enough)
    if "exec" in probe:
        command = " ".join(probe["exec"].get("command") or ())
        reads = re.search(r"endpoint health|cluster-health|healthcheck\.sh", command)
        return PodLiveness(shortened(command)[:80], True if reads else None, is_enough)
    return PodLiveness("its port", False, is_enough)


async def with_log(api: KubeApi, namespace: str, pod: PodReport, always: bool) -> PodReport:
    """Add the logs of its last two containers."""
    is_sound = pod.last_end is None and not always
    if is_sound or pod.condition not in (PodCondition.ENDED, PodCondition.RUNNING):
        return pod

    async def read(*, previous: bool) -> list[str] | Unknown:
        try:
            async with asyncio.timeout(LOG_SECONDS):
                text = await api.logs(
                    namespace, pod.name, container=pod.container, lines=LOG_LINES, previous=previous
                )
        except KubeFailed as error:
            return Unknown(reason_of(error))
        except TimeoutError:
            return Unknown("reading took too long")
        if text.startswith("unable to retrieve container logs"):  # the kubelet's answer, with 200
            return Unknown("the kubelet has removed it")
        return [each for each in plain_lines(re.sub(r"\x1b\[[0-9;]*m", "", text)) if each.strip()]

    answers = await asyncio.gather(read(previous=True), read(previous=False))
    if isinstance(answers[0], Unknown) and isinstance(answers[1], Unknown):
        return replace(pod, log=answers[1])
    previous, current = ([] if isinstance(each, Unknown) else each for each in answers)
    steps = [line for line in current if SCRIPT_STEP in line and not line.startswith("{")]
    is_in_script = steps and not log_report(current).version
    # While the kubelet waits, the container that has ended is still the current one.
    ended = previous if pod.condition is PodCondition.RUNNING else current or previous
    if is_in_script and log_report(previous).crash:  # it may have restarted since its status
        ended = previous
    errors = [line for line in ended or current if SCRIPT_ERROR.match(line)]
    both = log_report([*ended, NEXT_RUN, *current])
    return replace(
        pod,
        log=Known(replace(both, repeated=log_report(ended).crash)),
        last_line=shortened("".join((errors or ended)[-1:])),
        is_stranger=any(map(STRANGER.search, ended)),
        script_step=shortened(steps[-1]) if is_in_script else "",
        starts_empty=any(NO_DATA in line for line in steps),
        excerpt=excerpt_of((line, None) for line in (*previous, NEXT_RUN, *current)),
    )


def budgets_of(pods: Sequence[KubeObject], budgets: Sequence[KubeObject]) -> tuple[PodBudget, ...]:
    def count(amount: int | str) -> int:
        """Kubernetes rounds a percentage up."""
        if isinstance(amount, int):
            return amount
        return math.ceil(int(amount.rstrip("%")) * len(pods) / 100)

    def of(budget: KubeObject) -> PodBudget:
        spec = budget["spec"]
        if spec.get("maxUnavailable") is not None:
            return PodBudget(name_of(budget), count(spec["maxUnavailable"]))
        return PodBudget(name_of(budget), len(pods) - count(spec.get("minAvailable") or 0))

    return tuple(
        of(each)
        for each in budgets
        if (selector := part(each, "spec").get("selector")) is not None
        and any(selects(selector, part(pod, "metadata", "labels")) for pod in pods)
    )
