"""Says how the quota is raised on each platform: the edit, and the restart."""

from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.diagnosing.pods.pod_faults import quota_of_chart
from etcdpilot.diagnosing.wording.option_edits import restart_with
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.space import MIB, QUOTA_OPTION
from etcdpilot.model.reports.database_room import quota_remedy
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.spec.embedded_etcd import Embedded, K3s


def way_to_larger_quota(evidence: ClusterEvidence) -> Remedy:
    largest = max((each.db_size for each in statuses_of(evidence).values()), default=0)
    general = quota_remedy(largest, evidence.wanted)
    if general.edits:  # of the cluster file, and `apply` also clears the alarm
        return general
    steps = edit_and_restart((2 * largest // MIB + 1) * MIB, evidence)
    steps = Remedy("To keep all keys, raise the quota.", steps) if steps else general
    # Without its edits: memory and disk must suffice, so only a person makes them.
    return Remedy(steps.parts, "Then clear any alarm:", Command("repair"))


def edit_and_restart(quota: int, evidence: ClusterEvidence) -> Remedy:
    """Return an empty remedy if it is not known where the members get their options."""
    manager, option = evidence.manager, f"`{QUOTA_OPTION}={quota}`"
    if in_chart := quota_of_chart(quota, evidence):
        return Remedy(in_chart)
    if isinstance(manager, K3s):
        servers = {each.name: each.manager for each in evidence.installed} or {
            "each server": manager
        }
        edits = (
            f"For {name}, set {option} in {server.etcd_arg_place}."
            for name, server in servers.items()
            if isinstance(server, K3s)
        )
        return manager.with_caveat(Remedy(*edits, "Then restart it:", manager.rolling_restart))
    in_general = Remedy(f"Each member needs {option}.", manager.options_place)
    if isinstance(manager, Embedded):
        return manager.with_caveat(Remedy(in_general, manager.rolling_restart))
    in_files = restart_with({QUOTA_OPTION: str(quota)}, evidence).by_hand
    return in_files if in_files or not manager.options_place else in_general
