"""Reads what etcd shows programs over HTTP at its client URLs: its metrics and its command line."""

import asyncio
import json
import re
import ssl
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping
from datetime import datetime

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.http_session import HttpResponse, HttpSession, context_for
from etcdpilot.model.etcd.metric_table import METRICS
from etcdpilot.model.etcd.versions import PATTERN as RELEASE
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import Histogram, MemberMetrics
from etcdpilot.model.state.locks import printable
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.probes.listeners import MONTHS, time_of

HAS_LEADER = "etcd_server_has_leader"
HANDLED = "grpc_server_handled_total"
WANTED = tuple(METRICS["read"].split())
HEX_ID = re.compile("[0-9a-f]{1,16}")
NOBODY = "0"  # etcd counts what it received before it knew from whom under this ID


def ahead_by(date: str, seen: datetime) -> float | None:
    """`Thu, 17 Dec 2026 18:50:22 GMT` says the second that has begun; its middle is the best
    guess."""
    words = date.split()
    if len(words) != 6 or words[2] not in MONTHS:
        return None
    _, day, month, year, clock, zone = words
    logged = time_of(f"{month} {day} {clock} {year} {zone}")
    return (logged - seen).total_seconds() + 0.5


def read_arguments(body: str) -> tuple[str, ...]:
    """The command line in /debug/vars, without the program. ValueError if there is none."""
    try:
        variables = json.loads(body)
    except RecursionError:
        variables = None
    words = variables.get("cmdline") if isinstance(variables, dict) else None
    if not isinstance(words, list):
        raise ValueError("it does not show its command line")
    return tuple(printable(str(word)) for word in words[1:])


def read_metrics(body: str) -> MemberMetrics:
    """The few of etcd's metrics that a diagnosis needs."""
    values: dict[str, float] = {}
    series: dict[str, dict[str, float]] = defaultdict(dict)
    for line in body.splitlines():
        if not line.startswith(WANTED) or (line.startswith(HANDLED) and line.endswith(" 0")):
            continue
        name, _, value = line.rpartition(" ")
        name, brace, labels = name.partition("{")
        number = float(value)
        if name.endswith(("_watcher_total", "_watch_stream_total", "_pending_events_total")):
            number = max(number, 0)  # etcd can count them down too often
        if not -1 <= number <= 2**64:
            raise ValueError(f"{name} is {value}, which makes no sense")
        if brace:
            series[name][labels.removesuffix("}")] = number
        else:
            values[name] = number
    return MemberMetrics(
        started=values.get("process_start_time_seconds", 0.0),
        wal_fsync=histogram(
            series["etcd_disk_wal_fsync_duration_seconds_bucket"],
            values.get("etcd_disk_wal_fsync_duration_seconds_sum", 0.0),
        ),
        backend_commit=histogram(
            series["etcd_disk_backend_commit_duration_seconds_bucket"],
            values.get("etcd_disk_backend_commit_duration_seconds_sum", 0.0),
        ),
        round_trips=round_trips(series["etcd_network_peer_round_trip_time_seconds_bucket"]),
        connected=tuple(
            (label(labels, "Remote"), value > 0)
            for labels, value in series["etcd_network_active_peers"].items()
            if label(labels, "Remote") != NOBODY
        ),
        leader_changes=int(values.get("etcd_server_leader_changes_seen_total", 0)),
        is_learner=values.get("etcd_server_is_learner") == 1,
        quota=whole(values, "etcd_server_quota_backend_bytes"),
        open_files=whole(values, "process_open_fds"),
        most_files=whole(values, "process_max_fds"),
        memory=whole(values, "process_resident_memory_bytes"),
        processor=values.get("process_cpu_seconds_total", 0.0),
        requests=tuple(
            (label(labels, "grpc_method"), int(value))
            for labels, value in series["grpc_server_msg_received_total"].items()
            if 'grpc_service="etcdserverpb.' in labels
        ),
        refused=tuple(
            ((printable(label(labels, "grpc_code")), label(labels, "grpc_method")), int(value))
            for labels, value in series[HANDLED].items()
            if 'grpc_code="OK"' not in labels
        ),
        totals=(*values.items(), *((name, sum(each.values())) for name, each in series.items())),
        member_id=only_label(series["etcd_server_id"], "server_id", HEX_ID),
        version=only_label(series["etcd_server_version"], "server_version", RELEASE),
        has_leader=values[HAS_LEADER] > 0 if HAS_LEADER in values else None,
        raft_index=whole(values, "etcd_server_proposals_committed_total"),
        is_leader=values.get("etcd_server_is_leader", 0) > 0,
        received=tuple(
            (label(labels, "From"), int(value))
            for labels, value in series["etcd_network_peer_received_bytes_total"].items()
        ),
        compacted_revision=whole(values, "etcd_debugging_mvcc_compact_revision"),
        keys=whole(values, "etcd_debugging_mvcc_keys_total"),
        watchers=whole(values, "etcd_debugging_mvcc_watcher_total"),
        watch_streams=whole(values, "etcd_debugging_mvcc_watch_stream_total"),
        slow_watchers=int(values.get("etcd_debugging_mvcc_slow_watcher_total", 0)),
        pending_events=int(values.get("etcd_debugging_mvcc_pending_events_total", 0)),
        new_leases=int(
            values.get("etcd_debugging_lease_granted_total", 0)
            - values.get("etcd_debugging_lease_revoked_total", 0)
        ),
    )


def whole(values: Mapping[str, float], name: str) -> int | None:
    return int(values[name]) if name in values else None


def histogram(buckets: Mapping[str, float], total: float = 0.0) -> Histogram:
    return Histogram(
        tuple(
            sorted((float(label(labels, "le")), int(value)) for labels, value in buckets.items())
        ),
        total,
    )


def round_trips(buckets: Mapping[str, float]) -> tuple[tuple[str, Histogram], ...]:
    by_member: dict[str, dict[str, float]] = defaultdict(dict)
    for labels, value in buckets.items():
        by_member[label(labels, "To")][labels] = value
    return tuple((name, histogram(each)) for name, each in by_member.items())


def only_label(series: Mapping[str, float], name: str, form: re.Pattern[str]) -> str:
    """Of a metric that only carries a label. Empty without one of this form."""
    return next(filter(form.fullmatch, (label(labels, name) for labels in series)), "")


def label(labels: str, name: str) -> str:
    """The value of one label: `To="38237d5b",le="0.001"`."""
    _, _, rest = labels.partition(f'{name}="')
    return rest.partition('"')[0]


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


async def options_at(
    endpoint: Endpoint, connection: ClusterConnection, within: float
) -> Mapping[str, str]:
    """Return the options on the command line of the member there, if it shows them."""
    variables = await page(endpoint, "/debug/vars", context_of(connection), within)
    return options_in(read_page(variables, read_arguments))


def options_in(arguments: Known[tuple[str, ...]] | Unknown) -> Mapping[str, str]:
    from etcdpilot.rendering.process_options import command_line_options

    return command_line_options(arguments.value) if isinstance(arguments, Known) else {}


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
