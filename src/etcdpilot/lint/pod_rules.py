"""Rules about manifests that start etcd in a pod."""

from __future__ import annotations

import re
from collections.abc import Iterator

from yaml import Node

from etcdpilot.lint.fragments import Fragment, FragmentKind
from etcdpilot.lint.manifests import child, elements, place_of, scalar
from etcdpilot.lint.starts import Texts
from etcdpilot.lint.texts import Correction, Edit, LintFinding

KEEPS_RUNNING = "/health?exclude=NOSPACE&serializable=true"


def pod_findings(texts: Texts) -> Iterator[LintFinding]:
    for fragment, container in texts.containers:
        if fragment.kind is FragmentKind.POD:
            yield from liveness(fragment, container.node)
            if not fragment.document.is_template:
                yield from data_in_container(fragment, container.node)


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
            "Kubernetes then restarts etcd again and again, so it cannot be repaired.",
            f"Write {KEEPS_RUNNING}.",
            edits=(Edit(place, f'"{KEEPS_RUNNING}"'),),
            correction=Correction.LIVENESS_PATH,
        )


def data_in_container(fragment: Fragment, container: Node) -> Iterator[LintFinding]:
    """What is not on a volume is deleted with the container."""
    words = [
        scalar(each) for key in ("command", "args") for each in elements(child(container, key))
    ]
    path = next(
        (found[1] for word in words if (found := re.fullmatch(r"--data-dir=(/.+)", word))), ""
    )
    mounts = [
        scalar(child(each, "mountPath")) for each in elements(child(container, "volumeMounts"))
    ]
    kept = any(f"{path}/".startswith(f"{mount.rstrip('/')}/") for mount in mounts)
    if path and not kept:
        node = child(container, "volumeMounts") or child(container, "command") or container
        yield LintFinding(
            "LINT-006",
            place_of(fragment, node),
            "--data-dir",
            f"is {path}, which is not on a volume",
            "The data is deleted with the container, and the member cannot come back.",
            f"Mount a volume at {path}.",
        )
