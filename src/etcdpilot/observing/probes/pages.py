"""Fetches the pages that a member serves over HTTP, such as its metrics."""

import asyncio
import ssl
from collections.abc import Awaitable, Callable

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.http_session import HttpResponse, HttpSession, context_for
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import MemberMetrics
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.probes.metrics import read_metrics


async def within_time[Value](
    asking: Awaitable[Value], what: str, within: float
) -> Known[Value] | Unknown:
    """The result of requests over HTTP."""
    try:
        async with asyncio.timeout(within):
            return Known(await asking)
    except TimeoutError:
        return Unknown(f"{what} did not answer within {within:.1f} s", kind=NoAnswer.HANGING)
    except (OSError, ValueError) as error:
        return Unknown(str(error) or f"{what} did not answer")


async def metrics_at(
    endpoint: Endpoint, connection: ClusterConnection, within: float
) -> Known[MemberMetrics] | Unknown:
    return read_page(await page(endpoint, "/metrics", context_of(connection), within), read_metrics)


def context_of(connection: ClusterConnection) -> ssl.SSLContext | None:
    if not any(endpoint.secure for endpoint in connection.endpoints.values()):
        return None
    try:
        return context_for(connection.credentials)
    except OSError, ValueError:
        return None


async def page(
    endpoint: Endpoint, path: str, context: ssl.SSLContext | None, within: float
) -> Known[HttpResponse] | Unknown:
    with HttpSession(endpoint, context) as session:
        return await page_in(session, path, within)


async def page_in(session: HttpSession, path: str, within: float) -> Known[HttpResponse] | Unknown:
    found = await within_time(session.request("GET", path), path, within)
    if isinstance(found, Known) and found.value.status != 200:
        return Unknown(f"{path} answered {found.value.status}")
    return found


def read_page[Value](
    found: Known[HttpResponse] | Unknown, read: Callable[[str], Value]
) -> Known[Value] | Unknown:
    if isinstance(found, Unknown):
        return found
    try:
        return Known(read(found.value.body))
    except ValueError as error:
        return Unknown(str(error))
