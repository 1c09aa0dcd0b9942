"""Asks members for the cluster version, which only their page `/version` tells."""

import json
from typing import TYPE_CHECKING

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.model.etcd.releases import Line
from etcdpilot.model.etcd.versions import PATTERN, Version
from etcdpilot.model.knowledge import Known
from etcdpilot.observing.clock import until
from etcdpilot.observing.members.member_status import ask
from etcdpilot.observing.probes.http_pages import page_in, read_page
from etcdpilot.observing.probes.same_subject import MemberSession

if TYPE_CHECKING:
    from etcdpilot.applying.context import StepContext

ANSWER_SECONDS = 3.0
DECISION_SECONDS = 15.0  # the leader tries every four seconds
NOT_DECIDED = "not_decided"  # the word of etcd


async def cluster_version(connection: ClusterConnection, member: str) -> Line | None:
    """Return the cluster version, or None if the member does not tell."""
    text = await reported_version(connection, member)
    return Version.parse(text).line if PATTERN.fullmatch(text) else None


async def wait_for_cluster_version(context: StepContext) -> None:
    """Wait while the leader says that the cluster has no version yet.

    A new cluster can serve for some seconds without one. A member that joins in that time exits
    with "incompatible with current running cluster", whatever its release is.
    """
    statuses = (await ask(context.connection)).answers
    leaders = [name for name, status in statuses.items() if status.is_leader]

    async def undecided() -> str:
        for leader in context.connection.endpoints.keys() & leaders:
            if await reported_version(context.connection, leader) == NOT_DECIDED:
                return f"waiting until {leader} has set the cluster version"
        return ""

    await until(undecided, context.clock, DECISION_SECONDS, pause=0.25, show=context.show_wait)


async def reported_version(connection: ClusterConnection, member: str) -> str:
    with MemberSession(connection, member) as session:
        page = read_page(await page_in(session, "/version", ANSWER_SECONDS), json.loads)
    if isinstance(page, Known) and isinstance(page.value, dict):
        return str(page.value.get("etcdcluster", ""))
    return ""
