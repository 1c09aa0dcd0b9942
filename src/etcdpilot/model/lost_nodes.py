"""What to do for a member whose node of Kubernetes does not report."""

from __future__ import annotations

from etcdpilot.model.advice import Command, Remedy


def for_lost_node(member: str, *, is_alone: bool) -> Remedy:
    """If the member `is_alone`, nobody could give its data to a replacement."""
    if is_alone:
        return Remedy(
            "Start the node. If it is gone for good with its volume, add a second member to the "
            "cluster file, and restore a backup on that one:",
            Command("restore latest").option("--lost", member),
            Command("member remove {}", member),
        )
    return Remedy(
        "Start the node. If it is gone for good, replace the member:",
        Command("member replace {}", member),
    )
