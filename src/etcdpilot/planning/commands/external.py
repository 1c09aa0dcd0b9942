"""Plans for external clusters. Their refusals contain commands that work without access to
hosts."""

from __future__ import annotations

from copy import replace

from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.rewording import for_external_cluster
from etcdpilot.model.spec.managers import PLAIN, Manager


def without_hosts(plan: Plan, manager: Manager = PLAIN) -> Plan:
    refusals = (
        replace(each, remedy=for_external_cluster(each.remedy, manager)) for each in plan.refusals
    )
    return replace(plan, refusals=tuple(refusals))
