"""Defines the input from which the steps, refusals and warnings of a restore are planned."""

from __future__ import annotations

from dataclasses import dataclass

from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.state.restore_record import Restore


@dataclass(frozen=True, slots=True, kw_only=True)
class RestoreInput(PlanningInput):
    """Adds the restore that is planned to the planner's usual input."""

    restore: Restore

    @property
    def begun(self) -> bool:
        """Tell whether the restore has stopped the old cluster, and recorded the new identity."""
        return self.recorded.token == self.restore.token

    @property
    def because(self) -> str:
        """Return the reason that the steps of this restore show in the plan."""
        return f"the cluster is restored from {self.restore.source.name}"

    def has_restored_data(self, name: str) -> bool:
        """Tell whether this member's host is reachable, and has the restored data in place."""
        host = self.observed.reachable.get(name)
        own = dict(self.restore.member_ids).get(name)
        return (
            host is not None
            and own is not None
            and (host.data.cluster_id, host.data.member_id) == (self.restore.cluster_id, own)
        )
