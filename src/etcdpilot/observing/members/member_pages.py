"""Reads what members serve as HTTP pages, which needs neither a login nor a quorum."""

import asyncio
import ssl
import time
from copy import replace
from datetime import UTC, datetime

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.http_session import HttpResponse, HttpSession
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.client_path_results import HttpApis
from etcdpilot.model.reports.evidence import (
    MemberEvidence,
    MemberMetrics,
)
from etcdpilot.observing.members.client_path_probes import http_apis
from etcdpilot.observing.members.member_status import (
    LONGEST_SECONDS,
)
from etcdpilot.observing.probes.http_pages import (
    ahead_by,
    metrics_at,
    options_at,
    page,
    page_in,
    read_arguments,
    read_metrics,
    read_page,
)

CATCH_UP_SECONDS = 1.0


async def with_pages(
    member: MemberEvidence, endpoint: Endpoint, context: ssl.SSLContext | None, within: float
) -> MemberEvidence:
    """Add the member's metrics, command line, clock and HTTP APIs, which need no login."""
    asked_at = datetime.now(UTC)
    metrics, (variables, apis) = await asyncio.gather(
        page(endpoint, "/metrics", context, within),
        variables_and_apis(endpoint, context, within),
    )
    return replace(
        member,
        metrics=await once_watchers_had_time(read_page(metrics, read_metrics), endpoint, context),
        arguments=read_page(variables, read_arguments),
        clock=read_clock(metrics, asked_at),
        gateway=apis.gateway,
        v2=apis.v2,
    )


async def variables_and_apis(
    endpoint: Endpoint, context: ssl.SSLContext | None, within: float
) -> tuple[Known[HttpResponse] | Unknown, HttpApis]:
    """Fetch /debug/vars, and probe the HTTP gateway and the v2 API, over one connection.

    A silent member is waited for only once.
    """
    with HttpSession(endpoint, context) as session:
        began = time.monotonic()
        variables = await page_in(session, "/debug/vars", within)
        if isinstance(variables, Unknown) and time.monotonic() - began >= within:
            return variables, HttpApis(variables, variables)
        return variables, await http_apis(session, within)


async def once_watchers_had_time(
    metrics: Known[MemberMetrics] | Unknown, endpoint: Endpoint, context: ssl.SSLContext | None
) -> Known[MemberMetrics] | Unknown:
    """Return the metrics, read again after a second if they show watchers that lag behind.

    A watcher that starts at an old revision counts as slow until it has caught up.
    """
    if not isinstance(metrics, Known) or not metrics.value.has_watch_backlog:
        return metrics
    await asyncio.sleep(CATCH_UP_SECONDS)
    later = read_page(
        await page(endpoint, "/metrics", context, scaled(LONGEST_SECONDS)), read_metrics
    )
    return later if isinstance(later, Known) else metrics


def read_clock(
    response: Known[HttpResponse] | Unknown, asked_at: datetime
) -> Known[float] | Unknown:
    """Return how many seconds a member's clock is ahead, from the Date header of its response."""
    if isinstance(response, Unknown):
        return response
    try:
        ahead = ahead_by(response.value.date, response.value.seen)
    except ValueError:
        ahead = None
    if ahead is None:
        return Unknown("it does not report its clock")
    took = (response.value.seen - asked_at).total_seconds()
    is_only_late = -took - 1 < ahead < -1  # the answer has aged on its way
    return Unknown("its answer came too late to compare clocks") if is_only_late else Known(ahead)


async def quota_in_metrics(connection: ClusterConnection, name: str) -> int:
    """Read a member's database quota in bytes from its metrics or its command line. 0: unknown."""
    endpoint, within = connection.endpoints[name], scaled(LONGEST_SECONDS)
    metrics = await metrics_at(endpoint, connection, within)
    if isinstance(metrics, Known) and metrics.value.quota:
        return metrics.value.quota
    options = await options_at(endpoint, connection, within)
    given = options.get("quota-backend-bytes", "")
    return int(given) if given.isdecimal() else 0
