"""Reports how pods are set up, if that can cost the quorum or the data at the next drain or
restart, or keeps clients away."""

import json
from collections import defaultdict
from collections.abc import Iterator, Sequence
from copy import replace
from urllib.parse import urlsplit

from etcdpilot.diagnosing.cluster_state import (
    CLUSTER,
    members_of,
    quorum_of,
    standing,
    ways_of,
    working_names,
)
from etcdpilot.diagnosing.managers.container_faults import members_to_pass
from etcdpilot.model.advice import Act, Command, Remedy
from etcdpilot.model.code_names import (
    AUTH_WITHOUT_PASSWORD,
    EPHEMERAL_DATA,
    FAILING_HEALTH_CHECK,
    NEXT_START_FAILS,
    NO_LOGIN,
)
from etcdpilot.model.findings import Finding, HealthQuestion, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.deleted_pod_claims import KEEP_DISK, check_of_volumes
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.judged_advice import AdvisedCluster
from etcdpilot.model.reports.pod_conditions import PodReport, PodsEvidence, Unreadiness
from etcdpilot.model.sentences import listed, quoted
from etcdpilot.model.spec.managers import BACKUP_FIRST
from etcdpilot.model.spec.pod_manager import InPods, MemberVolume, helm_values
from etcdpilot.platforms.platform_registry import platform_of

# Without a readiness probe, a rollout does not wait until a member has joined the others again.
SETTLING_SECONDS = 30

FIRST_KEEP = f"First follow the finding {EPHEMERAL_DATA}."


def pod_risks(evidence: ClusterEvidence, pods: PodsEvidence) -> Iterator[Finding]:
    """With a cluster file, etcdpilot has made the pods and their budget itself."""
    of_others = (
        ()
        if evidence.managed
        else (short_lived_data, lacking_values, leaving_hook, liveness_probe, no_budget)
    )
    if pods.pods:
        for rule in (*of_others, one_node):
            yield from rule(evidence, pods)


def names(pods: Sequence[PodReport]) -> str:
    return listed(each.name for each in pods)


def tolerated(pods: PodsEvidence) -> int:
    return (len(pods.pods) - 1) // 2


def patching(pods: PodsEvidence, introduction: str, **container: object) -> Remedy:
    pod = pods.pods[0]
    if not pod.workload or len({each.workload for each in pods.pods}) > 1:
        return Remedy(f"{introduction} Change the manifest of each pod.")
    if pod.data_volume:
        return Remedy(
            f"{introduction} First follow POD-009: a change of the template replaces all pods."
        )
    spec: dict[str, object] = {} if pod.has_readiness else {"minReadySeconds": SETTLING_SECONDS}
    spec["template"] = {"spec": {"containers": [{"name": pod.container, **container}]}}
    change = json.dumps({"spec": spec}, separators=(",", ":"))
    return Remedy(
        f"{introduction} While all members work, let the pods restart one after the other:",
        pods.kubectl.command.plus("patch {} -p {}", pod.workload, change).doing(Act.RESTART),
        "If a chart has made it, change its values too.",
    )


def short_lived_data(evidence: ClusterEvidence, pods: PodsEvidence) -> Iterator[Finding]:
    if affected := [each for each in pods.pods if each.data_volume]:
        in_container = affected[0].data_volume == "container"
        yield Finding.error(
            "POD-009",
            CLUSTER,
            f"The data of {names(affected)} is {'on no volume' if in_container else 'in an emptyDir'}.",
            f"A member loses it with its {'container' if in_container else 'pod'}, and cannot rejoin by itself. "
            "If that happens to most of them at once, the data is gone.",
            Remedy(
                "Do not restart the pods. Save a backup:",
                Command("backup save etcd.db"),
                evidence.manager.restoring,
            ),
        )


def lacking_values(evidence: ClusterEvidence, pods: PodsEvidence) -> Iterator[Finding]:
    if affected := [each for each in pods.pods if each.lacking and each.condition.has_process]:
        yield Finding(
            NEXT_START_FAILS,
            Severity.ERROR,
            CLUSTER,
            f"The next start of {names(affected)} would fail for lack of {listed(affected[0].lacking)}.",
            "The kubelet reads the variables again for each new container.",
            "Leave the pods running, and put that back. Their environment still has the value.",
            denies=HealthQuestion.RESTART,
        )


def leaving_hook(evidence: ClusterEvidence, pods: PodsEvidence) -> Iterator[Finding]:
    if len(pods.pods) > 1 and any(each.leaves_on_stop for each in pods.pods):
        yield Finding.warning(
            "POD-010",
            CLUSTER,
            "A preStop hook removes the member whenever its pod stops.",
            "Each restart changes the member list. If the pod then fails to add its member again, it stays in a crash loop.",
            "Switch the hook off in the values of the chart: `removeMemberOnContainerTermination: false` in Bitnami's "
            "before release 11. Save a backup first, because each pod runs the hook once more: "
            + Command("backup save etcd.db"),
        )


def liveness_probe(evidence: ClusterEvidence, pods: PodsEvidence) -> Iterator[Finding]:
    probes = [each.liveness for each in pods.pods if each.liveness]
    if not probes:
        return
    killed = [
        each for each in pods.pods if each.liveness and each.liveness.has_killed and each.restarts
    ]
    working = working_names(evidence)
    failing = [
        pod
        for pod in pods.pods
        if pod.member in working and any(pod.is_failing(x, evidence.now) for x in pod.failed_probes)
    ]
    why = "A restart repairs nothing, and a member that starts slowly never becomes ready."
    if probes[0].needs_quorum:
        why = "It fails without a quorum, so the kubelet then also restarts the members that still run."
    if failing:
        why = f"It fails now for {names(failing)}, although etcd serves. The kubelet restarts a pod if that goes on."
    severity = Severity.INFO if probes[0].needs_quorum is False else Severity.WARNING
    yield Finding(
        "POD-007",
        Severity.ERROR if killed or failing else severity,
        CLUSTER,
        f"etcd has a liveness probe ({quoted(probes[0].asks)})."
        + (f" It has failed for {names(killed)}, which restarted." if killed else ""),
        why,
        patching(pods, "Remove it.", livenessProbe=None),
    )


def one_node(evidence: ClusterEvidence, pods: PodsEvidence) -> Iterator[Finding]:
    by_node: dict[str, list[PodReport]] = defaultdict(list)
    for pod in pods.pods:
        by_node[pod.node].append(pod)
    for node, together in by_node.items():
        if node and len(together) > max(1, tolerated(pods)):
            yield Finding.warning(
                "CLU-010",
                CLUSTER,
                f"{names(together)} run on one node ({node}).",
                "If it fails or is drained, the cluster loses its quorum.",
                Remedy(
                    "With enough nodes, set `hosts.kubernetes.one-per-node: true` in the cluster file. Then move "
                    "each member that shares a node:",
                    ways_of(evidence).to(
                        Command("member replace {} --allow-reduced-redundancy", together[-1].member)
                    ),
                )
                if evidence.managed
                else "Give the pods a required podAntiAffinity with the topologyKey kubernetes.io/hostname "
                "(`podAntiAffinityPreset: hard` in Bitnami's chart). It needs a node for each. A member with a "
                "local volume moves only if it is replaced.",
            )


def no_budget(evidence: ClusterEvidence, pods: PodsEvidence) -> Iterator[Finding]:
    """With one or two members, a budget that keeps the quorum would block every drain."""
    may_stop, kubectl = tolerated(pods), pods.kubectl.command
    if not isinstance(pods.budgets, Known) or not may_stop:
        return
    strictest = min(pods.budgets.value, key=lambda each: each.may_stop, default=None)
    if strictest is None:
        what = "The pods have no PodDisruptionBudget."
        name = pods.pods[0].workload.partition("/")[2] or "etcd"
        remedy = kubectl.plus("create poddisruptionbudget {} --selector {}", name, pods.selector)
        remedy = remedy.plus("--min-available {}", len(pods.pods) - may_stop)
    elif strictest.may_stop > may_stop:
        what = f"The PodDisruptionBudget {strictest.name} lets {strictest.may_stop} of {len(pods.pods)} pods stop at once."
        change = {"spec": {"maxUnavailable": None, "minAvailable": len(pods.pods) - may_stop}}
        remedy = kubectl.plus("patch poddisruptionbudget {} --type merge", strictest.name)
        remedy = remedy.plus("-p {}", json.dumps(change, separators=(",", ":")))
    else:
        return
    yield Finding.warning(
        "POD-008",
        CLUSTER,
        what,
        "Drains of nodes, as in an upgrade of Kubernetes, can stop so many members that the quorum is lost.",
        Remedy("Protect the quorum:", remedy),
    )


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


def with_claims(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """While a claim is Terminating, all other advice waits: most of it replaces pods."""
    manager = evidence.manager
    if not isinstance(manager, InPods):
        return with_own_claims(found, evidence)
    if doomed := [each for each in manager.volumes if each.doomed]:
        what = f"The claim of {listed(x.pod for x in doomed)} was deleted, and is Terminating."
        why = "As soon as such a pod is deleted or evicted, it loses its volume."
        remedy = Remedy("Delete no pod.", *steps_to_keep(doomed, manager))
        cause = Finding(EPHEMERAL_DATA, Severity.CRITICAL, CLUSTER, what, why, remedy)
        return [cause, *(each.instead(FIRST_KEEP) for each in found)]
    return [*scaled_down(manager, evidence), *found]


def steps_to_keep(volumes: list[MemberVolume], manager: InPods) -> Iterator[Remedy]:
    """Give each volume a new claim, unless it was deleted too."""
    if lasting := [each for each in volumes if not each.is_terminating]:
        yield Remedy(
            check_of_volumes(tuple(each.doomed for each in lasting)),
            "Otherwise bind each volume to a new claim, to keep its data. The pods keep running:",
            *map(manager.claiming_again, lasting),
        )
    if deleted := [each.doomed for each in volumes if each.is_terminating]:
        yield Remedy(KEEP_DISK, *map(manager.kubectl.retaining, deleted))
        yield Remedy("Stop the clients.", BACKUP_FIRST, manager.restoring)


def with_own_claims(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Put the deleted claims of a cluster file's members first. Other advice for these waits."""
    causes: dict[str, Finding] = {}
    for name, host in evidence.reached_hosts.items():
        if evidence.wanted is None:
            continue
        for refusal in platform_of(evidence.wanted).volume_refusals(name, host):
            causes[name] = Finding.critical(
                EPHEMERAL_DATA, name, refusal.what, refusal.why, refusal.remedy
            )
    if not causes:
        return found
    others = (each for each in found if each.rule != EPHEMERAL_DATA)
    waiting = (x.instead(FIRST_KEEP) if x.where in causes else x for x in others)
    return [*causes.values(), *waiting]


def scaled_down(manager: InPods, evidence: ClusterEvidence) -> Iterator[Finding]:
    """Without their claims, the pods would start empty, and might form a second cluster."""
    if not (manager.volumes and manager.workload.startswith("statefulset/")):
        return
    last, replicas = manager.volumes[-1], len(manager.volumes)
    stem, _, ordinal = last.pod.rpartition("-")
    if not ordinal.isdecimal():
        return
    members = {each.name for each in evidence.members if each.entry}
    absent = tuple(f"{stem}-{int(ordinal) + 1 + at}" for at in range(len(members) - replicas))
    if not absent or not members.issuperset(absent) or quorum_of(evidence).holds:
        return
    kubectl = manager.kubectl.command
    scale = kubectl.plus("get pvc {}", [last.claim.removesuffix(last.pod) + x for x in absent])
    scale = scale.plus("&& {} scale {} --replicas {}", kubectl.words, manager.owner, len(members))
    yield Finding(
        "POD-003",
        Severity.CRITICAL,
        CLUSTER,
        f"{manager.workload} is scaled to {replicas}, but the cluster has {len(members)} members.",
        f"There is no pod for {listed(absent)}. Scaling down does not remove members.",
        Remedy(
            "Scale it up again, also in the values of its chart:",
            scale,
            "Only if their claims are gone:",
            BACKUP_FIRST,
            manager.restoring,
        ),
    )


def with_volumes_at_risk(cluster: AdvisedCluster, evidence: ClusterEvidence) -> AdvisedCluster:
    manager, pods = evidence.manager, evidence.pods.pods if evidence.pods else ()
    working = {each.name for each in evidence.members if each.signs.reads}
    fragile = [pod.member for pod in pods if pod.data_volume and pod.member in working]
    only_copies = dict(cluster.only_copies)
    if isinstance(manager, InPods):
        fragile += (each.member for each in manager.volumes if each.doomed)
        only_copies.update(claims_left_out(manager, evidence))
    return replace(
        cluster,
        aliases={**cluster.aliases, **{pod.name: pod.member for pod in pods}},
        only_copies=only_copies,
        fragile={**cluster.fragile, **dict.fromkeys(fragile, FIRST_KEEP)},
    )


def claims_left_out(manager: InPods, evidence: ClusterEvidence) -> Iterator[tuple[str, Remedy]]:
    """Name the members without whose data the others may have begun again.

    In the list of such a new cluster, the pod with the old volume has never started, and so has
    no name. Only its peer URL shows which it is.
    """
    if not quorum_of(evidence).holds:
        return
    for member in members_of(evidence):
        if not (member.entry and member.is_voter and standing(member, evidence).has_failed):
            continue
        pods = ((urlsplit(url).hostname or "").partition(".")[0] for url in member.entry.peer_urls)
        for volume in filter(None, map(manager.volume_of, (member.name, *pods))):
            if volume.is_older or not member.entry.client_urls:
                doubt = f"The claim {volume.claim} may hold the only copy of your keys."
                yield member.name, Remedy(doubt, manager.replacement(volume.member))
