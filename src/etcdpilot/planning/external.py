"""Plans for external clusters. Their refusals contain commands that work without access to
hosts."""

from __future__ import annotations

import re
from dataclasses import replace

from etcdpilot.model.plans import Plan

# Commands in refusals, as patterns, and what does the same for an external cluster.
COMMANDS = {
    "etcdpilot up": "systemctl start etcd    # on their hosts",
    "etcdpilot apply": "etcdpilot member promote",
    r"etcdpilot ctl -- (.*)": r"etcdctl \1",
    "etcdpilot recover quorum": "etcdutl snapshot restore SNAPSHOT    # on the hosts of a new cluster",
}


def without_hosts(plan: Plan) -> Plan:
    refusals = (
        replace(each, remedy=for_external_cluster(str(each.remedy))) for each in plan.refusals
    )
    return replace(plan, refusals=tuple(refusals))


def for_external_cluster(remedy: str) -> str:
    """The same advice, with commands for external clusters."""
    for command, instead in COMMANDS.items():
        remedy = re.sub(f"^    {command}$", f"    {instead}", remedy, flags=re.MULTILINE)
    return remedy
