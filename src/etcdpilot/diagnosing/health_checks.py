"""Reports members that work, while their engine or Kubernetes keeps the clients from them."""

import json
from collections.abc import Iterator
from dataclasses import replace

from etcdpilot.diagnosing.cluster_state import standings_of_voters
from etcdpilot.diagnosing.data import raised
from etcdpilot.diagnosing.option_edits import file_edits
from etcdpilot.model.advice import Act, Remedy
from etcdpilot.model.etcd.peer_urls import EVERY_ADDRESS, urls_in
from etcdpilot.model.findings import Finding, HealthQuestion
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.pods import PodReport, PodsEvidence, Unreadiness
from etcdpilot.model.spec.containers import Engine, EngineCheck
from etcdpilot.model.spec.pod_manager import InPods, helm_values
from etcdpilot.model.state.installed import InstalledMember

FAILING_CHECK, LEFT_AUTH, NO_LOGIN = "CONS-016", "AUTH-007", "AUTH-004"


def with_failing_checks(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Append them. But a release without its password also explains why we are refused."""
    checks = list(failing_checks(evidence))
    cause = next((each for each in checks if each.rule == LEFT_AUTH), None)
    if cause is None:
        return [*found, *checks]
    follow = f"Follow the finding {LEFT_AUTH}."
    return [*checks, *(x.because_of(cause, follow) if x.rule == NO_LOGIN else x for x in found)]


def failing_checks(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report none that an alarm, an outage or our own change explains."""
    if raised(evidence) or (evidence.desired and evidence.desired.is_changing):
        return
    working = {name for name, each in standings_of_voters(evidence).items() if each.works}
    findings = []
    for member in (each for each in evidence.installed if each.name in working):
        if (engine := member.engine) and engine.check and engine.check.has_failed:
            findings.append(unhealthy_container(member, engine, engine.check, evidence))
    if evidence.pods:
        findings += unready_pods(evidence.pods, working, evidence)
    yield from (replace(each, denies=HealthQuestion.CLIENTS) for each in findings)


def unhealthy_container(
    member: InstalledMember, engine: Engine, check: EngineCheck, evidence: ClusterEvidence
) -> Finding:
    from etcdpilot.lint.compose_service import ServiceKey

    what = f"{engine.name} calls the container {engine.unit} unhealthy, but etcd serves: its health check fails."
    why = "Services that wait for `service_healthy` do not start."
    why += f" The check says: {check.output}" if check.output else " The check prints nothing."
    words = health_command(member, engine)
    task = f"Unless etcd has only just recovered, change the check to `{' '.join(words)}`."
    if evidence.auth_enabled:
        task += " Authentication is on, so it also needs the variable ETCDCTL_USER."
    files = member.files
    if engine.service:
        test = r"\1test: " + json.dumps(["CMD", *words]).replace("\\", r"\\")
        files = ServiceKey(files, "healthcheck").substituted(r"^( +)test:.*(\n\1[ -].*)*", test)
    edits = file_edits(member, files, is_guess=True)
    remedy = Remedy(task, *edits, "Then, one member at a time:", engine.with_changes)
    return Finding.error(FAILING_CHECK, member.name, what, why, remedy)


def health_command(member: InstalledMember, engine: Engine) -> list[str]:
    """Return the check for inside its container. With TLS, it needs a certified name."""
    words = ["etcdctl", "endpoint", "health"]
    for url in urls_in(*member.urls("listen-client-urls"))[:1]:
        target = replace(url, host="127.0.0.1") if url.host in EVERY_ADDRESS else url
        if url.scheme == "https":
            target = next(iter(urls_in(*member.urls("advertise-client-urls"))), target)
            options = {"cacert": "trusted-ca-file", "cert": "cert-file", "key": "key-file"}
            paths = {flag: engine.inside(member.path(each)) for flag, each in options.items()}
            words += (f"--{flag}={path}" for flag, path in paths.items() if path)
        words.append(f"--endpoints={target}")
    return words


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
    return Finding.error(FAILING_CHECK, pod.member, what, why, remedy)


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
    return Finding.error(LEFT_AUTH, pod.member, what, why, remedy)
