"""Finds the cluster file that `repair` of an earlier release has written when it adopted a cluster.

Such a cluster runs with our units, and its state may have an interrupted recovery.
"""

from pathlib import Path

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.state.directory import StateFolder, state_home, state_root
from etcdpilot.workflows.backup.restore_plans import known_cluster_ids
from etcdpilot.workflows.change.outdated_copies import WRITTEN_BY_REPAIR
from etcdpilot.workflows.context.cluster_file import read_file

ONLY_DESCRIBED = "only-described"  # an empty file beside the cluster file


def earlier_adoption(evidence: ClusterEvidence, *, are_ours: bool) -> Path | None:
    """Return the cluster file that an earlier repair has written for this cluster, or None.

    It must have one of these hosts, and the same cluster ID; any recorded ID will do if no member
    shows one. A file that only describes a rebuilt cluster counts once the user has applied it, so
    that the members `are_ours`.
    """
    cluster_ids = {
        start.data.value.cluster_id for start in evidence.starts if isinstance(start.data, Known)
    } - {""}
    statuses = (
        member.status.value for member in evidence.members if isinstance(member.status, Known)
    )
    cluster_ids |= {as_hex(status.cluster_id) for status in statuses}
    for file in sorted(state_home().glob(WRITTEN_BY_REPAIR)):
        if file.with_name(ONLY_DESCRIBED).exists() and not are_ours:
            continue
        from etcdpilot.workflows.members.adopt_cluster import logins_of

        wanted, _ = read_file(file)
        hosts = {each.host for each in logins_of(evidence.member_logins)}
        known = set(known_cluster_ids(StateFolder(state_root(file.parent, wanted.name))))
        is_same_cluster = bool(known & cluster_ids if cluster_ids else known)
        if is_same_cluster and any(member.host in hosts for member in wanted.members):
            return file
    return None
