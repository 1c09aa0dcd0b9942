"""Describes a cluster as its members serve clients, while an edit of `tls.mode` is pending."""

import hashlib
from pathlib import Path

from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.state.records import GENERATION
from etcdpilot.workflows.context.state_places import state_of


def as_it_serves(wanted: ClusterSpec, root: Path) -> ClusterSpec:
    """Return the cluster as it was applied if the file names another scheme, and else `wanted`.

    Short commands call this, so an unchanged file loads nothing more.
    """
    state = state_of(wanted, root)
    generation = state.read(GENERATION)
    applied = generation.file if generation else None
    if applied is None or wanted.file is None:
        return wanted
    if hashlib.sha256(wanted.file.text.encode()).hexdigest() == applied.digest:
        return wanted

    from etcdpilot.workflows.change.applied_file import as_applied, pending_edits

    is_pending = any(edit.key == "tls.mode" for edit in pending_edits(wanted, applied))
    return as_applied(wanted, state) if is_pending else wanted
