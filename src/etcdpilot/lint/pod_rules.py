"""Rules about manifests that start etcd in a container."""

import re
from collections.abc import Iterator

from yaml import Node

from etcdpilot.lint.containers import Container
from etcdpilot.lint.fragments import Fragment, FragmentKind
from etcdpilot.lint.manifests import child, elements, place_of, scalar
from etcdpilot.lint.settings import EtcdStart
from etcdpilot.lint.starts import Texts
from etcdpilot.lint.texts import Correction, Edit, LintFinding

OFFICIAL_IMAGE = re.compile(r"(?:coreos|etcd-development)/etcd\b")  # sets no data directory
KEEPS_RUNNING = "/health?exclude=NOSPACE&serializable=true"


def pod_findings(texts: Texts) -> Iterator[LintFinding]:
    for start, container in texts.containers:
        yield from liveness(start.fragment, container.node)
        if not start.fragment.document.is_template:
            yield from data_in_container(start, container)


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


def data_in_container(start: EtcdStart, container: Container) -> Iterator[LintFinding]:
    """Report data that is on no volume. A Compose service without any is meant to be temporary."""
    node, is_pod = container.node, start.fragment.kind is FragmentKind.POD
    volumes = child(node, "volumeMounts" if is_pod else "volumes")
    mounts = [mount_path(each).rstrip("/") for each in elements(volumes)]
    path = start.value("data-dir") or ""
    what = f"is {path}, which is not on a volume"
    may_be_set = start.find("data-dir") or start.find("config-file") or not start.is_complete
    may_be_kept = not mounts or any(each.endswith(".etcd") for each in mounts)
    if not may_be_kept and not may_be_set and OFFICIAL_IMAGE.search(container.image):
        path = scalar(child(node, "workingDir" if is_pod else "working_dir")) or "/var/lib/etcd"
        what = "is not set, so the data is not on a volume"
    is_kept = any(f"{path}/".startswith(f"{mount}/") or "$" in mount for mount in mounts)
    if path.startswith("/") and not is_kept and (mounts or is_pod):
        place = place_of(start.fragment, volumes or child(node, "command") or node)
        why = "The data is deleted with the container, and the member cannot come back."
        remedy = "Set --data-dir to a path on a volume. If it has data, copy that there first."
        yield LintFinding("LINT-006", place, "--data-dir", what, why, remedy)


def mount_path(volume: Node) -> str:
    """Read that of a pod, or Compose's long form, or `SOURCE:TARGET:MODE`."""
    short = re.sub(r":[a-zZ,]+$", "", scalar(volume)).rpartition(":")[2]
    return scalar(child(volume, "mountPath") or child(volume, "target")) or short
