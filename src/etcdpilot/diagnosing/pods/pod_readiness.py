"""Reports pods whose etcd works, but to which their Service sends no clients."""

from collections.abc import Iterator
from copy import replace

from etcdpilot.diagnosing.managers.health_checks import members_to_pass
from etcdpilot.model.advice import Act, Remedy
from etcdpilot.model.code_names import AUTH_WITHOUT_PASSWORD, FAILING_HEALTH_CHECK, NO_LOGIN
from etcdpilot.model.findings import Finding, HealthQuestion
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.pods import PodReport, PodsEvidence, Unreadiness
from etcdpilot.model.spec.pod_manager import InPods, helm_values


def with_unready_pods(
    found: list[Finding], evidence: ClusterEvidence, pods: PodsEvidence
) -> list[Finding]:
    """Append them. But a release without its password also explains why we are refused."""
    unready = unready_pods(pods, members_to_pass(evidence), evidence)
    faults = [replace(each, denies=HealthQuestion.CLIENTS) for each in unready]
    cause = next((each for each in faults if each.rule == AUTH_WITHOUT_PASSWORD), None)
    if cause is None:
        return [*found, *faults]
    follow = f"Follow the finding {AUTH_WITHOUT_PASSWORD}."
    return [*faults, *(x.because_of(cause, follow) if x.rule == NO_LOGIN else x for x in found)]


def unready_pods(
    pods: PodsEvidence, working: set[str], evidence: ClusterEvidence
) -> Iterator[Finding]:
    """A probe may need the quorum, so its time begins with the last start of any pod."""
    starts = [each.started for each in pods.pods if each.started]
    manager = evidence.manager
    needs_password = evidence.auth_enabled and isinstance(manager, InPods) and manager.joins_itself
    refusing = {each.name for each in evidence.members if each.denied}
    for pod in (each for each in pods.pods if each.member in working | refusing):
        if pod.unready is None or pods.is_under_repair:
            continue
        is_overdue = evidence.now - max([pod.unready.since, *starts]) > pod.unready.patience
        if needs_password and not pod.has_login and (is_overdue or pod.unready.message):
            yield left_authentication(pod, pod.unready, pods)
        elif is_overdue and pod.member in working:
            yield unready_pod(pod, pod.unready, pods)


def unready_pod(pod: PodReport, unready: Unreadiness, pods: PodsEvidence) -> Finding:
    what = f"The pod {pod.name} is not ready, although its etcd serves."
    why = "Its Service sends it no clients."
    why += f" Kubernetes says: {unready.message}." if unready.message else ""
    remedy = Remedy(
        "Correct the readiness probe, or the other container that is not ready. To see which fails:",
        pods.kubectl.command.plus("describe pod {}", pod.name),
    )
    return Finding.error(FAILING_HEALTH_CHECK, pod.member, what, why, remedy)


def left_authentication(pod: PodReport, unready: Unreadiness, pods: PodsEvidence) -> Finding:
    kubectl = pods.kubectl.command
    what = f"The pod {pod.name} is not ready. Its volume has authentication on, but its release has no password."
    why = "etcd keeps users in its data, so they outlast `helm uninstall`. Clients without a login get “user name is empty”."
    why += f" Kubernetes says: {unready.message}." if unready.message else ""
    etcdctl = kubectl.plus("exec -it {} -c {} -- etcdctl", pod.name, pod.container)
    remedy = Remedy(
        "Keep its claim, which has the data. Find the password of root from the earlier release: in its values, "
        "or in the settings of a client.",
        "If all who reach etcd may use it without a login:",
        etcdctl.plus("--user root auth disable"),
        "Otherwise give the password to the release and its clients.",
        helm_values("auth.rbac.create=true", "auth.rbac.rootPassword=PASSWORD"),
        "Then:",
        kubectl.plus("delete pod {}", pod.name).doing(Act.RESTART),
    )
    return Finding.error(AUTH_WITHOUT_PASSWORD, pod.member, what, why, remedy)
