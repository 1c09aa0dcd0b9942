"""Reports pods that are losing their claims, and members that have lost their pods."""

from collections.abc import Iterator
from copy import replace
from urllib.parse import urlsplit

from etcdpilot.diagnosing.cluster_state import CLUSTER, members_of, quorum_of, standing
from etcdpilot.model.advice import Remedy
from etcdpilot.model.code_names import EPHEMERAL_DATA
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.plans.pod_claims import KEEP_DISK, check_of_volumes
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.judged_advice import AdvisedCluster
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.managers import BACKUP_FIRST
from etcdpilot.model.spec.pod_manager import InPods, MemberVolume
from etcdpilot.platforms.registry import platform_of

FIRST_KEEP = f"First follow the finding {EPHEMERAL_DATA}."


def with_claims(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """While a claim is Terminating, all other advice waits: most of it replaces pods."""
    manager = evidence.manager
    if not isinstance(manager, InPods):
        return with_own_claims(found, evidence)
    if doomed := [each for each in manager.volumes if each.doomed]:
        what = (
            f"The claim of {listed(tuple(x.pod for x in doomed))} was deleted, and is Terminating."
        )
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
