"""Describes a cluster as its members serve clients, while an edit of `tls.mode` is pending."""

from copy import replace

from etcdpilot.state.records import GENERATION
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.state_places import state_of


def as_it_serves(cluster: Cluster) -> Cluster:
    """Return the cluster as it was applied if the file names another scheme, and else unchanged.

    Short commands call this, so an unchanged file loads nothing more.
    """
    wanted = cluster.wanted
    state = state_of(wanted, cluster.state)
    generation = state.read(GENERATION)
    applied = generation.file if generation else None
    if applied is None or wanted.file is None or wanted.file.digest == applied.digest:
        return cluster

    from etcdpilot.workflows.change.applied_file import as_applied, pending_edits

    is_pending = any(edit.key == "tls.mode" for edit in pending_edits(wanted, applied))
    return replace(cluster, wanted=as_applied(wanted, state)) if is_pending else cluster
