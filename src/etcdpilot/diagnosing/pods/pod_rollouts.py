"""Advises going back to the revision of a StatefulSet from before a failed rollout."""

import re
from collections.abc import Collection

from etcdpilot.model.advice import Act, Remedy
from etcdpilot.model.reports.pod_conditions import PodsEvidence

TAG = re.compile(r"(?:^|:v?)3\.(\d+)")


def minor_of(image_or_version: str) -> int | None:
    match = TAG.search(image_or_version)
    return int(match[1]) if match else None


def has_untried_image(pods: PodsEvidence, failing: Collection[str]) -> bool:
    """Tell whether a rollout brings an image with which no pod works."""
    new = [each.name for each in pods.pods if pods.rollout and each.image != pods.rollout.image]
    return bool(new) and set(new) <= set(failing)


def depends_on_data(pods: PodsEvidence) -> bool:
    """etcd raises the cluster version only when all members run the new minor release."""
    rollout = pods.rollout
    if rollout is None or any(each.image == rollout.image for each in pods.pods):
        return False
    old = minor_of(rollout.image)
    return old is None or any(minor_of(each.image) != old for each in pods.pods)


def going_back(pods: PodsEvidence, failing: Collection[str], versions: Collection[str]) -> Remedy:
    """`versions`: the releases that the volumes need."""
    rollout, kubectl = pods.rollout, pods.kubectl.command
    stuck = [name for name in failing if rollout and name in rollout.updated]
    if rollout is None or not stuck:
        return Remedy()
    before = f"The rollout is halted. Before it, the pods ran revision {rollout.revision}, with {rollout.image}."
    if any(each.data_volume for each in pods.pods):
        return Remedy(before, "Going back replaces pods, and their data. First follow POD-009.")
    condition = "To go back"
    if depends_on_data(pods):
        needed = max((minor_of(each) or 0 for each in versions), default=0)
        old = minor_of(rollout.image)
        if old and needed > old:
            return Remedy(before, f"Do not go back: the data needs etcd 3.{needed} already.")
        if not (old and needed):
            needs = f"needs etcd 3.{needed}" if needed else "does not show its release"
            condition = f"The data {needs}. Only if that image is not older, go back"
    return Remedy(
        before,
        f"{condition}, with all data:",
        kubectl.plus(
            "rollout undo {} --to-revision {}", pods.pods[0].workload, rollout.revision
        ).doing(Act.RESTART, on=stuck),
        kubectl.plus("delete pod {}", stuck).doing(Act.RESTART, on=stuck),
        "Then revert the change in Helm or Git too.",
    )
