"""Describes a member in a pod in the terms that the planner knows from hosts.

Its image has no shell, so nothing looks at its disk. Its claim says whether it has run, and the
guard says if the data is gone.
"""

import time
from collections.abc import Iterable, Sequence
from datetime import datetime

from etcdpilot.drivers import host_facts
from etcdpilot.drivers.pod_claims import claims_in
from etcdpilot.drivers.pod_delays import PodDelay
from etcdpilot.drivers.pod_objects import MemberObjects
from etcdpilot.kube.api_types import KubeObject
from etcdpilot.kube.objects import IMAGE_FAILURES, annotations_of, items, name_of
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.spec.host_files import FileObservation
from etcdpilot.model.spec.pod_spec import CONTAINER, ClaimState, amount
from etcdpilot.model.state.edited_objects import Drift
from etcdpilot.model.state.observation import (
    DataObservation,
    HostObservation,
    Machine,
    Process,
    ServiceObservation,
)
from etcdpilot.model.state.pod_state import DeletedClaim, MemberPod
from etcdpilot.rendering.pods import NO_DATA, RELEASE_ANNOTATION, STATEFUL_SET_FILE, pods_of

PASSING = ("ContainerCreating", "PodInitializing", "CrashLoopBackOff")  # the log explains a crash
OVERDUE_SECONDS = 30.0  # after the end of its grace period, a kubelet has long ended a pod
GUARD_SECONDS = 15.0  # in which etcd ends if it has no data


def seconds_at(moment: str | None) -> float:
    return datetime.fromisoformat(moment).timestamp() if moment else 0.0


def container_of(pod: KubeObject) -> KubeObject:
    """Admission may have added others."""
    containers: list[KubeObject] = pod["spec"]["containers"]
    return next(each for each in containers if each["name"] == CONTAINER)


def status_of(pod: KubeObject | None) -> KubeObject:
    """Of the container of etcd; empty before the kubelet has seen it."""
    statuses = items(pod, "status", "containerStatuses")
    return next((each for each in statuses if each["name"] == CONTAINER), {})


def condition(pod: KubeObject, kind: str) -> KubeObject:
    return next((each for each in items(pod, "status", "conditions") if each["type"] == kind), {})


def is_ending(pod: KubeObject) -> bool:
    return "deletionTimestamp" in pod["metadata"]


def is_ready(pod: KubeObject) -> bool:
    return condition(pod, "Ready").get("status") == "True" and not is_ending(pod)


def is_on_silent_node(pod: KubeObject) -> bool:
    """Then its status is old, and its etcd may run or not. If a kubelet stops reporting, Kubernetes
    takes back only the condition Ready. So does a readiness gate, which load balancers add."""
    ready, containers = (condition(pod, x).get("status") for x in ("Ready", "ContainersReady"))
    deadline = seconds_at(pod["metadata"].get("deletionTimestamp"))
    is_overdue = 0 < deadline < time.time() - OVERDUE_SECONDS
    is_gated = condition(pod, "Ready").get("reason") == "ReadinessGatesNotReady"
    is_taken_back = ready == "False" and containers == "True" and not is_gated
    is_evicted = condition(pod, "DisruptionTarget").get("reason") == "DeletionByTaintManager"
    return is_overdue or (is_taken_back and (is_evicted or not is_ending(pod)))


def last_ending(pod: KubeObject | None) -> KubeObject:
    status = status_of(pod)
    endings = (status.get(state, {}).get("terminated") for state in ("state", "lastState"))
    return next(filter(None, endings), {})


def is_kept_down(pod: KubeObject | None) -> bool:
    """By the guard. Also in the moment in which the kubelet tries it again."""
    if pod is None or is_ready(pod) or NO_DATA not in last_ending(pod).get("message", ""):
        return False
    running = status_of(pod)["state"].get("running")
    return not running or time.time() - seconds_at(running.get("startedAt")) < GUARD_SECONDS


def runs(pod: KubeObject | None) -> bool:
    is_running = "running" in status_of(pod).get("state", {})
    return pod is not None and is_running and not is_kept_down(pod) and not is_on_silent_node(pod)


def waiting_of(pod: KubeObject | None) -> tuple[str, str]:
    """Why its container does not run: the reason, and the message."""
    waiting = status_of(pod).get("state", {}).get("waiting", {})
    return waiting.get("reason", ""), waiting.get("message", "").rstrip(".")


def obstacle_of(pod: KubeObject | None) -> str:
    """What keeps Kubernetes from starting etcd at all, or empty."""
    if pod is None:
        return ""
    scheduled = condition(pod, "PodScheduled")
    if scheduled.get("status") == "False":
        return f"no node can take its pod: {scheduled.get('message', '').rstrip('.')}"
    reason, message = waiting_of(pod)
    if reason in IMAGE_FAILURES:
        return f"its image {container_of(pod)['image']} cannot be pulled: {message or reason}"
    if reason and reason not in PASSING:
        return f"its container cannot be created: {message or reason}"
    ending = last_ending(pod).get("reason", "")
    if ending in ("OOMKilled", "StartError") and not runs(pod):
        return f"its container exited with {ending}"
    return ""


def process_of(pod: KubeObject | None) -> Process | None:
    if pod is None or not runs(pod):
        return None
    container, started = container_of(pod), status_of(pod)["state"]["running"].get("startedAt")
    executable, *arguments = container["command"] + container.get("args", [])
    return Process(1, executable, tuple(arguments), (), seconds_at(started))


def service_of(found: MemberObjects, log: Sequence[str]) -> ServiceObservation:
    """As if the StatefulSet were a unit."""
    pod = found.pod
    if pod is not None and (is_ending(pod) or not found.is_wanted_up):
        active = "deactivating"
    elif runs(pod):
        active = "active"
    else:
        active = "activating" if found.is_wanted_up else "inactive"
    name = name_of(found.stateful_set) if found.stateful_set else ""
    has_rebooted = last_ending(pod).get("reason") == "Unknown"  # containerd has lost the process
    return ServiceObservation(
        fragment=name and f"statefulset/{name}",
        enabled=found.is_wanted_up,
        active=active,
        result="" if runs(pod) else waiting_of(pod)[0] or last_ending(pod).get("reason", ""),
        restarts=0 if has_rebooted else status_of(pod).get("restartCount", 0),
        log_tail=tuple(log),
    )


def data_in(found: MemberObjects) -> DataObservation:
    ready = (x.mark for x in found.claims if x.state is ClaimState.PREPARED and x.is_ready)
    claim, prepared = found.claim, next(reversed(list(ready)), "")
    if claim is None:
        is_held = deleted_claim(found) is not None  # so its pod is stopped for a new member
        return DataObservation(is_held, False, False, 0, prepared=prepared, lacks_wal=is_held)
    is_mounted = found.pod is not None and claim.name in claims_in(found.pod)
    if (is_mounted and is_kept_down(found.pod)) or (claim.is_going and not runs(found.pod)):
        # Like a directory without its WAL, it is set aside for a new member.
        return DataObservation(True, False, False, 0, prepared=prepared, lacks_wal=True)
    return DataObservation(
        True, claim.has_run, False, 0, claim.member_id, claim.cluster_id, prepared
    )


def deleted_claim(found: MemberObjects) -> DeletedClaim | None:
    """Return the claim whose data would end with the pod. A crash-looping pod holds it too."""
    pod, claim = found.pod, found.claim
    if pod is None or is_ending(pod) or is_kept_down(pod) or is_on_silent_node(pod):
        return None
    existing = {each.name for each in found.claims}
    for name in claims_in(pod):
        is_going = claim is not None and claim.name == name and claim.is_going
        if claim and is_going and claim.bound_volume and pod["spec"].get("nodeName"):
            return DeletedClaim(name, claim.bound_volume, runs(pod), found.is_volume_terminating)
        is_gone = claim is None and name not in existing  # its finalizer was removed
        if (is_going or is_gone) and runs(pod):
            return DeletedClaim(name, "", is_served=True)
    return None


def release_in(pod: KubeObject) -> Known[Version] | Unknown:
    """Of a pod, or of the template of one."""
    try:
        return Known(Version.parse(annotations_of(pod).get(RELEASE_ANNOTATION, "")))
    except ValueError:
        return Unknown("its pod does not name its release")


def configured_release(found: MemberObjects) -> Known[Version] | Absent | Unknown:
    """That of its next start, also if it has no StatefulSet yet."""
    try:
        return release_in(found.document(STATEFUL_SET_FILE)["spec"]["template"])
    except HostFailed, KeyError:
        return Absent()


def observation_of(
    found: MemberObjects,
    files: Iterable[FileObservation],
    log: Sequence[str],
    delay: PodDelay,
    drift: tuple[Drift, ...] = (),
) -> HostObservation:
    claim, pod, files = found.claim, found.pod, tuple(map(host_facts.with_parsed_list, files))
    size = claim.size if claim else pods_of(found.wanted).storage_size
    is_unscheduled = pod is not None and condition(pod, "PodScheduled").get("status") == "False"
    return HostObservation(
        machine=Machine("", "", 0, 0, 0, time.time(), False, (), int(amount(size))),
        files=files,
        certificates=tuple(host_facts.certificates(files)),
        binary=configured_release(found),
        service=service_of(found, log),
        process=process_of(pod),
        data=data_in(found),
        marker=host_facts.marker(files, found.member.paths.marker),
        busy_ports=(),
        is_stranded=is_unscheduled and data_in(found).has_member,
        pod=MemberPod(
            claim=claim.name if claim else "",
            size=claim.size if claim else "",
            capacity=claim.capacity if claim else "",
            storage_class=claim.document["spec"].get("storageClassName", "") if claim else "",
            deleted_claim=deleted_claim(found),
            node=pod["spec"].get("nodeName", "") if pod else "",
            is_ready=pod is not None and is_ready(pod),
            is_node_silent=pod is not None and is_on_silent_node(pod),
            is_unscheduled=is_unscheduled,
            obstacle=""
            if delay.passes
            else "; ".join(filter(None, (obstacle_of(pod), delay.text))),
            delay=delay.text,
            is_outdated=found.is_outdated,
            stranger=found.stranger,
            drift=drift,
        ),
    )
