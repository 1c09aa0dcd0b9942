"""A plan that waits for a person, as the status of a resource records it. No I/O.

Its digest covers the resource, its spec, the plan and a random salt. Every proposal gets a new
salt, and leaves `WAITING` before its first step. So an approval fits no other plan, and none twice.
"""

from __future__ import annotations

import hashlib
import json
from enum import Enum
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from etcdpilot.model.json_values import from_json
from etcdpilot.model.reports.salvaged_copies import RECOVER_QUORUM
from etcdpilot.model.spec.upkeep_policy import AutomaticChange

if TYPE_CHECKING:
    from etcdpilot.model.plans.plans import Plan


class ApprovalState(Enum):
    WAITING = "Waiting"
    RUNNING = "Running"
    DONE = "Done"
    EXPIRED = "Expired"  # its `warnings` say why


class Approval(Struct, frozen=True):
    """`request`: what is planned, with the name of the backup in place of `latest`. `asked`: the
    annotation that has led to it; empty for the operator's own proposals. `change`: one of the
    maintenance. `subject`: a digest of the spec, and of the data that is restored. `cluster`: the
    ID of the cluster before the plan. `without_data`: the members that had lost theirs when the
    operator proposed a recovery."""

    request: str
    asked: str = ""
    change: AutomaticChange | None = None
    state: ApprovalState = ApprovalState.WAITING
    digest: str = ""
    salt: str = ""
    subject: str = ""
    revision: str = ""  # of the resource
    cluster: str = ""
    steps: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    without_data: tuple[str, ...] = ()

    @property
    def is_open(self) -> bool:
        return self.state in (ApprovalState.WAITING, ApprovalState.RUNNING)

    @property
    def cause(self) -> str:
        """It stays the same when the plan is made again."""
        return self.asked or (self.change.key if self.change else self.request.split()[0])

    def has_lost_a_survivor(self, without_data: tuple[str, ...]) -> bool:
        """Tell whether this is a waiting recovery, and a further member has lost its data since."""
        is_waiting = self.state is ApprovalState.WAITING and self.request == RECOVER_QUORUM
        return is_waiting and not set(without_data) <= set(self.without_data)


def approval_in(resource: dict[str, Any]) -> Approval | None:
    """One that another release has written counts as missing, so it is proposed again."""
    try:
        found: Approval = from_json(Approval, resource.get("status", {})["approval"])
    except KeyError, ValueError:
        return None
    return found


def digest_of(*parts: object) -> str:
    return hashlib.sha256(json.dumps(parts).encode()).hexdigest()[:20]


def plan_digest(plan: Plan, subject: str, salt: str) -> str:
    """Which steps are taken on which members, from which state. Their texts are left out: they have
    sizes and revisions that move while clients write, and a new random cluster ID each time."""
    steps = [(type(each.step).__name__, each.step.hosts, str(each.leaves)) for each in plan.steps]
    return digest_of(salt, subject, plan.cluster, str(plan.start), steps)
