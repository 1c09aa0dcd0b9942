"""Rules about manifests that start etcd in a container."""

import re
from collections.abc import Iterator, Sequence

from yaml import Node

from etcdpilot.lint.cluster_rules import WAYS
from etcdpilot.lint.container_commands import Container, WrittenMount
from etcdpilot.lint.etcd_starts import Texts
from etcdpilot.lint.fragments import Fragment, FragmentKind
from etcdpilot.lint.start_settings import EtcdStart
from etcdpilot.lint.texts import Correction, Edit, LintFinding, Place
from etcdpilot.lint.yaml_files import child, place_of, scalar
from etcdpilot.model.etcd.releases import KNOWN_BAD, without_flaws
from etcdpilot.model.findings import Severity
from etcdpilot.model.spec import containers

OFFICIAL_IMAGE = re.compile(r"(?:coreos|etcd-development)/etcd\b")  # sets no data directory
KEEPS_RUNNING = "/health?exclude=NOSPACE&serializable=true"


def pod_findings(texts: Texts) -> Iterator[LintFinding]:
    for start in texts.starts:
        yield from harmful_release(start)
    for start, container in texts.containers:
        yield from liveness(start.fragment, container.node)
        if not start.fragment.document.is_template:
            yield from data_in_container(start, container)
            yield from separate_replicas(start, container)
    for start, run in texts.runs:
        if run.mounts and not run.files and not start.fragment.document.is_template:
            yield from unmounted_data(start, run.image, run.mounts, start.place)


def harmful_release(start: EtcdStart) -> Iterator[LintFinding]:
    """Report the image of a release that etcdpilot itself refuses to install."""
    release = start.release
    for flaw in KNOWN_BAD:
        if release and flaw.touches(release):
            remedy = f"Use an image of etcd {without_flaws(release)} or newer."
            what = f"has etcd {release}, with a known bug: {flaw.what}"
            yield LintFinding(
                "VER-001", start.place, "the image", what, "", remedy, severity=Severity.WARNING
            )


def liveness(fragment: Fragment, container: Node) -> Iterator[LintFinding]:
    """/health fails while an alarm is raised, and then the kubelet kills etcd in a loop."""
    node = child(container, "livenessProbe", "httpGet", "path")
    if node is not None and scalar(node) == "/health":
        place = place_of(fragment, node)
        yield LintFinding(
            "LINT-011",
            place,
            "livenessProbe",
            "asks /health, which fails when the database is full or there is no leader",
            "Kubernetes then restarts etcd in a loop, so it cannot be repaired.",
            f"Write {KEEPS_RUNNING}.",
            edits=(Edit(place, f'"{KEEPS_RUNNING}"'),),
            correction=Correction.LIVENESS_PATH,
        )


def separate_replicas(start: EtcdStart, container: Container) -> Iterator[LintFinding]:
    """Report replicas that know nothing of each other. A script or an image may tell them."""
    is_plain = start.is_complete or (
        is_started_by_bitnami(start, container.image)
        and not child(container.node, "envFrom")
        and all(each.may_hold(containers.BITNAMI_DATA) for each in container.mounts)
    )
    has_peers = any(map(start.find, (*WAYS, "config-file")))
    if re.fullmatch("[2-9]", container.replicas) and is_plain and not has_peers:
        yield LintFinding(
            "LINT-004",
            start.place,
            "initial-cluster",
            f"is not set, although there are {container.replicas} replicas",
            "Each pod starts a cluster of its own, so clients get different data from each.",
            "Use one replica, or list all members. If the pods have data, back up each of them first.",
        )


def data_in_container(start: EtcdStart, container: Container) -> Iterator[LintFinding]:
    """Report data that is on no volume. A Compose service without any is meant to be temporary."""
    node, is_pod = container.node, start.fragment.kind is FragmentKind.POD
    has_others = child(node, "volumes_from") or child(node, "extends")
    if (container.mounts or is_pod) and not has_others:
        place = place_of(start.fragment, container.volumes or child(node, "command") or node)
        directory = scalar(child(node, "workingDir" if is_pod else "working_dir"))
        yield from unmounted_data(start, container.image, container.mounts, place, directory)


def unmounted_data(
    start: EtcdStart, image: str, mounts: Sequence[WrittenMount], place: Place, directory: str = ""
) -> Iterator[LintFinding]:
    path = data_path(start, image)
    what = f"is {path}, which is not on a volume"
    remedy = "Set --data-dir to a path on a volume. If it has data, copy that there first."
    may_be_set = start.find("data-dir") or start.find("config-file") or not start.is_complete
    may_be_kept = not mounts or any(each.target.endswith(".etcd") for each in mounts)
    if not may_be_kept and not may_be_set and OFFICIAL_IMAGE.search(image):
        path = directory or "/var/lib/etcd"
        what = "is not set, so the data is not on a volume"
    if is_started_by_bitnami(start, image):
        if not mounts or any(x.may_hold(file) for x in mounts for file in containers.CONFIG_FILES):
            return  # it is temporary, or that file may name another directory
        what = f"is {path} in Bitnami's image, which is not on a volume"
        remedy = "Mount the volume at /bitnami/etcd. If the container has data, copy that to the volume first."
    if path.startswith("/") and not any(each.may_hold(path) for each in mounts):
        why = "The data is deleted with the container, and the member cannot come back."
        yield LintFinding("LINT-006", place, "--data-dir", what, why, remedy)


def data_path(start: EtcdStart, image: str) -> str:
    return (
        containers.BITNAMI_DATA
        if is_started_by_bitnami(start, image)
        else start.value("data-dir") or ""
    )


def is_started_by_bitnami(start: EtcdStart, image: str) -> bool:
    """Its entry point sets ETCD_DATA_DIR, whatever the container was given."""
    return "bitnami" in image and not start.flags and not start.find("config-file")
