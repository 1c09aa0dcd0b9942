"""Makes the blocks of evidence of members in pods, from what Kubernetes says."""

from collections.abc import Iterator, Mapping, Sequence
from copy import replace

from etcdpilot.diagnosing.cluster_state import working_names
from etcdpilot.model.redaction import redacted
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.member_blocks import (
    SILENT,
    ChangedPart,
    FailedProbe,
    ManagerReport,
    MemberBlock,
    ProcessReport,
    QuotedLine,
    RecentChange,
    UnlikeSetting,
)
from etcdpilot.model.reports.pod_conditions import PodCondition, PodReport, PodsEvidence
from etcdpilot.model.units import size

POD_STATES = {
    PodCondition.RUNNING: "running",
    PodCondition.STARTING: "starting",
    PodCondition.MISSING: "missing",
    PodCondition.UNSCHEDULED: "not scheduled",
    PodCondition.NO_IMAGE: "without its image",
    PodCondition.BLOCKED: "blocked",
    PodCondition.ENDED: "waiting for a restart",
    PodCondition.STOPPING: "terminating",
    PodCondition.NODE_SILENT: "on a silent node",
}


def with_pod_blocks(
    of_hosts: Iterator[MemberBlock], evidence: ClusterEvidence
) -> list[MemberBlock]:
    """Return the blocks of the pods if the members run in pods, or else those of their hosts."""
    return list(of_hosts if evidence.pods is None else blocks_of_pods(evidence.pods, evidence))


def blocks_of_pods(pods: PodsEvidence, evidence: ClusterEvidence) -> Iterator[MemberBlock]:
    """Yield the blocks of the pods whose member does not work, or whose probes fail now."""
    working = working_names(evidence)
    sound = [each for each in pods.pods if working.intersection((each.member, each.name))]
    for pod in pods.pods:
        if pod is not pods.of(pod.member):
            continue
        if pod not in sound:
            yield replace(block_of_pod(pod, pods), differences=differences_of_pod(pod, sound))
        elif probes := present_failures(pod, evidence):
            yield MemberBlock(redacted(pod.member), probes=probes, command=pod.command)


def present_failures(pod: PodReport, evidence: ClusterEvidence) -> tuple[FailedProbe, ...]:
    """Return the probes that fail although the member works. Those of its start are over."""
    if pod.unready and evidence.now - pod.unready.since > pod.unready.patience:
        return pod.failed_probes
    return tuple(each for each in pod.failed_probes if pod.is_failing(each, evidence.now))


def block_of_pod(pod: PodReport, pods: PodsEvidence) -> MemberBlock:
    """Describe a pod as Kubernetes does."""
    state, end = f"pod {pod.name} is {POD_STATES[pod.condition]}", pod.last_end
    if end and end.reason not in ("", "Error", "Completed"):
        state += f", after {end.reason}"
    since = pod.started or (end.at if end else None)
    manager = None
    if pod.condition is PodCondition.NODE_SILENT:
        manager = ManagerReport(redacted(f"the kubelet of {pod.node}"), False, SILENT)
    elif pod.message:
        manager = ManagerReport("Kubernetes", True, error=QuotedLine(redacted(pod.message)))
    is_updated = pods.rollout is not None and pod.name in pods.rollout.updated
    new_image = RecentChange(ChangedPart.IMAGE, redacted(pod.image), pod.created)
    return MemberBlock(
        redacted(pod.member),
        ProcessReport(redacted(state), end.code if end else None, None, pod.restarts, since),
        manager,
        pod.failed_probes,
        pod.excerpt,
        changes=(new_image,) if is_updated else (),
        settings=(redacted(pods.naming),) if pods.naming and pod.condition.has_process else (),
        command=pod.command,
    )


def differences_of_pod(pod: PodReport, sound: Sequence[PodReport]) -> tuple[UnlikeSetting, ...]:
    """Compare the image and the memory limit of a pod."""

    def settings(report: PodReport) -> Mapping[str, str | None]:
        limit = size(report.memory_limit) if report.memory_limit else None
        return {"image": redacted(report.image), "the memory limit": limit}

    differences = []
    for name, own in settings(pod).items():
        others = {settings(each)[name] for each in sound}
        if len(others) == 1 and own not in others:
            differences.append(UnlikeSetting(name, own, others.pop()))
    return tuple(differences)
